//! The users of an instance. Of three sources, the first that defines a name applies:
//!
//! ```text
//! configuration   `default`, if `requirepass` is set or an operator manages the instance;
//!                 `user` lines
//! aclfile         read again when it changes
//! ACL SETUSER     a hash in the system database: recovered, replicated and merged as data is
//! ```
//! Sessions keep their [`Account`], and look it up again when the generation has changed.

use super::account::{Account, UserSource};
use super::denials::Denials;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_acl::{DEFAULT_USER, User};
use tandem_config::{Config, acl_file};
use tandem_merge::{Kind, Stamp};
use tandem_store::{Locked, SYSTEM, Store, StoreError};

/// Key of the hash in the system database.
pub const KEY: &[u8] = b"users";

fn accounts(users: &BTreeMap<String, User>) -> Accounts {
    let account = |name: &str, user: &User| Account::new(name, user.clone(), UserSource::File);
    let all = users.iter();
    all.map(|(name, user)| (name.clone(), account(name, user)))
        .collect()
}

type Accounts = BTreeMap<String, Arc<Account>>;

struct UserTable {
    /// The default user with all permissions.
    configured: Arc<Account>,
    /// Whether `configured` overrides the other sources.
    is_reserved: bool,
    /// Users of `user` lines.
    lines: Accounts,
    file: Accounts,
    stored: Accounts,
    /// Set when the hash changes; `None` before it is first read.
    is_outdated: Option<Arc<AtomicBool>>,
}

impl Default for UserTable {
    fn default() -> Self {
        Self {
            configured: configured(false),
            is_reserved: true,
            lines: Accounts::new(),
            file: Accounts::new(),
            stored: Accounts::new(),
            is_outdated: None,
        }
    }
}

impl UserTable {
    fn find(&self, name: &str) -> Option<&Arc<Account>> {
        let sources = [&self.lines, &self.file, &self.stored];
        let defined = sources.into_iter().find_map(|source| source.get(name));
        if name == DEFAULT_USER && (self.is_reserved || defined.is_none()) {
            return Some(&self.configured);
        }
        defined
    }
}

fn configured(is_open: bool) -> Arc<Account> {
    Account::new(
        DEFAULT_USER,
        User::unrestricted(is_open),
        UserSource::Configuration,
    )
}

/// All users, and the log of their denied commands.
#[derive(Default)]
pub struct Users {
    table: RwLock<UserTable>,
    /// Incremented after every change of the table.
    generation: AtomicU64,
    on_change: OnceLock<Box<dyn Fn() + Send + Sync>>,
    /// Content of `aclfile` that is in effect. Locked while the file is loaded.
    loaded: Mutex<Vec<u8>>,
    /// The error of the last periodic refresh, which is logged once.
    problem: Mutex<Option<String>>,
    pub denials: Denials,
}

impl Users {
    /// Returns a number that changes whenever a user does.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Registers the callback for changes of users. Only the first call has an effect.
    pub fn set_on_change(&self, notify: Box<dyn Fn() + Send + Sync>) {
        drop(self.on_change.set(notify));
    }

    fn update(&self, change: impl FnOnce(&mut UserTable)) {
        change(&mut self.table.write());
        self.generation.fetch_add(1, Ordering::Release);
        if let Some(notify) = self.on_change.get() {
            notify();
        }
    }

    pub fn find(&self, name: &[u8]) -> Option<Arc<Account>> {
        self.table.read().find(str::from_utf8(name).ok()?).cloned()
    }

    /// Returns the user of new connections.
    pub fn default_account(&self) -> Arc<Account> {
        let table = self.table.read();
        Arc::clone(table.find(DEFAULT_USER).unwrap_or(&table.configured))
    }

    /// Returns the current version of an account; `None` if it was deleted, even if another user
    /// has its name now.
    pub fn renew(&self, account: &Account) -> Option<Arc<Account>> {
        let current = self.find(account.name.as_bytes())?;
        let continues =
            current.source == account.source || account.source == UserSource::Configuration;
        continues.then_some(current)
    }

    /// Returns all users, ordered by name.
    pub fn all(&self) -> Vec<Arc<Account>> {
        let table = self.table.read();
        let sources = [&table.lines, &table.file, &table.stored];
        let names = sources.into_iter().flat_map(BTreeMap::keys);
        let mut names: Vec<&str> = names.map(String::as_str).chain([DEFAULT_USER]).collect();
        names.sort_unstable();
        names.dedup();
        names
            .iter()
            .filter_map(|name| table.find(name))
            .cloned()
            .collect()
    }

    /// Checks whether commands can change a user. The error is the text of the reply.
    pub fn check_changeable(&self, name: &str) -> Result<(), String> {
        let table = self.table.read();
        if name == DEFAULT_USER && table.is_reserved {
            return Err(format!("ERR {}", acl_file::DEFAULT_USER_IS_RESERVED));
        }
        if table.lines.contains_key(name) {
            return Err(format!(
                "ERR user '{name}' is defined in the configuration; edit its line and restart"
            ));
        }
        if table.file.contains_key(name) {
            return Err(format!(
                "ERR user '{name}' is defined in `aclfile`; edit that file"
            ));
        }
        Ok(())
    }

    /// Applies the settings.
    pub fn configure(&self, config: &Config) {
        self.denials.set_max(config.acllog_max_len as usize);
        self.update(|table| {
            table.configured = configured(config.requirepass.is_none());
            table.is_reserved = config.reserves_default_user();
            table.lines = accounts(&config.users);
        });
    }

    /// Loads `aclfile`, if it is set and has changed. After an error, the users remain unchanged.
    pub fn load_file(&self, config: &Config) -> Result<(), acl_file::Error> {
        let Some(path) = &config.aclfile else {
            return Ok(());
        };
        let mut loaded = self.loaded.lock();
        let text = acl_file::read(path)?;
        if text == *loaded {
            return Ok(());
        }
        let mut accounts = accounts(&acl_file::parse(path, &text, config)?);
        tracing::info!(users = accounts.len(), "loaded aclfile");
        self.update(|table| {
            // A file that is read while it is being written must not open the server to everyone.
            if let Some(default) = table.file.remove(DEFAULT_USER) {
                accounts.entry(DEFAULT_USER.to_owned()).or_insert(default);
            }
            table.file = accounts;
        });
        *loaded = text;
        Ok(())
    }

    /// Loads the stored users if they have changed.
    pub fn load_stored(&self, store: &Store, now: Stamp) -> Result<(), StoreError> {
        match store.get(SYSTEM) {
            Some(database) => self.load_locked(&mut database.lock_one(KEY, now)?),
            None => Ok(()),
        }
    }

    /// Like [`Self::load_stored`], for a caller that has locked [`KEY`].
    pub fn load_locked(&self, locked: &mut Locked<'_>) -> Result<(), StoreError> {
        let table = self.table.read();
        let is_outdated = table.is_outdated.as_ref();
        if is_outdated.is_some_and(|flag| !flag.load(Ordering::Relaxed)) {
            return Ok(());
        }
        let is_outdated = Some(locked.watch(KEY));
        let mut stored = Accounts::new();
        locked.read(|view| {
            for (name, value) in view.draft().elements(KEY, Kind::Hash) {
                let name = String::from_utf8_lossy(name).into_owned();
                let known = table.stored.get(&name).filter(|one| one.encoded == *value);
                let account = known.map_or_else(|| Account::decode(&name, &value), Arc::clone);
                stored.insert(name, account);
            }
        })?;
        drop(table);
        self.update(|table| (table.stored, table.is_outdated) = (stored, is_outdated));
        Ok(())
    }

    /// Reloads the sources that have changed. Called once per second.
    pub fn refresh(&self, config: &Config, store: &Store, now: Stamp) {
        let file = self.load_file(config).map_err(|error| error.to_string());
        let stored = self
            .load_stored(store, now)
            .map_err(|error| error.to_string());
        let error = file.and(stored).err();
        let mut problem = self.problem.lock();
        if error.is_some() && error != *problem {
            tracing::error!(error, "failed to load users, keeping the previous ones");
        }
        *problem = error;
    }
}
