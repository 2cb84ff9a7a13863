//! Commands on the server and its databases.

macro_rules! server_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Server {
        DbSize "dbsize" 1 [READONLY FAST] []
            AllKeys ShowsData [FOLLOWS_KEYS]
            "1.0.0" "O(1)"
            ""
            "Counts the keys of a database.",
        FlushDb "flushdb" -1 [WRITE] []
            Flush ShowsData []
            "1.0.0" "O(1), or O(N) if another master has added to counters"
            "[ASYNC | SYNC]"
            "Removes all keys of a database.",
        FlushAll "flushall" -1 [WRITE] []
            Flush ShowsData []
            "1.0.0" "O(1), or O(N) if another master has added to counters"
            "[ASYNC | SYNC]"
            "Removes all keys of all databases.",
        SwapDb "swapdb" 3 [WRITE FAST NO_MULTI] []
            Alone ShowsData [LIMITED_IN_SHARD]
            "4.0.0" "O(1)"
            "index1 index2"
            "Exchanges the keys of two databases, where one master writes.",
        Acl "acl" -2 [ADMIN NOSCRIPT LOADING STALE CONTAINER] []
            ServerQuery ShowsDataIn("setuser", "deluser", "getuser", "dryrun", "list", "users") []
            "6.0.0" "O(N) for N users"
            ""
            "Manages users and their permissions, which are replicated like data.",
        Module "module" -2 [ADMIN NOSCRIPT CONTAINER] []
            ServerQuery ShowsData []
            "4.0.0" "O(1)"
            ""
            "Lists the built-in types that are modules in Redis. No others can be loaded.",
        Command "command" -1 [LOADING STALE CONTAINER] []
            ServerQuery ShowsNoData [HANDSHAKE]
            "2.8.13" "O(1)"
            ""
            "Describes the commands of this server.",
        Cluster "cluster" -2 [STALE CONTAINER] []
            ServerQuery ShowsDataIn("countkeysinslot", "getkeysinslot") []
            "3.0.0" "O(1)"
            ""
            "Describes the slots and nodes of a sharded cluster.",
        Info "info" -1 [LOADING STALE] []
            ServerQuery ShowsNoData [PROBE]
            "1.0.0" "O(N) for N sections"
            "[section...]"
            "Returns information and statistics about this server.",
        Config "config" -2 [ADMIN NOSCRIPT LOADING STALE CONTAINER] []
            ServerQuery ShowsNoData []
            "2.0.0" "O(N) for N settings"
            ""
            "Reads, changes and saves the configuration.",
        Time "time" 1 [LOADING STALE FAST] []
            ServerQuery ShowsNoData []
            "2.6.0" "O(1)"
            ""
            "Returns the time of the server.",
        Lolwut "lolwut" -1 [READONLY FAST] []
            ServerQuery ShowsData []
            "5.0.0" "O(1)"
            "[VERSION version]"
            "Returns the Redis version that this server reports, without the artwork.",
        Role "role" 1 [NOSCRIPT LOADING STALE FAST] []
            ServerQuery ShowsNoData [PROBE]
            "2.8.12" "O(1)"
            ""
            "Returns the replication role of this server.",
        Shutdown "shutdown" -1 [ADMIN NOSCRIPT LOADING STALE NO_MULTI] []
            Alone ShowsNoData [WHILE_BUSY]
            "1.0.0" "O(1)"
            "[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]"
            "Saves all changes and stops the server.",
        Save "save" 1 [ADMIN NOSCRIPT NO_MULTI] []
            Alone ShowsData []
            "1.0.0" "O(N) for N changed keys"
            ""
            "Writes a checkpoint and waits for it.",
        BgSave "bgsave" -1 [ADMIN NOSCRIPT] []
            ServerQuery ShowsData []
            "1.0.0" "O(1)"
            "[SCHEDULE | CANCEL]"
            "Writes a checkpoint in the background.",
        BgRewriteAof "bgrewriteaof" 1 [ADMIN NOSCRIPT] []
            ServerQuery ShowsData []
            "1.0.0" "O(1)"
            ""
            "Writes a checkpoint in the background, so that older log can be purged.",
        LastSave "lastsave" 1 [LOADING STALE FAST] []
            ServerQuery ShowsNoData []
            "1.0.0" "O(1)"
            ""
            "Returns the Unix time of the last requested save.",
        Memory "memory" -2 [READONLY CONTAINER] [at(2, Look)]
            Data ShowsData [INSPECTS]
            "4.0.0" "O(1)"
            ""
            "Reports the memory usage of a key or of the server.",
        Latency "latency" -2 [ADMIN NOSCRIPT LOADING STALE CONTAINER] []
            ServerQuery ShowsNoData []
            "2.8.13" "O(1)"
            ""
            "Reports events that took longer than `latency-monitor-threshold`.",
        Monitor "monitor" 1 [ADMIN NOSCRIPT LOADING STALE NO_MULTI] []
            Alone ShowsNoData []
            "1.0.0" "O(1)"
            ""
            "Shows every command that the server runs, except administrative ones.",
        SlowLog "slowlog" -2 [ADMIN LOADING STALE CONTAINER] []
            ServerQuery ShowsNoData []
            "2.2.12" "O(1)"
            ""
            "Reads and clears the log of slow commands.",
        CommandLog "commandlog" -2 [ADMIN LOADING STALE CONTAINER] []
            ServerQuery ShowsNoData []
            "8.1.0" "O(1)"
            ""
            "Reads and clears the logs of slow commands, large requests and large replies.",
        Hotkeys "hotkeys" -2 [ADMIN NOSCRIPT CONTAINER] []
            ServerQuery ShowsData []
            "8.6.0" "O(1)"
            ""
            "Finds the keys that take the most time and traffic.",
        Debug "debug" -2 [ADMIN NOSCRIPT LOADING STALE NO_MULTI] []
            Alone ShowsNoData []
            "1.0.0" "O(1)"
            "subcommand [argument...]"
            "Provides subcommands for testing and debugging.",
        SlaveOf "slaveof" -3 [ADMIN NOSCRIPT STALE] []
            ServerQuery ShowsNoData [CHANGES_ROLE]
            "1.0.0" "O(1)"
            "host port [FORCE]"
            "Follows a primary, resyncs with a peer, or stops either; the old name of REPLICAOF.",
        ReplicaOf "replicaof" -3 [ADMIN NOSCRIPT STALE] []
            ServerQuery ShowsNoData [CHANGES_ROLE]
            "5.0.0" "O(1)"
            "host port [FORCE]"
            "Follows a primary, resyncs with a peer, or stops either.",
        PSync "psync" -3 [ADMIN NOSCRIPT NO_MULTI] []
            Alone ShowsData [LIMITED_IN_SHARD]
            "2.8.0" "O(N) for N keys"
            "replicationid offset"
            "Sends a snapshot and all later writes to a Redis that follows this server.",
        Sync "sync" 1 [ADMIN NOSCRIPT NO_MULTI] []
            Alone ShowsData [LIMITED_IN_SHARD]
            "1.0.0" "O(N) for N keys"
            ""
            "Like PSYNC, but cannot continue after a break.",
        ReplConf "replconf" -1 [ADMIN NOSCRIPT LOADING STALE NO_MULTI] []
            Alone ShowsNoData []
            "3.0.0" "O(1)"
            "[option value]..."
            "Prepares a connection for PSYNC or SYNC.",
        Failover "failover" -1 [ADMIN NOSCRIPT STALE] []
            ServerQuery ShowsNoData [CHANGES_ROLE]
            "6.2.0" "O(1)"
            "[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]"
            "Hands the role of primary over to a replica.",
        Compact "compact" -1 [ADMIN NOSCRIPT STALE] []
            ServerQuery ShowsNoData []
            "0.2.0" "O(1)"
            "[databases] [ALL | STRING | HASH | SET | ZSET | LIST]"
            "Rewrites the data files in the background, to free the space of old values.",
        Dup "dup" -2 [ADMIN NOSCRIPT STALE NO_MULTI] []
            Alone ShowsDataExcept("list", "detail") [URGENT]
            "0.1.0" "O(1)"
            "subcommand [argument...]"
            "Manages the duplication of databases to other clusters.",
        Tandem "tandem" -2 [ADMIN NOSCRIPT LOADING STALE NO_MULTI] []
            Alone ShowsNoData [WHILE_BUSY]
            "0.1.0" "O(1)"
            "subcommand [argument...]"
            "Administration: status, roles, members and links of this server.",
    } } };
}
pub(super) use server_commands;
