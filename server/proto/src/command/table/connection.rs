//! Commands on the connection itself.

macro_rules! connection_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* Connection {
        Ping "ping" -1 [FAST] []
            Connection ShowsNoData [WHILE_SUBSCRIBED]
            "1.0.0" "O(1)"
            "[message]"
            "Checks that the server responds.",
        Echo "echo" 2 [LOADING STALE FAST] []
            Connection ShowsNoData []
            "1.0.0" "O(1)"
            "message"
            "Returns its argument.",
        Hello "hello" -1 [NOSCRIPT LOADING STALE FAST NO_AUTH] []
            Connection ShowsNoData [WHILE_BUSY WHILE_PAUSED HANDSHAKE]
            "6.0.0" "O(1)"
            "[protover [AUTH username password] [SETNAME clientname]]"
            "Selects the protocol, and optionally authenticates and names the connection.",
        Select "select" 2 [LOADING STALE FAST] []
            Connection ShowsNoData [HANDSHAKE LIMITED_IN_SHARD]
            "1.0.0" "O(1)"
            "index"
            "Selects the database of the connection.",
        Client "client" -2 [NOSCRIPT LOADING STALE CONTAINER] []
            Connection ShowsNoData [WHILE_PAUSED HANDSHAKE]
            "2.4.0" "O(N) for N connections"
            ""
            "Reads and changes the state of connections.",
        Auth "auth" -2 [NOSCRIPT LOADING STALE FAST NO_AUTH] []
            Connection ShowsNoData [WHILE_BUSY WHILE_PAUSED HANDSHAKE]
            "1.0.0" "O(1)"
            "[username] password"
            "Authenticates the connection.",
        Asking "asking" 1 [FAST] []
            ServerQuery ShowsData []
            "3.0.0" "O(1)"
            ""
            "Has no effect: a shard never answers with ASK.",
        ReadOnly "readonly" 1 [LOADING STALE FAST] []
            ServerQuery ShowsNoData []
            "3.0.0" "O(1)"
            ""
            "Lets the connection read from a replica of a shard.",
        ReadWrite "readwrite" 1 [LOADING STALE FAST] []
            ServerQuery ShowsNoData []
            "3.0.0" "O(1)"
            ""
            "Ends the effect of READONLY.",
        Quit "quit" -1 [NOSCRIPT LOADING STALE FAST NO_AUTH] []
            Immediate ShowsNoData [WHILE_BUSY WHILE_SUBSCRIBED HANDSHAKE]
            "1.0.0" "O(1)"
            ""
            "Closes the connection.",
        Reset "reset" 1 [NOSCRIPT LOADING STALE FAST NO_AUTH] []
            Immediate ShowsNoData [WHILE_BUSY WHILE_SUBSCRIBED HANDSHAKE]
            "6.2.0" "O(1)"
            ""
            "Resets the connection to its initial state.",
    } } };
}
pub(super) use connection_commands;
