//! The option `FORMAT` of `JSON.GET` and `JSON.ARRPOP`, with which a client of RESP3 gets values in the protocol's types.

use super::failure::{Failure, Result};
use super::scan::children;
use super::value::{Shape, number, unquote};
use crate::argument::{is, keyword};
use tandem_merge::Number;
use tandem_proto::{Protocol, Reply};

/// The values that are not returned as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expansion {
    /// `EXPAND1`: numbers, booleans and null.
    Scalars,
    /// `EXPAND`
    All,
}

impl Expansion {
    /// Parses the value of the option. Returns `None` for JSON, which the command calls `default`.
    pub(super) fn parse(name: &[u8], default: &str, protocol: Protocol) -> Result<Option<Self>> {
        if is(name, default) || is(name, "json") {
            return Ok(None);
        }
        match keyword(name, [("expand1", Self::Scalars), ("expand", Self::All)]) {
            None => Err(Failure::new("wrong reply format")),
            found if protocol == Protocol::Resp3 => Ok(found),
            Some(_) => Err(Failure::new(
                "FORMAT argument is not supported on RESP2; send HELLO 3 first",
            )),
        }
    }

    /// Writes a value. For `All`, its text must be canonical.
    pub(super) fn write(self, text: &[u8], reply: &mut Reply<'_>) {
        match Shape::of(text) {
            Shape::Null | Shape::Number => write_number(reply, number(text)),
            Shape::Boolean => reply.boolean(text == b"true"),
            _ if self == Self::Scalars => reply.bulk(text),
            Shape::String => reply.bulk(&unquote(text)),
            Shape::Array => {
                reply.array(children(text).count());
                for (_, element) in children(text) {
                    self.write(element, reply);
                }
            }
            Shape::Object => {
                reply.map(children(text).count());
                for (name, member) in children(text) {
                    self.write(name, reply);
                    self.write(member, reply);
                }
            }
        }
    }
}

/// Writes a number as an integer or a double of the protocol.
pub(super) fn write_number(reply: &mut Reply<'_>, number: Option<Number>) {
    match number {
        Some(Number::Int(value)) => reply.integer(value),
        Some(Number::Float(value)) => reply.double(value),
        None => reply.null(),
    }
}
