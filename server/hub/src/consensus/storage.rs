//! The file of a node: what it has promised, and what it knows to be chosen. It is small and seldom changes, so it
//! is replaced as a whole.

use super::voter::{Answer, Ballot, Question, Version, Voter};
use anyhow::Context as _;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_node::base::random::random_u64;
use tandem_store::disk::Disk;
use tokio::task::block_in_place;

/// The file.
pub(crate) struct Storage {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    kept: Mutex<Voter>,
}

impl Storage {
    /// Reads the file, or begins one.
    pub(crate) fn open(path: &Path, disk: Arc<dyn Disk>) -> anyhow::Result<Self> {
        let bytes = disk
            .read(path)
            .with_context(|| format!("failed to read `{}`", path.display()))?;
        let kept = match bytes {
            Some(bytes) => serde_json::from_slice(&bytes).with_context(|| {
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
            kept: Mutex::new(kept),
        };
        // The id is durable before another node hears it.
        storage
            .change(|_| ())
            .with_context(|| format!("failed to write `{}`", path.display()))?;
        Ok(storage)
    }

    /// Id of the node.
    pub(crate) fn node(&self) -> u64 {
        self.kept.lock().node
    }

    /// The latest version that is known to be chosen; `None` before the node belongs to a hub.
    pub(crate) fn chosen(&self) -> Option<Version> {
        self.kept.lock().chosen.clone()
    }

    /// The version that this node has accepted last. It may not be chosen.
    pub(crate) fn accepted(&self) -> Option<Version> {
        self.kept.lock().acceptor.accepted.clone()
    }

    /// Notes a version that was chosen.
    pub(crate) fn learn(&self, version: &Version) -> io::Result<()> {
        let known = self.chosen();
        if known.is_some_and(|known| known.ballot >= version.ballot) {
            return Ok(());
        }
        self.change(|kept| kept.learn(version.clone()))
    }

    /// Answers a question for the node `to`; on disk first. `None` if this is another node.
    pub(crate) fn answer(&self, to: u64, question: Question) -> io::Result<Option<Answer>> {
        self.change(|kept| kept.answer(to, question))
    }

    /// Reserves a ballot.
    pub(crate) fn reserve(&self, above: u64) -> io::Result<Ballot> {
        self.change(|kept| kept.reserve(above))
    }

    fn change<T>(&self, change: impl FnOnce(&mut Voter) -> T) -> io::Result<T> {
        let mut kept = self.kept.lock();
        let mut next = kept.clone();
        let outcome = change(&mut next);
        let bytes = serde_json::to_vec_pretty(&next)?;
        block_in_place(|| self.disk.replace(&self.path, &bytes))?;
        *kept = next;
        Ok(outcome)
    }
}
