//! Recognises the error replies that only their words tell apart. Released servers and tools rely on these words, so
//! they are a wire format. A new kind of refusal gets a code instead.

use super::code::Code;
use crate::shards::NOT_SERVED;

/// The meaning that the text of an error reply adds to its code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wording {
    /// The server does not have the command.
    UnknownCommand,
    /// The server does not know something else in the request, usually the subcommand.
    UnknownSubcommand,
    /// The server has the command, but with another number of arguments.
    WrongArity,
    /// The server has no room for another client.
    TooManyClients,
    /// The partition is at another shard.
    NotServed,
    /// The command has had no effect, and the server asks for another attempt.
    TryAgain,
    /// The first word is this code, but not in upper case. Pika 3.2 and older write `Err`.
    MixedCase(Code),
    /// The first word only begins with `ERR`, as in `ERROR` or `ERR:4`.
    ErrPrefix,
}

impl Wording {
    /// Returns the meaning of `text`, which follows the code.
    pub(super) fn of(code: Code, text: &str) -> Option<Self> {
        match code {
            Code::Other => Self::of_first_word(text).or_else(|| Self::of_remedy(text)),
            Code::Err if text.starts_with("unknown command") => Some(Self::UnknownCommand),
            Code::Err if text.starts_with("unknown") => Some(Self::UnknownSubcommand),
            Code::Err if text.starts_with("wrong number of arguments") => Some(Self::WrongArity),
            Code::Err if text.starts_with("max number of clients") => Some(Self::TooManyClients),
            Code::Err if text.starts_with(NOT_SERVED) => Some(Self::NotServed),
            _ => Self::of_remedy(text),
        }
    }

    fn of_first_word(line: &str) -> Option<Self> {
        let word = line.split(' ').next()?;
        match Code::of_word(&word.to_uppercase()) {
            Code::Other => word.starts_with("ERR").then_some(Self::ErrPrefix),
            code => Some(Self::MixedCase(code)),
        }
    }

    fn of_remedy(text: &str) -> Option<Self> {
        text.contains("try again").then_some(Self::TryAgain)
    }
}
