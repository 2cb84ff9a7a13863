//! Errors of commands. The messages are those of Redis, because client libraries match them and users search for them.

use tandem_merge::hyperloglog::Corrupted;
use tandem_merge::record::TooLarge;
use tandem_merge::{AddError, TooDeep};
use thiserror::Error;

/// Result of a command function. On success it has written its one reply. It may fail only before the first byte of the
/// reply and before the first effect.
pub(crate) type Done = Result<(), Refusal>;

/// Reason why a command fails.
#[derive(Debug, Clone, Copy, PartialEq, Error)]
pub(crate) enum Refusal {
    /// The key holds another type.
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    /// An unknown option, or options that conflict.
    #[error("ERR syntax error")]
    Syntax,
    /// A wrong number of arguments that the command table cannot detect, such as a field without a value.
    #[error("ERR wrong number of arguments for '{0}' command")]
    Arity(&'static str),
    /// An argument or a stored string is not an integer.
    #[error("ERR value is not an integer or out of range")]
    NotInteger,
    /// An integer argument beyond its bounds.
    #[error("ERR value is out of range, value must between {min} and {max}")]
    OutOfBounds {
        /// The lowest value allowed.
        min: i64,
        /// The highest value allowed.
        max: i64,
    },
    /// An integer argument is too large for the command.
    #[error("ERR value is out of range")]
    OutOfRange,
    /// An argument or a stored string is not a float.
    #[error("ERR value is not a valid float")]
    NotFloat,
    /// A stored field is not an integer.
    #[error("ERR hash value is not an integer")]
    FieldNotInteger,
    /// A stored field is not a float.
    #[error("ERR hash value is not a float")]
    FieldNotFloat,
    /// A float increment is NaN or infinite.
    #[error("ERR value is NaN or Infinity")]
    IncrementNotFinite,
    /// An integer sum beyond 64 bits.
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    /// A decrement that cannot be negated.
    #[error("ERR decrement would overflow")]
    DecrementOverflow,
    /// A float sum is NaN or infinite.
    #[error("ERR increment would produce NaN or Infinity")]
    NanOrInfinity,
    /// An expiry that is not positive, or that overflows.
    #[error("ERR invalid expire time in '{0}' command")]
    ExpireTime(&'static str),
    /// NX together with XX, GT or LT.
    #[error("ERR NX and XX, GT or LT options at the same time are not compatible")]
    ExpireConditions,
    /// GT together with LT.
    #[error("ERR GT and LT options at the same time are not compatible")]
    ExpireOrders,
    /// A string that would be longer than a client may send.
    #[error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")]
    TooLong,
    /// A write that exceeds the size limit of a record.
    #[error("ERR {0}")]
    TooLarge(#[from] TooLarge),
    /// An insertion into a list whose position would be nested too deeply.
    #[error("ERR {0}")]
    TooDeep(#[from] TooDeep),
    /// A negative offset.
    #[error("ERR offset is out of range")]
    Offset,
    /// A cursor that is not a number.
    #[error("ERR invalid cursor")]
    Cursor,
    /// A required key does not exist.
    #[error("ERR no such key")]
    NoSuchKey,
    /// The target key exists already.
    #[error("BUSYKEY Target key name already exists.")]
    Busy,
    /// COPY of a key onto itself.
    #[error("ERR source and destination objects are the same")]
    SameKey,
    /// A string that is not a HyperLogLog.
    #[error("WRONGTYPE Key is not a valid HyperLogLog string value.")]
    NotHyperLogLog,
    /// A HyperLogLog whose registers cannot be read.
    #[error("INVALIDOBJ Corrupted HLL object detected")]
    Corrupted(#[from] Corrupted),
    /// An error that is specific to one command or type.
    #[error("ERR {0}")]
    Message(&'static str),
    /// A key count below 1.
    #[error("ERR at least 1 input key is needed for '{0}' command")]
    NoInputKey(&'static str),
    /// A message in two parts, such as a text and the name of the command.
    #[error("ERR {0} {1}")]
    For(&'static str, &'static str),
    /// A longitude or latitude outside the indexable range.
    #[error("ERR invalid longitude,latitude pair {0:.6},{1:.6}")]
    Position(f64, f64),
    /// OBJECT FREQ, because access frequencies are not tracked.
    #[error(
        "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust."
    )]
    NoFrequency,
}

impl Refusal {
    /// Converts the error of an increment of a string.
    pub(crate) fn of_string(error: AddError) -> Self {
        match error {
            AddError::WrongType => Self::WrongType,
            AddError::NotInteger => Self::NotInteger,
            AddError::NotFloat => Self::NotFloat,
            AddError::Overflow => Self::Overflow,
            AddError::NanOrInfinity => Self::NanOrInfinity,
        }
    }

    /// Converts the error of an increment of a hash field.
    pub(crate) fn of_field(error: AddError) -> Self {
        match error {
            AddError::NotInteger => Self::FieldNotInteger,
            AddError::NotFloat => Self::FieldNotFloat,
            other => Self::of_string(other),
        }
    }
}
