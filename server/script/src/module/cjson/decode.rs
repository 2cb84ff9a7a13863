//! Decodes JSON into Lua values.

use crate::json_settings::{ARRAY_METATABLE, DEPTH_MAX, JsonSettings};
use crate::lua::{Call, Error, Result, Stack, Value};
use std::borrow::Cow;

/// `decode(text)`
pub(super) fn decode(call: &Call<'_>) -> Result {
    if call.count() != 1 {
        return Err(call.bad_argument(1, "expected 1 argument"));
    }
    let text = call.long_string(1)?;
    if let [0, _, ..] | [_, 0, ..] = *text {
        let reason = "JSON parser does not support UTF-16 or UTF-32";
        return Err(Error::new(reason));
    }
    let mut parser = Parser {
        stack: call,
        settings: call.state().json.get(),
        text,
        at: 0,
        depth: 0,
    };
    let first = parser.next();
    parser.value(&first)?;
    match parser.next() {
        (_, Token::End) => Ok(()),
        token => Err(unexpected("the end", &token)),
    }
}

#[derive(Debug)]
enum Token<'t> {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    Colon,
    Comma,
    End,
    String(Cow<'t, [u8]>),
    Number(f64),
    Boolean(bool),
    Null,
    Error(&'static str),
}

/// The offset of a token, and the token.
type Located<'t> = (usize, Token<'t>);

fn unexpected(wanted: &str, (at, token): &Located<'_>) -> Error {
    let found = match token {
        Token::ObjectBegin => "T_OBJ_BEGIN",
        Token::ObjectEnd => "T_OBJ_END",
        Token::ArrayBegin => "T_ARR_BEGIN",
        Token::ArrayEnd => "T_ARR_END",
        Token::Colon => "T_COLON",
        Token::Comma => "T_COMMA",
        Token::End => "T_END",
        Token::String(_) => "T_STRING",
        Token::Number(_) => "T_NUMBER",
        Token::Boolean(_) => "T_BOOLEAN",
        Token::Null => "T_NULL",
        Token::Error(reason) => reason,
    };
    let column = at + 1;
    Error::new(format!(
        "Expected {wanted} but found {found} at character {column}"
    ))
}

struct Parser<'t> {
    stack: &'t Stack<'t>,
    settings: JsonSettings,
    text: &'t [u8],
    at: usize,
    depth: i64,
}

impl<'t> Parser<'t> {
    fn rest(&self) -> &'t [u8] {
        &self.text[self.at..]
    }

    fn next(&mut self) -> Located<'t> {
        let blanks = self.rest().iter();
        self.at += blanks.take_while(|byte| b" \t\n\r".contains(byte)).count();
        let (start, rest) = (self.at, self.rest());
        let (length, token) = match rest {
            // A NUL byte ends the text, as in C.
            [] | [0, ..] => (0, Token::End),
            [b'{', ..] => (1, Token::ObjectBegin),
            [b'}', ..] => (1, Token::ObjectEnd),
            [b'[', ..] => (1, Token::ArrayBegin),
            [b']', ..] => (1, Token::ArrayEnd),
            [b':', ..] => (1, Token::Colon),
            [b',', ..] => (1, Token::Comma),
            [b'"', ..] => return self.string(),
            [b'-' | b'0'..=b'9', ..] => self.number(),
            _ if rest.starts_with(b"true") => (4, Token::Boolean(true)),
            _ if rest.starts_with(b"false") => (5, Token::Boolean(false)),
            _ if rest.starts_with(b"null") => (4, Token::Null),
            _ if self.settings.decodes_invalid && is_invalid_number(rest) => self.number(),
            _ => (0, Token::Error("invalid token")),
        };
        self.at += length;
        (start, token)
    }

    fn number(&self) -> (usize, Token<'t>) {
        let rest = self.rest();
        if !self.settings.decodes_invalid && is_invalid_number(rest) {
            return (0, Token::Error("invalid number"));
        }
        match read_number(rest) {
            Some((length, value)) => (length, Token::Number(value)),
            None => (0, Token::Error("invalid number")),
        }
    }

    fn string(&mut self) -> Located<'t> {
        let start = self.at;
        self.at += 1;
        let rest = self.rest();
        let length = rest
            .iter()
            .position(|byte| matches!(byte, b'"' | b'\\' | 0));
        let (plain, rest) = rest.split_at(length.unwrap_or(rest.len()));
        self.at += plain.len();
        if rest.first() == Some(&b'"') {
            self.at += 1;
            return (start, Token::String(plain.into()));
        }
        let mut out = plain.to_vec();
        loop {
            match self.rest() {
                [] | [0, ..] => return (self.at, Token::Error("unexpected end of string")),
                [b'"', ..] => {
                    self.at += 1;
                    return (start, Token::String(out.into()));
                }
                [b'\\', b'u', ..] => {
                    let Some((length, character)) = read_escape(self.rest()) else {
                        return (self.at, Token::Error("invalid unicode escape code"));
                    };
                    out.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
                    self.at += length;
                }
                [b'\\', rest @ ..] => {
                    out.push(match rest.first() {
                        Some(b'b') => 8,
                        Some(b't') => b'\t',
                        Some(b'n') => b'\n',
                        Some(b'f') => 12,
                        Some(b'r') => b'\r',
                        Some(plain @ (b'"' | b'\\' | b'/')) => *plain,
                        _ => return (self.at, Token::Error("invalid escape code")),
                    });
                    self.at += 2;
                }
                [byte, ..] => {
                    out.push(*byte);
                    self.at += 1;
                }
            }
        }
    }

    /// Pushes the value that begins with a token.
    fn value(&mut self, token: &Located<'_>) -> Result {
        match &token.1 {
            Token::String(text) => self.stack.push(&**text),
            Token::Number(number) => self.stack.push(*number),
            Token::Boolean(value) => self.stack.push(*value),
            Token::Null => self.stack.push(Value::Null),
            Token::ObjectBegin => self.nested(Self::object),
            Token::ArrayBegin => self.nested(Self::array),
            _ => Err(unexpected("value", token)),
        }
    }

    fn nested(&mut self, read: fn(&mut Self) -> Result) -> Result {
        self.depth += 1;
        if self.depth > self.settings.decode_depth_max.min(DEPTH_MAX) {
            let (depth, at) = (self.depth, self.at);
            return Err(Error::new(format!(
                "Found too many nested data structures ({depth}) at character {at}"
            )));
        }
        read(self)?;
        self.depth -= 1;
        Ok(())
    }

    fn object(&mut self) -> Result {
        let (stack, mut token) = (self.stack, self.next());
        stack.push_table(0, 0, |table| {
            if matches!(token.1, Token::ObjectEnd) {
                return Ok(());
            }
            loop {
                let Token::String(key) = &token.1 else {
                    return Err(unexpected("object key string", &token));
                };
                match self.next() {
                    (_, Token::Colon) => {}
                    token => return Err(unexpected("colon", &token)),
                }
                let first = self.next();
                table.insert(|| stack.push(&**key).and_then(|()| self.value(&first)))?;
                match self.next() {
                    (_, Token::ObjectEnd) => return Ok(()),
                    (_, Token::Comma) => token = self.next(),
                    token => return Err(unexpected("comma or object end", &token)),
                }
            }
        })
    }

    fn array(&mut self) -> Result {
        let (stack, mut token) = (self.stack, self.next());
        stack.push_table(0, 0, |table| {
            if self.settings.marks_arrays {
                table.set_metatable(ARRAY_METATABLE)?;
            }
            if matches!(token.1, Token::ArrayEnd) {
                return Ok(());
            }
            loop {
                table.append(|| self.value(&token))?;
                match self.next() {
                    (_, Token::ArrayEnd) => return Ok(()),
                    (_, Token::Comma) => token = self.next(),
                    token => return Err(unexpected("comma or array end", &token)),
                }
            }
        })
    }
}

/// Whether the text begins with a number that C accepts but JSON does not.
fn is_invalid_number(text: &[u8]) -> bool {
    if text.first() == Some(&b'+') {
        return true;
    }
    match text.strip_prefix(b"-").unwrap_or(text) {
        [b'0', next, ..] => next.is_ascii_digit() || matches!(next, b'x' | b'X'),
        digits => begins_with(digits, b"inf") || begins_with(digits, b"nan"),
    }
}

fn begins_with(text: &[u8], word: &[u8]) -> bool {
    text.get(..word.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(word))
}

/// Parses the longest prefix that is a number, like C's `strtod`. Returns its length and value.
fn read_number(text: &[u8]) -> Option<(usize, f64)> {
    let sign = usize::from(matches!(text.first(), Some(b'+' | b'-')));
    let unsigned = &text[sign..];
    let factor = if text.first() == Some(&b'-') {
        -1.0
    } else {
        1.0
    };
    for (word, value) in [
        (&b"infinity"[..], f64::INFINITY),
        (b"inf", f64::INFINITY),
        (b"nan", f64::NAN),
    ] {
        if begins_with(unsigned, word) {
            return Some((sign + word.len(), factor * value));
        }
    }
    let count = |text: &[u8], is_digit: fn(&u8) -> bool| {
        text.iter().take_while(|byte| is_digit(byte)).count()
    };
    if begins_with(unsigned, b"0x") {
        let digits = &unsigned[2..];
        let digits = &digits[..count(digits, u8::is_ascii_hexdigit)];
        if !digits.is_empty() {
            let digit = |byte: &u8| f64::from(char::from(*byte).to_digit(16).unwrap_or(0));
            let value = digits
                .iter()
                .fold(0.0, |sum, byte| sum * 16.0 + digit(byte));
            return Some((sign + 2 + digits.len(), factor * value));
        }
    }
    let mut end = count(unsigned, u8::is_ascii_digit);
    let mut digits = end;
    if unsigned.get(end) == Some(&b'.') {
        let decimals = count(&unsigned[end + 1..], u8::is_ascii_digit);
        digits += decimals;
        end += 1 + decimals;
    }
    if digits == 0 {
        return None;
    }
    if let Some(b'e' | b'E') = unsigned.get(end) {
        let signed = usize::from(matches!(unsigned.get(end + 1), Some(b'+' | b'-')));
        let exponent = count(&unsigned[end + 1 + signed..], u8::is_ascii_digit);
        if exponent > 0 {
            end += 1 + signed + exponent;
        }
    }
    let value: f64 = std::str::from_utf8(&unsigned[..end]).ok()?.parse().ok()?;
    Some((sign + end, factor * value))
}

/// Parses `\uXXXX` or a surrogate pair. Returns its length and the character.
fn read_escape(text: &[u8]) -> Option<(usize, char)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        let is_hex = digits.iter().all(u8::is_ascii_hexdigit);
        let digits = std::str::from_utf8(digits).ok().filter(|_| is_hex)?;
        u16::from_str_radix(digits, 16).ok()
    };
    let first = unit(0)?;
    if !(0xD800..0xE000).contains(&first) {
        return Some((6, char::from_u32(first.into())?));
    }
    let pair = [first, unit(6)?];
    let mut decoded = char::decode_utf16(pair);
    Some((12, decoded.next()?.ok()?))
}
