//! The durable state of a node: its promises, and the latest version that it knows to be chosen. The file is small and
//! rarely changes, so it is replaced as a whole.

use super::voter::{Answer, Ballot, Question, Version, Voter};
use anyhow::Context as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_instance::base::random::random_u64;
use tandem_lock::Mutex;
use tandem_store::checked_json;
use tandem_store::disk::Disk;
use tokio::task::block_in_place;

/// A [`Voter`] that is written to disk with every change.
pub(crate) struct Storage {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    voter: Mutex<Voter>,
}

impl Storage {
    /// Reads the file, or creates it.
    pub(crate) fn open(path: &Path, disk: Arc<dyn Disk>) -> anyhow::Result<Self> {
        let bytes = disk
            .read(path)
            .with_context(|| format!("failed to read `{}`", path.display()))?;
        let voter = match bytes {
            Some(bytes) => checked_json::decode(&bytes).with_context(|| {
                format!(
                    "failed to decode `{}`; remove it, start again, and run `ADD HOST:PORT` for this node on \
                     another one",
                    path.display()
                )
            })?,
            None => Voter::new(random_u64()),
        };
        let storage = Self {
            path: path.to_owned(),
            disk,
            voter: Mutex::new(voter),
        };
        // The id must be durable before another node learns it.
        storage
            .change(|_| ())
            .with_context(|| format!("failed to write `{}`", path.display()))?;
        Ok(storage)
    }

    /// Id of the node.
    pub(crate) fn node(&self) -> u64 {
        self.voter.lock().node
    }

    /// The latest version that is known to be chosen; `None` before the node belongs to a hub.
    pub(crate) fn chosen(&self) -> Option<Version> {
        self.voter.lock().chosen.clone()
    }

    /// The version that this node has accepted last. It may not be chosen.
    pub(crate) fn accepted(&self) -> Option<Version> {
        self.voter.lock().acceptor.accepted.clone()
    }

    /// Records a chosen version.
    pub(crate) fn learn(&self, version: &Version) -> io::Result<()> {
        let known = self.chosen();
        if known.is_some_and(|known| known.ballot >= version.ballot) {
            return Ok(());
        }
        self.change(|voter| voter.learn(version.clone()))
    }

    /// Answers a question for the node `to`, once the new state is durable. Returns `None` if this is another node.
    pub(crate) fn answer(&self, to: u64, question: Question) -> io::Result<Option<Answer>> {
        self.change(|voter| voter.answer(to, question))
    }

    /// Reserves a ballot.
    pub(crate) fn reserve(&self, above: u64) -> io::Result<Ballot> {
        self.change(|voter| voter.reserve(above))
    }

    fn change<T>(&self, change: impl FnOnce(&mut Voter) -> T) -> io::Result<T> {
        let mut voter = self.voter.lock();
        let mut next = voter.clone();
        let outcome = change(&mut next);
        let bytes = checked_json::encode(&next)?;
        block_in_place(|| self.disk.replace(&self.path, &bytes))?;
        *voter = next;
        Ok(outcome)
    }
}
