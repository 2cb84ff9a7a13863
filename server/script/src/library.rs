//! A library of functions: its text, its name, and the functions that it registers.
//!
//! ```text
//! #!lua name=mylib
//! redis.register_function('myfunc', function(keys, args) return args[1] end)
//! ```

use crate::flags::ScriptFlags;
use crate::script::{Digest, digest, first_line};
use tandem_proto::words::split;

/// A function of a library.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Function {
    /// Its name, unique among all libraries.
    pub name: String,
    /// Its description.
    pub description: Option<String>,
    /// Its flags.
    pub flags: ScriptFlags,
}

/// A library.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Library {
    /// Its name.
    pub name: String,
    /// Its text.
    pub code: Vec<u8>,
    /// The digest of the text.
    pub digest: Digest,
    /// Its functions in the order in which they were registered.
    pub functions: Vec<Function>,
}

impl Library {
    /// A library without functions yet.
    pub(crate) fn parse(code: &[u8]) -> Result<Self, LibraryError> {
        Ok(Self {
            name: name_of(code)?,
            code: code.to_vec(),
            digest: digest(code),
            functions: Vec::new(),
        })
    }
}

/// Why a library is refused, in Redis' words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LibraryError {
    /// The first line names no engine.
    #[error("Missing library metadata")]
    NoMetadata,
    /// The first line does not end.
    #[error("Invalid library metadata")]
    UnfinishedMetadata,
    /// The first line names the library twice.
    #[error("Invalid metadata value, name argument was given multiple times")]
    TwoNames,
    /// The first line says something unknown.
    #[error("Invalid metadata value given: {0}")]
    UnknownMetadata(String),
    /// The first line does not name the library.
    #[error("Library name was not given")]
    NoName,
    /// The name has other characters.
    #[error(
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"
    )]
    InvalidName,
    /// There is no such engine.
    #[error("Engine '{0}' not found")]
    UnknownEngine(String),
    /// The text is no Lua.
    #[error("Error compiling function: {0}")]
    Compile(String),
    /// The text failed when it ran.
    #[error("Error registering functions: {0}")]
    Register(String),
    /// The text registered nothing.
    #[error("No functions registered")]
    NoFunctions,
}

/// Whether libraries and functions may have this name.
pub(crate) fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    !name.is_empty() && name.bytes().all(is_allowed)
}

/// Reads the first line (`functionExtractLibMetaData` in Redis' `functions.c`).
fn name_of(code: &[u8]) -> Result<String, LibraryError> {
    let line = first_line(code).ok_or(LibraryError::NoMetadata)?;
    if line.len() == code.len() {
        return Err(LibraryError::UnfinishedMetadata);
    }
    let mut words = Vec::new();
    split(line, |word| {
        words.push(String::from_utf8_lossy(word).into_owned());
    })
    .map_err(|_| LibraryError::UnfinishedMetadata)?;
    let mut words = words.iter().map(String::as_str);
    let engine = words.next().unwrap_or_default()[2..].to_owned();
    let mut name = None;
    for word in words {
        let (key, value) = word.split_once('=').unwrap_or((word, ""));
        if !key.eq_ignore_ascii_case("name") {
            return Err(LibraryError::UnknownMetadata(word.to_owned()));
        }
        if name.replace(value.to_owned()).is_some() {
            return Err(LibraryError::TwoNames);
        }
    }
    let name = name.ok_or(LibraryError::NoName)?;
    if !is_name(&name) {
        return Err(LibraryError::InvalidName);
    }
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(LibraryError::UnknownEngine(engine));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_names_the_library() {
        for (code, expected) in [
            ("#!lua name=a_1\n", Ok("a_1")),
            ("#!LUA NAME=x\n", Ok("x")),
            ("return 1", Err("Missing library metadata")),
            ("#!lua name=a", Err("Invalid library metadata")),
            ("#!lua\n", Err("Library name was not given")),
            (
                "#!lua name=a name=b\n",
                Err("Invalid metadata value, name argument was given multiple times"),
            ),
            (
                "#!lua name=a foo=b\n",
                Err("Invalid metadata value given: foo=b"),
            ),
            ("#!perl name=a\n", Err("Engine 'perl' not found")),
            (
                "#!lua name=a-b\n",
                Err(
                    "Library names can only contain letters, numbers, or underscores(_) and must be at \
                     least one character long",
                ),
            ),
        ] {
            let found = name_of(code.as_bytes()).map_err(|error| error.to_string());
            assert_eq!(found.as_deref().map_err(String::as_str), expected, "{code}");
        }
    }
}
