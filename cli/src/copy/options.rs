//! The command line of `tandem copy`.

use std::path::PathBuf;

use tandem_config::deployment::{KEPT_SETTINGS_VARIABLE, REDIRECT_VARIABLE};
use tandem_proto::Address;

use super::feed::Following;
use super::succession;
use crate::keyspace::pair::Pair;

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct CopyOptions {
    #[command(flatten)]
    pub(super) pair: Pair,
    /// Only report the data and commands of the source that Tandem lacks. No target is needed
    #[arg(long, conflicts_with_all = ["state", "no_follow", "follow", "assume_notifications"])]
    #[arg(conflicts_with_all = ["hand_over", "allow_deletions", "replace"])]
    pub(super) check: bool,
    /// Fail if a URL names a database. Without one, every database that has keys is copied anyway
    #[arg(long, conflicts_with_all = ["database", "other_database", "hand_over", "check"])]
    pub(super) all_databases: bool,
    /// File from which an interrupted copy resumes [default: tandem-copy-DATABASE.json]. The number of each
    /// further database is appended
    #[arg(long, value_name = "FILE")]
    pub(super) state: Option<PathBuf>,
    /// Copy and verify without following changes. Writes to the source must have stopped
    #[arg(long)]
    pub(super) no_follow: bool,
    /// Follow changes with CLIENT TRACKING, or with MONITOR in Pika, which need no setting. That is the default for a
    /// cluster
    #[arg(long, conflicts_with_all = ["no_follow", "assume_notifications"])]
    pub(super) follow: bool,
    /// Follow keyspace notifications, for a source that has them enabled but refuses CONFIG GET
    #[arg(long, conflicts_with = "no_follow")]
    pub(super) assume_notifications: bool,
    /// Fill a `ShardedCluster` from a single Tandem master, pause that for under a second, and make it redirect its
    /// clients
    #[arg(long, conflicts_with_all = ["no_follow", "assume_notifications", "state"])]
    pub(super) hand_over: bool,
    /// Address of a shard to which the clients are redirected, if they cannot reach those in the map
    #[arg(long, env = REDIRECT_VARIABLE, value_name = "HOST:PORT", requires = "hand_over")]
    #[arg(value_parser = succession::parse_address)]
    pub(super) redirect_to: Option<Address>,
    /// Settings that the cluster keeps even if they have their defaults, separated by commas
    #[arg(long, env = KEPT_SETTINGS_VARIABLE, value_name = "KEYS", requires = "hand_over")]
    #[arg(value_delimiter = ',')]
    pub(super) keep_settings: Vec<String>,
    /// Resume even if that deletes most keys of the target, because the source no longer has them
    #[arg(long)]
    pub(super) allow_deletions: bool,
    /// Resume even if that undoes what clients have written to the target, and replace its libraries of functions
    #[arg(long, conflicts_with = "hand_over")]
    pub(super) replace: bool,
}

impl CopyOptions {
    /// Whether every database that has keys is copied, into the database with the same number.
    pub(super) fn takes_all(&self) -> bool {
        self.all_databases || !(self.hand_over || self.pair.names_database())
    }

    /// Returns the way to follow the source; `None` if it is not followed.
    pub(super) fn following(&self) -> Option<Following> {
        if self.no_follow {
            None
        } else if self.assume_notifications {
            Some(Following::AssumedNotifications)
        } else if self.follow || self.hand_over {
            Some(Following::Always)
        } else {
            Some(Following::IfPrepared)
        }
    }

    /// Returns the path of the state for a database of the target.
    pub(super) fn state_path(&self, database: u32) -> PathBuf {
        match &self.state {
            Some(path) if self.all_databases || (self.takes_all() && database != 0) => {
                path.with_added_extension(database.to_string())
            }
            Some(path) => path.clone(),
            None => format!("tandem-copy-{database}.json").into(),
        }
    }
}
