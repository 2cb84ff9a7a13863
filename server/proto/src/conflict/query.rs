//! The arguments of `TANDEM CONFLICTS`.

use std::num::NonZeroUsize;
use std::str::FromStr;

/// Largest number of entries that one call examines.
pub const COUNT_MAX: usize = 1_000;
/// Number of entries that a call returns without `COUNT`.
const COUNT_DEFAULT: usize = 100;

/// The direction of an iteration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The order in which the instance has recorded the entries.
    OldestFirst,
    /// The reverse.
    NewestFirst,
}

/// A request for one page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Query<'a> {
    /// The cursor of the last reply, or 0.
    pub cursor: u64,
    /// The pattern that keys must match.
    pub pattern: Option<&'a [u8]>,
    /// Largest number of entries to return; at least 1.
    pub count: usize,
    /// The only database to return, by the number that clients select.
    pub database: Option<u32>,
    /// The direction.
    pub order: Order,
}

impl<'a> Query<'a> {
    /// Parses the arguments that follow `CONFLICTS`.
    pub fn parse(args: &[&'a [u8]]) -> Option<Self> {
        let cursor: Option<u64> = args.first().copied().and_then(number);
        let mut words = args.iter().copied().skip(usize::from(cursor.is_some()));
        let mut query = Self {
            cursor: cursor.unwrap_or(0),
            pattern: None,
            count: COUNT_DEFAULT,
            database: None,
            order: Order::OldestFirst,
        };
        while let Some(option) = words.next() {
            match option.to_ascii_lowercase().as_slice() {
                b"match" => query.pattern = Some(words.next()?),
                b"count" => query.count = number::<NonZeroUsize>(words.next()?)?.get(),
                b"db" => query.database = Some(number(words.next()?)?),
                b"rev" => query.order = Order::NewestFirst,
                _ => return None,
            }
        }
        Some(query)
    }
}

fn number<T: FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<Query<'_>> {
        let words: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
        Query::parse(&words)
    }

    #[test]
    fn all_arguments_are_optional_and_invalid_ones_are_refused() {
        let full = Query {
            cursor: 7,
            pattern: Some(b"a*".as_slice()),
            count: 2,
            database: Some(3),
            order: Order::NewestFirst,
        };
        assert_eq!(parse("7 rev MATCH a* COUNT 2 DB 3"), Some(full));
        assert_eq!(parse("").unwrap(), parse("0 COUNT 100").unwrap());
        for line in ["-1", "0 0", "MATCH", "COUNT 0", "DB x"] {
            assert_eq!(parse(line), None, "{line}");
        }
    }
}
