//! Looks after the store of an archiver, once a minute: finds lost and damaged objects, takes a backup if the log
//! continues none, and deletes what is too old.
//!
//! A review costs the same for any length of the log. It lists the newest chunks, and takes up two rounds through all
//! that can be restored: a quick one that lists them, and a slow one that reads them.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _, future};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_link::backup::Position;
use tokio::time::{Instant, sleep_until, timeout};

use super::archive::{Archive, Base, Manifest};
use super::chunks::{Chunk, Header, Log, Name};
use super::create::{SaveOptions, retain, take};
use super::retry::Outage;
use super::store::REQUESTS_MAX;
use super::time::time_at;

const REVIEW_INTERVAL: Duration = Duration::from_mins(1);
/// Pause after a failed review, such as a failed backup.
const REVIEW_BACKOFF: Duration = Duration::from_secs(10);
/// The period before the last chunk that every review lists.
const RECENT_MS: u64 = 600_000;
/// Number of further chunks that a review lists.
const LISTED_MAX: usize = 2_500;
/// Number of chunks that a review reads, and their size at which it stops earlier.
const READ_MAX: usize = 32;
const READ_BYTES: usize = 4 << 20;

pub(super) struct Upkeep<'a> {
    archive: &'a Archive,
    options: &'a SaveOptions,
    /// End of the oldest backup that the log continues; 0 if there is none.
    pub(super) earliest_ms: Cell<u64>,
    /// As in [`Header`].
    pub(super) broken_ms: Cell<u64>,
    /// The manifests that were read before.
    known: RefCell<Vec<Manifest>>,
    /// Whether the store has refused one of them, whose log must not be deleted.
    is_partial: Cell<bool>,
    /// The times at which the two rounds go on.
    listed_ms: Cell<u64>,
    read_ms: Cell<u64>,
}

impl<'a> Upkeep<'a> {
    pub(super) fn new(archive: &'a Archive, options: &'a SaveOptions) -> Self {
        Self {
            archive,
            options,
            earliest_ms: Cell::default(),
            broken_ms: Cell::default(),
            known: RefCell::default(),
            is_partial: Cell::default(),
            listed_ms: Cell::default(),
            read_ms: Cell::default(),
        }
    }

    /// Returns the backups of a data set, oldest first.
    pub(super) async fn backups(&self, data_set: &str) -> Result<Vec<Manifest>> {
        let listing = self.archive.list(&self.known.take()).await?;
        self.is_partial.set(listing.is_partial);
        let mut all = listing.complete;
        self.known.replace(all.clone());
        all.retain(|one| one.data_set == data_set);
        Ok(all)
    }

    /// Looks after the archive with an id, whose chunks continue `first`.
    pub(super) async fn run(&self, data_set: &str, id: &str, first: &Header) -> Infallible {
        // The start of the oldest backup at the last complete deletion of log.
        let mut pruned_ms = None;
        loop {
            let (begun, log) = (Instant::now(), Log::new(&self.archive.store, data_set));
            let reviewed = async {
                let all = self.review(&log, data_set, first).await?;
                // A lifecycle rule may have deleted it.
                log.id(Some(id)).await?;
                let oldest_ms = bases(&all).map(|base| base.begun_ms).min();
                if oldest_ms != pruned_ms
                    && !self.is_partial.get()
                    && timeout(REVIEW_INTERVAL, self.prune(&log, &all))
                        .await
                        .unwrap_or(Ok(false))?
                {
                    pruned_ms = oldest_ms;
                }
                anyhow::Ok(())
            };
            let next = if let Err(error) = reviewed.await {
                let error = format!("{error:#}");
                tracing::warn!(
                    error,
                    "failed to take a backup or to delete old ones, retrying"
                );
                Instant::now() + REVIEW_BACKOFF
            } else {
                begun + REVIEW_INTERVAL
            };
            sleep_until(next).await;
        }
    }

    /// Takes a backup if the log continues none, and applies the retention. Returns the backups that remain.
    async fn review(&self, log: &Log<'_>, data_set: &str, first: &Header) -> Result<Vec<Manifest>> {
        let mut all = self.backups(data_set).await?;
        if let Some(needed_ms) = self
            .continued(&all, first)
            .map(|(_, base)| base.begun_ms)
            .min()
            && let Some(broken_ms) = self.audit(log, &all, needed_ms).await?
        {
            let time = time_at(broken_ms);
            tracing::warn!(%time, "a chunk of the archive is lost or damaged, so later times need a later backup");
            self.broken_ms.set(broken_ms);
        }
        if !self.find_earliest(&all, first).await? {
            let mut server = self.options.endpoint.connect(PASSWORD_VARIABLE).await?;
            let backup = take(&mut server, &self.options.endpoint, self.archive).await?;
            tracing::info!(backup = backup.id, keys = backup.keys, "backup taken");
            all = self.backups(data_set).await?;
            self.find_earliest(&all, first).await?;
        }
        if let Some((count, newest)) = self.options.keep.zip(all.last())
            && all.len() > count.get()
        {
            retain(self.archive, newest, count).await?;
            all = self.backups(data_set).await?;
            self.find_earliest(&all, first).await?;
        }
        Ok(all)
    }

    fn continued<'m>(
        &self,
        all: &'m [Manifest],
        first: &Header,
    ) -> impl Iterator<Item = (&'m Manifest, &'m Base)> + use<'m> {
        let header = Header {
            broken_ms: self.broken_ms.get(),
            ..first.clone()
        };
        let all = all.iter().filter_map(|one| Some((one, one.base.as_ref()?)));
        all.filter(move |(_, base)| header.continues(base))
    }

    /// Updates `earliest_ms`. Returns whether the log continues a backup that has all its objects.
    async fn find_earliest(&self, all: &[Manifest], first: &Header) -> Result<bool> {
        for (backup, base) in self.continued(all, first) {
            if self.archive.is_whole(&backup.id).await? {
                self.earliest_ms.set(base.ended_ms);
                return Ok(true);
            }
            tracing::warn!(
                backup = backup.id,
                "objects of a backup are missing; delete the rest"
            );
            self.known.borrow_mut().retain(|one| one.id != backup.id);
        }
        self.earliest_ms.set(0);
        Ok(false)
    }

    /// Checks some chunks from `needed_ms` on. Returns the time of the last one that is lost or damaged.
    async fn audit(
        &self,
        log: &Log<'_>,
        backups: &[Manifest],
        needed_ms: u64,
    ) -> Result<Option<u64>> {
        let list = async |from_ms: u64, count| -> Result<Vec<Name>> {
            log.names(from_ms.max(needed_ms))
                .take(count)
                .try_collect()
                .await
        };
        let end_ms = log.last(u64::MAX).await?.map_or(0, |name| name.read_ms);
        let recent = list(end_ms.saturating_sub(RECENT_MS), LISTED_MAX).await?;
        let mut broken_ms = log.last_lost(&recent, needed_ms).await?;
        // A round begins again at its end.
        let after = |last: Option<&Name>| {
            last.map(|name| name.read_ms)
                .filter(|ms| *ms < end_ms)
                .unwrap_or(0)
        };
        let listed = list(self.listed_ms.get(), LISTED_MAX).await?;
        broken_ms = broken_ms.max(log.last_lost(&listed, needed_ms).await?);
        self.listed_ms.set(after(listed.last()));
        let (mut bytes, mut last, mut functions) = (0, None, None);
        let mut read = async |name: &Name| -> Result<usize> {
            let read = async {
                let (Chunk { header, .. }, frames) = log.get(name.clone()).await?;
                // A restore takes functions that have not changed from its backup.
                let is_earlier = |one: &&Manifest| {
                    one.base
                        .as_ref()
                        .is_some_and(|it| it.ended_ms <= name.read_ms)
                };
                let is_saved = backups
                    .iter()
                    .rfind(is_earlier)
                    .is_none_or(|one| one.functions == header.functions);
                if let Some(checksum) = header
                    .functions
                    .filter(|it| !is_saved && Some(it) != functions.as_ref())
                {
                    log.get_functions(&checksum).await?;
                    functions = Some(checksum);
                }
                anyhow::Ok(frames.len())
            };
            match read.await {
                Err(error) if !error.is::<Outage>() => {
                    tracing::warn!(%error, "an object of the archive cannot be read");
                    broken_ms = broken_ms.max(Some(name.read_ms));
                    Ok(0)
                }
                bytes => bytes,
            }
        };
        if let Some(newest) = recent.last() {
            read(newest).await?;
        }
        for name in list(self.read_ms.get() + 1, READ_MAX).await? {
            bytes += read(&name).await?;
            last = Some(name);
            if bytes >= READ_BYTES {
                break;
            }
        }
        self.read_ms.set(after(last.as_ref()));
        Ok(broken_ms)
    }

    /// Deletes the chunks that none of these backups needs. Returns false if the store has locked one.
    async fn prune(&self, log: &Log<'_>, backups: &[Manifest]) -> Result<bool> {
        let (mut needed_ms, mut from) = (None, None);
        for base in bases(backups) {
            // A later backup needs earlier chunks only if its server was lagging.
            let is_covered = |from: &Position| {
                from.numbering != base.position.numbering || base.position.reaches(from)
            };
            if needed_ms.is_some_and(|ms| ms <= base.begun_ms)
                && from.as_ref().is_some_and(is_covered)
            {
                continue;
            }
            let start = log.start_of(base).await?;
            let start_ms = match &start {
                Some(start) => start.name.read_ms,
                None => log
                    .last(base.begun_ms)
                    .await?
                    .map_or(0, |name| name.read_ms),
            };
            needed_ms = Some(start_ms.min(needed_ms.unwrap_or(start_ms)));
            from = from.or(start.map(|start| start.header.from));
        }
        let old = log
            .names(0)
            .try_take_while(|name| future::ok(Some(name.read_ms) < needed_ms));
        let deleted = old.map_ok(async |name| self.archive.store.delete(&log.path(&name)).await);
        pin!(deleted.try_buffered(REQUESTS_MAX))
            .try_all(future::ready)
            .await
    }
}

pub(super) fn bases(backups: &[Manifest]) -> impl Iterator<Item = &Base> {
    backups.iter().filter_map(|one| one.base.as_ref())
}
