//! Counts RESP2 replies without decoding them. Each connection has a scanner, which keeps the state of an incomplete
//! reply.

/// Maximum length of a buffered line, such as an error message.
const LINE_BYTES_MAX: usize = 4 << 10;

/// The scanning state of one connection.
#[derive(Debug, Default)]
pub struct ReplyScanner {
    /// Remaining bytes of a bulk string, including its CRLF.
    skip: usize,
    /// The beginning of an incomplete line.
    line: Vec<u8>,
    /// Remaining elements of incomplete arrays.
    nested: usize,
    /// Null replies and empty arrays seen.
    pub nulls: u64,
}

/// A reply that no load expects.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum ScanError {
    /// The server answered with an error.
    #[error("the server answered `{text}`")]
    ErrorReply {
        /// The error's text.
        text: String,
    },
    /// The bytes are not valid RESP2.
    #[error("unexpected reply line `{line}`")]
    UnexpectedReply {
        /// The offending line.
        line: String,
    },
}

impl ReplyScanner {
    /// Consumes the next bytes, and returns the number of replies that they complete.
    pub fn feed(&mut self, mut bytes: &[u8]) -> Result<u64, ScanError> {
        let mut replies = 0;
        loop {
            if self.skip > 0 {
                let skipped = self.skip.min(bytes.len());
                self.skip -= skipped;
                bytes = &bytes[skipped..];
                if self.skip > 0 {
                    return Ok(replies);
                }
                replies += self.end_value();
            }
            while self.line.is_empty() && bytes.starts_with(b"+OK\r\n") {
                bytes = &bytes[5..];
                replies += self.end_value();
            }
            let Some(end) = bytes.iter().position(|&byte| byte == b'\n') else {
                self.line.extend_from_slice(bytes);
                if self.line.len() > LINE_BYTES_MAX {
                    return Err(unexpected(&self.line));
                }
                return Ok(replies);
            };
            let (line, rest) = bytes.split_at(end + 1);
            bytes = rest;
            replies += if self.line.is_empty() {
                self.take_line(line)?
            } else {
                let mut whole = std::mem::take(&mut self.line);
                whole.extend_from_slice(line);
                self.take_line(&whole)?
            };
        }
    }

    /// Records the end of a value. Returns 1 if that completes a reply.
    fn end_value(&mut self) -> u64 {
        self.nested = self.nested.saturating_sub(1);
        u64::from(self.nested == 0)
    }

    /// Consumes a complete line. Returns 1 if that completes a reply.
    fn take_line(&mut self, line: &[u8]) -> Result<u64, ScanError> {
        match *line {
            [b'+' | b':', .., b'\r', b'\n'] => Ok(self.end_value()),
            [b'$' | b'*', b'-', b'1', b'\r', b'\n'] | [b'*', b'0', b'\r', b'\n'] => {
                self.nulls += 1;
                Ok(self.end_value())
            }
            [kind @ (b'$' | b'*'), ref digits @ .., b'\r', b'\n'] => {
                let length = std::str::from_utf8(digits)
                    .ok()
                    .and_then(|text| text.parse().ok());
                let length: usize = length.ok_or_else(|| unexpected(line))?;
                if kind == b'$' {
                    self.skip = length + 2;
                } else {
                    self.nested = self.nested.saturating_sub(1) + length;
                }
                Ok(0)
            }
            [b'-', ref text @ ..] => Err(ScanError::ErrorReply {
                text: String::from_utf8_lossy(text).trim_end().to_owned(),
            }),
            _ => Err(unexpected(line)),
        }
    }
}

fn unexpected(line: &[u8]) -> ScanError {
    ScanError::UnexpectedReply {
        line: String::from_utf8_lossy(line).trim_end().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: &[u8] = b"+OK\r\n:12\r\n$3\r\na\nb\r\n$-1\r\n$0\r\n\r\n+PONG\r\n+OK\r\n";

    #[test]
    fn replies_are_counted_wherever_the_stream_is_cut() {
        for first in 0..=STREAM.len() {
            for second in first..=STREAM.len() {
                let mut scanner = ReplyScanner::default();
                let parts = [&STREAM[..first], &STREAM[first..second], &STREAM[second..]];
                let counts = parts.map(|part| scanner.feed(part).unwrap());
                assert_eq!(counts.iter().sum::<u64>(), 7, "cut at {first} and {second}");
                assert_eq!(scanner.nulls, 1);
            }
        }
    }

    #[test]
    fn error_reply_is_reported_with_its_text() {
        let mut scanner = ReplyScanner::default();
        assert_eq!(scanner.feed(b"+OK\r\n-READONLY You"), Ok(1));
        let told = scanner.feed(b" can't\r\n").unwrap_err();
        let text = "READONLY You can't".to_owned();
        assert_eq!(told, ScanError::ErrorReply { text });
    }

    #[test]
    fn nested_arrays_are_one_reply() {
        let mut scanner = ReplyScanner::default();
        assert_eq!(scanner.feed(b"*2\r\n*2\r\n:1\r\n+OK\r\n*1\r\n"), Ok(0));
        assert_eq!(scanner.feed(b"$1\r\na\r\n*0\r\n"), Ok(2));
    }
}
