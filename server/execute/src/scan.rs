//! HSCAN, SSCAN and ZSCAN. Elements are visited in the order of a fixed hash of their names, so that a cursor stays
//! valid across writes and on every instance.
//!
//! ```text
//! 0 ─────── elements by hash ────────▶ 2^31      a cursor is the upper bits of the next hash; 0 starts and ends a scan
//! ```
//! An element that exists from the first call to the last is returned at least once.

use crate::argument::{integer, is};
use crate::collection::{Collection, Values, holds};
use crate::refusal::{Done, Refusal};
use tandem_merge::{Cursors, Draft, name_hash, score};
use tandem_proto::{Reply, glob, number};

/// Default of COUNT.
const COUNT_DEFAULT: usize = 10;

/// The name and value of an element.
type Pair<'e> = (&'e [u8], &'e [u8]);

/// Options after the cursor.
struct ScanOptions<'a> {
    pattern: Option<&'a [u8]>,
    count: usize,
    /// The values that the reply includes.
    values: Values,
}

impl<'a> ScanOptions<'a> {
    fn parse(values: Values, mut options: &[&'a [u8]]) -> Result<Self, Refusal> {
        let mut parsed = Self {
            pattern: None,
            count: COUNT_DEFAULT,
            values,
        };
        while let [name, rest @ ..] = options {
            if is(name, "novalues") && values != Values::Bytes {
                return Err(Refusal::Message(
                    "NOVALUES option can only be used in HSCAN",
                ));
            }
            if is(name, "novalues") || (is(name, "noscores") && values == Values::Scores) {
                parsed.values = Values::None;
                options = rest;
                continue;
            }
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

    fn matching<'e>(&self, elements: impl Iterator<Item = Pair<'e>>) -> Vec<Pair<'e>> {
        let matches = |name| {
            self.pattern
                .is_none_or(|pattern| glob::matches(pattern, name))
        };
        elements.filter(|(name, _)| matches(name)).collect()
    }
}

/// `HSCAN | SSCAN | ZSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES | NOSCORES]`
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
    let options = ScanOptions::parse(collection.values, &args[3..])?;
    // Redis returns a small collection in one call.
    if let Some(elements) = collection.small(draft, key) {
        let all = elements.iter().map(|(name, value)| (*name, &**value));
        answer(options.values, 0, &options.matching(all), reply);
        return Ok(());
    }
    let candidates = draft.candidates(key, kind);
    let needs_lookup = candidates.is_some();
    let elements = candidates.unwrap_or_else(|| draft.by_hash(key, kind));
    let from = Cursors::ELEMENTS.first_hash(cursor);
    let start = elements.partition_point(|name, _| name_hash(name) < from);
    let last = elements.at(start.saturating_add(options.count - 1));
    // Include all elements with the same cursor as the last one, because no cursor separates them.
    let end = last.map_or(elements.len(), |(last, _)| {
        let last = cursor_of(last);
        elements.partition_point(|name, _| cursor_of(name) <= last)
    });
    let next = elements.at(end).map_or(0, |(name, _)| cursor_of(name));
    let found = options.matching(elements.range(start..end));
    if needs_lookup {
        let live: Vec<_> = found
            .iter()
            .filter_map(|(name, _)| Some((*name, draft.element(key, kind, name)?)))
            .collect();
        let found: Vec<_> = live.iter().map(|(name, value)| (*name, &**value)).collect();
        answer(options.values, next, &found, reply);
    } else {
        answer(options.values, next, &found, reply);
    }
    Ok(())
}

fn cursor_of(name: &[u8]) -> u64 {
    Cursors::ELEMENTS.of(name_hash(name))
}

fn answer(values: Values, next: u64, found: &[Pair<'_>], reply: &mut Reply<'_>) {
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
