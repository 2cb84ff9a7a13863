//! A script of `EVAL`: its text, its digest, and the flags in its shebang.
//!
//! ```text
//! #!lua flags=no-writes,allow-stale
//! return redis.call('GET', KEYS[1])
//! ```

use crate::flags::ScriptFlags;
use data_encoding::HEXLOWER;
use sha1::{Digest as _, Sha1};

/// The SHA-1 digest of a script in lower-case hexadecimal, by which `EVALSHA` names it.
pub type Digest = [u8; 40];

/// Computes the digest of a text.
pub fn digest(text: &[u8]) -> Digest {
    let mut digits = [0; 40];
    HEXLOWER.encode_mut(&Sha1::digest(text), &mut digits);
    digits
}

/// The source of a script, before compilation.
#[derive(Debug, PartialEq, Eq)]
pub struct Script {
    /// Digest of `body`.
    pub digest: Digest,
    /// Source code, including the shebang.
    pub body: Vec<u8>,
    /// Flags in the shebang. `None` without a shebang, in which case other rules apply.
    pub flags: Option<ScriptFlags>,
}

impl Script {
    /// Parses the shebang of a script, and computes the digest.
    ///
    /// # Errors
    /// Returns Redis' error message if the shebang is invalid.
    pub fn parse(body: &[u8]) -> Result<Self, String> {
        let flags = match shebang(body) {
            None => None,
            Some(line) if line.len() == body.len() => {
                return Err("Invalid script shebang".to_owned());
            }
            Some(line) => Some(parse_flags(line)?),
        };
        Ok(Self {
            digest: digest(body),
            body: body.to_vec(),
            flags,
        })
    }

    /// Returns the Lua code. An empty line replaces the shebang, so that line numbers in errors stay correct.
    pub(crate) fn code(&self) -> &[u8] {
        code(&self.body)
    }
}

/// Returns the first line if it is a shebang.
pub(crate) fn shebang(body: &[u8]) -> Option<&[u8]> {
    let mut lines = body.split(|byte| *byte == b'\n');
    lines.next().filter(|line| line.starts_with(b"#!"))
}

/// Returns the code after the shebang.
pub(crate) fn code(body: &[u8]) -> &[u8] {
    let skipped = shebang(body).map_or(0, <[u8]>::len);
    &body[skipped..]
}

/// `evalExtractShebangFlags` in Redis' `eval.c`.
fn parse_flags(line: &[u8]) -> Result<ScriptFlags, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut words = line
        .split(u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty());
    let engine = words.next().unwrap_or_default();
    if engine != b"#!lua" {
        return Err(format!(
            "Unexpected engine in script shebang: {}",
            text(engine)
        ));
    }
    let mut flags = ScriptFlags::default();
    for word in words {
        let Some(names) = word.strip_prefix(b"flags=") else {
            return Err(format!("Unknown lua shebang option: {}", text(word)));
        };
        for name in names
            .split(|byte| *byte == b',')
            .filter(|name| !name.is_empty())
        {
            let flag = ScriptFlags::find(name)
                .ok_or_else(|| format!("Unexpected flag in script shebang: {}", text(name)))?;
            flags = flags.union(flag);
        }
    }
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shebang_declares_the_flags() {
        let flags = |body: &str| Script::parse(body.as_bytes()).map(|script| script.flags);
        assert_eq!(flags("return 1"), Ok(None));
        assert_eq!(flags("#!lua\nreturn 1"), Ok(Some(ScriptFlags::default())));
        let found = flags("#!lua flags=no-writes,allow-stale\n")
            .unwrap()
            .unwrap();
        assert_eq!(
            found.names().collect::<Vec<_>>(),
            ["no-writes", "allow-stale"]
        );
        for (body, message) in [
            ("#!lua", "Invalid script shebang"),
            ("#!perl\n", "Unexpected engine in script shebang: #!perl"),
            ("#!lua a=b\n", "Unknown lua shebang option: a=b"),
            (
                "#!lua flags=what?\n",
                "Unexpected flag in script shebang: what?",
            ),
        ] {
            assert_eq!(flags(body), Err(message.to_owned()));
        }
    }

    #[test]
    fn errors_name_the_line_as_written() {
        let script = Script::parse(b"#!lua\nreturn 1").unwrap();
        assert_eq!(script.code(), b"\nreturn 1");
        assert_eq!(
            &digest(b"return 1"),
            b"e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
        );
    }
}
