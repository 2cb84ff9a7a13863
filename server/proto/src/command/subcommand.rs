//! The subcommands of commands such as `CLIENT` and `CONFIG`, with their arity and description. Flags and key positions
//! are those of the command.

use super::flags::Flags;
use super::rules::Rules;
use super::table::{CommandId, CommandSpec, arity_allows};

/// One subcommand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subcommand {
    /// Its name in lower case, without that of the command.
    pub name: &'static str,
    /// Number of arguments including both names: exact if positive, the minimum if negative.
    pub arity: i32,
    /// Its rules in addition to those of the command.
    pub rules: Rules,
    /// The version of Redis that introduced it.
    pub since: &'static str,
    /// Its arguments; see `syntax.rs`.
    pub syntax: &'static str,
    /// Its effect in a sentence.
    pub summary: &'static str,
}

/// Meaning of the first argument of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chosen {
    /// The command has no subcommands, or none was given and none is needed.
    None,
    /// A subcommand with the right number of arguments.
    One(&'static Subcommand),
    /// A subcommand with the wrong number of arguments.
    WrongArity(&'static Subcommand),
    /// The command has no such subcommand.
    Unknown,
}

impl CommandSpec {
    /// Returns the subcommands; empty if there are none.
    pub fn subcommands(&self) -> &'static [Subcommand] {
        match self.id {
            CommandId::Acl => ACL,
            CommandId::Client => CLIENT,
            CommandId::Cluster => CLUSTER,
            CommandId::Command => COMMAND,
            CommandId::CommandLog => COMMANDLOG,
            CommandId::Config => CONFIG,
            CommandId::Function => FUNCTION,
            CommandId::Hotkeys => HOTKEYS,
            CommandId::JsonDebug => JSON_DEBUG,
            CommandId::Latency => LATENCY,
            CommandId::Memory => MEMORY,
            CommandId::Module => MODULE,
            CommandId::Object => OBJECT,
            CommandId::PubSub => PUBSUB,
            CommandId::Script => SCRIPT,
            CommandId::SlowLog => SLOWLOG,
            CommandId::XGroup => XGROUP,
            CommandId::XInfo => XINFO,
            _ => &[],
        }
    }

    /// Finds the subcommand that `args` select. They begin with the name of the command.
    #[inline]
    pub fn choose(&self, args: &[&[u8]]) -> Chosen {
        if !self.flags.contains(Flags::CONTAINER) {
            return Chosen::None;
        }
        let Some(name) = args.get(1) else {
            return Chosen::None;
        };
        let found = self
            .subcommands()
            .iter()
            .find(|sub| sub.name.as_bytes().eq_ignore_ascii_case(name));
        match found {
            Some(sub) if arity_allows(sub.arity, args.len()) => Chosen::One(sub),
            Some(sub) => Chosen::WrongArity(sub),
            None => Chosen::Unknown,
        }
    }
}

/// Generates a table from rows of the form `"name" arity [RULES] "since" "syntax" "summary"`, and appends `HELP`. The
/// rules are optional.
macro_rules! subcommands {
    ($table:ident:
        $($name:literal $arity:literal $([$($rule:ident)+])?
        $since:literal $syntax:literal $summary:literal),* $(,)?) => {
        static $table: &[Subcommand] = &[
            $(Subcommand {
                name: $name,
                arity: $arity,
                rules: Rules::NONE$($(.union(Rules::$rule))+)?,
                since: $since,
                syntax: $syntax,
                summary: $summary,
            },)*
            Subcommand {
                name: "help",
                arity: 2,
                rules: Rules::NONE,
                since: "5.0.0",
                syntax: "",
                summary: "Prints this help.",
            },
        ];
    };
}

subcommands! { ACL:
    "cat" -2 "6.0.0" "[category]" "Returns the categories, or the commands in one of them.",
    "deluser" -3 [CHANGES_USERS] "6.0.0" "username..." "Removes users and closes their connections.",
    "dryrun" -4 "7.0.0" "username command [arg...]" "Checks whether a user may run a command.",
    "genpass" -2 "6.0.0" "[bits]" "Returns a random password.",
    "getuser" 3 "6.0.0" "username" "Describes a user.",
    "list" 2 "6.0.0" "" "Returns all users in the format of an ACL file.",
    "load" 2 "6.0.0" "" "Reads the ACL file now.",
    "log" -2 "6.0.0" "[count | RESET]" "Returns or removes denied commands and failed logins.",
    "save" 2 "6.0.0" "" "Syncs the changes of users to disk.",
    "setuser" -3 [CHANGES_USERS] "6.0.0" "username [rule...]" "Creates or changes a user.",
    "users" 2 "6.0.0" "" "Returns the names of all users.",
    "whoami" 2 "6.0.0" "" "Returns the user of the connection.",
}

subcommands! { CLIENT:
    "caching" 3 "6.0.0" "(YES | NO)" "Sets whether the keys of the next command are tracked.",
    "capa" -3 "8.0.0" "capability..." "Records the capabilities of the client, for the filter CAPA.",
    "getname" 2 "2.6.9" "" "Returns the name of the connection.",
    "getredir" 2 "6.0.0" "" "Returns the id of the connection that receives invalidations.",
    "id" 2 "5.0.0" "" "Returns the id of the connection.",
    "import-source" 3 "8.1.0" "(ON | OFF)" "Refuses ON, because `import-mode` is always off.",
    "info" 2 "6.2.0" "" "Describes the connection.",
    "kill" -3 "2.4.0"
        "[ip:port] \
         [TYPE (NORMAL | MASTER | REPLICA | PUBSUB)] [ID client-id...] [USER username] \
         [ADDR ip:port] [LADDR ip:port] [SKIPME (YES | NO)] [MAXAGE seconds] [IDLE seconds] \
         [NAME name] [FLAGS flags] [LIB-NAME libname] [LIB-VER libver] [DB db] [CAPA capa] [IP ip] \
         [NOT-TYPE (NORMAL | MASTER | REPLICA | PUBSUB)] [NOT-ID client-id...] [NOT-USER username] \
         [NOT-ADDR ip:port] [NOT-LADDR ip:port] [NOT-NAME name] [NOT-FLAGS flags] \
         [NOT-LIB-NAME libname] [NOT-LIB-VER libver] [NOT-DB db] [NOT-CAPA capa] [NOT-IP ip]"
        "Closes connections.",
    "list" -2 "2.4.0"
        "[TYPE (NORMAL | MASTER | REPLICA | PUBSUB)] [ID client-id...] [USER username] \
         [ADDR ip:port] [LADDR ip:port] [SKIPME (YES | NO)] [MAXAGE seconds] [IDLE seconds] \
         [NAME name] [FLAGS flags] [LIB-NAME libname] [LIB-VER libver] [DB db] [CAPA capa] [IP ip] \
         [NOT-TYPE (NORMAL | MASTER | REPLICA | PUBSUB)] [NOT-ID client-id...] [NOT-USER username] \
         [NOT-ADDR ip:port] [NOT-LADDR ip:port] [NOT-NAME name] [NOT-FLAGS flags] \
         [NOT-LIB-NAME libname] [NOT-LIB-VER libver] [NOT-DB db] [NOT-CAPA capa] [NOT-IP ip]"
        "Describes the connected clients.",
    "no-evict" 3 "7.0.0" "(ON | OFF)"
        "Has no effect: clients are not disconnected to free memory.",
    "no-touch" 3 "7.2.0" "(ON | OFF)"
        "Has no effect: the time of the last access to a key is not kept.",
    "pause" -3 "3.0.0" "milliseconds [WRITE | ALL]"
        "Suspends all commands of clients, or only writes.",
    "reply" 3 "3.2.0" "(ON | OFF | SKIP)" "Turns the replies to the connection on or off.",
    "setinfo" 4 "7.2.0" "(LIB-NAME libname | LIB-VER libver)"
        "Sets the name or the version of the client library.",
    "setname" 3 "2.6.9" "connection-name" "Names the connection.",
    "tracking" -3 "6.0.0"
        "(ON | OFF) [REDIRECT client-id] [(PREFIX prefix)...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]"
        "Enables or disables invalidations for client-side caching.",
    "trackinginfo" 2 "6.2.0" "" "Returns the tracking options of the connection.",
    "unblock" -3 "5.0.0" "client-id [TIMEOUT | ERROR]"
        "Unblocks a client that waits in a blocking command.",
    "unpause" 2 "6.2.0" "" "Ends a pause.",
}

subcommands! { CLUSTER:
    "addslots" -3 "3.0.0" "slot..." "Returns an error: the operator manages the cluster.",
    "addslotsrange" -4 "7.0.0" "(start-slot end-slot)..." "Returns an error: the operator manages the cluster.",
    "bumpepoch" 2 "3.0.0" "" "Returns an error: the operator manages the cluster.",
    "count-failure-reports" 3 "3.0.0" "node-id" "Returns 0: nodes do not report each other.",
    "countkeysinslot" 3 [READS_SLOT] "3.0.0" "slot" "Counts the keys of a slot, by reading its whole partition.",
    "delslots" -3 "3.0.0" "slot..." "Returns an error: the operator manages the cluster.",
    "delslotsrange" -4 "7.0.0" "(start-slot end-slot)..." "Returns an error: the operator manages the cluster.",
    "failover" -2 "3.0.0" "[FORCE | TAKEOVER]" "Returns an error: the operator manages the cluster.",
    "flushslots" 2 "3.0.0" "" "Returns an error: the operator manages the cluster.",
    "forget" 3 "3.0.0" "node-id" "Returns an error: the operator manages the cluster.",
    "getkeysinslot" 4 [READS_SLOT] "3.0.0" "slot count" "Returns keys of a slot, by reading its partition.",
    "info" 2 "3.0.0" "" "Returns the state of the cluster.",
    "keyslot" 3 "3.0.0" "key" "Returns the slot of a key.",
    "links" 2 "7.0.0" "" "Returns an empty list: there is no cluster bus.",
    "meet" -4 "3.0.0" "ip port [cluster-bus-port]" "Returns an error: the operator manages the cluster.",
    "myid" 2 "3.0.0" "" "Returns the id of this node.",
    "myshardid" 2 "7.2.0" "" "Returns the id of this shard.",
    "nodes" 2 "3.0.0" "" "Describes all nodes, one on a line.",
    "replicas" 3 "5.0.0" "node-id" "Describes the replica node of a master.",
    "replicate" 3 "3.0.0" "node-id" "Returns an error: the operator manages the cluster.",
    "reset" -2 [NOT_IN_SCRIPT] "3.0.0" "[HARD | SOFT]" "Returns an error: the operator manages the cluster.",
    "saveconfig" 2 "3.0.0" "" "Returns an error: the operator manages the cluster.",
    "set-config-epoch" 3 "3.0.0" "config-epoch" "Returns an error: the operator manages the cluster.",
    "setslot" -4 "3.0.0" "slot state [node-id]" "Returns an error: the operator manages the cluster.",
    "shards" 2 "7.0.0" "" "Returns the slots and nodes of each shard.",
    "slaves" 3 "3.0.0" "node-id" "Describes the replica node of a master.",
    "slots" 2 "3.0.0" "" "Returns the nodes of each range of slots.",
}

subcommands! { COMMAND:
    "count" 2 "2.8.13" "" "Returns the number of commands.",
    "docs" -2 "7.0.0" "[command-name...]" "Documents all commands, or those given.",
    "getkeys" -3 "2.8.13" "command [arg...]" "Returns the keys in a command.",
    "getkeysandflags" -3 "7.0.0" "command [arg...]"
        "Returns the keys in a command, and how it uses each.",
    "info" -2 "2.8.13" "[command-name...]"
        "Returns arity, flags and key positions of all commands, or of those given.",
    "list" -2 "7.0.0" "[FILTERBY (MODULE module-name | ACLCAT category | PATTERN pattern)]"
        "Returns the names of all commands, or of those that match.",
}

subcommands! { COMMANDLOG:
    "get" 4 "8.1.0" "count (SLOW | LARGE-REQUEST | LARGE-REPLY)" "Returns the newest entries of a log, all for -1.",
    "len" 3 "8.1.0" "(SLOW | LARGE-REQUEST | LARGE-REPLY)" "Returns the number of entries of a log.",
    "reset" 3 "8.1.0" "(SLOW | LARGE-REQUEST | LARGE-REPLY)" "Removes all entries of a log.",
}

subcommands! { CONFIG:
    "get" -3 "2.0.0" "parameter..." "Returns the settings that match the patterns.",
    "resetstat" 2 "2.0.0" "" "Sets the counters of INFO to zero.",
    "rewrite" 2 "2.8.0" "" "Writes the settings into the configuration file.",
    "set" -4 "2.0.0" "(parameter value)..." "Changes settings.",
}

subcommands! { FUNCTION:
    "delete" 3 [CHANGES_FUNCTIONS] "7.0.0" "library-name" "Removes a library.",
    "dump" 2 "7.0.0" "" "Returns all libraries in the format of FUNCTION RESTORE.",
    "flush" -2 [CHANGES_FUNCTIONS] "7.0.0" "[ASYNC | SYNC]" "Removes all libraries.",
    "kill" 2 [WHILE_BUSY] "7.0.0" "" "Ends a function that blocks other clients, and discards its writes.",
    "list" -2 "7.0.0" "[LIBRARYNAME library-name-pattern] [WITHCODE]"
        "Returns the libraries with their functions.",
    "load" -3 [CHANGES_FUNCTIONS] "7.0.0" "[REPLACE] function-code" "Adds a library.",
    "restore" -3 [CHANGES_FUNCTIONS] "7.0.0" "serialized-value [FLUSH | APPEND | REPLACE]"
        "Adds the libraries that FUNCTION DUMP returned.",
    "stats" 2 [WHILE_BUSY] "7.0.0" "" "Returns the running function and the number of functions.",
}

subcommands! { HOTKEYS:
    "get" 2 "8.6.0" "" "Returns the result of the current or last measurement.",
    "reset" 2 "8.6.0" "" "Frees the result of a measurement that has ended.",
    "start" -2 "8.6.0" "METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio]"
        "Starts to measure time and traffic by key.",
    "stop" 2 "8.6.0" "" "Ends the measurement, and keeps its result.",
}

subcommands! { LATENCY:
    "doctor" 2 "2.8.13" "" "Analyses the recorded events, and suggests remedies.",
    "graph" 3 "2.8.13" "event" "Draws the durations of an event.",
    "histogram" -2 "7.0.0" "[command...]"
        "Returns the latency histogram of all commands, or of those given.",
    "history" 3 "2.8.13" "event" "Returns the times and durations of an event's latency spikes.",
    "latest" 2 "2.8.13" "" "Returns the newest and the longest duration of each event.",
    "reset" -2 "2.8.13" "[event...]" "Removes all events, or those given.",
}

subcommands! { MEMORY:
    "doctor" 2 "4.0.0" "" "Reports whether the memory budget is sufficient.",
    "malloc-stats" 2 "4.0.0" "" "Reports that the allocator has no statistics.",
    "purge" 2 "4.0.0" "" "Has no effect: the allocator returns unused memory by itself.",
    "stats" 2 "4.0.0" "" "Returns memory statistics.",
    "usage" -3 "4.0.0" "key [SAMPLES count]" "Returns the bytes of memory that a key takes.",
}

subcommands! { JSON_DEBUG:
    "memory" -3 "8.0.0" "key [path]" "Returns the size of values in bytes.",
}

subcommands! { MODULE:
    "list" 2 "4.0.0" "" "Returns the built-in types that are modules in Redis.",
}

subcommands! { OBJECT:
    "encoding" 3 "2.2.3" "key" "Returns the encoding that Redis would use for the value.",
    "freq" 3 "4.0.0" "key" "Returns how often a key is used, under an LFU policy.",
    "idletime" 3 "2.2.3" "key" "Returns the seconds since a key was used; 0 without an eviction policy.",
    "refcount" 3 "2.2.3" "key" "Returns 1: values are never shared.",
}

subcommands! { PUBSUB:
    "channels" -2 "2.8.0" "[pattern]" "Returns the channels that have subscribers.",
    "numpat" 2 "2.8.0" "" "Returns the number of patterns that have subscribers.",
    "numsub" -2 "2.8.0" "[channel...]" "Returns the number of subscribers of each channel.",
    "shardchannels" -2 "7.0.0" "[pattern]" "Returns the shard channels that have subscribers.",
    "shardnumsub" -2 "7.0.0" "[shardchannel...]"
        "Returns the number of subscribers of each shard channel.",
}

subcommands! { SCRIPT:
    "debug" 3 "3.2.0" "(YES | SYNC | NO)" "Accepts only NO: there is no debugger.",
    "exists" -3 "2.6.0" "sha1..." "Returns for each digest whether that script is known.",
    "flush" -2 "2.6.0" "[ASYNC | SYNC]" "Removes all scripts from the cache.",
    "kill" 2 [WHILE_BUSY] "2.6.0" "" "Ends a script that blocks other clients, and discards its writes.",
    "load" 3 "2.6.0" "script" "Adds a script without running it.",
    "show" 3 "8.0.0" "sha1" "Returns the source of a script.",
}

subcommands! { SLOWLOG:
    "get" -2 "2.2.12" "[count]" "Returns the newest entries, 10 by default, all for -1.",
    "len" 2 "2.2.12" "" "Returns the number of entries.",
    "reset" 2 "2.2.12" "" "Removes all entries.",
}

subcommands! { XGROUP:
    "create" -5 "5.0.0" "key group (id | $) [MKSTREAM] [ENTRIESREAD entries-read]"
        "Adds a group that reads the entries after an id.",
    "createconsumer" 5 "6.2.0" "key group consumer" "Adds a consumer.",
    "delconsumer" 5 "5.0.0" "key group consumer"
        "Removes a consumer with its pending entries. Returns their number.",
    "destroy" 4 "5.0.0" "key group" "Removes a group.",
    "setid" -5 "5.0.0" "key group (id | $) [ENTRIESREAD entries-read]"
        "Sets the id after which a group reads.",
}

subcommands! { XINFO:
    "consumers" 4 "5.0.0" "key group" "Returns the consumers of a group.",
    "groups" 3 "5.0.0" "key" "Returns the groups of a stream.",
    "stream" -3 "5.0.0" "key [FULL [COUNT count]]" "Describes a stream.",
}
