//! Publish and subscribe.

macro_rules! pubsub_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* PubSub {
        Subscribe "subscribe" -2 [PUBSUB NOSCRIPT LOADING STALE] []
            PubSub ShowsNoData [WHILE_SUBSCRIBED FOLLOWS_KEYS]
            "2.0.0" "O(N) for N channels"
            "channel..."
            "Subscribes to channels.",
        PSubscribe "psubscribe" -2 [PUBSUB NOSCRIPT LOADING STALE] []
            PubSub ShowsNoData [WHILE_SUBSCRIBED FOLLOWS_KEYS]
            "2.0.0" "O(N) for N patterns"
            "pattern..."
            "Subscribes to all channels that match patterns.",
        SSubscribe "ssubscribe" -2 [PUBSUB NOSCRIPT LOADING STALE] []
            PubSub ShowsNoData [WHILE_SUBSCRIBED]
            "7.0.0" "O(N) for N channels"
            "shardchannel..."
            "Subscribes to shard channels.",
        Unsubscribe "unsubscribe" -1 [PUBSUB NOSCRIPT LOADING STALE] []
            PubSub ShowsNoData [WHILE_SUBSCRIBED]
            "2.0.0" "O(N) for N channels"
            "[channel...]"
            "Unsubscribes from the given channels, or from all.",
        PUnsubscribe "punsubscribe" -1 [PUBSUB NOSCRIPT LOADING STALE] []
            PubSub ShowsNoData [WHILE_SUBSCRIBED]
            "2.0.0" "O(N) for N patterns"
            "[pattern...]"
            "Unsubscribes from the given patterns, or from all.",
        SUnsubscribe "sunsubscribe" -1 [PUBSUB NOSCRIPT LOADING STALE] []
            PubSub ShowsNoData [WHILE_SUBSCRIBED]
            "7.0.0" "O(N) for N channels"
            "[shardchannel...]"
            "Unsubscribes from the given shard channels, or from all.",
        Publish "publish" 3 [PUBSUB LOADING STALE FAST] []
            PubSub ShowsNoData [PUBLISHES FOLLOWS_KEYS]
            "2.0.0" "O(N+M) for N listeners and M patterns"
            "channel message"
            "Sends a message to the subscribers of a channel.",
        SPublish "spublish" 3 [PUBSUB LOADING STALE FAST] []
            PubSub ShowsNoData [PUBLISHES]
            "7.0.0" "O(N) for N listeners"
            "shardchannel message"
            "Sends a message to the subscribers of a shard channel.",
        PubSub "pubsub" -2 [PUBSUB LOADING STALE CONTAINER] []
            PubSub ShowsNoData []
            "2.8.0" "O(N) for N channels"
            ""
            "Lists channels and their subscribers.",
    } } };
}
pub(super) use pubsub_commands;
