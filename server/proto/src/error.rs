//! RESP protocol errors.

use thiserror::Error;

/// A violation of the protocol. The connection cannot be read any further, because the start of the next request or
/// reply is unknown.
///
/// The messages of the request errors are those of Redis (`networking.c`), because client libraries and users search
/// for them. In a reply, they follow the code `ERR`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum ProtocolError {
    /// The count after `*` is not a number that Redis accepts.
    #[error("Protocol error: invalid multibulk length")]
    InvalidMultibulkLength,
    /// The count exceeds [`Limits::args_max`](crate::Limits::args_max).
    #[error(
        "Protocol error: invalid multibulk length: a command can have at most {args_max} arguments here; split it"
    )]
    TooManyArguments {
        /// The limit.
        args_max: usize,
    },
    /// Too many arguments from an unauthenticated client.
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedMultibulkLength,
    /// An argument does not begin with `$`.
    #[error("Protocol error: expected '$', got '{}'", char::from(*got))]
    ExpectedDollar {
        /// The unexpected byte.
        got: u8,
    },
    /// The length after `$` is not a number, or exceeds
    /// [`Limits::bulk_bytes_max`](crate::Limits::bulk_bytes_max).
    #[error("Protocol error: invalid bulk length")]
    InvalidBulkLength,
    /// An argument that is too long for an unauthenticated client.
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulkLength,
    /// An inline command longer than [`Limits::inline_bytes_max`](crate::Limits::inline_bytes_max).
    #[error("Protocol error: too big inline request")]
    InlineTooBig,
    /// An inline command with a quote that is not closed, or closed in the middle of a word.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// A line of an HTTP request. A web page can make a browser send one, with commands in its body.
    #[error("Protocol error: HTTP request")]
    HttpRequest,
    /// One request of 4 GiB or more, which argument ranges cannot describe.
    #[error("Protocol error: too big request")]
    RequestTooBig,
    /// A reply whose first byte is not a RESP type.
    #[error("Protocol error: unknown reply type '{}'", char::from(*got))]
    UnknownReplyType {
        /// The unexpected byte.
        got: u8,
    },
    /// A reply whose length, count, number or delimiter cannot be read.
    #[error("Protocol error: malformed reply of type '{}'", char::from(*kind))]
    MalformedReply {
        /// The type byte of the malformed reply.
        kind: u8,
    },
    /// A reply that is nested too deeply.
    #[error("Protocol error: reply nested deeper than {depth_max} levels")]
    ReplyTooDeep {
        /// The limit.
        depth_max: usize,
    },
    /// A part of a reply that is too large.
    #[error("Protocol error: reply part larger than {size_max}")]
    ReplyTooBig {
        /// The limit that was exceeded, in bytes for a string or a line, otherwise in elements.
        size_max: usize,
    },
}
