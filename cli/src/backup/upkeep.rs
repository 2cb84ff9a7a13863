//! Looks after the store of an archiver, once a minute: finds lost and damaged objects, takes a backup if the log
//! continues none, and deletes what is too old.
//!
//! A review has three results: the archive is intact, something is certainly lost, or its state is unknown. The last
//! shows in the status, changes nothing in the store, and is repeated soon.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::{TryStreamExt as _, future};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_link::backup::Position;
use tandem_operator_core::instance_client::Endpoint;
use tandem_operator_core::system::clock::unix_ms;
use tokio::time::{Instant, sleep_until, timeout};

use super::archive::{Archive, Base, Listing, Manifest};
use super::audit::{Auditor, Verdict};
use super::chunks::{Header, Log};
use super::create::{SaveOptions, retain, take};
use super::store::REQUESTS_MAX;
use super::time::time_at;

const REVIEW_INTERVAL: Duration = Duration::from_mins(1);
/// Interval at which the retention is applied while there is no new backup. That reads a chunk for some backups.
const RETENTION_INTERVAL: Duration = Duration::from_hours(1);
/// Pause after a failed review, such as a failed backup.
const REVIEW_BACKOFF: Duration = Duration::from_secs(10);
/// Time after which a review that still waits for the store shows in the status.
const REVIEW_OVERDUE: Duration = Duration::from_secs(20);
/// Time after which a refusal counts as lasting. Reviews then slow down, and go on with the manifests that they can
/// read, so that one locked-away manifest cannot leave the archive without a backup. They still delete nothing.
const REFUSAL_LASTING: Duration = Duration::from_mins(5);

/// The start of the first review that has no result yet.
#[derive(Clone, Copy)]
struct Unreviewed {
    since: Instant,
    since_ms: u64,
    has_failed: bool,
}

/// The findings of a review.
struct Inspection {
    listing: Listing,
    /// Whether the log continues a backup that has all its objects.
    has_base: bool,
    /// The reason why the state of some objects is unknown.
    doubt: Option<anyhow::Error>,
}

pub(super) struct Upkeep<'a> {
    archive: &'a Archive,
    options: &'a SaveOptions,
    /// The address at which the archiver has found the primary.
    pub(super) endpoint: RefCell<Endpoint>,
    /// End of the oldest backup that the log continues; 0 if there is none.
    pub(super) earliest_ms: Cell<u64>,
    /// As in [`Header`].
    pub(super) broken_ms: Cell<u64>,
    /// The manifests that were read before.
    known: RefCell<Vec<Manifest>>,
    auditor: Auditor,
    unreviewed: Cell<Option<Unreviewed>>,
    /// The start of the newest backup when the retention was last applied, and that time.
    retained: Cell<Option<(i64, Instant)>>,
}

impl<'a> Upkeep<'a> {
    pub(super) fn new(archive: &'a Archive, options: &'a SaveOptions) -> Self {
        Self {
            archive,
            options,
            endpoint: options.endpoint.clone().into(),
            earliest_ms: Cell::default(),
            broken_ms: Cell::default(),
            known: RefCell::default(),
            auditor: Auditor::default(),
            unreviewed: Cell::default(),
            retained: Cell::default(),
        }
    }

    /// Forgets the findings about another data set.
    pub(super) fn reset(&self) {
        self.earliest_ms.set(0);
        self.broken_ms.set(0);
        self.auditor.reset();
    }

    /// Returns the time since which the state of the store is unknown.
    pub(super) fn unreviewed_since_ms(&self) -> Option<u64> {
        let unreviewed = self.unreviewed.get()?;
        let is_overdue = unreviewed.since.elapsed() >= REVIEW_OVERDUE;
        (unreviewed.has_failed || is_overdue).then_some(unreviewed.since_ms)
    }

    fn is_refusal_lasting(&self) -> bool {
        let unreviewed = self.unreviewed.get();
        unreviewed.is_some_and(|it| it.has_failed && it.since.elapsed() >= REFUSAL_LASTING)
    }

    /// Lists the backups of a data set. A manifest that the store refuses gets a second attempt.
    pub(super) async fn list(&self, data_set: &str) -> Result<Listing> {
        let mut listing = self.refresh().await?;
        if listing.is_partial {
            listing = self.refresh().await?;
        }
        listing.complete.retain(|one| one.data_set == data_set);
        Ok(listing)
    }

    /// Lists the backups of all data sets, and updates `known`.
    async fn refresh(&self) -> Result<Listing> {
        let mut known = self.known.borrow().clone();
        let listing = self.archive.list(&known).await?;
        // A refused manifest stays known, because the next listing could leave it out too.
        known.retain(|one| listing.is_partial && listing.unreadable.contains(&one.id));
        known.extend(listing.complete.iter().cloned());
        self.known.replace(known);
        Ok(listing)
    }

    /// As [`Self::list`], but waits for a refused manifest until the refusal counts as lasting.
    async fn list_all(&self, data_set: &str) -> Result<Listing> {
        let listing = self.list(data_set).await?;
        if !self.is_refusal_lasting() {
            listing.ensure_complete()?;
        }
        Ok(listing)
    }

    /// Looks after the archive with an id, whose chunks continue `first`.
    pub(super) async fn run(&self, data_set: &str, id: &str, first: &Header) -> Infallible {
        // The start of the oldest backup at the last complete deletion of log.
        let mut pruned_ms = None;
        loop {
            let begun = Instant::now();
            let log = Log::new(&self.archive.store, data_set);
            let reviewed = async {
                let listing = self.review(&log, data_set, first).await?;
                // A lifecycle rule may have deleted it.
                log.id(Some(id)).await?;
                let oldest_ms = bases(&listing.complete).map(|base| base.begun_ms).min();
                // It is unknown which log the backup of a later release needs.
                if oldest_ms != pruned_ms
                    && !listing.has_later_format
                    && timeout(REVIEW_INTERVAL, self.prune(&log, &listing))
                        .await
                        .unwrap_or(Ok(false))?
                {
                    pruned_ms = oldest_ms;
                }
                anyhow::Ok(())
            };
            let mut next = begun + REVIEW_INTERVAL;
            if let Err(error) = reviewed.await {
                let error = format!("{error:#}");
                tracing::warn!(error, "upkeep of the archive failed, retrying");
                next = Instant::now() + REVIEW_BACKOFF;
                if self.is_refusal_lasting() {
                    next = next.max(begun + REVIEW_INTERVAL);
                }
            }
            sleep_until(next).await;
        }
    }

    /// Takes a backup if the log continues none, and applies the retention. Returns the backups that remain.
    async fn review(&self, log: &Log<'_>, data_set: &str, first: &Header) -> Result<Listing> {
        const UNKNOWN: &str = "the state of the store is unknown";
        let unreviewed = self.unreviewed.get().unwrap_or_else(|| Unreviewed {
            since: Instant::now(),
            since_ms: unix_ms(),
            has_failed: false,
        });
        self.unreviewed.set(Some(unreviewed));
        let inspection = self.inspect(log, data_set, first).await;
        let has_failed = !inspection.as_ref().is_ok_and(|it| it.doubt.is_none());
        self.unreviewed.set(has_failed.then_some(Unreviewed {
            has_failed,
            ..unreviewed
        }));
        let Inspection {
            mut listing,
            has_base,
            doubt,
        } = inspection.context(UNKNOWN)?;

        if !has_base {
            let endpoint = self.endpoint.borrow().clone();
            let server = endpoint.connect(PASSWORD_VARIABLE).await?;
            let backup = take(server, &endpoint, self.archive).await?;
            tracing::info!(backup = backup.id, keys = backup.keys, "backup taken");
            self.known.borrow_mut().push(backup);
            listing = self.list_all(data_set).await?;
            self.find_earliest(&listing.complete, first).await?;
        }
        if let Some(doubt) = doubt {
            return Err(doubt.context(UNKNOWN));
        }
        if let Some((retention, newest)) = self.options.retention().zip(listing.complete.last())
            && listing.complete.len() > retention.count.get()
            && self.retained.get().is_none_or(|(newest_ms, at)| {
                newest_ms != newest.begun_ms || at.elapsed() >= RETENTION_INTERVAL
            })
        {
            retain(self.archive, newest, retention).await?;
            self.retained.set(Some((newest.begun_ms, Instant::now())));
            listing = self.list_all(data_set).await?;
            self.find_earliest(&listing.complete, first).await?;
        }
        Ok(listing)
    }

    /// Checks the backups and a part of the log, and updates `broken_ms` and `earliest_ms`. Only reads the store.
    async fn inspect(&self, log: &Log<'_>, data_set: &str, first: &Header) -> Result<Inspection> {
        let listing = self.list_all(data_set).await?;
        let all = &listing.complete;
        let continued = self.continued(all, first);
        let verdict = match continued.map(|(_, base)| base.begun_ms).min() {
            Some(needed_ms) => self.auditor.run(log, all, needed_ms).await,
            None => Verdict::default(),
        };
        if let Some(broken_ms) = verdict.broken_ms {
            let time = time_at(broken_ms);
            tracing::warn!(%time, "a chunk of the archive is lost or damaged, so later times need a later backup");
            self.broken_ms.set(broken_ms);
            // The period must not outlive the loss if the next request fails.
            self.earliest_ms.set(0);
        }
        Ok(Inspection {
            has_base: self.find_earliest(all, first).await?,
            doubt: verdict.doubt.or(listing.ensure_complete().err()),
            listing,
        })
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

    /// Deletes the chunks that none of these backups needs. Returns false if the store has locked one.
    async fn prune(&self, log: &Log<'_>, listing: &Listing) -> Result<bool> {
        listing.ensure_complete()?;
        let mut needed_ms = None;
        let mut from = None;
        for base in bases(&listing.complete) {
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
