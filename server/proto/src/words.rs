//! Splits and quotes words like `sdssplitargs` in Redis, for inline commands and configuration files.
//!
//! `"..."` supports `\n \r \t \b \a \xHH`, and `\` before any other byte; `'...'` supports only `\'`. A quote may open
//! inside a word. A closing quote must be followed by whitespace or the end of the line.

use crate::error::ProtocolError;

/// Splits a line into words and passes each, unquoted, to `take`. A NUL ends the line, as in Redis.
pub fn split(line: &[u8], mut take: impl FnMut(&[u8])) -> Result<(), ProtocolError> {
    let line = line.split(|&byte| byte == 0).next().unwrap_or_default();
    let mut rest = line;
    let mut word = Vec::new();
    loop {
        let blanks = rest.iter().take_while(|&&byte| is_blank(byte)).count();
        rest = &rest[blanks..];
        if rest.is_empty() {
            return Ok(());
        }
        word.clear();
        rest = take_word(rest, &mut word)?;
        take(&word);
    }
}

/// Like `isspace` in C, which includes the vertical tab, unlike [`u8::is_ascii_whitespace`].
fn is_blank(byte: u8) -> bool {
    byte.is_ascii_whitespace() || byte == 0x0b
}

fn take_word<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Result<&'a [u8], ProtocolError> {
    loop {
        match *rest {
            [] | [b' ' | b'\n' | b'\r' | b'\t', ..] => return Ok(rest),
            [b'"', ref quoted @ ..] => return take_double_quoted(quoted, word),
            [b'\'', ref quoted @ ..] => return take_single_quoted(quoted, word),
            [byte, ref after @ ..] => {
                word.push(byte);
                rest = after;
            }
        }
    }
}

fn take_double_quoted<'a>(
    mut rest: &'a [u8],
    word: &mut Vec<u8>,
) -> Result<&'a [u8], ProtocolError> {
    loop {
        let (byte, after) = match *rest {
            [] => return Err(ProtocolError::UnbalancedQuotes),
            [b'"', ref after @ ..] => return after_closing_quote(after),
            [b'\\', b'x', high, low, ref after @ ..]
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex_digit(high) << 4 | hex_digit(low), after)
            }
            [b'\\', escaped, ref after @ ..] => (unescaped(escaped), after),
            [byte, ref after @ ..] => (byte, after),
        };
        word.push(byte);
        rest = after;
    }
}

fn take_single_quoted<'a>(
    mut rest: &'a [u8],
    word: &mut Vec<u8>,
) -> Result<&'a [u8], ProtocolError> {
    loop {
        let (byte, after) = match *rest {
            [] => return Err(ProtocolError::UnbalancedQuotes),
            [b'\\', b'\'', ref after @ ..] => (b'\'', after),
            [b'\'', ref after @ ..] => return after_closing_quote(after),
            [byte, ref after @ ..] => (byte, after),
        };
        word.push(byte);
        rest = after;
    }
}

/// Checks that whitespace or the end of the line follows a closing quote.
fn after_closing_quote(after: &[u8]) -> Result<&[u8], ProtocolError> {
    match after.first() {
        Some(&byte) if !is_blank(byte) => Err(ProtocolError::UnbalancedQuotes),
        _ => Ok(after),
    }
}

fn unescaped(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}

fn hex_digit(byte: u8) -> u8 {
    match byte {
        b'0'..=b'9' => byte - b'0',
        b'a'..=b'f' => byte - b'a' + 10,
        _ => byte - b'A' + 10,
    }
}

/// Quotes a word, if necessary, so that [`split`] returns it unchanged.
#[must_use]
pub fn quote(word: &str) -> String {
    use std::fmt::Write as _;
    let is_bare = |c: char| !c.is_control() && !c.is_whitespace() && !matches!(c, '"' | '\'' | '#');
    // A leading colon could be mistaken for the separator of key and value in a Pika file.
    if !word.is_empty() && !word.starts_with(':') && word.chars().all(is_bare) {
        return word.to_owned();
    }
    let mut quoted = String::with_capacity(word.len() + 2);
    quoted.push('"');
    for c in word.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted.push_str("\\n"),
            '\r' => quoted.push_str("\\r"),
            '\t' => quoted.push_str("\\t"),
            c if c.is_ascii_control() => {
                let _ = write!(quoted, "\\x{:02x}", u32::from(c));
            }
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn words(line: &str) -> Result<Vec<String>, ProtocolError> {
        let mut found = Vec::new();
        split(line.as_bytes(), |word| {
            found.push(String::from_utf8_lossy(word).into_owned());
        })?;
        Ok(found)
    }

    #[test]
    fn words_split_as_redis_splits_them() {
        let cases: &[(&str, &[&str])] = &[
            ("", &[]),
            (" \t ", &[]),
            ("get  key", &["get", "key"]),
            ("set k \"a b\\n\\x41\\\"\"", &["set", "k", "a b\nA\""]),
            ("set k 'a \\' \\n b'", &["set", "k", "a ' \\n b"]),
            ("pre\"quoted\" end", &["prequoted", "end"]),
            ("a '' \"\"", &["a", "", ""]),
            ("\"\\xzz\\q\"", &["xzzq"]),
            ("back\\slash", &["back\\slash"]),
            ("cut\0off", &["cut"]),
        ];
        for (line, expected) in cases {
            assert_eq!(words(line).unwrap(), *expected, "{line:?}");
        }
    }

    #[test]
    fn unclosed_quotes_and_text_after_a_quote_are_errors() {
        for line in ["a \"b", "a 'b", "a \"b\"c", "a 'b'c", "\"a\\", "\"", "'"] {
            assert_eq!(
                words(line),
                Err(ProtocolError::UnbalancedQuotes),
                "{line:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn a_quoted_word_splits_back_into_itself(word in "[^\0]*") {
            prop_assert_eq!(words(&quote(&word)).unwrap(), vec![word]);
        }
    }
}
