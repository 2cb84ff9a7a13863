//! A library of functions: its text, its name, and the functions that it registers.
//!
//! ```text
//! #!lua name=mylib
//! redis.register_function('myfunc', function(keys, args) return args[1] end)
//! ```

use crate::flags::ScriptFlags;
use crate::script::{Digest, digest, shebang};
use tandem_proto::words::split;

/// A function of a library.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Function {
    /// Name, unique among all libraries.
    pub name: String,
    /// Description for `FUNCTION LIST`.
    pub description: Option<String>,
    /// Flags given at registration.
    pub flags: ScriptFlags,
}

/// Lua code that registers functions for `FCALL`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Library {
    /// Name in the shebang.
    pub name: String,
    /// Source code, including the shebang.
    pub code: Vec<u8>,
    /// Digest of `code`.
    pub digest: Digest,
    /// Functions in the order of registration.
    pub functions: Vec<Function>,
    /// Whether a call may change the variables of the library. If so, all calls must use the same machine.
    pub has_state: bool,
}

impl Library {
    /// Parses the shebang. The functions are known only after the code has run.
    pub(crate) fn parse(code: &[u8]) -> Result<Self, LibraryError> {
        Ok(Self {
            name: name_of(code)?,
            code: code.to_vec(),
            digest: digest(code),
            functions: Vec::new(),
            has_state: false,
        })
    }
}

/// Reason why a library is rejected. The messages are those of Redis.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LibraryError {
    /// The code has no shebang.
    #[error("Missing library metadata")]
    NoMetadata,
    /// The shebang has no line break or has unbalanced quotes.
    #[error("Invalid library metadata")]
    UnfinishedMetadata,
    /// The shebang has two names.
    #[error("Invalid metadata value, name argument was given multiple times")]
    TwoNames,
    /// The shebang has an unknown argument.
    #[error("Invalid metadata value given: {0}")]
    UnknownMetadata(String),
    /// The shebang has no name.
    #[error("Library name was not given")]
    NoName,
    /// The name is empty or contains an invalid character.
    #[error(
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"
    )]
    InvalidName,
    /// There is no such engine.
    #[error("Engine '{0}' not found")]
    UnknownEngine(String),
    /// The code does not compile.
    #[error("Error compiling function: {0}")]
    Compile(String),
    /// The code raised an error.
    #[error("Error registering functions: {0}")]
    Register(String),
    /// The code registered no function.
    #[error("No functions registered")]
    NoFunctions,
}

/// Whether libraries and functions may have this name.
pub(crate) fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    !name.is_empty() && name.bytes().all(is_allowed)
}

/// Returns the name in the shebang (`functionExtractLibMetaData` in Redis' `functions.c`).
fn name_of(code: &[u8]) -> Result<String, LibraryError> {
    let line = shebang(code).ok_or(LibraryError::NoMetadata)?;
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
    fn the_shebang_names_the_library() {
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
