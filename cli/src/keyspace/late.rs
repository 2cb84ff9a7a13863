//! Late entries: those that a consumer group has yet to read, although it has read others with greater ids.

use anyhow::Result;
use tandem_proto::value::Value;

use crate::exchange::{Bytes, Request, words};

/// The late entries of a group.
#[derive(PartialEq, Eq)]
pub(crate) enum LateEntries {
    /// The group with this name has some, but the server does not list them.
    Unknown(Bytes),
    Ranges {
        group: Bytes,
        /// The greatest id that the group has read.
        last: Bytes,
        /// The first and the last id of each range.
        ranges: Vec<[Bytes; 2]>,
    },
}

impl LateEntries {
    /// Reads the reply to `XPENDING key group UNREAD`. Returns `None` if the group has no late entries.
    pub(super) fn parse(group: Bytes, reply: Value) -> Result<Option<Self>> {
        if reply == Value::Null {
            return Ok(Some(Self::Unknown(group)));
        }
        let ids = words(reply)?;
        Ok(ids.split_first().map(|(last, rest)| Self::Ranges {
            group,
            last: last.clone(),
            ranges: rest.as_chunks::<2>().0.to_vec(),
        }))
    }

    /// Appends the command that gives the group its exact position, if that is known.
    pub(crate) fn write(&self, key: &[u8], request: &mut Request) {
        if let Self::Ranges {
            group,
            last,
            ranges,
        } = self
        {
            let mut words: Vec<&[u8]> = vec![b"XGROUP", b"SETID", key, group, last];
            for [first, last] in ranges {
                words.extend([&b"UNREAD"[..], &first[..], &last[..]]);
            }
            request.push(&words);
        }
    }
}
