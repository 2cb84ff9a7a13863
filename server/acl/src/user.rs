//! A user: passwords and selectors, built from rules and described by rules.

use crate::denial::Denial;
use crate::error::{Reason, RuleError};
use crate::selector::{DefaultChannels, Selector, is_separator, words};
use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};
use tandem_proto::command::Named;

/// The user of new connections, and of `AUTH` with only a password.
pub const DEFAULT_USER: &str = "default";

/// Whether a user may have this name.
pub fn is_user_name(name: &str) -> bool {
    !name.is_empty() && !name.bytes().any(is_separator)
}

/// Passwords and permissions.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    is_enabled: bool,
    /// SHA-256 hashes in hexadecimal; `None` if every password is accepted.
    passwords: Option<Vec<String>>,
    /// The first one always exists, and takes the rules outside of parentheses.
    selectors: Vec<Selector>,
}

impl std::fmt::Debug for User {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("User")
            .field("is_enabled", &self.is_enabled)
            .finish_non_exhaustive()
    }
}

impl User {
    /// Creates a disabled user without passwords, commands and keys.
    pub fn new(channels: DefaultChannels) -> Self {
        Self {
            is_enabled: false,
            passwords: Some(Vec::new()),
            selectors: vec![Selector::new(channels)],
        }
    }

    /// Creates an enabled user with all permissions, which accepts either every password or none.
    pub fn unrestricted(is_open: bool) -> Self {
        Self {
            is_enabled: true,
            passwords: (!is_open).then(Vec::new),
            selectors: vec![Selector::unrestricted()],
        }
    }

    /// Creates a user from the rules in a file. Redis saves `skip-sanitize-payload` there, which is
    /// ignored: validating a payload is never wrong.
    pub fn from_file<'r>(
        rules: impl Iterator<Item = &'r [u8]>,
        channels: DefaultChannels,
    ) -> Result<Self, RuleError> {
        let skips = |rule: &[u8]| rule.eq_ignore_ascii_case(b"skip-sanitize-payload");
        let rules = rules.map(|rule| if skips(rule) { &[] } else { rule });
        Self::new(channels).with_rules(rules, channels)
    }

    /// Applies rules from left to right. A selector is one rule, or is spread over several.
    pub fn with_rules<'r>(
        mut self,
        rules: impl IntoIterator<Item = &'r [u8]>,
        channels: DefaultChannels,
    ) -> Result<Self, RuleError> {
        let mut rules = rules.into_iter().zip(1..);
        while let Some((first, position)) = rules.next() {
            let mut rule = first.to_vec();
            while rule.starts_with(b"(") && !rule.ends_with(b")") {
                let unmatched = || RuleError::new(first, position, Reason::UnmatchedParenthesis);
                rule.push(b' ');
                rule.extend_from_slice(rules.next().ok_or_else(unmatched)?.0);
            }
            self.apply(&rule, channels)
                .map_err(|reason| RuleError::new(&rule, position, reason))?;
        }
        Ok(self)
    }

    fn apply(&mut self, rule: &[u8], channels: DefaultChannels) -> Result<(), Reason> {
        match rule.to_ascii_lowercase().as_slice() {
            b"" | b"sanitize-payload" => {}
            b"skip-sanitize-payload" => return Err(Reason::SkipsValidation),
            b"on" => self.is_enabled = true,
            b"off" => self.is_enabled = false,
            b"nopass" => self.passwords = None,
            b"resetpass" => self.passwords = Some(Vec::new()),
            b"clearselectors" => self.selectors.truncate(1),
            b"reset" => *self = Self::new(channels),
            [b'>', ..] => self.add_password(password_hash(&rule[1..])),
            [b'#', ..] => self.add_password(parse_hash(&rule[1..])?),
            [b'<', ..] => self.remove_password(&password_hash(&rule[1..]))?,
            [b'!', ..] => self.remove_password(&parse_hash(&rule[1..])?)?,
            [b'(', .., b')'] => {
                let mut selector = Selector::new(channels);
                words(&rule[1..rule.len() - 1]).try_for_each(|rule| selector.apply(rule))?;
                self.selectors.push(selector);
            }
            _ => self.selectors[0].apply(rule)?,
        }
        Ok(())
    }

    /// Applies a [`replayable`] rule that another version of this user has accepted.
    pub fn replay(&mut self, rule: &[u8], channels: DefaultChannels) {
        match self.apply(rule, channels) {
            Ok(()) | Err(Reason::AfterAllKeys | Reason::AfterAllChannels) => {}
            // A rule of a later release may revoke anything.
            Err(_) => *self = Self::new(DefaultChannels::None),
        }
    }

    /// Returns this user less what was taken away in `edited`. That includes the passwords that `nopass` has removed.
    #[must_use]
    pub fn limited_to(&self, edited: &Self) -> Self {
        let mut result = self.intersection(edited);
        if let (Some(passwords), None) = (&mut result.passwords, &edited.passwords) {
            passwords.clear();
        }
        result
    }

    /// Returns a user with the passwords and permissions that both have. Additional selectors are compared as a whole.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let passwords = match (&self.passwords, &other.passwords) {
            (Some(own), Some(theirs)) => Some(intersection(own, theirs)),
            (None, only) | (only, None) => only.clone(),
        };
        let mut selectors = vec![self.selectors[0].intersection(&other.selectors[0])];
        selectors.extend(intersection(&self.selectors[1..], &other.selectors[1..]));
        Self {
            is_enabled: self.is_enabled && other.is_enabled,
            passwords,
            selectors,
        }
    }

    /// Returns a user with the passwords and permissions that either has.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        let passwords = match (&self.passwords, &other.passwords) {
            (Some(own), Some(theirs)) => Some(united(own, theirs)),
            _ => None,
        };
        let mut selectors = vec![self.selectors[0].union(&other.selectors[0])];
        selectors.extend(united(&self.selectors[1..], &other.selectors[1..]));
        Self {
            is_enabled: self.is_enabled || other.is_enabled,
            passwords,
            selectors,
        }
    }

    fn add_password(&mut self, hash: String) {
        if !self.hashes().contains(&hash) {
            self.passwords.get_or_insert_default().push(hash);
        }
    }

    fn remove_password(&mut self, hash: &str) -> Result<(), Reason> {
        let at = self.hashes().iter().position(|one| one == hash);
        let at = at.ok_or(Reason::UnknownPassword)?;
        self.passwords.get_or_insert_default().remove(at);
        Ok(())
    }

    /// Whether a client can log in with this password.
    pub fn accepts(&self, password: &[u8]) -> bool {
        // The duration of a comparison of hashes does not help to guess a password.
        self.is_open() || self.accepted_hashes().contains(&password_hash(password))
    }

    /// Returns the hashes of the passwords with which a client can log in.
    pub fn accepted_hashes(&self) -> &[String] {
        if self.is_enabled { self.hashes() } else { &[] }
    }

    /// Whether a client can log in without a password.
    pub fn is_open(&self) -> bool {
        self.is_enabled && self.passwords.is_none()
    }

    /// Whether [`User::check`] allows everything.
    pub fn is_unrestricted(&self) -> bool {
        self.selectors.iter().any(Selector::is_unrestricted)
    }

    /// Checks whether a selector allows a command. `args` begin with the name of the command.
    pub fn check(&self, named: Named, args: &[&[u8]]) -> Result<(), Denial> {
        let mut closest = Denial::Command;
        for selector in &self.selectors {
            match selector.check(named, args) {
                Ok(()) => return Ok(()),
                Err(denial) => closest = closest.max(denial),
            }
        }
        Err(closest)
    }

    /// Whether a command may read and write every key.
    pub fn may_use_all_keys(&self, named: Named, args: &[&[u8]]) -> bool {
        let mut selectors = self.selectors.iter();
        selectors.any(|one| one.may_use_all_keys(named, args))
    }

    /// Whether a command may show the content of a key that is not among its arguments.
    pub fn may_read(&self, named: Named, args: &[&[u8]], key: &[u8]) -> bool {
        let mut selectors = self.selectors.iter();
        selectors.any(|one| one.may_read(named, args, key))
    }

    /// Returns the field `flags` of `ACL GETUSER`.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_enabled { "on" } else { "off" }];
        flags.extend(self.passwords.is_none().then_some("nopass"));
        flags.push("sanitize-payload");
        flags
    }

    /// Returns the hashes of the passwords.
    pub fn hashes(&self) -> &[String] {
        self.passwords.as_deref().unwrap_or_default()
    }

    /// Returns the selectors. The first one has the rules outside of parentheses.
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// Returns rules that turn a new user into this one. They contain no line breaks.
    pub fn rules(&self) -> Vec<Vec<u8>> {
        let flags = self.flags().into_iter().map(Vec::from);
        let hashes = self
            .hashes()
            .iter()
            .map(|one| format!("#{one}").into_bytes());
        let enclose = |one: &Selector| [b"(", &one.rules().join(&b' ')[..], b")"].concat();
        flags
            .chain(hashes)
            .chain(self.selectors[0].rules())
            .chain(self.selectors[1..].iter().map(enclose))
            .collect()
    }
}

/// Returns valid rules in a form that can be stored, and applied to any version of a user: passwords are hashed, and
/// each selector is one rule.
pub fn replayable(rules: &[&[u8]]) -> Vec<Vec<u8>> {
    // The addition makes the removal valid, and ends `nopass`, which would accept the password.
    let removal = |hash: &[u8]| [[b"#", hash].concat(), [b"!", hash].concat()];
    let mut result: Vec<Vec<u8>> = Vec::new();
    for rule in rules.iter().copied() {
        if let Some(open) = result.last_mut()
            && open.starts_with(b"(")
            && !open.ends_with(b")")
        {
            open.push(b' ');
            open.extend_from_slice(rule);
            continue;
        }
        match rule {
            [b'>', password @ ..] => {
                result.push(format!("#{}", password_hash(password)).into_bytes());
            }
            [b'<', password @ ..] => result.extend(removal(password_hash(password).as_bytes())),
            [b'!', hashed @ ..] => result.extend(removal(hashed)),
            _ => result.push(rule.to_vec()),
        }
    }
    result
}

fn intersection<T: Clone + PartialEq>(own: &[T], theirs: &[T]) -> Vec<T> {
    own.iter()
        .filter(|one| theirs.contains(one))
        .cloned()
        .collect()
}

fn united<T: Clone + PartialEq>(own: &[T], theirs: &[T]) -> Vec<T> {
    let added = theirs.iter().filter(|one| !own.contains(one));
    own.iter().chain(added).cloned().collect()
}

/// Returns the form in which a password is stored.
pub fn password_hash(password: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(password))
}

fn parse_hash(text: &[u8]) -> Result<String, Reason> {
    let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if text.len() != 64 || !text.iter().all(is_digit) {
        return Err(Reason::InvalidHash);
    }
    Ok(String::from_utf8_lossy(text).into_owned())
}
