//! Errors of Rust code that works with Lua values.

/// Why an operation has failed. A script sees the message, prefixed with the location of its call.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    /// The memory limit is reached. The text is Lua's own.
    #[error("not enough memory")]
    Memory,
    /// The stack holds 8,000 values (`LUAI_MAXCSTACK`).
    #[error("too many results to unpack")]
    StackFull,
    #[error("stopped")]
    Stopped,
    /// The value on top of the stack is the error.
    #[error("execution failure")]
    Pushed,
    #[error("{0}")]
    Message(Box<str>),
}

impl Error {
    pub(crate) fn new(message: impl Into<Box<str>>) -> Self {
        Self::Message(message.into())
    }
}

pub(crate) type Result<T = ()> = std::result::Result<T, Error>;

/// Fails if `bytes` exceeds `bytes_max`. Copies outside Lua need this check too, because a few values can refer to each
/// other, or to one long string, any number of times.
pub(crate) fn check_size(bytes: usize, bytes_max: usize) -> Result {
    if bytes > bytes_max {
        return Err(Error::Memory);
    }
    Ok(())
}
