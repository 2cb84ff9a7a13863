//! Validates JSON in one pass, and brings it into the canonical form, in which documents are stored and returned.
//!
//! Canonical text has no blanks, no repeated names, only the escapes that JSON requires, and no digit that a float does
//! not need. Equal strings and integers have equal text. Equal floats may differ in their use of an exponent, if they
//! come from `FPHA`, from a counter or from release 0.1.0.

use super::failure::Result;
use super::precision::Precision;
use super::scan::{children, join, plain_end};
use super::{float, syntax};
use indexmap::IndexMap;
use smallvec::SmallVec;
use std::borrow::Cow;
use xxhash_rust::xxh3::xxh3_64;

/// Most objects and arrays around a value, as in Redis.
pub(super) const DEPTH_MAX: usize = 127;
/// Every integer with this many digits fits 63 bits.
const INTEGER_DIGITS: usize = 18;

/// A value as canonical text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Text<'t> {
    pub(super) bytes: Cow<'t, [u8]>,
    /// Most objects and arrays inside each other in the input; 0 for a scalar.
    pub(super) depth: usize,
}

/// Converts any JSON, and rounds its arrays to `precision`. Input that is already canonical is not copied.
pub(super) fn canonical(input: &[u8], precision: Option<Precision>) -> Result<Text<'_>> {
    let text = str::from_utf8(input).ok().and_then(Reader::read);
    let mut text = text.ok_or_else(|| syntax::explain(input))?;
    if let Some(precision) = precision {
        text.bytes = precision.round_text(&text.bytes)?.into();
    }
    Ok(text)
}

/// The result so far is `out`, followed by `input[copied..at]`. Methods return `None` if the input is invalid.
#[derive(Default)]
struct Reader<'t> {
    input: &'t str,
    at: usize,
    copied: usize,
    out: Vec<u8>,
    /// Hashes of the names in the objects that are open.
    names: SmallVec<u64, 32>,
    depth_max: usize,
}

impl<'t> Reader<'t> {
    fn read(input: &'t str) -> Option<Text<'t>> {
        let input = input.trim_matches([' ', '\t', '\n', '\r']);
        let mut reader = Self {
            input,
            ..Self::default()
        };
        reader.value(0)?;
        if reader.at != input.len() {
            return None;
        }
        let bytes = if reader.copied == 0 {
            Cow::Borrowed(input.as_bytes())
        } else {
            reader.drop_from(reader.at);
            Cow::Owned(reader.out)
        };
        Some(Text {
            bytes,
            depth: reader.depth_max,
        })
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.input.as_bytes().get(self.at).copied()
    }

    /// Takes a byte if it comes next.
    #[inline]
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// Moves the result to `out`, without the input from `start` on.
    fn drop_from(&mut self, start: usize) {
        if self.copied == 0 {
            self.out.reserve(self.input.len());
        }
        self.out
            .extend_from_slice(&self.input.as_bytes()[self.copied..start]);
        self.copied = self.at;
    }

    fn result_len(&self) -> usize {
        self.out.len() + self.at - self.copied
    }

    /// Drops blanks, and returns the byte after them.
    #[inline]
    fn token(&mut self) -> Option<u8> {
        let start = self.at;
        while matches!(self.peek()?, b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        if self.at > start {
            self.drop_from(start);
        }
        self.peek()
    }

    /// Takes a byte if it comes next after any blanks.
    #[inline]
    fn take_token(&mut self, byte: u8) -> bool {
        self.take(byte) || (self.token().is_some() && self.take(byte))
    }

    /// Reads a value inside `depth` objects and arrays.
    fn value(&mut self, depth: usize) -> Option<()> {
        match self.token()? {
            b'"' => self.string().map(|_| ()),
            b'{' => self.object(depth + 1),
            b'[' => self.list(depth + 1, b']', |reader| reader.value(depth + 1)),
            b't' => self.word("true"),
            b'f' => self.word("false"),
            b'n' => self.word("null"),
            _ => self.number(),
        }
    }

    #[inline]
    fn word(&mut self, word: &str) -> Option<()> {
        let start = self.at;
        self.at += word.len();
        (self.input.get(start..self.at)? == word).then_some(())
    }

    /// Reads brackets, and the children between them.
    fn list(
        &mut self,
        depth: usize,
        close: u8,
        child: impl Fn(&mut Self) -> Option<()>,
    ) -> Option<()> {
        if depth > DEPTH_MAX {
            return None;
        }
        self.depth_max = self.depth_max.max(depth);
        self.at += 1;
        if self.take_token(close) {
            return Some(());
        }
        loop {
            child(self)?;
            if !self.take_token(b',') {
                return self.take(close).then_some(());
            }
        }
    }

    fn object(&mut self, depth: usize) -> Option<()> {
        let start = self.result_len();
        let first_name = self.names.len();
        self.list(depth, b'}', |reader| reader.member(depth))?;
        let names = &mut self.names[first_name..];
        names.sort_unstable();
        if names.windows(2).any(|pair| pair[0] == pair[1]) {
            self.drop_from(self.at);
            let object = self.out.split_off(start);
            write_distinct(&object, &mut self.out);
        }
        self.names.truncate(first_name);
        Some(())
    }

    fn member(&mut self, depth: usize) -> Option<()> {
        if self.token()? != b'"' {
            return None;
        }
        let hash = xxh3_64(self.string()?);
        self.names.push(hash);
        if !self.take_token(b':') {
            return None;
        }
        self.value(depth)
    }

    /// Reads a string, and returns its canonical text.
    fn string(&mut self) -> Option<&[u8]> {
        let input = self.input.as_bytes();
        let start = self.at;
        let mut is_canonical = true;
        self.at = plain_end(input, start + 1);
        while self.take(b'\\') {
            is_canonical &= matches!(
                self.peek()?,
                b'"' | b'\\' | b'b' | b'f' | b'n' | b'r' | b't'
            );
            self.at = plain_end(input, self.at + 1);
        }
        if !self.take(b'"') {
            return None;
        }
        let text = &input[start..self.at];
        if is_canonical {
            return Some(text);
        }
        let content: String = serde_json::from_slice(text).ok()?;
        self.drop_from(start);
        let written = self.out.len();
        serde_json::to_writer(&mut self.out, &content).ok()?;
        Some(&self.out[written..])
    }

    /// Takes one or more digits.
    #[inline]
    fn digits(&mut self) -> Option<&'t [u8]> {
        let start = self.at;
        while matches!(self.peek(), Some(b'0'..=b'9')) {
            self.at += 1;
        }
        let input: &'t str = self.input;
        input
            .as_bytes()
            .get(start..self.at)
            .filter(|digits| !digits.is_empty())
    }

    fn number(&mut self) -> Option<()> {
        let start = self.at;
        self.take(b'-');
        let whole = self.digits()?;
        if matches!(whole, [b'0', _, ..]) {
            return None;
        }
        let mut is_canonical = if self.take(b'.') {
            is_shortest(whole, self.digits()?)
        } else {
            is_integer(self.input.get(start..self.at)?)
        };
        if self.take(b'e') || self.take(b'E') {
            self.at += usize::from(matches!(self.peek()?, b'+' | b'-'));
            self.digits()?;
            is_canonical = false;
        }
        if !is_canonical {
            let number: f64 = self.input.get(start..self.at)?.parse().ok()?;
            if number.is_infinite() {
                return None;
            }
            self.drop_from(start);
            float::write(number, &mut self.out);
        }
        Some(())
    }
}

/// Whether a whole number stays an integer. As in Redis, -0 and numbers beyond 64 bits become floats.
fn is_integer(text: &str) -> bool {
    if text.len() <= INTEGER_DIGITS {
        return text != "-0";
    }
    text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok()
}

/// Whether a float with these digits before and after the point is certain to be printed as it is.
fn is_shortest(whole: &[u8], fraction: &[u8]) -> bool {
    let is_padded = matches!(fraction, [_, .., b'0']);
    let needs_exponent = whole == b"0" && fraction.starts_with(b"00000");
    whole.len() + fraction.len() <= f64::DIGITS as usize && !is_padded && !needs_exponent
}

/// Appends an object in which each name has its first place and its last value.
fn write_distinct(object: &[u8], out: &mut Vec<u8>) {
    let members: IndexMap<&[u8], &[u8]> = children(object).collect();
    join(*b"{}", members, out, |text, out| {
        out.extend_from_slice(text);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(input: &str) -> String {
        match canonical(input.as_bytes(), None) {
            Ok(text) => String::from_utf8(text.bytes.into_owned()).unwrap(),
            Err(failure) => failure.to_string(),
        }
    }

    #[test]
    fn blanks_escapes_and_repeated_names_are_resolved() {
        let cases = [
            (" [ 1 ,\t{ } , [\r\n] , \" \" ] ", r#"[1,{},[]," "]"#),
            (r#""\/\u000a\u001F\ud83d\ude00""#, r#""/\n\u001f😀""#),
            (
                r#"[{"a":1,"b":{"a":2,"a":3},"\u0061":[4]},5]"#,
                r#"[{"a":[4],"b":{"a":3}},5]"#,
            ),
            ("[1,\n 01]", "ERR invalid number at line 2 column 3"),
            ("1e999", "ERR number out of range at line 1 column 5"),
        ];
        for (input, expected) in cases {
            assert_eq!(convert(input), expected);
        }
    }

    #[test]
    fn canonical_input_is_not_copied() {
        let text = canonical(br#"{"a":[-1,0.25,"\n",null],"b":{"a":true}}"#, None).unwrap();
        assert!(matches!(text.bytes, Cow::Borrowed(_)));
    }

    #[test]
    fn every_spelling_of_a_float_gets_the_shortest() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let number = (random.f64() - 0.5) * 10f64.powi(random.i32(-9..19));
            let places = random.usize(1..20);
            let input = format!("{number:.places$}");
            let mut expected = Vec::new();
            float::write(input.parse::<f64>().unwrap(), &mut expected);
            assert_eq!(convert(&input).as_bytes(), expected, "{input}");
        }
    }

    #[test]
    fn damaged_text_is_read_as_another_parser_reads_it() {
        let sample = r#" {"a": [0, -1.50, 2E+3, true, null], "b": {"a": "é \"long\" \ud83d\ude00", "b": {}}}"#.as_bytes();
        let read = |text: &[u8]| serde_json::from_slice::<serde_json::Value>(text).ok();
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let mut input = sample.to_vec();
            for _ in 0..random.usize(1..3) {
                let at = random.usize(..input.len());
                match random.u8(..8) {
                    0 => input.truncate(at + 2),
                    1 => input[at] = random.u8(..),
                    2 | 3 => _ = input.remove(at),
                    _ => input[at] = sample[random.usize(..sample.len())],
                }
            }
            let converted = canonical(&input, None)
                .ok()
                .map(|text| read(&text.bytes).unwrap());
            assert_eq!(converted, read(&input), "{}", input.escape_ascii());
        }
    }
}
