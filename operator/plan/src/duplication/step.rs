//! Commands for the gateway. Each one can be repeated; a forced writer then counts as forced again.

use std::collections::BTreeSet;

use tandem_api::duplication::ANY;
use tandem_proto::status::duplication::{DefinitionKind, FailMode, Terms};
use tandem_proto::{Refusal, StoredDatabase};

use super::invitation::SharedKey;

/// A `DUP` command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Names this cluster, and makes the group of the instance the gateway.
    Cluster(String),
    /// Stores the keys and addresses of the remote.
    Remote(Vec<SharedKey>, Vec<(String, u16)>),
    /// Removes the remote from the address book.
    Forget,
    /// Replaces the definitions that are shared with the remote.
    Share(BTreeSet<DefinitionKind>),
    /// Creates a duplication, or updates its terms.
    Add {
        /// Definition of the duplication.
        terms: Terms,
        /// Whether it is created paused.
        is_paused: bool,
        /// The cluster that a new duplication takes for the writer.
        initial_writer: Option<String>,
    },
    /// Resumes the duplication with this database and id.
    Start(StoredDatabase, u64),
    /// Pauses the duplication with this database and id.
    Pause(StoredDatabase, u64),
    /// Removes the duplication with this database and id.
    Remove(StoredDatabase, u64),
    /// Starts a switchover.
    Writer {
        /// Number of the database.
        database: StoredDatabase,
        /// Name of the new writer, or `Any`.
        cluster: String,
        /// Whether to proceed without the previous writer.
        force: bool,
    },
}

/// A command and the remote that it concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DuplicationStep {
    /// Name of the remote; empty if it concerns all.
    pub remote: String,
    /// The command.
    pub command: Command,
}

/// A step and the answer of the gateway.
pub type Outcome = (DuplicationStep, Result<(), Refusal>);

impl DuplicationStep {
    /// Returns the arguments of `DUP`. They may contain keys, and must not be logged.
    pub fn arguments(&self) -> Vec<String> {
        let remote = &self.remote;
        let flag = |word, is_set| if is_set { word } else { "" };
        let mut more = Vec::new();
        let line = match &self.command {
            Command::Cluster(name) => format!("CLUSTER {name}"),
            Command::Remote(keys, addresses) => {
                for key in keys {
                    more.extend(["KEY".into(), key.0.clone()]);
                }
                for (host, port) in addresses {
                    more.extend(["DIAL".into(), host.clone(), port.to_string()]);
                }
                format!("REMOTE {remote}")
            }
            Command::Forget => format!("FORGET {remote}"),
            Command::Share(kinds) => {
                more.extend(kinds.iter().map(|kind| kind.as_str().into()));
                format!("SHARE {remote}")
            }
            Command::Add {
                terms,
                is_paused,
                initial_writer,
            } => format!(
                "ADD {} {remote} TARGET {} DIRECTION {} {} KEEPBYTES {} KEEPSECONDS {} {} {} {} {}",
                terms.database,
                terms.target,
                terms.direction.as_str(),
                flag("MERGE", terms.merges),
                terms.keep_bytes,
                terms.keep_seconds,
                flag("FAILMODE skip", terms.fail_mode == FailMode::Skip),
                flag("FREEZED", *is_paused),
                flag("WRITER", initial_writer.is_some()),
                initial_writer.as_deref().unwrap_or_default(),
            ),
            Command::Start(database, id) => format!("START {database} {id}"),
            Command::Pause(database, id) => format!("PAUSE {database} {id}"),
            Command::Remove(database, id) => format!("REMOVE {database} {id}"),
            Command::Writer {
                database,
                cluster,
                force,
            } => {
                let cluster = if cluster == ANY { "ANY" } else { cluster };
                format!("WRITER {database} {cluster} {}", flag("FORCE", *force))
            }
        };
        line.split_whitespace()
            .map(String::from)
            .chain(more)
            .collect()
    }
}
