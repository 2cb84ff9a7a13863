//! The users of an instance. Of three sources, the first that defines a name applies:
//!
//! ```text
//! configuration   `default`, if `requirepass` is set or an operator manages the instance;
//!                 `user` lines; `limit`, if `userpass` is set
//! aclfile         read again when it changes
//! ACL SETUSER     the system database: recovered and replicated as data is
//! ```
//! Sessions keep their [`Account`], and look it up again when the generation has changed.

use super::account::{Account, UserSource};
use super::confirmed::Confirmed;
use super::denials::Denials;
use super::hashes::{self, KEYS};
use super::stored::{Accounts, StoredUsers};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tandem_acl::{DEFAULT_USER, User};
use tandem_config::{Config, LIMITED_USER, acl_file};
use tandem_instance::Instance;
use tandem_instance::base::machine::now;
use tandem_link::backup::SavedUsers;
use tandem_link::freshness::CURRENT_MS;
use tandem_lock::{Mutex, RwLock, order};
use tandem_proto::Refusal;
use tandem_proto::status::sites::GroupLag;
use tandem_store::{Locked, Lsn, SYSTEM, StoreError};

/// Time for which all other masters have to be current before a deletion counts as delivered.
const DELIVERY_MS: u64 = 60_000;

fn accounts(users: &BTreeMap<String, User>) -> Accounts {
    let account = |name: &str, user: &User| Account::new(name, user.clone(), UserSource::File);
    let all = users.iter();
    all.map(|(name, user)| (name.clone(), account(name, user)))
        .collect()
}

struct UserTable {
    /// The default user with all permissions.
    configured: Arc<Account>,
    /// Whether `configured` overrides the other sources.
    is_reserved: bool,
    /// Users of `user` lines.
    lines: Accounts,
    file: Accounts,
    stored: StoredUsers,
    /// Set when a hash changes; `None` before they are first read.
    is_outdated: Option<[Arc<AtomicBool>; KEYS.len()]>,
}

impl Default for UserTable {
    fn default() -> Self {
        Self {
            configured: configured(false),
            is_reserved: true,
            lines: Accounts::new(),
            file: Accounts::new(),
            stored: StoredUsers::default(),
            is_outdated: None,
        }
    }
}

impl UserTable {
    /// Returns the user that is in effect.
    fn find(&self, name: &str) -> Option<&Arc<Account>> {
        self.find_with(&self.stored.committed, name)
    }

    /// Returns a user with all changes, even those that no majority has.
    fn find_latest(&self, name: &str) -> Option<&Arc<Account>> {
        self.find_with(&self.stored.latest, name)
    }

    fn find_with<'t>(&'t self, stored: &'t Accounts, name: &str) -> Option<&'t Arc<Account>> {
        let sources = [&self.lines, &self.file, stored];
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
    /// The generation whose committed users are on disk.
    confirmed_generation: AtomicU64,
    /// Whether a change of the stored users waits for a majority.
    is_changing: AtomicBool,
    /// Whether the oldest deleted names should be forgotten.
    has_many_deletions: AtomicBool,
    /// Uptime at which another master was last absent or behind.
    absence_ms: AtomicU64,
    on_change: OnceLock<Box<dyn Fn() + Send + Sync>>,
    /// Content of `aclfile` that is in effect. Locked while the file is loaded.
    loaded: Mutex<Vec<u8>, order::UsersFile>,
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
        let mut table = self.table.write();
        change(&mut table);
        // In this order, so that a session that finds no waiting change sees the new generation.
        self.generation.fetch_add(1, Ordering::Release);
        let is_changing = table.stored.last_change().is_some();
        self.is_changing.store(is_changing, Ordering::Release);
        drop(table);
        if let Some(notify) = self.on_change.get() {
            notify();
        }
    }

    /// Returns a user with all changes. The reply that shows it must wait for a majority.
    pub(crate) fn find_latest(&self, name: &[u8]) -> Option<Arc<Account>> {
        let name = str::from_utf8(name).ok()?;
        self.table.read().find_latest(name).cloned()
    }

    /// Returns the user that is in effect.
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

    /// Returns all users with the changes that wait for a majority, ordered by name.
    pub fn all(&self) -> Vec<Arc<Account>> {
        let table = self.table.read();
        let sources = [&table.lines, &table.file, &table.stored.latest];
        let names = sources.into_iter().flat_map(BTreeMap::keys);
        let mut names: Vec<&str> = names.map(String::as_str).chain([DEFAULT_USER]).collect();
        names.sort_unstable();
        names.dedup();
        names
            .iter()
            .filter_map(|name| table.find_latest(name))
            .cloned()
            .collect()
    }

    /// Returns the stored users for a backup, without the changes that wait for a majority.
    ///
    /// The other sources are left out: a restore would store their users, which would then outlive their lines.
    pub(crate) fn export(&self, instance: &Instance) -> Result<SavedUsers, StoreError> {
        self.load_stored(instance)?;
        self.apply_committed(instance);
        let accounts = self.table.read().stored.committed.clone();
        let mut saved = SavedUsers::default();
        for (name, account) in accounts {
            saved.insert(name, account.user.rules());
        }
        Ok(saved)
    }

    /// Checks whether commands can change a user.
    pub fn check_changeable(&self, name: &str) -> Result<(), Refusal> {
        let table = self.table.read();
        if name == DEFAULT_USER && table.is_reserved {
            return Err(Refusal::err(acl_file::DEFAULT_USER_IS_RESERVED));
        }
        if table.lines.contains_key(name) {
            return Err(Refusal::err(format!(
                "user '{name}' is defined in the configuration; edit its line and restart"
            )));
        }
        if table.file.contains_key(name) {
            return Err(Refusal::err(format!(
                "user '{name}' is defined in `aclfile`; edit that file"
            )));
        }
        Ok(())
    }

    /// Applies the settings.
    pub fn configure(&self, config: &Config) {
        self.denials.set_max(config.acllog_max_len as usize);
        self.update(|table| {
            table.configured = configured(config.requirepass.is_none());
            table.is_reserved = config.reserves_default_user();
            let mut users = config.users.clone();
            users.extend(
                config
                    .limited_user()
                    .map(|user| (LIMITED_USER.to_owned(), user)),
            );
            table.lines = accounts(&users);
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
    pub fn load_stored(&self, instance: &Instance) -> Result<(), StoreError> {
        let Some(system) = instance.store.get(SYSTEM) else {
            return Ok(());
        };
        let mut locked = system.lock_keys(KEYS.into_iter(), instance.clock.now())?;
        self.load_locked(instance, &mut locked)
    }

    /// Like [`Self::load_stored`], at the start. A voter does not know the commit point then, so only the permissions that it
    /// has seen [committed](super::confirmed) take effect.
    pub(crate) fn load_recovered(&self, instance: &Instance) -> Result<(), StoreError> {
        self.load_stored(instance)?;
        let confirmed = Confirmed::load(instance);
        self.update(|table| match confirmed {
            Some(confirmed) => table.stored.recover(|it| confirmed.restrict(it)),
            None => table.stored.commit(Lsn::MAX),
        });
        self.store_confirmed(instance);
        Ok(())
    }

    /// Stores the committed users of a voter, if they may have changed.
    fn store_confirmed(&self, instance: &Instance) {
        self.apply_committed(instance);
        let generation = self.generation();
        let is_voter = instance.quorum.is_member() || instance.has_listed_voters();
        if !is_voter || self.confirmed_generation.load(Ordering::Relaxed) == generation {
            return;
        }
        let confirmed = Confirmed::of(&self.table.read().stored.committed);
        match confirmed.store(instance) {
            Ok(()) => self
                .confirmed_generation
                .store(generation, Ordering::Relaxed),
            // Failures of the disk are reported elsewhere.
            Err(error) => tracing::debug!(%error, "failed to store the committed users"),
        }
    }

    /// Like [`Self::load_stored`], for a caller that has locked both hashes of users.
    pub fn load_locked(
        &self,
        instance: &Instance,
        locked: &mut Locked<'_>,
    ) -> Result<(), StoreError> {
        let generation = instance.quorum.generation();
        let table = self.table.read();
        let is_outdated = table.is_outdated.as_ref();
        let is_current =
            is_outdated.is_some_and(|flags| !flags.iter().any(|it| it.load(Ordering::Relaxed)));
        if is_current && table.stored.generation == generation {
            return Ok(());
        }
        let is_outdated = Some(KEYS.map(|key| locked.watch(key)));
        let mut users = Accounts::new();
        locked.read(|view| {
            let draft = view.draft();
            let merged = hashes::read_all(&draft);
            let has_many = hashes::has_many_deletions(&draft);
            self.has_many_deletions.store(has_many, Ordering::Relaxed);
            for (name, value) in merged {
                let name = String::from_utf8_lossy(&name).into_owned();
                let known = table.stored.latest.get(&name);
                let known = known.filter(|one| one.encoded == value);
                let account = known.map_or_else(|| Account::decode(&name, &value), Arc::clone);
                users.insert(name, account);
            }
        })?;
        drop(table);
        let lsn = instance
            .store
            .get(SYSTEM)
            .map_or(Lsn::ZERO, |it| it.last_record());
        self.update(|table| {
            table.stored.replace(users, lsn, generation);
            table.is_outdated = is_outdated;
        });
        self.apply_committed(instance);
        Ok(())
    }

    /// Returns the time in Unix milliseconds before which all masters have the deletions of users, or `None` while one
    /// may still bring an edit that only its deletion would hide.
    fn delivered_before_ms(&self, instance: &Instance) -> Option<u64> {
        let (lags, now) = (instance.group_lags(), now());
        let is_absent = |it: &GroupLag| it.lag_ms.is_none_or(|lag_ms| lag_ms > CURRENT_MS);
        if instance.meta().expects_late_writes || lags.iter().any(is_absent) {
            self.absence_ms.store(now.uptime_ms, Ordering::Relaxed);
            return None;
        }
        if lags.is_empty() {
            return Some(u64::MAX);
        }
        let is_settled = now.since(self.absence_ms.load(Ordering::Relaxed)) >= DELIVERY_MS;
        is_settled.then(|| now.wall_ms.saturating_sub(DELIVERY_MS))
    }

    /// Forgets the oldest deleted names if there are many. For masters only, once per second.
    pub(crate) fn forget_deletions(&self, instance: &Instance) -> Result<(), StoreError> {
        let Some(before_ms) = self.delivered_before_ms(instance) else {
            return Ok(());
        };
        if !self.has_many_deletions.load(Ordering::Relaxed) {
            return Ok(());
        }
        let system = instance.store.open_stored(SYSTEM)?;
        let mut locked = system.lock_keys(KEYS.into_iter(), instance.clock.now())?;
        let ((), effects) = locked.draft(|draft| hashes::forget_deletions(draft, before_ms))?;
        locked.commit(&effects)?;
        drop(locked);
        system.flush_all()?;
        instance.announce_log();
        Ok(())
    }

    /// Puts the changes that a majority has into effect. Must precede every use of a user for a new request.
    #[inline]
    pub(crate) fn apply_committed(&self, instance: &Instance) {
        if self.is_changing.load(Ordering::Acquire) {
            self.apply_changes(instance);
        }
    }

    #[cold]
    fn apply_changes(&self, instance: &Instance) {
        let committed = instance
            .store
            .get(SYSTEM)
            .map_or(Lsn::ZERO, |it| it.committed());
        // Read last: the commit point concerns the changes only if the generation is still theirs.
        let generation = instance.quorum.generation();
        let is_due = |stored: &StoredUsers| {
            stored.generation == generation && stored.has_change_up_to(committed)
        };
        if !is_due(&self.table.read().stored) {
            return;
        }
        self.update(|table| {
            if is_due(&table.stored) {
                table.stored.commit(committed);
            }
        });
    }

    /// Returns the LSN of the last change that waits for a majority.
    pub(crate) fn last_change(&self) -> Option<Lsn> {
        self.table.read().stored.last_change()
    }

    /// Whether a change up to this LSN waits for a majority.
    pub(crate) fn has_change_up_to(&self, lsn: Lsn) -> bool {
        self.table.read().stored.has_change_up_to(lsn)
    }

    /// Whether a change of this user waits for a majority.
    pub(super) fn has_change_of(&self, name: &[u8]) -> bool {
        self.table.read().stored.has_change_of(name)
    }

    /// Reloads the sources that have changed. Called once per second.
    pub fn refresh(&self, config: &Config, instance: &Instance) {
        let file = self.load_file(config).map_err(|error| error.to_string());
        let stored = self
            .load_stored(instance)
            .map_err(|error| error.to_string());
        self.store_confirmed(instance);
        let error = file.and(stored).err();
        let mut problem = self.problem.lock();
        if error.is_some() && error != *problem {
            tracing::error!(error, "failed to load users, keeping the previous ones");
        }
        *problem = error;
    }
}
