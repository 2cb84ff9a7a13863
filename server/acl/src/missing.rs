//! Commands and categories of Redis, its forks, Pika and the common modules that Tandem lacks.
//! Rules may name them, while a misspelt name stays an error: it would leave a command allowed.

/// Commands and subcommands, separated by spaces.
const COMMANDS: &str = "\
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset \
    arnext arop arring arscan arseek arset cluster|cancelslotmigrations \
    cluster|flushslot cluster|getslotmigrations cluster|migrateslots cluster|migration \
    cluster|slot-stats cluster|syncslots host: module|load \
    module|loadex module|unload pfselftest post sentinel sflush \
    stralgo trimslots vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange \
    vrem vsetattr vsim \
    expiremember expirememberat pexpirememberat replping rreplay \
    bgsaveoff cache clearcache clearreplicationid compactrange dbslaveof delbackup disablewal diskrecovery \
    hscanx padding pkcluster pkhrscanrange pkhscanrange pkrscanrange pkscanrange ptype purgelogsto scandb \
    scanx slotscleanup slotscleanupoff slotsdel slotshashkey slotsinfo slotsmgrtone slotsmgrtslot \
    slotsmgrttagone slotsmgrttagslot slotsreload slotsreloadoff slotsscan tcmalloc trysync";

const CATEGORIES: &str = "array cms cuckoo replication search tdigest timeseries topk";

/// Parts before the dot in the names of module commands.
const MODULES: &str = "_ft bf cf cms ft graph json keydb search tdigest timeseries topk ts";

fn is_in(list: &str, name: &str) -> bool {
    list.split(' ').any(|one| one.eq_ignore_ascii_case(name))
}

/// Whether this is a command or `command|subcommand` that only other servers have.
pub fn is_missing_command(name: &str) -> bool {
    is_in(COMMANDS, name)
        || name
            .split_once('|')
            .is_some_and(|(command, _)| is_in(COMMANDS, command))
        || name
            .split_once('.')
            .is_some_and(|(module, _)| is_in(MODULES, module))
}

pub(crate) fn is_missing_category(name: &str) -> bool {
    is_in(CATEGORIES, name)
}
