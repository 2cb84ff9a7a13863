//! Validates strings from other instances. They are bounded, and have no characters that could forge a log line or a
//! field of `INFO`.

use tandem_merge::codec::{DecodeError, Reader};

/// Longest host name (RFC 1035).
pub(super) const HOST_BYTES_MAX: usize = 253;
/// Longest id of an instance or a data set.
pub(super) const ID_BYTES_MAX: usize = 64;
/// Longest reason; longer ones are truncated.
const REASON_CHARS_MAX: usize = 1_000;

/// Reads a non-empty id of letters, digits, `-`, `_` and `.`.
pub(super) fn take_id(r: &mut Reader<'_>, what: &'static str) -> Result<String, DecodeError> {
    let id = take_name(r, what, ID_BYTES_MAX, b"-_.")?;
    if id.is_empty() {
        Err(r.error(what))
    } else {
        Ok(id)
    }
}

/// Reads a host name or an address, which may be empty.
pub(super) fn take_host(r: &mut Reader<'_>) -> Result<String, DecodeError> {
    take_name(r, "host", HOST_BYTES_MAX, b"-_.:%")
}

fn take_name(
    r: &mut Reader<'_>,
    what: &'static str,
    bytes_max: usize,
    punctuation: &[u8],
) -> Result<String, DecodeError> {
    let bytes = r.prefixed(what)?;
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || punctuation.contains(byte);
    if bytes.len() > bytes_max || !bytes.iter().all(is_allowed) {
        return Err(r.error(what));
    }
    Ok(String::from_utf8_lossy(bytes).into_owned())
}

/// Reads a human-readable reason. Control characters become spaces instead of errors, because a later release may send
/// texts that this one does not expect.
pub(super) fn take_reason(r: &mut Reader<'_>) -> Result<String, DecodeError> {
    let bytes = r.prefixed("reason")?;
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(4 * REASON_CHARS_MAX)]);
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    Ok(text.chars().take(REASON_CHARS_MAX).map(plain).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_merge::codec::put_prefixed;

    fn sent(text: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        put_prefixed(&mut out, text);
        out
    }

    #[test]
    fn names_that_could_forge_a_line_are_refused() {
        let id = |text: &[u8]| take_id(&mut Reader::new(&sent(text)), "id").ok();
        let host = |text: &[u8]| take_host(&mut Reader::new(&sent(text))).ok();
        assert_eq!(id(b"0123abcd").as_deref(), Some("0123abcd"));
        for bad in [&b""[..], b"a b", b"a\nrole:master", b"\xff", &[b'a'; 65]] {
            assert_eq!(id(bad), None, "{bad:?}");
        }
        assert_eq!(host(b"").as_deref(), Some(""));
        assert_eq!(host(b"fe80::1%eth0").as_deref(), Some("fe80::1%eth0"));
        for bad in [&b"a\r\nb"[..], b"a,port=1", b"h\xc3\xa9", &[b'a'; 254]] {
            assert_eq!(host(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn a_reason_is_one_line_of_bounded_length() {
        let reason = |text: &[u8]| take_reason(&mut Reader::new(&sent(text))).expect("is taken");
        assert_eq!(reason(b"no\r\nrole:master\x1b[0m"), "no  role:master [0m");
        assert_eq!(reason("é".repeat(5_000).as_bytes()).chars().count(), 1_000);
    }
}
