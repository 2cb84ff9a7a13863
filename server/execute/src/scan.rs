//! HSCAN, SSCAN and ZSCAN. Elements are visited in the order of a fixed hash of their names, so that a cursor stays
//! valid across writes and on every instance.
//!
//! ```text
//! 0 ─────── elements by hash ────────▶ 2^53      a cursor is the hash of the next element; 0 starts and ends a scan
//! ```
//! An element that exists from the first call to the last is returned at least once.

use crate::argument::{integer, is};
use crate::collection::{Collection, Values, holds};
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, name_hash, score};
use tandem_proto::{Reply, glob, number};

/// Default of COUNT.
const COUNT_DEFAULT: usize = 10;

/// Options after the cursor.
struct ScanOptions<'a> {
    pattern: Option<&'a [u8]>,
    count: usize,
}

impl<'a> ScanOptions<'a> {
    fn parse(mut options: &[&'a [u8]]) -> Result<Self, Refusal> {
        let mut parsed = Self {
            pattern: None,
            count: COUNT_DEFAULT,
        };
        while let [name, rest @ ..] = options {
            let [value, rest @ ..] = rest else {
                return Err(Refusal::Syntax);
            };
            if is(name, "count") {
                let count = usize::try_from(integer(value)?).unwrap_or(0);
                if count == 0 {
                    return Err(Refusal::Syntax);
                }
                parsed.count = count;
            } else if is(name, "match") {
                parsed.pattern = Some(value);
            } else {
                return Err(Refusal::Syntax);
            }
            options = rest;
        }
        Ok(parsed)
    }

    fn matches(&self, name: &[u8]) -> bool {
        self.pattern
            .is_none_or(|pattern| glob::matches(pattern, name))
    }
}

/// `HSCAN | SSCAN | ZSCAN key cursor [MATCH pattern] [COUNT count]`
pub(crate) fn scan(
    collection: &Collection,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (key, kind) = (args[1], collection.kind);
    let cursor = number::parse_cursor(args[2]).ok_or(Refusal::Cursor)?;
    if !holds(draft, key, kind)? {
        answer(collection.values, 0, &[], reply);
        return Ok(());
    }
    let options = ScanOptions::parse(&args[3..])?;
    let elements = draft.by_hash(key, kind);
    // Redis returns a whole listpack in one call.
    let (start, end) = if collection.is_listpack(draft, key) {
        (0, elements.len())
    } else {
        let start = elements.partition_point(|name, _| name_hash(name) < cursor);
        let last = elements.at(start.saturating_add(options.count - 1));
        // Include all elements with the same hash as the last one, because a cursor cannot separate them.
        let end = last.map_or(elements.len(), |(last, _)| {
            let last = name_hash(last);
            elements.partition_point(|name, _| name_hash(name) <= last)
        });
        (start, end)
    };
    let next = elements.at(end).map_or(0, |(name, _)| name_hash(name));
    let range = elements.range(start..end);
    let found: Vec<_> = range.filter(|(name, _)| options.matches(name)).collect();
    answer(collection.values, next, &found, reply);
    Ok(())
}

fn answer(values: Values, next: u64, found: &[(&[u8], &[u8])], reply: &mut Reply<'_>) {
    reply.array(2);
    reply.bulk(itoa::Buffer::new().format(next).as_bytes());
    let has_values = values != Values::None;
    reply.array(found.len() * if has_values { 2 } else { 1 });
    for (name, value) in found {
        reply.bulk(name);
        match values {
            // Scores are bulk strings even in RESP3.
            Values::Scores => reply.bulk(number::shortest(score(value)).as_bytes()),
            values => values.write(value, reply),
        }
    }
}
