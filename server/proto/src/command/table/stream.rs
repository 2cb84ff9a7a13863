//! Commands on streams and their consumer groups.

macro_rules! stream_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Stream {
        XAdd "xadd" -5 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "5.0.0" "O(log(N)) for N entries, and as much for each one that is trimmed, or skipped by ACKED"
            "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid] \
             [(MAXLEN | MINID) [= | ~] threshold [LIMIT count]] (* | id) (field value)..."
            "Adds an entry to a stream. Returns its id.",
        XLen "xlen" 2 [READONLY FAST] [at(1, Look)]
            Data ShowsData []
            "5.0.0" "O(1)"
            "key"
            "Returns the number of entries of a stream.",
        XRange "xrange" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "5.0.0" "O(log(N) + M) for N entries, M of them returned"
            "key start end [COUNT count]"
            "Returns the entries of a stream between two ids.",
        XRevRange "xrevrange" -4 [READONLY] [at(1, Read)]
            Data ShowsData []
            "5.0.0" "O(log(N) + M) for N entries, M of them returned"
            "key end start [COUNT count]"
            "Returns the entries of a stream between two ids, the last one first.",
        XDel "xdel" -3 [WRITE FAST] [at(1, Delete)]
            Data ShowsData []
            "5.0.0" "O(log(N)) for each id, with N entries"
            "key id..."
            "Removes entries from a stream. Returns their number.",
        XDelEx "xdelex" -5 [WRITE FAST] [at(1, Delete)]
            Data ShowsData []
            "8.2.0" "O(log(N)) for each id and group, with N entries"
            "key [KEEPREF | DELREF | ACKED] IDS numids id..."
            "Removes entries from a stream, with a choice of what happens to those that groups refer to.",
        XTrim "xtrim" -4 [WRITE] [at(1, Delete)]
            Data ShowsData []
            "5.0.0" "O(log(N)) for each entry that is removed, or skipped by ACKED, with N entries"
            "key (MAXLEN | MINID) [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]"
            "Removes the oldest entries of a stream. Returns their number.",
        XSetId "xsetid" -3 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "5.0.0" "O(log(N)) for N entries"
            "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]"
            "Sets the last id of a stream.",
        XCfgSet "xcfgset" -2 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "8.6.0" "O(N) for N idempotent ids"
            "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]"
            "Sets how many idempotent ids a stream keeps, and for how long. A change clears them.",
        XIdmpRecord "xidmprecord" 5 [WRITE DENYOOM FAST] [at(1, Update)]
            Data ShowsData []
            "8.6.2" "O(log(N)) for N entries"
            "key pid iid id"
            "Records the idempotent id of an existing entry.",
        XRead "xread" -4 [BLOCKING READONLY] [first_half("STREAMS", 1, Read)]
            Data ShowsData []
            "5.0.0" "O(log(N) + M) for each stream of N entries, M of them returned"
            "[COUNT count] [BLOCK milliseconds] STREAMS (key)... (id)..."
            "Returns the entries of streams after an id. Can wait for them.",
        XReadGroup "xreadgroup" -7 [BLOCKING WRITE] [first_half("STREAMS", 4, ReadUpdate)]
            Data ShowsData []
            "5.0.0" "O(M * log(N)) for each stream of N entries, M of them returned; CLAIM adds O(P) for P pending"
            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] \
             STREAMS (key)... (id)..."
            "Delivers entries to a consumer: new ones, or its pending ones again. Can wait for new entries.",
        XGroup "xgroup" -2 [WRITE DENYOOM CONTAINER] [at(2, Update)]
            Data ShowsData []
            "5.0.0" "O(1); O(N) to remove N pending entries"
            ""
            "Manages the consumer groups of a stream.",
        XAck "xack" -4 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "5.0.0" "O(log(N)) for each id, with N pending entries"
            "key group id..."
            "Acknowledges entries, so that they are not pending any more. Returns their number.",
        XAckDel "xackdel" -6 [WRITE FAST] [at(1, Delete)]
            Data ShowsData []
            "8.2.0" "O(log(N)) for each id and group, with N entries"
            "key group [KEEPREF | DELREF | ACKED] IDS numids id..."
            "Acknowledges entries, and removes them from the stream.",
        XNack "xnack" -7 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "8.8.0" "O(log(N)) for each id, with N pending entries"
            "key group (SILENT | FAIL | FATAL) IDS numids id... [RETRYCOUNT count] [FORCE]"
            "Releases pending entries, so that any consumer can claim them at once. Returns their number.",
        XPending "xpending" -3 [READONLY] [at(1, Read)]
            Data ShowsData []
            "5.0.0" "O(N) for N entries returned, or looked at with IDLE; O(N) for N consumers without a range"
            "key group [[IDLE min-idle-time] start end count [consumer]]"
            "Returns the pending entries of a group.",
        XClaim "xclaim" -6 [WRITE FAST] [at(1, Update)]
            Data ShowsData []
            "5.0.0" "O(log(N)) for each id, with N pending entries"
            "key group consumer min-idle-time id... [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] \
             [FORCE] [JUSTID] [LASTID lastid]"
            "Transfers pending entries to another consumer.",
        XAutoClaim "xautoclaim" -6 [WRITE FAST] [at(1, Delete)]
            Data ShowsData []
            "6.2.0" "O(M * log(N)) for N pending entries, M of them looked at"
            "key group consumer min-idle-time start [COUNT count] [JUSTID]"
            "Transfers entries that have been pending for some time to another consumer.",
        XInfo "xinfo" -2 [READONLY CONTAINER] [at(2, Read)]
            Data ShowsData []
            "5.0.0" "O(N) for N groups, consumers or entries shown"
            ""
            "Describes a stream, its groups and their consumers.",
    } } };
}

pub(super) use stream_commands;
