//! The first word of an error reply, on which clients act.

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $word:literal,)*) => {
        /// The code of an error reply.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Code {
            $($(#[$doc])* $name,)*
            /// None of these. Scripts and other servers can begin an error with any word.
            Other,
        }

        impl Code {
            /// Returns the word on the wire, which is empty for [`Self::Other`].
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $word,)*
                    Self::Other => "",
                }
            }

            pub(super) fn of_word(word: &str) -> Self {
                match word {
                    $($word => Self::$name,)*
                    _ => Self::Other,
                }
            }
        }
    };
}

codes! {
    /// Any error without a code of its own.
    Err = "ERR",
    /// The slot is migrating, and another node has this key.
    Ask = "ASK",
    /// A script or another command is still running.
    Busy = "BUSY",
    /// No master serves the slot at the moment.
    ClusterDown = "CLUSTERDOWN",
    /// The keys are in different slots.
    CrossSlot = "CROSSSLOT",
    /// The server does not accept this connection.
    Denied = "DENIED",
    /// The transaction was discarded.
    ExecAbort = "EXECABORT",
    /// The transfer to another server failed.
    IoErr = "IOERR",
    /// The instance is starting, or lacks data.
    Loading = "LOADING",
    /// The instance cannot confirm that its data is current.
    MasterDown = "MASTERDOWN",
    /// The instance cannot write to its disk.
    Misconf = "MISCONF",
    /// Another node serves the slot.
    Moved = "MOVED",
    /// The client has not authenticated.
    NoAuth = "NOAUTH",
    /// The stream or its consumer group does not exist.
    NoGroup = "NOGROUP",
    /// The instance cannot feed a follower yet.
    NoMasterLink = "NOMASTERLINK",
    /// The user lacks a permission.
    NoPerm = "NOPERM",
    /// The server does not support this version of RESP.
    NoProto = "NOPROTO",
    /// Too few replicas answer.
    NoReplicas = "NOREPLICAS",
    /// The script is not in the cache.
    NoScript = "NOSCRIPT",
    /// A limit on memory or data is reached.
    Oom = "OOM",
    /// The instance or the database does not accept writes.
    ReadOnly = "READONLY",
    /// A later epoch, term or revision has superseded that of the command.
    Stale = "STALE",
    /// The obstacle ends without help.
    TryAgain = "TRYAGAIN",
    /// The write may or may not take effect.
    Uncertain = "UNCERTAIN",
    /// The user name or the password is wrong.
    WrongPass = "WRONGPASS",
    /// The key has another type.
    WrongType = "WRONGTYPE",
}
