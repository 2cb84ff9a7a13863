//! Publish and subscribe.

macro_rules! pubsub_commands {
    ($next:ident $($rest:tt)*) => { $next! { $($rest)* PubSub {
        Subscribe "subscribe" -2 [PUBSUB NOSCRIPT LOADING STALE] []
            "2.0.0" "O(N) for N channels"
            "channel..."
            "Listens to channels.",
        PSubscribe "psubscribe" -2 [PUBSUB NOSCRIPT LOADING STALE] []
            "2.0.0" "O(N) for N patterns"
            "pattern..."
            "Listens to all channels whose name matches.",
        SSubscribe "ssubscribe" -2 [PUBSUB NOSCRIPT LOADING STALE] []
            "7.0.0" "O(N) for N channels"
            "shardchannel..."
            "Listens to shard channels.",
        Unsubscribe "unsubscribe" -1 [PUBSUB NOSCRIPT LOADING STALE] []
            "2.0.0" "O(N) for N channels"
            "[channel...]"
            "Stops listening to channels, or to all.",
        PUnsubscribe "punsubscribe" -1 [PUBSUB NOSCRIPT LOADING STALE] []
            "2.0.0" "O(N) for N patterns"
            "[pattern...]"
            "Stops listening to patterns, or to all.",
        SUnsubscribe "sunsubscribe" -1 [PUBSUB NOSCRIPT LOADING STALE] []
            "7.0.0" "O(N) for N channels"
            "[shardchannel...]"
            "Stops listening to shard channels, or to all.",
        Publish "publish" 3 [PUBSUB LOADING STALE FAST] []
            "2.0.0" "O(N+M) for N listeners and M patterns"
            "channel message"
            "Sends a message to all who listen to a channel.",
        SPublish "spublish" 3 [PUBSUB LOADING STALE FAST] []
            "7.0.0" "O(N) for N listeners"
            "shardchannel message"
            "Sends a message to all who listen to a shard channel.",
        PubSub "pubsub" -2 [PUBSUB LOADING STALE CONTAINER] []
            "2.8.0" "O(N) for N channels"
            ""
            "Lists channels and their subscribers.",
    } } };
}
pub(super) use pubsub_commands;
