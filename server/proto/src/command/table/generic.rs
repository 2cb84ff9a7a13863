//! Commands on keys of any type.

macro_rules! generic_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Generic {
        Del "del" -2 [WRITE] [from(1, Remove)]
            Data ShowsData []
            "1.0.0" "O(N) for N keys; their elements are freed in the background, with exceptions"
            "key..."
            "Removes keys.",
        Unlink "unlink" -2 [WRITE FAST] [from(1, Remove)]
            Data ShowsData []
            "4.0.0" "O(N) for N keys; their elements are freed in the background, with exceptions"
            "key..."
            "Removes keys, and frees their memory later.",
        Exists "exists" -2 [READONLY FAST] [from(1, Look)]
            Data ShowsData [INSPECTS]
            "1.0.0" "O(N) for N keys"
            "key..."
            "Counts which of the given keys exist.",
        Type "type" 2 [READONLY FAST] [at(1, Look)]
            Data ShowsData [INSPECTS]
            "1.0.0" "O(1)"
            "key"
            "Returns the type of a key.",
        Expire "expire" -3 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key seconds [NX | XX | GT | LT]"
            "Sets the expiry of a key in seconds.",
        PExpire "pexpire" -3 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "2.6.0" "O(1)"
            "key milliseconds [NX | XX | GT | LT]"
            "Sets the expiry of a key in milliseconds.",
        ExpireAt "expireat" -3 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "1.2.0" "O(1)"
            "key unix-time-seconds [NX | XX | GT | LT]"
            "Sets the expiry of a key as a Unix time in seconds.",
        PExpireAt "pexpireat" -3 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "2.6.0" "O(1)"
            "key unix-time-milliseconds [NX | XX | GT | LT]"
            "Sets the expiry of a key as a Unix time in milliseconds.",
        Ttl "ttl" 2 [READONLY FAST] [at(1, Read)]
            Data ShowsData [INSPECTS]
            "1.0.0" "O(1)"
            "key"
            "Returns the time to live of a key in seconds.",
        PTtl "pttl" 2 [READONLY FAST] [at(1, Read)]
            Data ShowsData [INSPECTS]
            "2.6.0" "O(1)"
            "key"
            "Returns the time to live of a key in milliseconds.",
        ExpireTime "expiretime" 2 [READONLY FAST] [at(1, Read)]
            Data ShowsData [INSPECTS]
            "7.0.0" "O(1)"
            "key"
            "Returns the expiry of a key as a Unix time in seconds.",
        PExpireTime "pexpiretime" 2 [READONLY FAST] [at(1, Read)]
            Data ShowsData [INSPECTS]
            "7.0.0" "O(1)"
            "key"
            "Returns the expiry of a key as a Unix time in milliseconds.",
        Persist "persist" 2 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "2.2.0" "O(1)"
            "key"
            "Removes the expiry of a key.",
        Rename "rename" 3 [WRITE] [at(1, Take), at(2, Replace)]
            Data ShowsData []
            "1.0.0" "O(1); O(N) for N elements if there are several masters"
            "key newkey"
            "Renames a key, and overwrites the target.",
        RenameNx "renamenx" 3 [WRITE FAST] [at(1, Take), at(2, Create)]
            Data ShowsData []
            "1.0.0" "O(1); O(N) for N elements if there are several masters"
            "key newkey"
            "Renames a key if the target does not exist.",
        Copy "copy" -3 [WRITE DENYOOM] [at(1, Read), at(2, Replace)]
            Data ShowsData [WRITES_ELSEWHERE LIMITED_IN_SHARD]
            "6.2.0" "O(N) for N elements"
            "source destination [DB destination-db] [REPLACE]"
            "Copies the value of a key to another key.",
        Move "move" 3 [WRITE FAST] [at(1, Take)]
            Data ShowsData [LIMITED_IN_SHARD]
            "1.0.0" "O(N) for N elements"
            "key db"
            "Moves a key to another database, where it must not exist.",
        Migrate "migrate" -6 [WRITE NOSCRIPT NO_MULTI] [key_or_list(3, "KEYS", 6, Take)]
            Alone ShowsData []
            "2.6.0" "O(N) for N elements"
            "host port key destination-db milliseconds [COPY] [REPLACE] \
             [AUTH password | AUTH2 username password] [KEYS key...]"
            "Moves keys to another server.",
        Sort "sort" -2 [WRITE DENYOOM] [at(1, Read), indirect(Read), after_keyword(&["STORE"], 2, Replace)]
            Data ShowsData [LIMITED_IN_SHARD]
            "1.0.0" "O(N * log(N)) for N elements"
            "key [BY by-pattern] [LIMIT offset count] [(GET get-pattern)...] [ASC | DESC] [ALPHA] [STORE destination]"
            "Sorts the elements of a list, set or sorted set, and returns or stores them.",
        SortRo "sort_ro" -2 [READONLY] [at(1, Read), indirect(Read)]
            Data ShowsData [LIMITED_IN_SHARD]
            "7.0.0" "O(N * log(N)) for N elements"
            "key [BY by-pattern] [LIMIT offset count] [(GET get-pattern)...] [ASC | DESC] [ALPHA]"
            "Returns the elements of a list, set or sorted set in order.",
        Dump "dump" 2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.6.0" "O(N) for N bytes"
            "key"
            "Returns the value of a key in the format of RESTORE.",
        Restore "restore" -4 [WRITE DENYOOM] [at(1, Replace)]
            Data ShowsData []
            "2.6.0" "O(N * log(N)) for N elements"
            "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]"
            "Creates a key from the output of DUMP.",
        RestoreAsking "restore-asking" -4 [WRITE DENYOOM] [at(1, Replace)]
            Data ShowsData []
            "3.0.0" "O(N * log(N)) for N elements"
            "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]"
            "RESTORE, as a node of Redis Cluster sends it for MIGRATE.",
        Scan "scan" -2 [READONLY] []
            AllKeys ShowsData [FOLLOWS_KEYS]
            "2.8.0" "O(1) per call, O(N) for a whole database of N keys"
            "cursor [MATCH pattern] [COUNT count] [TYPE type]"
            "Iterates over the keys of a database with a cursor.",
        ClusterScan "clusterscan" -2 [READONLY NOSCRIPT NO_MULTI] []
            Alone ShowsData []
            "9.1.0" "O(1) per call, O(N) for a whole cluster of N keys"
            "cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]"
            "Iterates over the keys of a sharded cluster with a cursor, which is routed like a key.",
        Keys "keys" 2 [READONLY] []
            AllKeys ShowsData [FOLLOWS_KEYS]
            "1.0.0" "O(N) for a database of N keys"
            "pattern"
            "Lists all keys that match a pattern.",
        PkPatternMatchDel "pkpatternmatchdel" -2 [WRITE NOSCRIPT NO_MULTI] []
            Alone ShowsData [FOLLOWS_KEYS LIMITED_IN_SHARD]
            "0.3.0" "O(N) for a database of N keys"
            "pattern [STRING | HASH | LIST | SET | ZSET | STREAM] [count]"
            "Removes up to 100 keys that match a pattern, as in Pika.",
        RandomKey "randomkey" 1 [READONLY] []
            AllKeys ShowsData [FOLLOWS_KEYS]
            "1.0.0" "O(1)"
            ""
            "Picks a key at random.",
        Touch "touch" -2 [READONLY FAST] [from(1, Look)]
            Data ShowsData []
            "3.2.1" "O(N) for N keys"
            "key..."
            "Counts which of the given keys exist, and marks them as used.",
        Object "object" -2 [READONLY CONTAINER] [at(2, Look)]
            Data ShowsData [INSPECTS]
            "2.2.3" "O(1)"
            ""
            "Returns the internal encoding of a key.",
        Wait "wait" 3 [] []
            ServerQuery ShowsData []
            "3.0.0" "O(1)"
            "numreplicas timeout"
            "Waits until replicas have applied this connection's writes.",
        WaitAof "waitaof" 4 [] []
            ServerQuery ShowsData []
            "7.2.0" "O(1)"
            "numlocal numreplicas timeout"
            "Waits until this connection's writes are on disk, locally and on replicas.",
        WaitSites "waitsites" 3 [] []
            ServerQuery ShowsData []
            "0.3.0" "O(1)"
            "numsites timeout"
            "Waits until other masters or clusters have this connection's writes.",
    } } };
}
pub(super) use generic_commands;
