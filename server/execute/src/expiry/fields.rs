//! Arguments of the commands that change the expiry of fields: HSETEX, HGETEX and the family of HEXPIRE. Their options
//! may come before or after `FIELDS numfields field...`.

use super::conditions::Conditions;
use super::{ExpiryOption, time_form};
use crate::argument::{integer_from, is};
use crate::refusal::{Done, Refusal};
use tandem_merge::{Draft, Kind};
use tandem_proto::{CommandId, Reply};

/// The command that the arguments belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    Expire,
    GetEx,
    SetEx,
}

/// Reason why the arguments are invalid.
#[derive(Debug)]
pub(crate) enum Invalid<'a> {
    Unknown(&'a [u8]),
    Refused(Refusal),
}

impl From<Refusal> for Invalid<'_> {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Invalid<'_> {
    /// Fails the command. An unknown argument is quoted in the reply.
    pub(crate) fn refuse(self, reply: &mut Reply<'_>) -> Done {
        match self {
            Self::Refused(refusal) => Err(refusal),
            Self::Unknown(word) => {
                let word = String::from_utf8_lossy(word);
                reply.error_display(format_args!("ERR unknown argument: {word}"));
                Ok(())
            }
        }
    }
}

/// The fields and options of a command.
#[derive(Debug, Default)]
pub(crate) struct Request<'r, 'a> {
    /// The fields; for HSETEX, each is followed by its value.
    pub(crate) fields: &'r [&'a [u8]],
    pub(crate) expiry: Option<ExpiryOption<'a>>,
    /// NX, XX, GT or LT of HEXPIRE.
    pub(crate) conditions: Conditions,
    /// NX or XX of HSETEX, which are from Valkey.
    pub(crate) key_must_exist: Option<bool>,
    /// FNX or FXX of HSETEX.
    pub(crate) fields_must_exist: Option<bool>,
}

impl<'r, 'a> Request<'r, 'a> {
    /// Parses a whole command, except the time of HEXPIRE.
    pub(crate) fn parse(args: &'r [&'a [u8]], owner: Owner) -> Result<Self, Invalid<'a>> {
        let mut request = Self::default();
        let mut rest = &args[if owner == Owner::Expire { 3 } else { 2 }..];
        while let [word, tail @ ..] = rest {
            rest = tail;
            if is(word, "fields") {
                rest = request.take_fields(tail, owner)?;
            } else if owner == Owner::Expire {
                request.take_condition(word)?;
            } else if let Some(form) = time_form(word) {
                let missing = Refusal::Message("missing expire time");
                let (time, tail) = tail.split_first().ok_or(missing)?;
                request.take_expiry(ExpiryOption::At(form, time), owner)?;
                rest = tail;
            } else {
                request.take_flag(word, owner)?;
            }
        }
        if request.fields.is_empty() {
            return Err(Refusal::Message("missing FIELDS argument").into());
        }
        Ok(request)
    }

    /// Parses `numfields field...`, and returns the remaining arguments.
    fn take_fields(
        &mut self,
        args: &'r [&'a [u8]],
        owner: Owner,
    ) -> Result<&'r [&'a [u8]], Refusal> {
        if !self.fields.is_empty() {
            return Err(Refusal::Message("FIELDS keyword specified multiple times"));
        }
        let (invalid, width) = match owner {
            Owner::Expire => ("Parameter `numFields` should be greater than 0", 1),
            Owner::GetEx => ("invalid number of fields", 1),
            Owner::SetEx => ("invalid number of fields", 2),
        };
        let (count, rest) = match (args, owner) {
            ([] | [_], Owner::Expire) => {
                let text = "FIELDS requires at least numfields and one field argument";
                return Err(Refusal::Message(text));
            }
            ([], Owner::GetEx) => return Err(Refusal::Arity("hgetex")),
            ([], Owner::SetEx) => return Err(Refusal::Arity("hsetex")),
            ([count, rest @ ..], _) => (integer_from(1, count, invalid)?, rest),
        };
        let split = rest.split_at_checked(count.saturating_mul(width));
        let (fields, rest) = split.ok_or(Refusal::Message("wrong number of arguments"))?;
        self.fields = fields;
        Ok(rest)
    }

    fn take_condition(&mut self, word: &'a [u8]) -> Result<(), Invalid<'a>> {
        let conditions = Conditions::parse(&[word]).map_err(Invalid::Unknown)??;
        if ![Conditions::default(), conditions].contains(&self.conditions) {
            return Err(Refusal::Message("Multiple condition flags specified").into());
        }
        self.conditions = conditions;
        Ok(())
    }

    fn take_expiry(&mut self, option: ExpiryOption<'a>, owner: Owner) -> Done {
        let text = if owner == Owner::SetEx {
            "Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified"
        } else {
            "Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified"
        };
        set_once(&mut self.expiry, option, Refusal::Message(text))
    }

    /// Parses an option of HGETEX or HSETEX that has no argument.
    fn take_flag(&mut self, word: &'a [u8], owner: Owner) -> Result<(), Invalid<'a>> {
        match owner {
            Owner::GetEx if is(word, "persist") => {
                self.take_expiry(ExpiryOption::Persist, owner)?;
            }
            Owner::SetEx if is(word, "keepttl") => self.take_expiry(ExpiryOption::Keep, owner)?,
            Owner::SetEx if is(word, "nx") || is(word, "xx") => {
                set_once(&mut self.key_must_exist, is(word, "xx"), Refusal::Syntax)?;
            }
            Owner::SetEx if is(word, "fnx") || is(word, "fxx") => {
                let repeated =
                    Refusal::Message("Only one of FXX or FNX arguments can be specified");
                set_once(&mut self.fields_must_exist, is(word, "fxx"), repeated)?;
            }
            _ => return Err(Invalid::Unknown(word)),
        }
        Ok(())
    }
}

fn set_once<T>(option: &mut Option<T>, value: T, repeated: Refusal) -> Done {
    option.replace(value).map_or(Ok(()), |_| Err(repeated))
}

/// The fields that a write to a hash names.
#[derive(Debug, Clone, Copy)]
pub struct NamedFields<'r, 'a> {
    args: &'r [&'a [u8]],
    /// Number of arguments for each field.
    width: usize,
    /// Whether the command gives the fields an expiry time.
    has_time: bool,
    conditions: Conditions,
}

impl<'r, 'a> NamedFields<'r, 'a> {
    /// Finds the fields of a valid write to a hash. Returns `None` for any other command.
    pub fn parse(id: CommandId, args: &'r [&'a [u8]]) -> Option<Self> {
        use CommandId as Id;
        let starting_at = |first: usize, width: usize| {
            Some(Self {
                args: args.get(first..)?,
                width,
                has_time: false,
                conditions: Conditions::default(),
            })
        };
        let owner = match id {
            Id::HSet | Id::HMSet | Id::HSetNx | Id::HIncrBy | Id::HIncrByFloat => {
                return starting_at(2, 2);
            }
            Id::HDel => return starting_at(2, 1),
            Id::HGetDel | Id::HPersist => return starting_at(4, 1),
            Id::HExpire | Id::HPExpire | Id::HExpireAt | Id::HPExpireAt => Owner::Expire,
            Id::HGetEx => Owner::GetEx,
            Id::HSetEx => Owner::SetEx,
            _ => return None,
        };
        let request = Request::parse(args, owner).ok()?;
        Some(Self {
            args: request.fields,
            width: if owner == Owner::SetEx { 2 } else { 1 },
            has_time: owner == Owner::Expire
                || matches!(request.expiry, Some(ExpiryOption::At(..))),
            conditions: request.conditions,
        })
    }

    /// Returns the fields in the order of the command.
    pub fn names(self) -> impl Iterator<Item = &'a [u8]> {
        self.args.iter().step_by(self.width).copied()
    }

    /// Whether the command also applies to a field that already has the expiry that it gives.
    pub fn repeats_expiry(self) -> bool {
        self.conditions.hold(Some(0), 0)
    }

    /// Returns how many of the fields exist, if the command gives them an expiry time.
    pub fn count_expiring(self, key: &[u8], draft: &Draft<'_>) -> Option<usize> {
        let existing = self
            .names()
            .filter(|field| draft.element(key, Kind::Hash, field).is_some());
        self.has_time.then(|| existing.count())
    }
}
