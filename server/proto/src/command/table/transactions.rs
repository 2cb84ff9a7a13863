//! Commands on transactions.

macro_rules! transactions_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Transactions {
        Multi "multi" 1 [NOSCRIPT LOADING STALE FAST] []
            Immediate ShowsNoData [WHILE_BUSY]
            "1.2.0" "O(1)"
            ""
            "Begins a transaction.",
        Exec "exec" 1 [NOSCRIPT LOADING STALE] []
            Immediate ShowsData [FOLLOWS_KEYS]
            "1.2.0" "that of the commands in the transaction"
            ""
            "Runs the commands of a transaction atomically.",
        Discard "discard" 1 [NOSCRIPT LOADING STALE FAST] []
            Immediate ShowsNoData [WHILE_BUSY]
            "2.0.0" "O(1)"
            ""
            "Drops the commands of a transaction.",
        Watch "watch" -2 [NOSCRIPT LOADING STALE FAST] [from(1, Look)]
            Immediate ShowsNoData []
            "2.2.0" "O(N) for N keys"
            "key..."
            "Aborts the next transaction if one of the keys changes before it.",
        Unwatch "unwatch" 1 [NOSCRIPT LOADING STALE FAST] []
            Connection ShowsNoData [WHILE_BUSY]
            "2.2.0" "O(1)"
            ""
            "Stops watching all keys.",
    } } };
}
pub(super) use transactions_commands;
