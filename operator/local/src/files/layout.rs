//! Layout of the directory of a local runtime.
//!
//! ```text
//! .tandem/dm/  lock            held by the running runtime
//!              state.json      resource, ports, processes
//!              status.json     the latest status, for `tandem status`
//!              duplications.json   the status of each Duplication
//!              runtime.log     log lines of the runtime
//!              claims/a.json   the primary of a group and its epoch
//!              failovers/      one report per failover
//!              secrets/        passwords, readable by their owner
//!              instances/dm-a-0/data/  server.log  server.conf
//! ```
//!
//! A `ShardedCluster` has neither claims nor instances of its own:
//!
//! ```text
//! .tandem/sc/  lock  state.json  status.json  runtime.log  secrets/
//!              map.json        the map of the partitions
//!              shards/sc-0/    a directory as above, whose secrets/ is a link to that of the cluster
//!              removed/        a shard that is being deleted
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tandem_api::{GroupName, InstanceName};
use tandem_proto::ShardId;

/// Paths below one directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    root: PathBuf,
}

impl Layout {
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Whether `path` is an entry that a runtime creates directly in the root.
    pub fn is_runtime_entry(&self, path: &Path) -> bool {
        let own = [
            self.lock(),
            self.state(),
            self.status(),
            self.duplications(),
            self.log(),
            self.claims(),
            self.failovers(),
            self.secrets(),
            self.root.join("instances"),
        ];
        // The temporary file of an atomic write has the same stem.
        own.iter().any(|known| {
            known == path || (known.file_stem() == path.file_stem() && known.extension().is_some())
        })
    }

    /// Lock of the runtime.
    pub fn lock(&self) -> PathBuf {
        self.root.join("lock")
    }

    /// State of the runtime.
    pub fn state(&self) -> PathBuf {
        self.root.join("state.json")
    }

    /// Latest published status.
    pub fn status(&self) -> PathBuf {
        self.root.join("status.json")
    }

    /// Status of the duplications.
    pub fn duplications(&self) -> PathBuf {
        self.root.join("duplications.json")
    }

    /// Log of the runtime.
    pub fn log(&self) -> PathBuf {
        self.root.join("runtime.log")
    }

    /// Directory of the claims.
    pub fn claims(&self) -> PathBuf {
        self.root.join("claims")
    }

    /// Claim of a group.
    pub fn claim(&self, group: &GroupName) -> PathBuf {
        self.claims().join(format!("{group}.json"))
    }

    /// Directory of the failover reports.
    pub fn failovers(&self) -> PathBuf {
        self.root.join("failovers")
    }

    /// Directory of the secrets.
    pub fn secrets(&self) -> PathBuf {
        self.root.join("secrets")
    }

    /// Map of a sharded cluster.
    pub fn map(&self) -> PathBuf {
        self.root.join("map.json")
    }

    /// Directory of the shard with this name.
    pub fn shard(&self, name: &str) -> PathBuf {
        self.root.join("shards").join(name)
    }

    /// Returns the shards that have a directory, by number.
    pub fn shards(&self) -> BTreeMap<ShardId, Self> {
        let entries = std::fs::read_dir(self.root.join("shards"))
            .into_iter()
            .flatten();
        let numbered = entries.flatten().filter_map(|entry| {
            let number = entry
                .file_name()
                .to_str()?
                .rsplit_once('-')?
                .1
                .parse()
                .ok()?;
            Some((number, Self::new(entry.path())))
        });
        numbered.collect()
    }

    /// Directory to which a shard is moved before it is deleted.
    pub fn removed(&self) -> PathBuf {
        self.root.join("removed")
    }

    /// A secret's file.
    pub fn secret(&self, name: &str) -> PathBuf {
        self.secrets().join(name)
    }

    /// Directory of all instances.
    pub fn instances(&self) -> PathBuf {
        self.root.join("instances")
    }

    /// Directory of an instance.
    pub fn instance(&self, name: &InstanceName) -> PathBuf {
        self.instances().join(name.as_str())
    }

    /// Data of an instance.
    pub fn data(&self, name: &InstanceName) -> PathBuf {
        self.instance(name).join("data")
    }

    /// Output of an instance's process.
    pub fn instance_log(&self, name: &InstanceName) -> PathBuf {
        self.instance(name).join("server.log")
    }

    /// File with the settings of an instance that must not appear on a command line.
    pub fn instance_config(&self, name: &InstanceName) -> PathBuf {
        self.instance(name).join("server.conf")
    }
}
