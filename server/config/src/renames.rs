//! `rename-command`: the names under which clients reach commands.

use tandem_proto::command::{CommandSpec, lookup};

/// Commands that were renamed or disabled.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommandNames {
    /// Original and new names in lower case. The new name of a disabled command is empty.
    renamed: Vec<(&'static str, String)>,
}

impl CommandNames {
    /// Finds the command that a client means by this name.
    #[inline]
    pub fn lookup(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        if self.renamed.is_empty() {
            return lookup(name);
        }
        self.lookup_renamed(name)
    }

    #[inline(never)]
    fn lookup_renamed(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        let is_meant = |new: &str| !new.is_empty() && new.as_bytes().eq_ignore_ascii_case(name);
        match self.renamed.iter().find(|(_, new)| is_meant(new)) {
            Some((original, _)) => lookup(original.as_bytes()),
            None => lookup(name).filter(|spec| self.name_of(spec) == spec.name),
        }
    }

    /// Returns the name under which clients reach a command; empty if it is disabled.
    pub fn name_of(&self, spec: &CommandSpec) -> &str {
        let renamed = self.renamed.iter().find(|(name, _)| *name == spec.name);
        renamed.map_or(spec.name, |(_, new)| new)
    }

    /// Whether all commands have their original names.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.renamed.is_empty()
    }

    /// Renames a command, or disables it if `new` is empty. The error does not contain `new`, which
    /// serves as a password.
    pub(crate) fn rename(&mut self, old: &str, new: &str) -> Result<(), &'static str> {
        let Some(spec) = self.lookup(old.as_bytes()).or(lookup(old.as_bytes())) else {
            return if tandem_acl::is_missing_command(old) {
                Ok(())
            } else {
                Err("the name of an existing command first")
            };
        };
        if self.lookup(new.as_bytes()).is_some_and(|o| o.id != spec.id) {
            return Err("a new name that no other command has");
        }
        self.renamed.retain(|(name, _)| *name != spec.name);
        self.renamed.push((spec.name, new.to_ascii_lowercase()));
        Ok(())
    }
}
