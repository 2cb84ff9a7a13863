//! Searches the archived log for lost and damaged chunks.
//!
//! An audit costs the same for any length of the log. It lists the newest chunks, and takes up two rounds through all
//! that can be restored: a quick one that lists them, and a slow one that reads them.
//!
//! A loss is recorded in all later chunks, and no restore passes it. So it counts only if two audits in a row find it,
//! and the rounds wait at a chunk whose state is unknown.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use anyhow::{Result, anyhow};
use futures::{StreamExt as _, TryStreamExt as _};

use super::archive::Manifest;
use super::chunks::{Log, Name};
use super::store::Damaged;
use super::time::time_at;

/// The period before the last chunk that every audit lists.
const RECENT_MS: u64 = 600_000;
/// Number of further chunks that an audit lists.
const LISTED_MAX: usize = 2_500;
/// Number of chunks that an audit reads, and their size at which it stops earlier.
const READ_MAX: usize = 32;
const READ_BYTES: usize = 4 << 20;

/// The result of an audit.
#[derive(Default)]
pub(super) struct Verdict {
    /// Time of the last chunk that is certainly lost or damaged.
    pub(super) broken_ms: Option<u64>,
    /// The reason why the state of a chunk is unknown.
    pub(super) doubt: Option<anyhow::Error>,
}

/// The times at which the two rounds go on.
#[derive(Clone, Copy, Default)]
struct Rounds {
    listed_ms: u64,
    read_ms: u64,
}

/// The state between two audits.
#[derive(Default)]
pub(super) struct Auditor {
    rounds: Cell<Rounds>,
    /// Times of the chunks that the last audit found to be lost or damaged.
    suspects: RefCell<BTreeSet<u64>>,
    /// The chunks whose last read has failed. The next audit begins with them.
    unread: RefCell<BTreeSet<Name>>,
}

impl Auditor {
    /// Checks some chunks from `needed_ms` on.
    pub(super) async fn run(&self, log: &Log<'_>, backups: &[Manifest], needed_ms: u64) -> Verdict {
        let mut audit = Audit {
            log,
            backups,
            needed_ms,
            unread: &self.unread,
            lost: BTreeSet::new(),
            functions: None,
        };
        let advanced = audit.advance(self.rounds.get()).await;
        let earlier = self.suspects.replace(audit.lost.clone());
        let broken_ms = audit.lost.intersection(&earlier).max().copied();
        let suspect_ms = audit.lost.last().filter(|ms| Some(**ms) > broken_ms);
        let doubt = match (advanced, suspect_ms) {
            (Err(error), _) => Some(error),
            (Ok(_), Some(ms)) => Some(anyhow!(
                "the chunk of {} seems to be lost or damaged",
                time_at(*ms)
            )),
            (Ok(rounds), None) => {
                self.rounds.set(rounds);
                None
            }
        };
        Verdict { broken_ms, doubt }
    }

    /// Forgets the log of another data set.
    pub(super) fn reset(&self) {
        self.rounds.take();
        self.suspects.take();
        self.unread.take();
    }
}

struct Audit<'a> {
    log: &'a Log<'a>,
    backups: &'a [Manifest],
    needed_ms: u64,
    unread: &'a RefCell<BTreeSet<Name>>,
    /// Times of the chunks that were found to be lost or damaged.
    lost: BTreeSet<u64>,
    /// Checksum of the functions that were read last.
    functions: Option<String>,
}

impl Audit<'_> {
    /// Checks the newest chunks and the next part of each round. Returns where the rounds go on.
    async fn advance(&mut self, rounds: Rounds) -> Result<Rounds> {
        let newest = self.log.last(u64::MAX).await?;
        let end_ms = newest.map_or(0, |name| name.read_ms);
        let recent = self.check_list(end_ms.saturating_sub(RECENT_MS)).await?;
        let listed = self.check_list(rounds.listed_ms).await?;

        let needed_ms = self.needed_ms;
        self.unread
            .borrow_mut()
            .retain(|name| name.read_ms >= needed_ms);
        let mut urgent = self.unread.borrow().clone();
        urgent.extend(recent);
        for name in &urgent {
            self.check(name).await?;
        }

        let mut bytes = 0;
        let mut read = None;
        for name in self.list(rounds.read_ms + 1, READ_MAX).await? {
            bytes += self.check(&name).await?;
            read = Some(name);
            if bytes >= READ_BYTES {
                break;
            }
        }

        // A round begins again at its end.
        let after = |last: Option<Name>| match last {
            Some(name) if name.read_ms < end_ms => name.read_ms,
            _ => 0,
        };
        Ok(Rounds {
            listed_ms: after(listed),
            read_ms: after(read),
        })
    }

    async fn list(&self, from_ms: u64, count: usize) -> Result<Vec<Name>> {
        let names = self.log.names(from_ms.max(self.needed_ms));
        names.take(count).try_collect().await
    }

    /// Looks for a missing chunk in a listing. Returns the last name in it.
    async fn check_list(&mut self, from_ms: u64) -> Result<Option<Name>> {
        let mut names = self.list(from_ms, LISTED_MAX).await?;
        let lost_ms = self.log.last_lost(&names, self.needed_ms).await?;
        self.lost.extend(lost_ms);
        Ok(names.pop())
    }

    /// Reads a chunk, and notes whether it is lost or damaged. Returns the size of its frames.
    async fn check(&mut self, name: &Name) -> Result<usize> {
        self.unread.borrow_mut().insert(name.clone());
        match self.read(name).await {
            Ok(bytes) => {
                self.unread.borrow_mut().remove(name);
                Ok(bytes)
            }
            Err(error) if error.is::<Damaged>() => {
                tracing::warn!(%error, "an object of the archive cannot be used");
                self.lost.insert(name.read_ms);
                Ok(0)
            }
            Err(error) => Err(error),
        }
    }

    async fn read(&mut self, name: &Name) -> Result<usize> {
        let (chunk, frames) = self.log.get(name.clone()).await?;
        let functions = chunk.header.functions;
        // A restore takes functions that have not changed from its backup.
        let is_earlier = |one: &&Manifest| {
            let base = one.base.as_ref();
            base.is_some_and(|it| it.ended_ms <= name.read_ms)
        };
        let backup = self.backups.iter().rfind(is_earlier);
        let is_saved = backup.is_none_or(|one| one.functions == functions);
        if !is_saved
            && functions != self.functions
            && let Some(checksum) = &functions
        {
            self.log.get_functions(checksum).await?;
            self.functions = functions;
        }
        Ok(frames.len())
    }
}
