//! A command or one of its subcommands: `config` as well as `config|get`.

use super::flags::Flags;
use super::index::lookup;
use super::keys::Access;
use super::rules::Rules;
use super::subcommand::{Chosen, Subcommand};
use super::table::{CommandId, CommandSpec, all};
use std::borrow::Cow;

/// A command, or one of its subcommands.
#[derive(Debug, Clone, Copy)]
pub struct Named {
    /// The command.
    pub spec: &'static CommandSpec,
    /// Its subcommand; `None` for the command itself.
    pub sub: Option<&'static Subcommand>,
}

impl Named {
    /// Returns the subcommand that `args` select, or the command itself if they select no known one. `args` begin with
    /// the name of the command.
    #[inline]
    pub fn of(spec: &'static CommandSpec, args: &[&[u8]]) -> Self {
        let sub = match spec.choose(args) {
            Chosen::One(sub) | Chosen::WrongArity(sub) => Some(sub),
            Chosen::None | Chosen::Unknown => None,
        };
        Self { spec, sub }
    }

    /// Finds `config` as well as `config|get`.
    pub fn find(name: &[u8]) -> Option<Self> {
        let mut parts = name.splitn(2, |byte| *byte == b'|');
        let spec = lookup(parts.next()?)?;
        let sub = match parts.next() {
            None => None,
            Some(name) => {
                let mut subs = spec.subcommands().iter();
                Some(subs.find(|sub| sub.name.as_bytes().eq_ignore_ascii_case(name))?)
            }
        };
        Some(Self { spec, sub })
    }

    /// Returns all commands, then all subcommands.
    pub fn all() -> impl Iterator<Item = Self> + Clone {
        let commands = all().iter().map(|spec| Self { spec, sub: None });
        let subs = all().iter().flat_map(|spec| {
            let subs = spec.subcommands().iter();
            subs.map(move |sub| Self {
                spec,
                sub: Some(sub),
            })
        });
        commands.chain(subs)
    }

    /// Returns the index in [`Named::all`].
    #[inline]
    pub fn number(self) -> usize {
        match self.sub {
            None => self.spec.id as usize,
            Some(sub) => {
                let index =
                    Self::all().position(|one| one.sub.is_some_and(|one| std::ptr::eq(one, sub)));
                index.unwrap_or(self.spec.id as usize)
            }
        }
    }

    /// Whether it is a subcommand with one of these names.
    pub fn is_one_of(self, names: &[&str]) -> bool {
        self.sub.is_some_and(|sub| names.contains(&sub.name))
    }

    /// Whether a flag of the command applies. None applies to `HELP`.
    pub(super) fn has(self, flag: Flags) -> bool {
        self.spec.flags.contains(flag) && !self.is_one_of(&["help"])
    }

    /// Whether the command or the subcommand has a rule.
    #[inline]
    pub fn has_rule(self, rule: Rules) -> bool {
        self.spec.rules.contains(rule) || self.sub.is_some_and(|sub| sub.rules.contains(rule))
    }

    /// Whether it changes keys or functions.
    pub fn is_write(self) -> bool {
        self.has(Flags::WRITE) || self.has_rule(Rules::CHANGES_FUNCTIONS)
    }

    /// Returns how a call with `args` uses a key for which the table declares this access.
    pub fn access(self, declared: Access, args: &[&[u8]]) -> Access {
        const CONDITIONS: &[&str] = &["ifeq", "ifne", "ifdeq", "ifdne"];
        let has = |from: usize, words: &[&str]| {
            let mut options = args.iter().skip(from);
            options.any(|arg| {
                words
                    .iter()
                    .any(|word| arg.eq_ignore_ascii_case(word.as_bytes()))
            })
        };
        match self.spec.id {
            CommandId::Set if has(3, &["get"]) => Access::ReadUpdate,
            CommandId::Set if has(3, CONDITIONS) => Access::Update,
            CommandId::DelEx if !has(2, CONDITIONS) => Access::Remove,
            CommandId::BitField if !has(2, &["set", "incrby"]) => Access::Read,
            CommandId::XGroup if self.is_one_of(&["create", "createconsumer"]) => Access::Insert,
            CommandId::XGroup if self.is_one_of(&["destroy", "delconsumer"]) => Access::Delete,
            CommandId::XGroup => Access::Update,
            _ => declared,
        }
    }

    /// Returns the name in lower case.
    pub fn name(self) -> Cow<'static, str> {
        match self.sub {
            None => Cow::Borrowed(self.spec.name),
            Some(sub) => Cow::Owned(format!("{}|{}", self.spec.name, sub.name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_and_subcommand_is_found_by_name_and_number() {
        for (number, named) in Named::all().enumerate() {
            assert_eq!(named.number(), number, "{}", named.name());
            let found = Named::find(named.name().as_bytes()).expect("its name");
            assert_eq!(found.number(), number, "{}", named.name());
        }
    }
}
