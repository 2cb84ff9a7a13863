//! Conditions on the value of a string or on its digest, and the commands DELEX, DELIFEQ and DIGEST.

use super::string_at;
use crate::argument::{is, keyword};
use crate::refusal::{Done, Refusal};
use tandem_merge::Draft;
use tandem_proto::Reply;
use xxhash_rust::xxh3::xxh3_64;

/// Number of hexadecimal digits in a digest.
const DIGEST_DIGITS: usize = 16;

/// A comparison of a string with an argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    Different,
    EqualDigest,
    DifferentDigest,
}

impl Comparison {
    pub(super) fn parse(option: &[u8]) -> Option<Self> {
        let words = [
            ("ifeq", Self::Equal),
            ("ifne", Self::Different),
            ("ifdeq", Self::EqualDigest),
            ("ifdne", Self::DifferentDigest),
        ];
        keyword(option, words)
    }

    /// Whether the condition holds for a value. A missing value differs from every argument.
    pub(super) fn holds(self, value: Option<&[u8]>, argument: &[u8]) -> Result<bool, Refusal> {
        let is_equal = match (value, self) {
            (None, _) => false,
            (Some(value), Self::Equal | Self::Different) => value == argument,
            (Some(value), _) if argument.len() == DIGEST_DIGITS => is(argument, &digest_of(value)),
            (Some(_), _) => {
                return Err(Refusal::Message(
                    "must be exactly 16 hexadecimal characters",
                ));
            }
        };
        Ok(is_equal == matches!(self, Self::Equal | Self::EqualDigest))
    }
}

/// Returns the digest of a value. Clients compute it too, so the function is that of Redis.
fn digest_of(value: &[u8]) -> String {
    format!("{:0DIGEST_DIGITS$x}", xxh3_64(value))
}

/// `DIGEST key`
pub(super) fn digest(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    match string_at(draft, args[1])? {
        Some(value) => reply.bulk(digest_of(&value).as_bytes()),
        None => reply.null(),
    }
    Ok(())
}

/// `DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]`
pub(super) fn delex(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let holds = match args[2..] {
        [] => true,
        [option, argument] => match string_at(draft, args[1]) {
            Ok(None) => false,
            Ok(Some(value)) => {
                let invalid = "Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE";
                let comparison = Comparison::parse(option).ok_or(Refusal::Message(invalid))?;
                comparison.holds(Some(&value), argument)?
            }
            Err(_) => {
                let text = "Key should be of string type if conditions are specified";
                return Err(Refusal::Message(text));
            }
        },
        _ => return Err(Refusal::Arity("delex")),
    };
    reply.integer((holds && draft.delete(args[1])).into());
    Ok(())
}

/// `DELIFEQ key value`, `DELVX key value`
pub(super) fn delifeq(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let holds = string_at(draft, args[1])?.as_deref() == Some(args[2]);
    reply.integer((holds && draft.delete(args[1])).into());
    Ok(())
}
