//! Commands on sorted sets.

macro_rules! zset_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Zset {
        ZAdd "zadd" -4 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "1.2.0" "O(M * log(N)) for M members, a sorted set of N"
            "key [NX | XX] [GT | LT] [CH] [INCR] (score member)..."
            "Adds members to a sorted set, or changes their scores.",
        ZIncrBy "zincrby" 4 [WRITE DENYOOM FAST] [at(1, ReadUpdate)]
            Data ShowsData []
            "1.2.0" "O(log(N)) for a sorted set of N members"
            "key float-increment member"
            "Adds to the score of a member.",
        ZRem "zrem" -3 [WRITE FAST] [at(1, Delete)]
            Data ShowsData []
            "1.2.0" "O(M * log(N)) for M members, a sorted set of N"
            "key member..."
            "Removes members of a sorted set.",
        ZCard "zcard" 2 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "1.2.0" "O(1)"
            "key"
            "Counts the members of a sorted set.",
        ZScore "zscore" 3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "1.2.0" "O(1)"
            "key member"
            "Returns the score of a member.",
        ZMScore "zmscore" -3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "6.2.0" "O(N) for N members"
            "key member..."
            "Returns the scores of several members.",
        ZRank "zrank" -3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "2.0.0" "O(log(N)) for a sorted set of N members"
            "key member [WITHSCORE]"
            "Returns the index of a member, from the lowest score.",
        ZRevRank "zrevrank" -3 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "2.0.0" "O(log(N)) for a sorted set of N members"
            "key member [WITHSCORE]"
            "Returns the index of a member, from the highest score.",
        ZCount "zcount" 4 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "2.0.0" "O(log(N)) for a sorted set of N members"
            "key min max"
            "Counts the members in a range of scores.",
        ZLexCount "zlexcount" 4 [READONLY FAST] [at(1, Read)]
            Data ShowsData []
            "2.8.9" "O(log(N)) for a sorted set of N members"
            "key min max"
            "Counts the members in a range of names.",
        ZRange "zrange" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "1.2.0" "O(log(N) + M) for M members returned, a sorted set of N"
            "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]"
            "Returns the members in a range of indexes, scores or names.",
        ZRevRange "zrevrange" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "1.2.0" "O(log(N) + M) for M members returned, a sorted set of N"
            "key start stop [WITHSCORES]"
            "Returns the members in a range of indexes, from the highest score.",
        ZRangeByScore "zrangebyscore" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "1.0.5" "O(log(N) + M) for M members returned, a sorted set of N"
            "key min max [WITHSCORES] [LIMIT offset count]"
            "Returns the members in a range of scores.",
        ZRevRangeByScore "zrevrangebyscore" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.2.0" "O(log(N) + M) for M members returned, a sorted set of N"
            "key max min [WITHSCORES] [LIMIT offset count]"
            "Returns the members in a range of scores, from the highest one.",
        ZRangeByLex "zrangebylex" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.8.9" "O(log(N) + M) for M members returned, a sorted set of N"
            "key min max [LIMIT offset count]"
            "Returns the members in a range of names.",
        ZRevRangeByLex "zrevrangebylex" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.8.9" "O(log(N) + M) for M members returned, a sorted set of N"
            "key max min [LIMIT offset count]"
            "Returns the members in a range of names, from the last one.",
        ZRangeStore "zrangestore" -5 [WRITE DENYOOM] [at(1, Replace), at(2, Read)]
            Data ShowsData []
            "6.2.0" "O(log(N) + M * log(M)) for M members stored, a sorted set of N"
            "destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]"
            "Stores the members in a range of indexes, scores or names.",
        ZRemRangeByRank "zremrangebyrank" 4 [WRITE] [at(1, Delete)]
            Data ShowsData []
            "2.0.0" "O(M * log(N)) for M members removed, a sorted set of N"
            "key start stop"
            "Removes the members in a range of indexes.",
        ZRemRangeByScore "zremrangebyscore" 4 [WRITE] [at(1, Delete)]
            Data ShowsData []
            "1.2.0" "O(M * log(N)) for M members removed, a sorted set of N"
            "key min max"
            "Removes the members in a range of scores.",
        ZRemRangeByLex "zremrangebylex" 4 [WRITE] [at(1, Delete)]
            Data ShowsData []
            "2.8.9" "O(M * log(N)) for M members removed, a sorted set of N"
            "key min max"
            "Removes the members in a range of names.",
        ZPopMin "zpopmin" -2 [WRITE FAST] [at(1, Take)]
            Data ShowsData []
            "5.0.0" "O(M * log(N)) for M members removed, a sorted set of N"
            "key [count]"
            "Removes the members with the lowest scores and returns them.",
        ZPopMax "zpopmax" -2 [WRITE FAST] [at(1, Take)]
            Data ShowsData []
            "5.0.0" "O(M * log(N)) for M members removed, a sorted set of N"
            "key [count]"
            "Removes the members with the highest scores and returns them.",
        ZMPop "zmpop" -4 [WRITE] [counted(1, Take)]
            Data ShowsData []
            "7.0.0" "O(K + M * log(N)) for K keys, M members removed, a sorted set of N"
            "numkeys key... (MIN | MAX) [COUNT count]"
            "Removes members from the first sorted set that is not empty and returns them.",
        BZPopMin "bzpopmin" -3 [WRITE BLOCKING FAST] [until(1, Take)]
            Data ShowsData []
            "5.0.0" "O(K + log(N)) for K keys, a sorted set of N members"
            "key... timeout"
            "Removes the member with the lowest score and returns it, or waits until there is one.",
        BZPopMax "bzpopmax" -3 [WRITE BLOCKING FAST] [until(1, Take)]
            Data ShowsData []
            "5.0.0" "O(K + log(N)) for K keys, a sorted set of N members"
            "key... timeout"
            "Removes the member with the highest score and returns it, or waits until there is one.",
        BZMPop "bzmpop" -5 [WRITE BLOCKING] [counted(2, Take)]
            Data ShowsData []
            "7.0.0" "O(K + M * log(N)) for K keys, M members removed, a sorted set of N"
            "timeout numkeys key... (MIN | MAX) [COUNT count]"
            "Removes members from the first sorted set that is not empty and returns them, or waits for one.",
        ZUnion "zunion" -3 [READONLY] [counted(1, Read)]
            Data ShowsData []
            "6.2.0" "O(N + M * log(M)) for N members in all sets, M in the result"
            "numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX | COUNT)] [WITHSCORES]"
            "Returns the members that any of several sorted sets has.",
        ZUnionStore "zunionstore" -4 [WRITE DENYOOM] [at(1, Replace), counted(2, Read)]
            Data ShowsData []
            "2.0.0" "O(N + M * log(M)) for N members in all sets, M in the result"
            "destination numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX | COUNT)]"
            "Stores the members that any of several sorted sets has.",
        ZInter "zinter" -3 [READONLY] [counted(1, Read)]
            Data ShowsData []
            "6.2.0" "O(N * K + M * log(M)) for K sets, the smallest of N members, M in the result"
            "numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX | COUNT)] [WITHSCORES]"
            "Returns the members that all of several sorted sets have.",
        ZInterCard "zintercard" -3 [READONLY] [counted(1, Read)]
            Data ShowsData []
            "7.0.0" "O(N * K) for K sets, the smallest of N members"
            "numkeys key... [LIMIT limit]"
            "Counts the members that all of several sorted sets have.",
        ZInterStore "zinterstore" -4 [WRITE DENYOOM] [at(1, Replace), counted(2, Read)]
            Data ShowsData []
            "2.0.0" "O(N * K + M * log(M)) for K sets, the smallest of N members, M in the result"
            "destination numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX | COUNT)]"
            "Stores the members that all of several sorted sets have.",
        ZDiff "zdiff" -3 [READONLY] [counted(1, Read)]
            Data ShowsData []
            "6.2.0" "O(N * K + M * log(M)) for K sets, the first of N members, M in the result"
            "numkeys key... [WITHSCORES]"
            "Returns the members of the first sorted set that no other has.",
        ZDiffStore "zdiffstore" -4 [WRITE DENYOOM] [at(1, Replace), counted(2, Read)]
            Data ShowsData []
            "6.2.0" "O(N * K + M * log(M)) for K sets, the first of N members, M in the result"
            "destination numkeys key..."
            "Stores the members of the first sorted set that no other has.",
        ZRandMember "zrandmember" -2 [READONLY] [at(1, Read)]
            Data ShowsData []
            "6.2.0" "O(N) for N members returned"
            "key [count [WITHSCORES]]"
            "Returns random members of a sorted set.",
        ZScan "zscan" -3 [READONLY] [at(1, Read)]
            Data ShowsData []
            "2.8.0" "O(1) per call, O(N) for a whole sorted set of N members"
            "key cursor [MATCH pattern] [COUNT count] [NOSCORES]"
            "Iterates over the members of a sorted set with a cursor.",
    } } };
}
pub(super) use zset_commands;
