//! The stored users that a voter has last seen committed. After a restart, the commit point is unknown until there is a
//! primary, but the voters and their administrator may need a user before that.

use super::account::Account;
use super::stored::Accounts;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use tandem_acl::{DEFAULT_USER, DefaultChannels, User};
use tandem_instance::Instance;

const FILE: &str = "committed-users.json";

/// The rules of each user, with one character for each byte.
pub(super) struct Confirmed(BTreeMap<String, Vec<String>>);

fn rules_of(user: &User) -> Vec<String> {
    let text = |rule: Vec<u8>| rule.into_iter().map(char::from).collect();
    user.rules().into_iter().map(text).collect()
}

impl Confirmed {
    pub(super) fn of(accounts: &Accounts) -> Self {
        let all = accounts.iter();
        Self(
            all.map(|(name, it)| (name.clone(), rules_of(&it.user)))
                .collect(),
        )
    }

    /// Returns `None` if there is no usable file, as after an upgrade.
    pub(super) fn load(instance: &Instance) -> Option<Self> {
        let bytes = instance.file.read_other(FILE).ok()??;
        serde_json::from_slice(&bytes).ok().map(Self)
    }

    /// Replaces the file, if it differs.
    pub(super) fn store(&self, instance: &Instance) -> io::Result<()> {
        let bytes = serde_json::to_vec(&self.0)?;
        if instance.file.read_other(FILE)?.as_ref() == Some(&bytes) {
            return Ok(());
        }
        instance.file.replace_other(FILE, &bytes)
    }

    /// Returns the part of a recovered user that holds whether or not its last changes are committed. That is the same
    /// account if it is unchanged.
    pub(super) fn restrict(&self, account: &Arc<Account>) -> Option<Arc<Account>> {
        let Some(rules) = self.0.get(&account.name) else {
            // Without its account, the default user would have all permissions.
            return (account.name == DEFAULT_USER).then(|| Arc::clone(account));
        };
        if *rules == rules_of(&account.user) {
            return Some(Arc::clone(account));
        }
        let bytes = |rule: &String| rule.chars().map(|it| it as u8).collect();
        let rules: Vec<Vec<u8>> = rules.iter().map(bytes).collect();
        let nothing = || User::new(DefaultChannels::None);
        let before = nothing().with_rules(rules.iter().map(Vec::as_slice), DefaultChannels::None);
        let user = account
            .user
            .intersection(&before.unwrap_or_else(|_| nothing()));
        Some(Account::new(&account.name, user, account.source))
    }
}
