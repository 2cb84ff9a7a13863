//! Decodes text files as editors save them. Non-ASCII bytes are preserved, so a comment can be in any encoding.

use std::io;
use std::path::Path;

/// Reads a file; see [`normalize`].
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    normalize(&std::fs::read(path)?)
}

/// Removes a byte order mark, converts UTF-16 to UTF-8, and converts CRLF and CR to LF.
pub(crate) fn normalize(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let decoded = match bytes {
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => Some(rest.to_vec()),
        _ => Some(bytes.to_vec()),
    };
    // A NUL would hide the rest of its line, such as a password.
    let decoded = decoded.filter(|text| !text.contains(&0)).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "it is not a text file; save it as UTF-8",
        )
    })?;
    let mut text = Vec::with_capacity(decoded.len());
    for (at, byte) in decoded.iter().enumerate() {
        match (byte, decoded.get(at + 1)) {
            (b'\r', Some(b'\n')) => {}
            (b'\r', _) => text.push(b'\n'),
            _ => text.push(*byte),
        }
    }
    Ok(text)
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<Vec<u8>> {
    let (pairs, []) = bytes.as_chunks::<2>() else {
        return None;
    };
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    String::from_utf16(&units).ok().map(String::into_bytes)
}

/// Splits normalized text into lines, without their ends.
pub(crate) fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n')
        .map(|line| line.strip_suffix(b"\n").unwrap_or(line))
}
