//! Error replies as values.
//!
//! ```text
//! Refusal ─ Reply::refusal ─▶ "-CODE text" ─ Refusal::parse ─▶ Refusal with its Wording
//! ```
//!
//! A line is parsed once, where it arrives. Programs then decide by its [`Code`] and [`Wording`], and leave the text
//! to people.

mod code;
mod wording;

use std::borrow::Cow;
use std::fmt;
use std::hash::{Hash, Hasher};

pub use code::Code;
pub use wording::Wording;

/// An error reply. It displays as its line on the wire, without the `-` and the line end.
#[derive(Clone)]
pub struct Refusal {
    /// The first word.
    pub code: Code,
    /// The message after the code. With [`Code::Other`], it is the whole line.
    pub text: Cow<'static, str>,
    /// Set by [`Self::parse`] only, and ignored in comparisons.
    wording: Option<Wording>,
}

impl Refusal {
    /// Redis's error for an unknown option or a wrong combination of arguments.
    pub const SYNTAX: Self = Self::fixed(Code::Err, "syntax error");
    /// Redis's error for an argument that has to be an integer.
    pub const NOT_INTEGER: Self = Self::fixed(Code::Err, "value is not an integer or out of range");

    /// Creates a refusal without allocating.
    pub const fn fixed(code: Code, text: &'static str) -> Self {
        Self {
            code,
            text: Cow::Borrowed(text),
            wording: None,
        }
    }

    /// Creates a refusal. `text` does not repeat the code.
    pub fn new(code: Code, text: impl fmt::Display) -> Self {
        Self {
            code,
            text: Cow::Owned(text.to_string()),
            wording: None,
        }
    }

    /// Creates a refusal with the code `ERR`.
    pub fn err(text: impl fmt::Display) -> Self {
        Self::new(Code::Err, text)
    }

    /// Parses an error line of any server, without its `-` and line end.
    pub fn parse(line: &str) -> Self {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let code = Code::of_word(word);
        let text = if code == Code::Other { line } else { rest };
        Self {
            code,
            text: Cow::Owned(text.to_owned()),
            wording: Wording::of(code, text),
        }
    }

    /// Returns the meaning that [`Self::parse`] has recognised in the text.
    pub fn wording(&self) -> Option<Wording> {
        self.wording
    }

    /// Whether the line begins with `ERR`. Servers word an unknown command differently, but agree on that.
    pub fn is_generic(&self) -> bool {
        self.code == Code::Err || self.wording == Some(Wording::ErrPrefix)
    }

    /// Returns the code, even if the server has not written it in upper case.
    pub fn code_in_any_case(&self) -> Code {
        match self.wording {
            Some(Wording::MixedCase(code)) => code,
            _ => self.code,
        }
    }

    /// Whether a move or a failover may have caused it, so that a later attempt can succeed.
    pub fn is_transient(&self) -> bool {
        match self.code {
            Code::TryAgain
            | Code::Loading
            | Code::ReadOnly
            | Code::NoReplicas
            | Code::MasterDown
            | Code::ClusterDown => true,
            _ => matches!(self.wording, Some(Wording::NotServed | Wording::TryAgain)),
        }
    }

    /// Returns the address in `ASK slot address`.
    pub fn importer(&self) -> Option<&str> {
        let (_slot, address) = self.text.split_once(' ')?;
        (self.code == Code::Ask && !address.contains(' ')).then_some(address)
    }

    /// Returns the encoded reply, with line breaks replaced by spaces.
    pub fn to_resp(&self) -> Vec<u8> {
        let line = self.to_string().replace(['\r', '\n'], " ");
        format!("-{line}\r\n").into_bytes()
    }

    /// Returns the parts whose concatenation is the line.
    pub(crate) fn parts(&self) -> [&str; 3] {
        let code = self.code.as_str();
        let is_one_part = code.is_empty() || self.text.is_empty();
        [code, if is_one_part { "" } else { " " }, &self.text]
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts().iter().try_for_each(|part| f.write_str(part))
    }
}

impl fmt::Debug for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_string(), f)
    }
}

impl std::error::Error for Refusal {}

impl PartialEq for Refusal {
    fn eq(&self, other: &Self) -> bool {
        self.code == other.code && self.text == other.text
    }
}

impl Eq for Refusal {}

impl Hash for Refusal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.code.hash(state);
        self.text.hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parsed_line_has_its_code_and_displays_unchanged() {
        for (line, code, text) in [
            ("STALE term 3 is over", Code::Stale, "term 3 is over"),
            ("ERR  STALE", Code::Err, " STALE"),
            ("BUSY", Code::Busy, ""),
            ("BUSYKEY exists", Code::Other, "BUSYKEY exists"),
            ("Err try again", Code::Other, "Err try again"),
            ("", Code::Other, ""),
        ] {
            let refusal = Refusal::parse(line);
            assert_eq!(refusal, Refusal::fixed(code, text));
            assert_eq!(refusal.to_string(), line);
        }
    }

    #[test]
    fn the_wordings_of_released_servers_are_recognised() {
        use Wording::{NotServed, TryAgain, UnknownCommand, UnknownSubcommand, WrongArity};
        for (line, wording, is_transient) in [
            ("ERR unknown command 'TANDEM'", Some(UnknownCommand), false),
            (
                "ERR unknown TANDEM subcommand",
                Some(UnknownSubcommand),
                false,
            ),
            ("ERR wrong number of arguments", Some(WrongArity), false),
            (
                "ERR this shard does not serve partition 3; try again",
                Some(NotServed),
                true,
            ),
            ("ERR the pause has ended; try again", Some(TryAgain), true),
            ("TRYAGAIN this shard has no map yet", None, true),
            ("NOPERM unknown command", None, false),
            ("ERR syntax error", None, false),
        ] {
            let refusal = Refusal::parse(line);
            assert_eq!(refusal.wording(), wording, "{line}");
            assert_eq!(refusal.is_transient(), is_transient, "{line}");
        }
    }

    #[test]
    fn the_spellings_of_other_servers_are_recognised() {
        assert_eq!(Refusal::parse("Err no").code_in_any_case(), Code::Err);
        assert!(Refusal::parse("ERR:4 no").is_generic());
        assert!(!Refusal::parse("NOPERM no").is_generic());
    }

    #[test]
    fn only_ask_names_an_importer() {
        assert_eq!(Refusal::parse("ASK 7 a:1").importer(), Some("a:1"));
        for line in ["MOVED 7 a:1", "ASK 7", "ASK for more help"] {
            assert_eq!(Refusal::parse(line).importer(), None, "{line}");
        }
    }
}
