//! Commands on hashes.

macro_rules! hash_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Hash {
        HSet "hset" -4 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "2.0.0" "O(N) for N fields"
            "key (field value)..."
            "Sets fields of a hash.",
        HSetNx "hsetnx" 4 [WRITE DENYOOM FAST] [at(1, Insert)]
            Data ShowsData []
            "2.0.0" "O(1)"
            "key field value"
            "Sets a field of a hash that does not exist.",
        HMSet "hmset" -4 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "2.0.0" "O(N) for N fields"
            "key (field value)..."
            "Sets fields of a hash; the old form of HSET.",
        HGet "hget" 3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "2.0.0" "O(1)"
            "key field"
            "Reads a field of a hash.",
        HMGet "hmget" -3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "2.0.0" "O(N) for N fields"
            "key field..."
            "Reads several fields of a hash.",
        HGetAll "hgetall" 2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.0.0" "O(N) for a hash of N fields"
            "key"
            "Reads all fields of a hash with their values.",
        HDel "hdel" -3 [WRITE FAST] [at(1, Delete)]
            Data ShowsData []
            "2.0.0" "O(N) for N fields"
            "key field..."
            "Removes fields of a hash.",
        HExists "hexists" 3 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "2.0.0" "O(1)"
            "key field"
            "Checks whether a hash has a field.",
        HLen "hlen" 2 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "2.0.0" "O(1)"
            "key"
            "Counts the fields of a hash.",
        HKeys "hkeys" 2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.0.0" "O(N) for a hash of N fields"
            "key"
            "Reads the names of all fields of a hash.",
        HVals "hvals" 2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.0.0" "O(N) for a hash of N fields"
            "key"
            "Reads the values of all fields of a hash.",
        HStrLen "hstrlen" 3 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "3.2.0" "O(1)"
            "key field"
            "Returns the length of a field's value in bytes.",
        HIncrBy "hincrby" 4 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "2.0.0" "O(1)"
            "key field increment"
            "Adds an integer to a field of a hash.",
        HIncrByFloat "hincrbyfloat" 4 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "2.6.0" "O(1)"
            "key field float-increment"
            "Adds a float to a field of a hash.",
        HScan "hscan" -3 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.8.0" "O(1) per call, O(N) for a whole hash of N fields"
            "key cursor [MATCH pattern] [COUNT count] [NOVALUES]"
            "Iterates over the fields of a hash with a cursor.",
        HRandField "hrandfield" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "6.2.0" "O(N) for N fields returned"
            "key [count [WITHVALUES]]"
            "Picks fields of a hash at random.",
        HExpire "hexpire" -6 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "7.4.0" "O(N) for N fields"
            "key seconds [NX | XX | GT | LT] FIELDS numfields field..."
            "Sets the expiry of fields in seconds from now.",
        HPExpire "hpexpire" -6 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "7.4.0" "O(N) for N fields"
            "key milliseconds [NX | XX | GT | LT] FIELDS numfields field..."
            "Sets the expiry of fields in milliseconds from now.",
        HExpireAt "hexpireat" -6 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "7.4.0" "O(N) for N fields"
            "key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field..."
            "Sets the expiry of fields as a Unix time in seconds.",
        HPExpireAt "hpexpireat" -6 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "7.4.0" "O(N) for N fields"
            "key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field..."
            "Sets the expiry of fields as a Unix time in milliseconds.",
        HTtl "httl" -5 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "7.4.0" "O(N) for N fields"
            "key FIELDS numfields field..."
            "Returns the expiry of fields in seconds from now.",
        HPTtl "hpttl" -5 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "7.4.0" "O(N) for N fields"
            "key FIELDS numfields field..."
            "Returns the expiry of fields in milliseconds from now.",
        HExpireTime "hexpiretime" -5 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "7.4.0" "O(N) for N fields"
            "key FIELDS numfields field..."
            "Returns the expiry of fields as a Unix time in seconds.",
        HPExpireTime "hpexpiretime" -5 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "7.4.0" "O(N) for N fields"
            "key FIELDS numfields field..."
            "Returns the expiry of fields as a Unix time in milliseconds.",
        HPersist "hpersist" -5 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "7.4.0" "O(N) for N fields"
            "key FIELDS numfields field..."
            "Removes the expiry of fields.",
        HSetEx "hsetex" -6 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "8.0.0" "O(N) for N fields"
            "key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] FIELDS numfields (field value)..."
            "Sets fields of a hash with their expiry.",
        HGetEx "hgetex" -5 [WRITE FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.0.0" "O(N) for N fields"
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] \
             FIELDS numfields field..."
            "Reads fields of a hash and sets or removes their expiry.",
        HGetDel "hgetdel" -5 [WRITE FAST] [at(1, Take)]
            Data ShowsData []
            "8.0.0" "O(N) for N fields"
            "key FIELDS numfields field..."
            "Reads fields of a hash and removes them.",
    } } };
}
pub(super) use hash_commands;
