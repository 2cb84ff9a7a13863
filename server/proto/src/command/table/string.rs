//! Commands on strings and counters.

macro_rules! string_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* String {
        Set "set" -3 [WRITE DENYOOM] [at(1, Replace)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key value [NX | XX | IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest] \
             [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds \
             | PXAT unix-time-milliseconds | KEEPTTL]"
            "Sets a key of any type to a string, with options for a condition, an expiry and the old value.",
        Get "get" 2 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key"
            "Reads the string at a key.",
        GetSet "getset" 3 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key value"
            "Sets a key and returns its previous string.",
        GetDel "getdel" 2 [WRITE FAST] [at(1, Take)]
            Data ShowsData []
            "6.2.0" "O(1)"
            "key"
            "Reads the string at a key and removes the key.",
        GetEx "getex" -2 [WRITE FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "6.2.0" "O(1)"
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds \
             | PXAT unix-time-milliseconds | PERSIST]"
            "Reads the string at a key and sets or removes its expiry.",
        DelEx "delex" -2 [WRITE FAST] [at(1, Delete)]
            Data ShowsData []
            "8.4.0" "O(N) for a string of N bytes"
            "key [IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest]"
            "Removes a key, with an optional condition on its string.",
        DelIfEq "delifeq" 3 [WRITE FAST] [at(1, Remove)]
            Data ShowsData []
            "9.0.0" "O(N) for a string of N bytes"
            "key value"
            "Removes a key if it holds the given string.",
        DelVx "delvx" 3 [WRITE FAST] [at(1, Remove)]
            Data ShowsData []
            "0.3.0" "O(N) for a string of N bytes"
            "key value"
            "Removes a key if it holds the given string. This is Pika's name for DELIFEQ.",
        Digest "digest" 2 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "8.4.0" "O(N) for a string of N bytes"
            "key"
            "Returns the XXH3 hash of a string in hexadecimal.",
        SetNx "setnx" 3 [WRITE DENYOOM FAST] [at(1, Create)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key value"
            "Sets a key that does not exist.",
        SetEx "setex" 4 [WRITE DENYOOM] [at(1, Replace)]
            Data ShowsData []
            "2.0.0" "O(1)"
            "key seconds value"
            "Sets a key with an expiry in seconds.",
        PSetEx "psetex" 4 [WRITE DENYOOM] [at(1, Replace)]
            Data ShowsData []
            "2.6.0" "O(1)"
            "key milliseconds value"
            "Sets a key with an expiry in milliseconds.",
        PkSetExAt "pksetexat" 4 [WRITE DENYOOM] [at(1, Replace)]
            Data ShowsData []
            "0.3.0" "O(1)"
            "key unix-time-seconds value"
            "Sets a key that expires at a Unix time. This is Pika's form of SET with EXAT.",
        MSet "mset" -3 [WRITE DENYOOM] [pairs(1, Replace)]
            Data ShowsData []
            "1.0.1" "O(N) for N keys"
            "(key value)..."
            "Sets several keys at once.",
        MGet "mget" -2 [READONLY FAST] [from(1, Read)]
            Data ShowsData []
            "1.0.0" "O(N) for N keys"
            "key..."
            "Reads the strings at several keys.",
        MSetNx "msetnx" -3 [WRITE DENYOOM] [pairs(1, Create)]
            Data ShowsData []
            "1.0.1" "O(N) for N keys"
            "(key value)..."
            "Sets several keys if none of them exists.",
        MSetEx "msetex" -4 [WRITE DENYOOM] [counted_pairs(1, Replace)]
            Data ShowsData []
            "8.4.0" "O(N) for N keys"
            "numkeys (key value)... [NX | XX] [EX seconds | PX milliseconds | EXAT unix-time-seconds \
             | PXAT unix-time-milliseconds | KEEPTTL]"
            "Sets several keys at once, with options for a condition and an expiry.",
        Append "append" 3 [WRITE DENYOOM FAST] [at(1, Insert)]
            Data ShowsData []
            "2.0.0" "O(M) for M bytes written, amortised"
            "key value"
            "Adds bytes at the end of a string.",
        StrLen "strlen" 2 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "2.2.0" "O(1)"
            "key"
            "Returns the length of a string in bytes.",
        GetRange "getrange" 4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.4.0" "O(N) for N bytes returned"
            "key start end"
            "Reads part of a string.",
        SubStr "substr" 4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "1.0.0" "O(N) for N bytes returned"
            "key start end"
            "Reads part of a string; the old name of GETRANGE.",
        SetRange "setrange" 4 [WRITE DENYOOM] [at(1, Update)]
            Data ShowsData []
            "2.2.0" "O(M) for M bytes written, amortised"
            "key offset value"
            "Overwrites part of a string from an offset.",
        Lcs "lcs" -3 [READONLY] [at(1, Read), at(2, Read)]
            Data ShowsData []
            "7.0.0" "O(N * M) for strings of N and M bytes"
            "key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]"
            "Finds the longest common subsequence of two strings.",
        Incr "incr" 2 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key"
            "Adds one to a counter.",
        Decr "decr" 2 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key"
            "Subtracts one from a counter.",
        IncrBy "incrby" 3 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key increment"
            "Adds an integer to a counter.",
        DecrBy "decrby" 3 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key decrement"
            "Subtracts an integer from a counter.",
        IncrByFloat "incrbyfloat" 3 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "2.6.0" "O(1)"
            "key float-increment"
            "Adds a float to a counter.",
        IncrEx "increx" -2 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "8.8.0" "O(1)"
            "key [BYFLOAT float-increment | BYINT increment] [SATURATE] [LBOUND lowerbound] [UBOUND upperbound] \
             [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]"
            "Adds a number to a counter within bounds, and sets or removes its expiry.",
    } } };
}
pub(super) use string_commands;
