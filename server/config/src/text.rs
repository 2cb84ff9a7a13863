//! Decodes text files as editors save them. Non-ASCII bytes are preserved, so a comment can be in any encoding.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Size of the largest file with settings, users or secrets.
const BYTES_MAX: u64 = 8 << 20;
/// Largest number of lines in such a file.
pub(crate) const LINES_MAX: usize = 100_000;

/// Reads a file that a person has written. Fails quickly for a large one, such as a dump that was named by mistake.
pub fn read_small(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    (File::open(path)?.take(BYTES_MAX + 1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(too_large(&format!("{} MiB", BYTES_MAX >> 20)));
    }
    Ok(bytes)
}

fn too_large(limit: &str) -> io::Error {
    let text = format!("it has more than {limit}; check that this is the right file");
    io::Error::new(io::ErrorKind::FileTooLarge, text)
}

/// Reads a file; see [`normalize`].
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    normalize(&read_small(path)?)
}

/// Removes a byte order mark, converts UTF-16 to UTF-8, and converts CRLF and CR to LF.
pub(crate) fn normalize(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let decoded = match bytes {
        [0xff, 0xfe, rest @ ..] => String::from_utf16le(rest).ok().map(String::into_bytes),
        [0xfe, 0xff, rest @ ..] => String::from_utf16be(rest).ok().map(String::into_bytes),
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
    if lines(&text).count() > LINES_MAX {
        return Err(too_large(&format!("{LINES_MAX} lines")));
    }
    Ok(text)
}

/// Splits normalized text into lines, without their ends.
pub(crate) fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n')
        .map(|line| line.strip_suffix(b"\n").unwrap_or(line))
}
