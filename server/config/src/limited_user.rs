//! The user that Pika's keys `userpass` and `userblacklist` define.

use crate::Config;
use crate::value::Expected;
use tandem_acl::{DefaultChannels, RuleError, User};

/// Its name, as in Pika 3.5.
pub const LIMITED_USER: &str = "limit";

/// Its permissions before the blacklist. Of the administrative commands, it has only those that Pika has too, because
/// a blacklist that was written for Pika cannot name the others. `ACL` would let it bypass the blacklist.
const RULES: &str = "on ~* &* +@all -@admin +bgsave +client +compact +config +lastsave +monitor +shutdown \
    +slaveof +slowlog";

fn with_rules(user: User, rules: impl Iterator<Item = String>) -> Result<User, RuleError> {
    let rules: Vec<String> = rules.collect();
    user.with_rules(rules.iter().map(String::as_bytes), DefaultChannels::None)
}

fn denials(names: &[String]) -> impl Iterator<Item = String> {
    names.iter().map(|name| format!("-{name}"))
}

/// Parses the names of commands, which commas or blanks separate.
pub(crate) fn parse_blacklist(words: &[&str]) -> Result<Vec<String>, Expected> {
    let names = words.iter().flat_map(|word| word.split([',', ' ']));
    let names = names.filter(|name| !name.is_empty());
    let names: Vec<String> = names.map(str::to_lowercase).collect();
    match with_rules(User::unrestricted(false), denials(&names)) {
        Ok(_) => Ok(names),
        Err(error) => Err(format!(
            "names of commands, separated by commas; number {} is unknown",
            error.position
        )),
    }
}

impl Config {
    /// Returns the user, if `userpass` is set. As in Pika, a `user limit` line replaces its initial permissions.
    pub fn limited_user(&self) -> Option<User> {
        let mut rules = Vec::new();
        let user = self.users.get(LIMITED_USER).cloned().unwrap_or_else(|| {
            rules.extend(RULES.split(' ').map(str::to_owned));
            User::new(DefaultChannels::None)
        });
        rules.push(format!(">{}", self.userpass.as_ref()?.expose()));
        rules.extend(denials(&self.userblacklist));
        with_rules(user, rules.into_iter()).ok()
    }
}
