//! Commands on sets.

macro_rules! set_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Set {
        SAdd "sadd" -3 [WRITE DENYOOM FAST] [at(1, Insert)]
            Data ShowsData []
            "1.0.0" "O(N) for N members"
            "key member..."
            "Adds members to a set.",
        SRem "srem" -3 [WRITE FAST] [at(1, Delete)]
            Data ShowsData []
            "1.0.0" "O(N) for N members"
            "key member..."
            "Removes members of a set.",
        SIsMember "sismember" 3 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key member"
            "Checks whether a set has a member.",
        SMIsMember "smismember" -3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "6.2.0" "O(N) for N members"
            "key member..."
            "Checks for each of several members whether a set has it.",
        SCard "scard" 2 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "key"
            "Counts the members of a set.",
        SMembers "smembers" 2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "1.0.0" "O(N) for a set of N members"
            "key"
            "Returns all members of a set.",
        SMove "smove" 4 [WRITE FAST] [at(1, Take), at(2, Insert)]
            Data ShowsData []
            "1.0.0" "O(1)"
            "source destination member"
            "Moves a member from one set to another.",
        SPop "spop" -2 [WRITE FAST] [at(1, Take)]
            Data ShowsData []
            "1.0.0" "O(N) for N members returned"
            "key [count]"
            "Removes random members of a set and returns them.",
        SRandMember "srandmember" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "1.0.0" "O(N) for N members returned"
            "key [count]"
            "Returns random members of a set.",
        SInter "sinter" -2 [READONLY] [from(1, Read)]
            Data ShowsData []
            "1.0.0" "O(N * M) for M sets, the smallest of N members"
            "key..."
            "Returns the members that all of several sets have.",
        SInterCard "sintercard" -3 [READONLY] [counted(1, Read)]
            Data ShowsData []
            "7.0.0" "O(N * M) for M sets, the smallest of N members"
            "numkeys key... [LIMIT limit]"
            "Counts the members that all of several sets have.",
        SInterStore "sinterstore" -3 [WRITE DENYOOM] [at(1, Replace), from(2, Read)]
            Data ShowsData []
            "1.0.0" "O(N * M) for M sets, the smallest of N members"
            "destination key..."
            "Stores the members that all of several sets have.",
        SUnion "sunion" -2 [READONLY] [from(1, Read)]
            Data ShowsData []
            "1.0.0" "O(N) for N members in all sets"
            "key..."
            "Returns the members that any of several sets has.",
        SUnionCard "sunioncard" -3 [READONLY] [counted(1, Read)]
            Data ShowsData []
            "8.10.0" "O(N) for N members in all sets"
            "numkeys key... [APPROX] [LIMIT limit]"
            "Counts or estimates the members that any of several sets has.",
        SUnionStore "sunionstore" -3 [WRITE DENYOOM] [at(1, Replace), from(2, Read)]
            Data ShowsData []
            "1.0.0" "O(N) for N members in all sets"
            "destination key..."
            "Stores the members that any of several sets has.",
        SDiff "sdiff" -2 [READONLY] [from(1, Read)]
            Data ShowsData []
            "1.0.0" "O(N * M) for M sets, the first of N members"
            "key..."
            "Returns the members of the first set that no other set has.",
        SDiffCard "sdiffcard" -3 [READONLY] [counted(1, Read)]
            Data ShowsData []
            "8.10.0" "O(N * M) for M sets, the first of N members"
            "numkeys key... [LIMIT limit]"
            "Counts the members of the first set that no other set has.",
        SDiffStore "sdiffstore" -3 [WRITE DENYOOM] [at(1, Replace), from(2, Read)]
            Data ShowsData []
            "1.0.0" "O(N * M) for M sets, the first of N members"
            "destination key..."
            "Stores the members of the first set that no other set has.",
        SScan "sscan" -3 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.8.0" "O(1) per call, O(N) for a whole set of N members"
            "key cursor [MATCH pattern] [COUNT count]"
            "Iterates over the members of a set with a cursor.",
    } } };
}
pub(super) use set_commands;
