//! The libraries of functions of a server or a file. No tool replaces one unless it is told to.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use tandem_execute::read_libraries;
use tandem_proto::value::Value;

use crate::exchange::{Bytes, field};

/// The command that lists the libraries of a server.
pub(crate) const LIST: [&str; 3] = ["FUNCTION", "LIST", "WITHCODE"];

/// The code of libraries, by name.
pub(crate) type Libraries = BTreeMap<Bytes, Bytes>;

/// Returns the libraries in a reply to [`LIST`]; `None` if it is a refusal.
pub(crate) fn in_reply(reply: &Value) -> Option<Libraries> {
    let library = |one| {
        let text = |name| Some(field(one, name)?.as_bytes()?.to_vec());
        text("library_name").zip(text("library_code"))
    };
    reply.as_elements()?.iter().map(library).collect()
}

/// Returns the libraries in a reply to `FUNCTION DUMP`.
pub(crate) fn in_dump(dump: &[u8]) -> Result<Libraries> {
    let codes = read_libraries(dump).map_err(anyhow::Error::msg)?;
    let named = |code: Bytes| Ok((name_of(&code).context("a library has no name")?, code));
    codes.into_iter().map(named).collect()
}

/// Returns the name in the first line of a library.
pub(crate) fn name_of(code: &[u8]) -> Option<Bytes> {
    let mut line = code.split(|byte| *byte == b'\n').next()?.to_vec();
    line.retain(|byte| !b"\"'".contains(byte));
    line.split(u8::is_ascii_whitespace).find_map(|word| {
        let (key, name) = word.split_at_checked("name=".len())?;
        key.eq_ignore_ascii_case(b"name=").then(|| name.to_vec())
    })
}

/// Returns the names of the libraries that `present` lacks, or has with other code.
pub(crate) fn differing(wanted: &Libraries, present: &Libraries) -> Vec<String> {
    let all = wanted.iter();
    all.filter(|(name, code)| present.get(*name) != Some(code))
        .map(|(name, _)| name.escape_ascii().to_string())
        .collect()
}
