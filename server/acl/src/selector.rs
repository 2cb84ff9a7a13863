//! A selector: commands, with the keys and channels that they may use.

use crate::commands::Commands;
use crate::denial::Denial;
use crate::error::Reason;
use tandem_proto::command::{Access, CommandId, Named};
use tandem_proto::glob;

/// Permissions on keys, as bits.
const READ: u8 = 1;
const WRITE: u8 = 2;
const BOTH: u8 = READ | WRITE;

/// Channels of a new user or selector (`acl-pubsub-default`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DefaultChannels {
    /// `resetchannels`
    #[default]
    None,
    /// `allchannels`
    All,
}

/// Permissions that apply together: one selector must allow a command and all of its keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selector {
    commands: Commands,
    /// Patterns with their permissions.
    keys: Vec<(Vec<u8>, u8)>,
    channels: Vec<Vec<u8>>,
}

/// Whether a byte separates rules, and therefore cannot be part of a name or pattern.
pub(crate) fn is_separator(byte: u8) -> bool {
    matches!(byte, 0 | b'\t'..=b'\r' | b' ')
}

/// Splits text into rules.
pub(crate) fn words(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let words = text.split(|byte| is_separator(*byte));
    words.filter(|word| !word.is_empty())
}

impl Selector {
    pub(crate) fn new(channels: DefaultChannels) -> Self {
        Self {
            commands: Commands::new(false),
            keys: Vec::new(),
            channels: match channels {
                DefaultChannels::None => Vec::new(),
                DefaultChannels::All => vec![b"*".to_vec()],
            },
        }
    }

    pub(crate) fn unrestricted() -> Self {
        Self {
            commands: Commands::new(true),
            keys: vec![(b"*".to_vec(), BOTH)],
            ..Self::new(DefaultChannels::All)
        }
    }

    pub(crate) fn apply(&mut self, rule: &[u8]) -> Result<(), Reason> {
        if rule.iter().copied().any(is_separator) {
            return Err(Reason::Syntax);
        }
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" => self.add_keys(b"*", BOTH)?,
            b"resetkeys" => self.keys.clear(),
            b"allchannels" | b"&*" => self.channels = vec![b"*".to_vec()],
            b"resetchannels" => self.channels.clear(),
            b"allcommands" => self.commands = Commands::new(true),
            b"nocommands" => self.commands = Commands::new(false),
            // Rules of Valkey.
            b"alldbs" => {}
            b"resetdbs" | [b'd', b'b', b'=', ..] => return Err(Reason::Databases),
            [b'+', name @ ..] => self.commands.apply(true, name)?,
            [b'-', name @ ..] => self.commands.apply(false, name)?,
            [b'~', ..] => self.add_keys(&rule[1..], BOTH)?,
            [b'%', b'r', b'~', ..] => self.add_keys(&rule[3..], READ)?,
            [b'%', b'w', b'~', ..] => self.add_keys(&rule[3..], WRITE)?,
            [b'%', b'r', b'w', b'~', ..] | [b'%', b'w', b'r', b'~', ..] => {
                self.add_keys(&rule[4..], BOTH)?;
            }
            [b'&', ..] if self.has_all_channels() => return Err(Reason::AfterAllChannels),
            [b'&', ..] if self.allows_pattern(&rule[1..]) => {}
            [b'&', ..] => self.channels.push(rule[1..].to_vec()),
            _ => return Err(Reason::Syntax),
        }
        Ok(())
    }

    fn add_keys(&mut self, pattern: &[u8], permissions: u8) -> Result<(), Reason> {
        if self.has_all_keys(BOTH) && (pattern != b"*" || permissions != BOTH) {
            return Err(Reason::AfterAllKeys);
        }
        match self.keys.iter_mut().find(|(one, _)| one == pattern) {
            Some((_, granted)) => *granted |= permissions,
            None => self.keys.push((pattern.to_vec(), permissions)),
        }
        if self.has_all_keys(BOTH) {
            self.keys.retain(|(one, _)| one == b"*");
        }
        Ok(())
    }

    /// Returns the commands and patterns that both have. Only `*` is known to include other patterns.
    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let mut result = Self::new(DefaultChannels::None);
        result.commands = self
            .commands
            .combine(&other.commands, |own, theirs| own && theirs);
        for (one, limit) in [(self, other), (other, self)] {
            for (pattern, granted) in &one.keys {
                result.include_keys(pattern, *granted & limit.permissions_on(pattern));
            }
            for pattern in one.channels.iter().filter(|it| limit.allows_pattern(it)) {
                result.include_channels(pattern);
            }
        }
        result
    }

    /// Returns the commands and patterns that either has.
    pub(crate) fn union(&self, other: &Self) -> Self {
        let mut result = self.clone();
        result.commands = self
            .commands
            .combine(&other.commands, |own, theirs| own || theirs);
        for (pattern, granted) in &other.keys {
            result.include_keys(pattern, *granted);
        }
        for pattern in &other.channels {
            result.include_channels(pattern);
        }
        result
    }

    fn permissions_on(&self, pattern: &[u8]) -> u8 {
        let including = self
            .keys
            .iter()
            .filter(|(one, _)| one == pattern || one == b"*");
        including.fold(0, |all, (_, granted)| all | *granted)
    }

    fn include_keys(&mut self, pattern: &[u8], permissions: u8) {
        if permissions != 0 && !self.has_all_keys(BOTH) {
            let added = self.add_keys(pattern, permissions);
            debug_assert!(added.is_ok(), "only `~*` excludes other patterns");
        }
    }

    fn include_channels(&mut self, pattern: &[u8]) {
        if pattern == b"*" {
            self.channels.clear();
        }
        if !self.allows_pattern(pattern) {
            self.channels.push(pattern.to_vec());
        }
    }

    /// Returns the key patterns that grant these permissions.
    fn patterns(&self, needed: u8) -> impl Iterator<Item = &[u8]> {
        let keys = self.keys.iter();
        keys.filter(move |(_, granted)| granted & needed == needed)
            .map(|(pattern, _)| pattern.as_slice())
    }

    fn has_all_keys(&self, needed: u8) -> bool {
        self.patterns(needed).any(|pattern| pattern == b"*")
    }

    fn has_all_channels(&self) -> bool {
        self.channels == [b"*"]
    }

    pub(crate) fn may_use_all_keys(&self, named: Named, args: &[&[u8]]) -> bool {
        self.commands.allows(named, args) && self.has_all_keys(BOTH)
    }

    pub(crate) fn is_unrestricted(&self) -> bool {
        self.has_all_keys(BOTH) && self.has_all_channels() && self.commands.allows_all()
    }

    pub(crate) fn may_read(&self, named: Named, args: &[&[u8]], key: &[u8]) -> bool {
        self.commands.allows(named, args) && self.patterns(READ).any(|one| matches(one, key))
    }

    /// Whether the channel may be used.
    pub fn allows_channel(&self, channel: &[u8]) -> bool {
        self.channels.iter().any(|one| matches(one, channel))
    }

    /// Whether `PSUBSCRIBE` may use the pattern, which is compared literally.
    pub fn allows_pattern(&self, pattern: &[u8]) -> bool {
        self.has_all_channels() || self.channels.iter().any(|one| one == pattern)
    }

    pub(crate) fn check(&self, named: Named, args: &[&[u8]]) -> Result<(), Denial> {
        use CommandId as Id;
        if !self.commands.allows(named, args) {
            return Err(Denial::Command);
        }
        for keys in named.spec.keys {
            let needed = needed(named.access(keys.access, args));
            let is_allowed = |key| self.patterns(needed).any(|one| matches(one, key));
            if let Some(at) = keys.indexes(args).find(|at| !is_allowed(args[*at])) {
                return Err(Denial::Key(at));
            }
        }
        let channel = |end: usize, allows: fn(&Self, &[u8]) -> bool| {
            let denied = (1..end).find(|at| !allows(self, args[*at]));
            denied.map(Denial::Channel)
        };
        let denial = match named.spec.id {
            Id::Publish | Id::SPublish => channel(args.len().min(2), Self::allows_channel),
            Id::Subscribe | Id::SSubscribe => channel(args.len(), Self::allows_channel),
            Id::PSubscribe => channel(args.len(), Self::allows_pattern),
            Id::Sort | Id::SortRo if !self.has_all_keys(READ) => (3..args.len())
                .find(|at| is_one_of(args[at - 1], &["by", "get"]) && args[*at].contains(&b'*'))
                .map(Denial::SortPattern),
            _ => None,
        };
        denial.map_or(Ok(()), Err)
    }

    /// Returns the rules about commands.
    pub fn command_rules(&self) -> Vec<Vec<u8>> {
        let rules = self.commands.rules().iter();
        rules.map(|rule| rule.as_bytes().to_vec()).collect()
    }

    /// Returns the rules about keys.
    pub fn key_rules(&self) -> Vec<Vec<u8>> {
        let rule = |(pattern, granted): &(Vec<u8>, u8)| {
            let prefix = match *granted {
                READ => "%R~",
                WRITE => "%W~",
                _ => "~",
            };
            [prefix.as_bytes(), pattern].concat()
        };
        self.keys.iter().map(rule).collect()
    }

    /// Returns the rules about channels.
    pub fn channel_rules(&self) -> Vec<Vec<u8>> {
        let channels = self.channels.iter();
        channels.map(|one| [b"&", &one[..]].concat()).collect()
    }

    pub(crate) fn rules(&self) -> Vec<Vec<u8>> {
        let mut rules = self.key_rules();
        if !self.has_all_channels() {
            rules.push(b"resetchannels".to_vec());
        }
        rules.extend(self.channel_rules());
        rules.extend(self.command_rules());
        rules
    }
}

fn matches(pattern: &[u8], name: &[u8]) -> bool {
    pattern == b"*" || glob::matches(pattern, name)
}

fn is_one_of(arg: &[u8], words: &[&str]) -> bool {
    let mut words = words.iter();
    words.any(|word| arg.eq_ignore_ascii_case(word.as_bytes()))
}

/// Returns the permissions that a command needs on a key. For 0, either permission is sufficient.
fn needed(access: Access) -> u8 {
    match access {
        Access::Look | Access::Channel => 0,
        Access::Read => READ,
        Access::ReadUpdate | Access::Take => BOTH,
        Access::Insert
        | Access::Update
        | Access::Delete
        | Access::Replace
        | Access::Create
        | Access::Remove => WRITE,
    }
}
