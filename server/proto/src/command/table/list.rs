//! Commands on lists.

macro_rules! list_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* List {
        LPush "lpush" -3 [WRITE DENYOOM FAST] [at(1, Insert)]
            Data ShowsData []
            "1.0.0" "O(N) for N elements"
            "key element..."
            "Adds elements at the head of a list.",
        RPush "rpush" -3 [WRITE DENYOOM FAST] [at(1, Insert)]
            Data ShowsData []
            "1.0.0" "O(N) for N elements"
            "key element..."
            "Adds elements at the tail of a list.",
        LPushX "lpushx" -3 [WRITE DENYOOM FAST] [at(1, Insert)]
            Data ShowsData []
            "2.2.0" "O(N) for N elements"
            "key element..."
            "Adds elements at the head of a list that exists.",
        RPushX "rpushx" -3 [WRITE DENYOOM FAST] [at(1, Insert)]
            Data ShowsData []
            "2.2.0" "O(N) for N elements"
            "key element..."
            "Adds elements at the tail of a list that exists.",
        LPop "lpop" -2 [WRITE FAST] [at(1, Take)]
            Data ShowsData []
            "1.0.0" "O(N) for N elements returned"
            "key [count]"
            "Removes elements from the head of a list and returns them.",
        RPop "rpop" -2 [WRITE FAST] [at(1, Take)]
            Data ShowsData []
            "1.0.0" "O(N) for N elements returned"
            "key [count]"
            "Removes elements from the tail of a list and returns them.",
        LMPop "lmpop" -4 [WRITE] [counted(1, Take)]
            Data ShowsData []
            "7.0.0" "O(K + N) for K keys, N elements returned"
            "numkeys key... (LEFT | RIGHT) [COUNT count]"
            "Removes elements from the first list that is not empty and returns them.",
        LMove "lmove" 5 [WRITE DENYOOM] [at(1, Take), at(2, Insert)]
            Data ShowsData []
            "6.2.0" "O(1)"
            "source destination (LEFT | RIGHT) (LEFT | RIGHT)"
            "Moves an element from an end of a list to an end of another one.",
        LMoveM "lmovem" -5 [WRITE DENYOOM] [at(1, Take), at(2, Insert)]
            Data ShowsData []
            "8.10.0" "O(N) for N elements moved"
            "source destination (LEFT | RIGHT) (LEFT | RIGHT) [(COUNT count | EXACTLY count) (OBO | BULK)]"
            "Moves several elements from an end of a list to an end of another one.",
        RPopLPush "rpoplpush" 3 [WRITE DENYOOM] [at(1, Take), at(2, Insert)]
            Data ShowsData []
            "1.2.0" "O(1)"
            "source destination"
            "Moves an element from the tail of a list to the head of another one.",
        BLPop "blpop" -3 [WRITE BLOCKING] [until(1, Take)]
            Data ShowsData []
            "2.0.0" "O(K) for K keys"
            "key... timeout"
            "Removes the head of a list and returns it, or waits until there is one.",
        BRPop "brpop" -3 [WRITE BLOCKING] [until(1, Take)]
            Data ShowsData []
            "2.0.0" "O(K) for K keys"
            "key... timeout"
            "Removes the tail of a list and returns it, or waits until there is one.",
        BLMPop "blmpop" -5 [WRITE BLOCKING] [counted(2, Take)]
            Data ShowsData []
            "7.0.0" "O(K + N) for K keys, N elements returned"
            "timeout numkeys key... (LEFT | RIGHT) [COUNT count]"
            "Removes elements from the first list that is not empty and returns them, or waits for one.",
        BLMove "blmove" 6 [WRITE DENYOOM BLOCKING] [at(1, Take), at(2, Insert)]
            Data ShowsData []
            "6.2.0" "O(1)"
            "source destination (LEFT | RIGHT) (LEFT | RIGHT) timeout"
            "Moves an element from one list to another, or waits until there is one.",
        BLMoveM "blmovem" -6 [WRITE DENYOOM BLOCKING] [at(1, Take), at(2, Insert)]
            Data ShowsData []
            "8.10.0" "O(N) for N elements moved"
            "source destination (LEFT | RIGHT) (LEFT | RIGHT) timeout [(COUNT count | EXACTLY count) (OBO | BULK)]"
            "Moves several elements from one list to another, or waits until there are enough.",
        BRPopLPush "brpoplpush" 4 [WRITE DENYOOM BLOCKING] [at(1, Take), at(2, Insert)]
            Data ShowsData []
            "2.2.0" "O(1)"
            "source destination timeout"
            "Moves an element from the tail of a list to the head of another one, or waits until there is one.",
        LLen "llen" 2 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key"
            "Counts the elements of a list.",
        LIndex "lindex" 3 [READONLY] [at(1, Read)]
            Data ShowsData []
            "1.0.0" "O(log(N)) for a list of N elements"
            "key index"
            "Returns the element at an index.",
        LRange "lrange" 4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "1.0.0" "O(log(N) + M) for M elements returned, a list of N"
            "key start stop"
            "Returns the elements in a range of indexes.",
        LSet "lset" 4 [WRITE DENYOOM] [at(1, Update)]
            Data ShowsData []
            "1.0.0" "O(log(N)) for a list of N elements"
            "key index element"
            "Replaces the element at an index.",
        LTrim "ltrim" 4 [WRITE] [at(1, Delete)]
            Data ShowsData []
            "1.0.0" "O(log(N) + M) for M elements removed, a list of N"
            "key start stop"
            "Removes all elements but those in a range of indexes.",
        LPos "lpos" -3 [READONLY] [at(1, Read)]
            Data ShowsData []
            "6.0.6" "O(N) for N elements looked at"
            "key element [RANK rank] [COUNT count] [MAXLEN len]"
            "Returns the indexes of elements with a value.",
        LInsert "linsert" 5 [WRITE DENYOOM] [at(1, Insert)]
            Data ShowsData []
            "2.2.0" "O(N) for N elements before the pivot"
            "key (BEFORE | AFTER) pivot element"
            "Inserts an element before or after another one.",
        LRem "lrem" 4 [WRITE] [at(1, Delete)]
            Data ShowsData []
            "1.0.0" "O(N) for a list of N elements"
            "key count element"
            "Removes elements with a value.",
    } } };
}
pub(super) use list_commands;
