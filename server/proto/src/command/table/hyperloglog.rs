//! Commands on HyperLogLogs.

macro_rules! hyperloglog_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* HyperLogLog {
        PfAdd "pfadd" -2 [WRITE DENYOOM FAST] [at(1, Insert)]
            Data ShowsData []
            "2.8.9" "O(1) for each element"
            "key [element...]"
            "Adds elements to a HyperLogLog. Returns whether that changed it.",
        PfCount "pfcount" -2 [READONLY] [from(1, Read)]
            Data ShowsData [WRITES_IN_REDIS]
            "2.8.9" "O(N) for N keys, each of which takes some microseconds"
            "key..."
            "Estimates how many distinct elements HyperLogLogs have together.",
        PfMerge "pfmerge" -2 [WRITE DENYOOM] [at(1, ReadUpdate), from(2, Read)]
            Data ShowsData []
            "2.8.9" "O(N) for N HyperLogLogs, each of which takes some microseconds"
            "destkey [sourcekey...]"
            "Adds the elements of HyperLogLogs to another one.",
        PfDebug "pfdebug" 3 [WRITE DENYOOM ADMIN] [at(2, ReadUpdate)]
            Data ShowsData []
            "2.8.9" "O(1)"
            "(DECODE | ENCODING | GETREG | TODENSE) key"
            "Shows how a HyperLogLog is stored.",
    } } };
}

pub(super) use hyperloglog_commands;
