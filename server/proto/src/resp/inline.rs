//! Parses inline commands: lines of words, as a user types them into a plain TCP connection.

use super::request::{Args, ArgsView, Limits, Parsed, is_http_name};
use crate::error::ProtocolError;
use crate::words;

pub(super) fn parse(buf: &[u8], limits: &Limits, args: &mut Args) -> Result<Parsed, ProtocolError> {
    // Scan at most the longest line and its \r\n.
    let seen = &buf[..buf.len().min(limits.inline_bytes_max.saturating_add(2))];
    let Some(newline) = seen.iter().position(|&byte| byte == b'\n') else {
        // A final \r may be the start of the line ending.
        if seen.strip_suffix(b"\r").unwrap_or(seen).len() > limits.inline_bytes_max {
            return Err(ProtocolError::InlineTooBig);
        }
        return Ok(Parsed::Incomplete { need: 0 });
    };
    let line = &buf[..newline];
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    if line.len() > limits.inline_bytes_max {
        return Err(ProtocolError::InlineTooBig);
    }
    args.is_inline = true;
    words::split(line, |word| {
        let start = args.side.len();
        args.side.extend_from_slice(word);
        args.ranges.push((start as u32, word.len() as u32));
    })?;
    if is_http(args.view(buf)) {
        return Err(ProtocolError::HttpRequest);
    }
    if args.len() > limits.args_max {
        return Err(if limits.unauthenticated {
            ProtocolError::UnauthenticatedMultibulkLength
        } else {
            ProtocolError::InvalidMultibulkLength
        });
    }
    Ok(Parsed::Complete {
        consumed: newline + 1,
    })
}

/// Whether a line is the `Host` header or the first line of an HTTP request. The method can be the name of a
/// command, as in `DEL /key HTTP/1.1`.
fn is_http(words: ArgsView<'_>) -> bool {
    let Some(name) = words.iter().next() else {
        return false;
    };
    let is_request_line = words.len() == 3
        && words.get(1).starts_with(b"/")
        && matches!(words.get(2), b"HTTP/1.0" | b"HTTP/1.1");
    // The space after the name of a header is optional.
    is_request_line || is_http_name(name.get(..b"host:".len()).unwrap_or(name))
}
