//! `SCAN`, and the parts that other listings of keys share with it.

use crate::commands::long_read::Attempt;
use crate::state::read_slots::Extent;
use crate::state::server::Server;
use tandem_merge::Kind;
use tandem_proto::StoredDatabase;
use tandem_proto::glob;
use tandem_proto::number::{parse_cursor, parse_i64};
use tandem_proto::reply::{NOT_INTEGER, Protocol, Reply, SYNTAX};
use tandem_store::{Database, StoreError};

/// In a shard, the bits of a cursor from this one on are the partition. The cursors of a database are shorter.
const PARTITION_SHIFT: u32 = 32;
/// Largest `COUNT` of a scan that is treated as a partial read.
const PARTIAL_COUNT_MAX: i64 = 10_000;

/// Returns the extent of a `SCAN` or `CLUSTERSCAN`.
pub(super) fn extent_of(args: &[&[u8]]) -> Extent {
    let (options, _) = args[2..].as_chunks::<2>();
    let is_large = options.iter().any(|[name, value]| {
        name.eq_ignore_ascii_case(b"count") && parse_i64(value) > Some(PARTIAL_COUNT_MAX)
    });
    if is_large {
        Extent::Whole
    } else {
        Extent::Partial
    }
}

/// Visits about `count` visible keys from a cursor on, and returns the next cursor.
pub(crate) fn scan_step(
    database: &Database,
    attempt: Attempt<'_>,
    cursor: u64,
    count: usize,
    each: &mut dyn FnMut(&[u8], Kind),
) -> Result<u64, StoreError> {
    database.scan(cursor, count, attempt.goes_on, |object, origins| {
        let kind = object.kind(attempt.now, origins);
        kind.map(|kind| each(object.key(), kind)).is_some()
    })
}

/// Keys for an array in a reply. The length comes first and is known last, so the keys are
/// collected, up to the limit of a reply.
pub(crate) struct FoundKeys {
    encoded: Vec<u8>,
    count: usize,
    bytes_max: usize,
}

impl FoundKeys {
    pub(crate) fn for_reply(reply: &Reply<'_>) -> Self {
        Self {
            encoded: Vec::new(),
            count: 0,
            bytes_max: reply.bytes_left(),
        }
    }

    /// Whether the reply is too large and will be rejected.
    pub(crate) fn is_full(&self) -> bool {
        self.encoded.len() > self.bytes_max
    }

    pub(crate) fn push(&mut self, key: &[u8]) {
        if !self.is_full() {
            Reply::new(&mut self.encoded, Protocol::Resp2).bulk(key);
            self.count += 1;
        }
    }

    pub(crate) fn answer(&self, reply: &mut Reply<'_>) {
        reply.array(self.count);
        reply.raw(&self.encoded);
    }
}

/// Type in a `SCAN`; `None` if the name is not a type, which matches no key.
type TypeFilter = Option<Kind>;

/// Arguments of `SCAN`.
pub(super) struct ScanRequest<'a> {
    pub(super) cursor: u64,
    pub(super) count: usize,
    pub(super) pattern: Option<&'a [u8]>,
    /// Value of the `TYPE` option.
    kind: Option<TypeFilter>,
}

impl<'a> ScanRequest<'a> {
    pub(super) fn parse(args: &[&'a [u8]]) -> Result<Self, &'static str> {
        let cursor = parse_cursor(args[1]).ok_or("ERR invalid cursor")?;
        let mut request = Self {
            cursor,
            count: 10,
            pattern: None,
            kind: None,
        };
        let mut words = args[2..].iter();
        while let Some(word) = words.next() {
            if word.eq_ignore_ascii_case(b"novalues") {
                return Err("ERR NOVALUES option can only be used in HSCAN");
            }
            let value = words.next().ok_or(SYNTAX)?;
            match word.to_ascii_lowercase().as_slice() {
                b"match" => request.pattern = Some(value),
                b"count" => {
                    let count = parse_i64(value).ok_or(NOT_INTEGER)?;
                    request.count = usize::try_from(count)
                        .ok()
                        .filter(|c| *c > 0)
                        .ok_or(SYNTAX)?;
                }
                b"type" => {
                    let kind = Kind::ALL
                        .into_iter()
                        .find(|kind| kind.name().as_bytes().eq_ignore_ascii_case(value));
                    request.kind = Some(kind);
                }
                _ => return Err(SYNTAX),
            }
        }
        Ok(request)
    }

    pub(super) fn wants(&self, key: &[u8], kind: Kind) -> bool {
        self.kind.is_none_or(|wanted| wanted == Some(kind))
            && self
                .pattern
                .is_none_or(|pattern| glob::matches(pattern, key))
    }
}

/// Answers `SCAN` from the parts of a database, in the order of their numbers. `step` visits about as many keys of a
/// part as it is asked for, from a cursor on, and returns the part's next cursor.
pub(crate) fn scan<P>(
    server: &Server,
    args: &[&[u8]],
    parts: impl Iterator<Item = (StoredDatabase, P)>,
    step: impl Fn(P, u64, usize, &mut dyn FnMut(&[u8], Kind)) -> Result<u64, StoreError>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let Ok(request) = ScanRequest::parse(args).inspect_err(|refusal| reply.error(refusal)) else {
        return Ok(());
    };
    let is_sharded = server.instance.shards.is_enabled();
    let (mut found, mut seen, mut next) = (FoundKeys::for_reply(reply), 0, 0);
    for (number, part) in parts {
        if is_sharded && u64::from(number.0) < request.cursor >> PARTITION_SHIFT {
            continue;
        }
        let first = if is_sharded {
            u64::from(number.0) << PARTITION_SHIFT
        } else {
            0
        };
        if seen >= request.count {
            next = first;
            break;
        }
        let (cursor, count) = (request.cursor.saturating_sub(first), request.count - seen);
        let rest = step(part, cursor, count, &mut |key, kind| {
            seen += 1;
            if request.wants(key, kind) {
                found.push(key);
            }
        })?;
        if rest != 0 {
            next = first + rest;
            break;
        }
    }
    reply.array(2);
    reply.bulk(next.to_string().as_bytes());
    found.answer(reply);
    Ok(())
}
