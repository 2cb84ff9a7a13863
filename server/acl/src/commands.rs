//! The commands that a selector allows: rules that begin with `+` or `-`.

use crate::error::Reason;
use crate::missing::{is_missing_category, is_missing_command};
use tandem_proto::command::{Category, CommandId, Flags, Named};

/// A set of commands, with the rules that describe it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Commands {
    /// Indexed by [`Named::number`].
    allowed: Vec<bool>,
    /// Commands that are only allowed with a certain first argument, such as `select|0`.
    first_arguments: Vec<(CommandId, String)>,
    /// `+@all` or `-@all`, then the later rules that no other one overrides, in lower case.
    rules: Vec<String>,
}

impl Commands {
    /// Returns all commands or none.
    pub(crate) fn new(allows: bool) -> Self {
        Self {
            allowed: vec![allows; Named::all().count()],
            first_arguments: Vec::new(),
            rules: vec![if allows { "+@all" } else { "-@all" }.to_owned()],
        }
    }

    /// Adds or removes `@category`, `command`, `command|subcommand` or `command|argument`.
    pub(crate) fn apply(&mut self, allows: bool, name: &[u8]) -> Result<(), Reason> {
        let name = str::from_utf8(name).map_err(|_| Reason::UnknownName)?;
        let name = name.to_ascii_lowercase();
        if name == "@all" {
            *self = Self::new(allows);
            return Ok(());
        }
        if let Some(category) = name.strip_prefix('@') {
            match Category::find(category.as_bytes()) {
                Some(category) => self.set(allows, |one| category.contains(one)),
                None if is_missing_category(category) => {}
                None => return Err(Reason::UnknownName),
            }
        } else if let Some(named) = Named::find(name.as_bytes()) {
            self.set(allows, |one| {
                one.spec.id == named.spec.id && (named.sub.is_none() || one.sub == named.sub)
            });
        } else if is_missing_command(&name) {
            // The rule is kept, so that it applies in a version that has the command.
        } else if allows {
            self.allow_first_argument(&name)?;
        } else {
            return Err(Reason::UnknownName);
        }
        self.rules.retain(|rule| {
            let rest = rule[1..].strip_prefix(&name);
            !rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        });
        let sign = if allows { '+' } else { '-' };
        self.rules.push(format!("{sign}{name}"));
        Ok(())
    }

    fn set(&mut self, allows: bool, is_meant: impl Fn(Named) -> bool) {
        for (named, allowed) in Named::all().zip(&mut self.allowed) {
            if is_meant(named) {
                *allowed = allows;
                self.first_arguments.retain(|(id, _)| *id != named.spec.id);
            }
        }
    }

    fn allow_first_argument(&mut self, name: &str) -> Result<(), Reason> {
        let (command, argument) = name.rsplit_once('|').ok_or(Reason::UnknownName)?;
        let named = Named::find(command.as_bytes()).ok_or(Reason::UnknownName)?;
        if named.sub.is_some() {
            return Err(Reason::ArgumentOfSubcommand);
        }
        if argument.is_empty() {
            return Err(Reason::Syntax);
        }
        if named.spec.flags.contains(Flags::CONTAINER) {
            return Err(Reason::UnknownName);
        }
        let added = (named.spec.id, argument.to_owned());
        self.first_arguments.retain(|one| *one != added);
        self.first_arguments.push(added);
        Ok(())
    }

    pub(crate) fn allows(&self, named: Named, args: &[&[u8]]) -> bool {
        let first = args.get(1).copied().unwrap_or_default();
        self.allowed[named.number()]
            || named.spec.flags.contains(Flags::NO_AUTH)
            || self.first_arguments.iter().any(|(id, argument)| {
                *id == named.spec.id && argument.as_bytes().eq_ignore_ascii_case(first)
            })
    }

    /// Returns the commands for which `keeps` holds, given whether each of the two sets has them.
    pub(crate) fn combine(&self, other: &Self, keeps: fn(bool, bool) -> bool) -> Self {
        let pairs = self.allowed.iter().zip(&other.allowed);
        let allowed: Vec<bool> = pairs.map(|(own, theirs)| keeps(*own, *theirs)).collect();
        let both = self.first_arguments.iter().chain(&other.first_arguments);
        let arguments: Vec<_> = both
            .filter(|one| keeps(self.allows_argument(one), other.allows_argument(one)))
            .cloned()
            .collect();
        let own = self.adjusted(&allowed, &arguments);
        let theirs = other.adjusted(&allowed, &arguments);
        std::cmp::min_by_key(own, theirs, |one| one.rules.len())
    }

    fn allows_argument(&self, argument: &(CommandId, String)) -> bool {
        self.allowed[argument.0 as usize] || self.first_arguments.contains(argument)
    }

    /// Appends the rules that lead to exactly these commands and first arguments.
    fn adjusted(&self, allowed: &[bool], arguments: &[(CommandId, String)]) -> Self {
        let mut result = self.clone();
        // A command comes before its subcommands, which its rule also sets.
        for (number, named) in Named::all().enumerate() {
            let mut present = result.first_arguments.iter();
            let has_surplus = present.any(|one| one.0 == named.spec.id && !arguments.contains(one));
            if has_surplus || result.allowed[number] != allowed[number] {
                let applied = result.apply(allowed[number], named.name().as_bytes());
                debug_assert!(applied.is_ok(), "every command is found by its name");
            }
        }
        for argument in arguments {
            if !result.allows_argument(argument) {
                let name = format!("{}|{}", argument.0.spec().name, argument.1);
                let applied = result.apply(true, name.as_bytes());
                debug_assert!(applied.is_ok(), "the rule was accepted before");
            }
        }
        result
    }

    pub(crate) fn allows_all(&self) -> bool {
        !self.allowed.contains(&false)
    }

    pub(crate) fn rules(&self) -> &[String] {
        &self.rules
    }
}
