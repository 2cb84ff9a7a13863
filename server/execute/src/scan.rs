//! HSCAN, SSCAN, ZSCAN: the elements of a collection in the order of a fixed hash of their names, so
//! that a cursor means the same whatever was added and removed since, and on every instance.
//!
//! ```text
//! 0 ─────── elements by place ───────▶ 2^53      a cursor is the next element's place; 0 begins and ends
//! ```
//! An element that is there from the first call to the last is returned at least once.

use crate::argument::{integer, is};
use crate::collection::{Collection, Values, holds};
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, place, score};
use tandem_proto::{Reply, glob, number};

/// Elements for which COUNT asks when it is not given.
const COUNT_DEFAULT: usize = 10;

/// Options after the cursor.
struct Options<'a> {
    pattern: Option<&'a [u8]>,
    count: usize,
}

impl<'a> Options<'a> {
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

    fn takes(&self, name: &[u8]) -> bool {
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
    let options = Options::parse(&args[3..])?;
    let elements = draft.by_place(key, kind);
    // Redis returns what it keeps in one piece as a whole.
    let (start, end) = if collection.is_listpack(draft, key) {
        (0, elements.len())
    } else {
        let start = elements.partition_point(|name, _| place(name) < cursor);
        let last = elements.at(start.saturating_add(options.count - 1));
        // All that share the last one's place go with it: the cursor cannot tell them apart.
        let end = last.map_or(elements.len(), |(last, _)| {
            let last = place(last);
            elements.partition_point(|name, _| place(name) <= last)
        });
        (start, end)
    };
    let next = elements.at(end).map_or(0, |(name, _)| place(name));
    let range = elements.range(start..end);
    let found: Vec<_> = range.filter(|(name, _)| options.takes(name)).collect();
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
            // As text in RESP3, too.
            Values::Scores => reply.bulk(number::shortest(score(value)).as_bytes()),
            values => values.write(value, reply),
        }
    }
}
