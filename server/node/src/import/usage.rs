//! Finds the commands and key names that the source of a migration uses, and that Tandem does not support.

use super::error::ImportError;
use std::collections::BTreeMap;
use tandem_proto::command::lookup;

/// The warning about a source with search indexes.
pub const SEARCH_INDEXES: &str = "the source has search indexes, which Tandem lacks";

/// Commands with which administrators, replicas and `tandem copy` look after the source. Applications do not miss them.
const ADMINISTRATIVE: &[&str] = &[
    "applybatch",
    "backup",
    "cache",
    "clearcache",
    "clearreplicationid",
    "cluster",
    "clusterx",
    "compact",
    "compactrange",
    "dbslaveof",
    "delbackup",
    "disablewal",
    "disk",
    "diskrecovery",
    "flushbackup",
    "ft._list",
    "module",
    "namespace",
    "perflog",
    "pollupdates",
    "ptype",
    "purgelogsto",
    "scandb",
    "scanx",
    "search.clusterrefresh",
    "search.clusterset",
    "stats",
    "timeseries.refreshcluster",
    "trimslots",
];

/// Returns the reason why a key of this name cannot be stored, if there is one.
pub fn key_refusal(key: &[u8]) -> Option<String> {
    ImportError::check_key(key)
        .err()
        .map(ImportError::into_line)
}

/// Returns a warning if these replies to `INFO commandstats` count calls of commands that Tandem lacks.
pub fn missing_commands<'i>(replies: impl IntoIterator<Item = &'i str>) -> Option<String> {
    let mut missing = BTreeMap::<String, u64>::new();
    let lines = replies.into_iter().flat_map(str::lines);
    for (name, calls) in lines.filter_map(successful_calls) {
        if calls > 0 && is_missing(&name.to_lowercase()) {
            let total = missing
                .entry(name.to_uppercase().replace('|', " "))
                .or_default();
            *total = total.saturating_add(calls);
        }
    }
    let counted = missing
        .iter()
        .map(|(name, calls)| format!("{} ({calls})", name.escape_debug()));
    let list = counted.collect::<Vec<_>>().join(", ");
    (!list.is_empty()).then(|| format!("the source has run commands that Tandem lacks: {list}"))
}

/// Parses a line such as `cmdstat_get:calls=3,usec=9,failed_calls=1`. Pika leaves out the prefix.
pub fn successful_calls(line: &str) -> Option<(&str, u64)> {
    let (name, counters) = line.trim_start_matches("cmdstat_").split_once(':')?;
    let counter = |prefix: &str| {
        let text = counters.split(',').find_map(|it| it.strip_prefix(prefix))?;
        text.parse::<u64>().ok()
    };
    let failed = counter("failed_calls=").unwrap_or(0);
    Some((name, counter("calls=")?.saturating_sub(failed)))
}

fn is_missing(name: &str) -> bool {
    let (command, subcommand) = name.split_once('|').unwrap_or((name, ""));
    // Servers send each other the commands with an underscore, and Codis sends those about slots.
    if command.starts_with('_') || command.starts_with("slots") || ADMINISTRATIVE.contains(&command)
    {
        return false;
    }
    lookup(command.as_bytes()).is_none_or(|spec| {
        let known = spec.subcommands();
        !subcommand.is_empty() && !known.is_empty() && known.iter().all(|it| it.name != subcommand)
    })
}

#[test]
fn only_successful_calls_of_missing_commands_are_reported() {
    let harmless = "cmdstat_get:calls=9\r\ncmdstat_client|id:calls=1\r\ncmdstat_FT._LIST:calls=1\r\n\
        cmdstat_TS.ADD:calls=2,failed_calls=2\r\ncmdstat__fetch_meta:calls=1\r\n";
    assert_eq!(missing_commands([harmless]), None);
    let pika = "# Commandstats\r\nhscanx:calls=2, usec=0.68\r\ndelvx:calls=1, usec=1\r\nslotsinfo:calls=7\r\n";
    assert_eq!(
        missing_commands([pika]).as_deref(),
        Some("the source has run commands that Tandem lacks: HSCANX (2)")
    );
    let node = "cmdstat_FT.SEARCH:calls=3,failed_calls=1\r\ncmdstat_client|new:calls=1\r\n";
    assert_eq!(
        missing_commands([harmless, node, node]).as_deref(),
        Some("the source has run commands that Tandem lacks: CLIENT NEW (2), FT.SEARCH (4)")
    );
}
