//! The `DUP` commands that change the catalog. Repeating one has no further effect, except that a forced
//! appointment overrides all earlier ones.

use super::catalog::{Catalog, Remote};
use super::facts::Facts;
use super::summary::{Definition, State};
use crate::reservations::Frontier;
use std::collections::BTreeSet;
use tandem_proto::status::duplication::{DefinitionKind, Direction, FailMode, Phase, Terms};
use tandem_proto::{ServerId, StoredDatabase};

/// A change of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Names this cluster, and makes the local group its gateway.
    Cluster(String),
    /// Adds or replaces an entry of the address book.
    Remote(String, Remote),
    /// Removes an entry of the address book.
    Forget(String),
    /// Replaces the definitions that are shared with another cluster.
    Share(String, BTreeSet<DefinitionKind>),
    /// Adds a duplication or updates its limits.
    Add {
        /// Its definition.
        terms: Terms,
        /// Whether a new duplication begins paused.
        is_frozen: bool,
        /// The cluster that a new duplication takes for the writer, until one is appointed.
        initial_writer: Option<String>,
    },
    /// Moves the duplication with this database and id to `Log`, `Paused` or `Removed`.
    Change(StoredDatabase, u64, Phase),
    /// Sets the fail mode of the duplication with this database and id.
    FailMode(StoredDatabase, u64, FailMode),
    /// Appoints the cluster that accepts writes.
    Writer {
        /// Number of the database.
        database: StoredDatabase,
        /// Name of the cluster; `None` for all.
        cluster: Option<String>,
        /// Whether the new writer opens without waiting for the others.
        is_forced: bool,
    },
    /// Runs several commands as one change, which all instances and clusters then have to process only once.
    All(Vec<Command>),
}

impl Command {
    /// Whether it adds or changes a connection to another cluster.
    pub fn connects(&self) -> bool {
        match self {
            Self::All(all) => all.iter().any(Self::connects),
            _ => matches!(self, Self::Remote(..) | Self::Add { .. }),
        }
    }
}

/// Reason why a command was refused. The text is the complete RESP error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The command is invalid, and repeating it will not help.
    #[error("ERR {0}")]
    Invalid(String),
    /// A switchover could not complete now.
    #[error("TRYAGAIN {0}; nothing was changed. Repeat the command later, or force the switchover")]
    NotNow(String),
    /// The gateway does not know the contents of this partition.
    #[error(
        "TRYAGAIN the shard of partition {0} has not reported to the gateway; repeat the command"
    )]
    Unreported(StoredDatabase),
    /// The database has no duplication with this id.
    #[error("ERR duplication {1} is not found in database {0}")]
    NotFound(StoredDatabase, u64),
}

macro_rules! refuse {
    ($($text:tt)*) => {
        return Err(CommandError::Invalid(format!($($text)*)))
    };
}

impl Catalog {
    /// Runs a command. Returns the id of the duplication for `Add`. After an error, the catalog must be discarded.
    pub fn execute(
        &mut self,
        command: Command,
        facts: &Facts,
    ) -> Result<Option<u64>, CommandError> {
        let id = self.apply(command, facts)?;
        self.advance(facts);
        Ok(id)
    }

    fn apply(&mut self, command: Command, facts: &Facts) -> Result<Option<u64>, CommandError> {
        let mut id = None;
        match command {
            Command::All(all) => all
                .into_iter()
                .try_for_each(|it| self.apply(it, facts).map(drop))?,
            Command::Cluster(name) => self.rename(name, facts)?,
            _ if self.name.is_empty() => refuse!("this cluster has no name; run DUP CLUSTER name"),
            _ if self.gateway != facts.server_id => refuse!(
                "the gateway is the master with server id {}; send the command there, or move the \
                 gateway here with DUP CLUSTER {}",
                self.gateway,
                self.name
            ),
            Command::Remote(name, remote) => {
                self.check_other(&name)?;
                let known = self.remotes.entry(name).or_default();
                known.keys = remote.keys;
                known.addresses = remote.addresses;
            }
            Command::Share(name, kinds) => match self.remotes.get_mut(&name) {
                Some(remote) => remote.shares = kinds,
                None => refuse!("remote cluster {name} is unknown; add it with DUP REMOTE"),
            },
            Command::Forget(name) => {
                if let Some(one) = self.active().find(|one| one.terms.remote == name) {
                    refuse!(
                        "{name} is in use; first run DUP REMOVE {} {}",
                        one.terms.database,
                        one.id
                    );
                }
                self.remotes.remove(&name);
            }
            Command::Add {
                terms,
                is_frozen,
                initial_writer,
            } => id = Some(self.add(terms, is_frozen, initial_writer, facts)?),
            Command::Change(database, id, phase) => self.change(database, id, phase)?,
            Command::FailMode(database, id, mode) => match self.definition_mut(database, id)? {
                one if one.state == State::Removed => {
                    return Err(CommandError::NotFound(database, id));
                }
                one => one.terms.fail_mode = mode,
            },
            Command::Writer {
                database,
                cluster,
                is_forced,
            } => self.switch_over(database, cluster.as_deref(), is_forced, facts)?,
        }
        Ok(id)
    }

    fn check_other(&self, name: &str) -> Result<(), CommandError> {
        if name == self.name {
            refuse!("the remote is this data set itself");
        }
        Ok(())
    }

    fn rename(&mut self, name: String, facts: &Facts) -> Result<(), CommandError> {
        if facts.server_id == ServerId::NONE {
            refuse!("a duplication needs a server id that no other cluster uses; set `server-id`");
        }
        if name != self.name {
            if self.progress.values().any(|one| one.partner.is_some()) {
                refuse!(
                    "other clusters know this one as {}; keep that name",
                    self.name
                );
            }
            if self.remotes.contains_key(&name) {
                refuse!("{name} is the name of another cluster; choose a different one");
            }
            self.summaries.remove(&self.name);
            self.identity = facts.nonce;
        }
        (self.name, self.gateway) = (name, facts.server_id);
        Ok(())
    }

    fn add(
        &mut self,
        terms: Terms,
        is_frozen: bool,
        initial_writer: Option<String>,
        facts: &Facts,
    ) -> Result<u64, CommandError> {
        self.check_terms(&terms, facts)?;
        if initial_writer.is_some() && terms.direction != Direction::Both {
            refuse!("in a one-way duplication, the sender is the writer; leave out WRITER");
        }
        let existing = self.definitions.values_mut().find(|one| {
            let (database, remote) = (one.terms.database, &one.terms.remote);
            one.state != State::Removed && (database, remote) == (terms.database, &terms.remote)
        });
        if let Some(one) = existing {
            if (one.terms.target, one.terms.direction) != (terms.target, terms.direction) {
                refuse!(
                    "duplication {} has another target or direction; remove it first",
                    one.id
                );
            }
            one.terms = terms;
            return Ok(one.id);
        }
        let last = self.definitions.keys().next_back();
        let id = last.map_or(0, |id| id + 1).max(facts.now_ms / 1000);
        let start = facts.known(&facts.own, terms.database);
        let start = start
            .ok_or(CommandError::Unreported(terms.database))?
            .clone();
        // A database that was duplicated before and then emptied would empty the other one, too.
        let has_history = start
            .rows()
            .any(|(origin, _)| !facts.groups.contains(&origin.server_id))
            || self.definitions.values().any(|one| {
                let was_shared = one.state == State::Removed && self.partner(one.id).is_some();
                was_shared && one.terms.database == terms.database && start != Frontier::default()
            });
        let has_keys = facts
            .own
            .get(&terms.database)
            .is_some_and(|one| one.has_keys);
        let definition = Definition {
            id,
            terms,
            state: if is_frozen {
                State::Paused
            } else {
                State::Running
            },
            had_data: has_keys || has_history,
            start,
            initial_writer,
            is_successor: false,
        };
        self.definitions.insert(id, definition);
        Ok(id)
    }

    fn check_terms(&self, terms: &Terms, facts: &Facts) -> Result<(), CommandError> {
        let (database, remote, target) = (terms.database, &terms.remote, terms.target);
        self.check_other(remote)?;
        if !self.remotes.contains_key(remote) {
            let known: Vec<&str> = self.remotes.keys().map(String::as_str).collect();
            if known.is_empty() {
                refuse!("remote cluster {remote} is unknown; add it with DUP REMOTE");
            }
            refuse!(
                "remote cluster {remote} is unknown; there are: {}",
                known.join(", ")
            );
        }
        if !database.is_among(facts.database_count) {
            refuse!(
                "database {database} does not exist in {}, which has {}; raise `databases`",
                self.name,
                facts.database_count
            );
        }
        if facts.sharding.is_some() && target != database {
            refuse!("a partition holds the same keys in both clusters; leave out TARGET");
        }
        for other in self.active().map(|one| &one.terms) {
            if (&other.remote, other.target) == (remote, target) && other.database != database {
                refuse!(
                    "database {target} there is the target of {}:{} already",
                    self.name,
                    other.database
                );
            }
            let directions = [other.direction, terms.direction];
            if other.database == database
                && other.remote != *remote
                && directions.contains(&Direction::In)
                && !directions.contains(&Direction::Out)
            {
                refuse!(
                    "database {database} receives from {} already, and a read-only copy has one \
                     source; use DIRECTION both for all of them",
                    other.remote
                );
            }
        }
        Ok(())
    }

    fn definition_mut(
        &mut self,
        database: StoredDatabase,
        id: u64,
    ) -> Result<&mut Definition, CommandError> {
        let one = self.definitions.get_mut(&id);
        let one = one.filter(|one| one.terms.database == database);
        one.ok_or(CommandError::NotFound(database, id))
    }

    fn change(
        &mut self,
        database: StoredDatabase,
        id: u64,
        phase: Phase,
    ) -> Result<(), CommandError> {
        let one = self.definition_mut(database, id)?;
        one.state = match phase {
            Phase::Removed => State::Removed,
            _ if one.state == State::Removed => {
                refuse!("DS_REMOVED does not change to {}", phase.as_str())
            }
            Phase::Paused => State::Paused,
            _ => State::Running,
        };
        Ok(())
    }

    fn switch_over(
        &mut self,
        database: StoredDatabase,
        cluster: Option<&str>,
        is_forced: bool,
        facts: &Facts,
    ) -> Result<(), CommandError> {
        // A forced appointment is never skipped, because a cluster that is cut off may have been forced before.
        if self.writer(database) == cluster && !is_forced {
            return Ok(());
        }
        if let Some(name) = cluster {
            if !self.is_exchanged(database) {
                refuse!("database {database} has no duplication in both directions; add one first");
            }
            let is_known = self.is_co_writer(database, name);
            // During a switchover the database is closed anyway, so it can always be redirected.
            if !is_forced
                && self.pending_appointment(database).is_none()
                && (is_known || self.shares(database, name))
                && let Some(obstacle) = self.switchover_obstacle(database, facts)
            {
                return Err(CommandError::NotNow(obstacle));
            }
            if !is_known {
                refuse!(
                    "{name} does not exchange database {database} with this cluster; see DUP LIST"
                );
            }
        }
        self.appoint(database, cluster, is_forced, facts);
        Ok(())
    }
}
