//! `tandem archive`. It writes the log to the store, while [`Upkeep`] looks after what is there. All state is in the
//! store, so the process may be killed or run twice.

use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tandem_link::backup::{Position, Progress};
use tandem_operator_core::instance_client::Endpoint;
use tandem_operator_core::system::signals::shutdown_signal;
use tandem_proto::status::ArchiveStatus;
use tokio::time::{Instant, sleep};

use super::archive::{Archive, Manifest};
use super::chunks::{Header, Log};
use super::create::SaveOptions;
use super::definitions::concatenated;
use super::masters::Masters;
use super::source::{Read, Source, Whereabouts};
use super::upkeep::{Upkeep, bases};
use super::users;
use crate::telemetry;

/// Pause after a read that has reached the end of the log.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Longest time between two chunks while there are writes. Without any, it doubles with each chunk.
const CHUNK_INTERVAL: Duration = Duration::from_secs(2);
/// The end of that doubling. Servers and the operator count an archive as behind after a minute.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// Size at which a chunk ends early.
const CHUNK_BYTES: usize = 8 << 20;
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(options: SaveOptions) -> Result<()> {
    telemetry::to_stderr();
    let stopped = shutdown_signal();
    options.store.create()?;
    let archive = options.store.open()?;
    let archiver = Archiver {
        endpoint: &options.endpoint,
        archive: &archive,
        upkeep: Upkeep::new(&archive, &options),
        last: RefCell::default(),
    };
    tokio::select! {
        reason = stopped => tracing::info!(reason, "archiving ends"),
        never = archiver.repeat() => match never {},
    }
    Ok(())
}

struct Archiver<'a> {
    endpoint: &'a Endpoint,
    archive: &'a Archive,
    upkeep: Upkeep<'a>,
    /// The data set and the header of the last chunk that this process has written.
    last: RefCell<Option<(String, Header)>>,
}

impl Archiver<'_> {
    async fn repeat(&self) -> Infallible {
        let mut known = String::new();
        let mut whereabouts = Whereabouts::default();
        loop {
            let begun = Instant::now();
            let Err(error) = self.session(&mut whereabouts).await;
            let error = format!("{error:#}");
            if error != known || begun.elapsed() > CHUNK_INTERVAL {
                tracing::warn!(error, "archiving is interrupted, retrying");
            }
            known = error;
            sleep(RECONNECT_INTERVAL).await;
        }
    }

    /// Archives until a connection fails.
    async fn session(&self, whereabouts: &mut Whereabouts) -> Result<Infallible> {
        let endpoint = Box::pin(whereabouts.locate(self.endpoint)).await;
        let mut server = Box::pin(Source::connect(&endpoint)).await?;
        self.upkeep.endpoint.replace(endpoint.clone());
        let ended = Box::pin(self.resume(&mut server, &endpoint)).await;
        *whereabouts = server.into_whereabouts();
        ended
    }

    /// Finds the place at which the server's log continues the archive, and writes from there.
    async fn resume(&self, server: &mut Source, endpoint: &Endpoint) -> Result<Infallible> {
        let (data_set, now_ms) = (server.data_set.clone(), server.now_ms);
        let last = server.keep_alive(self.last_chunk(&data_set)).await?;
        let listing = server.keep_alive(self.upkeep.list(&data_set)).await?;
        let backups = listing.complete;
        // After the store was read, so that only a loss explains a record that the server lacks.
        let head = server.head().await?;
        let previous_ms = last.as_ref().map_or(0, |last| last.read_ms);
        let mut diverged_ms = last.as_ref().map_or(0, |last| last.diverged_ms);
        let lost_ms = last_loss(&head.position, last.as_ref(), &backups);
        let mut found = None;
        if let Some(last) = last {
            let first = server.read(Some(&last.to)).await?;
            if let Err(reason) = &first {
                tracing::warn!(
                    reason,
                    "the server's log does not continue the archive, which needs a new backup"
                );
            }
            found = first
                .ok()
                .map(|first| (first, last.since, last.complete_ms));
        }
        if found.is_none() {
            self.upkeep.earliest_ms.set(0);
            let newest = backups.into_iter().rev().find_map(|one| one.base);
            let newest = newest.map(|base| (base.position, base.begun_ms.min(now_ms)));
            for (position, complete_ms) in newest.into_iter().chain([(head.position, now_ms)]) {
                if let Ok(first) = server.read(Some(&position)).await? {
                    found = Some((first, position, complete_ms));
                    break;
                }
            }
        }
        let (first, mut since, complete_ms) =
            found.context("the server's data is being replaced")?;
        since.meet(&first.0.from);
        if let Some(lost_ms) = lost_ms {
            tracing::warn!(
                "the server has lost archived writes, so the archive needs a new backup"
            );
            diverged_ms = first.0.read_ms.max(lost_ms + 1);
            self.upkeep.earliest_ms.set(0);
        }
        tracing::info!(server = %endpoint.server, data_set, "archiving");
        let header = Header {
            since,
            from: first.0.from.clone(),
            to: first.0.from.clone(),
            read_ms: previous_ms,
            complete_ms,
            functions: None,
            users: None,
            changed_users: None,
            edits: Some(Vec::new()),
            writer: server.writer,
            shard_writers: Vec::new(),
            masters: Some(Masters::after(complete_ms)),
            diverged_ms,
            broken_ms: self.upkeep.broken_ms.get(),
        };
        let id = server
            .keep_alive(Log::new(&self.archive.store, &data_set).id(None))
            .await?;
        tokio::select! {
            biased;
            failed = self.write(server, &data_set, &id, header.clone(), first) => failed,
            never = self.upkeep.run(&data_set, &id, &header) => match never {},
        }
    }

    async fn last_chunk(&self, data_set: &str) -> Result<Option<Header>> {
        let known = self.last.borrow().clone();
        if let Some((_, header)) = known.filter(|(known, _)| known == data_set) {
            return Ok(Some(header));
        }
        self.upkeep.reset();
        let log = Log::new(&self.archive.store, data_set);
        let Some(name) = log.last(u64::MAX).await? else {
            return Ok(None);
        };
        let last = log.intact(name.clone()).await?.map(|chunk| chunk.header);
        if last.is_none() {
            tracing::warn!(path = %log.path(&name), "the end of the archive cannot be read");
        }
        self.upkeep
            .broken_ms
            .set(last.as_ref().map_or(name.read_ms, |last| last.broken_ms));
        Ok(last)
    }

    /// Writes chunks until the server or the store fails.
    async fn write(
        &self,
        server: &mut Source,
        data_set: &str,
        id: &str,
        mut header: Header,
        mut next: Read,
    ) -> Result<Infallible> {
        let log = Log::new(&self.archive.store, data_set);
        let (mut frames, mut functions) = (Vec::new(), Vec::new());
        // The time of the last chunk, unless the next is due at once.
        let mut stored_at = None::<Instant>;
        let mut reported = ArchiveStatus::default();
        let mut idle = CHUNK_INTERVAL;
        loop {
            let Read(batch, dump, more) = next;
            frames.extend(more);
            header.to = batch.to;
            header.shard_writers = server.shard_writers.values().copied().collect();
            header.masters = header.masters.take().and_then(|it| it.with(batch.masters));
            header.complete_ms = header.complete_ms.max(batch.complete_ms);
            if batch.edits.as_ref().is_some_and(|it| !it.is_empty()) {
                stored_at = None;
            }
            header.edits = concatenated(header.edits.take(), batch.edits);
            // After a loss, the functions may be missing too.
            if dump != functions || self.upkeep.broken_ms.get() != header.broken_ms {
                header.functions = None;
                if !dump.is_empty() {
                    header.functions = Some(server.keep_alive(log.put_functions(&dump)).await?);
                }
                (functions, stored_at, idle) = (dump, None, CHUNK_INTERVAL / 2);
            }
            let checksum = batch.users.as_ref().map(users::checksum).transpose()?;
            if checksum != header.users {
                header.users = checksum;
                header.changed_users = batch.users;
                stored_at = None;
            }
            if batch.is_reordered {
                header.diverged_ms = batch.read_ms.max(header.read_ms + 1);
                self.upkeep.earliest_ms.set(0);
                self.put(data_set, &mut header, batch.read_ms, frames)
                    .await?;
                bail!(
                    "a failover has changed the order of archived writes, so the archive needs a new backup"
                );
            }
            let has_news = self.upkeep.earliest_ms.get() != reported.earliest_ms
                || self.upkeep.unreviewed_since_ms() != reported.unreviewed_since_ms
                || self.upkeep.broken_ms.get() != header.broken_ms;
            let interval = if frames.is_empty() && !has_news {
                idle
            } else {
                CHUNK_INTERVAL
            };
            let is_due =
                stored_at.is_none_or(|at| at.elapsed() >= interval) || frames.len() >= CHUNK_BYTES;
            if is_due {
                stored_at = Some(Instant::now());
                idle = if frames.is_empty() {
                    IDLE_INTERVAL.min(idle * 2)
                } else {
                    CHUNK_INTERVAL
                };
                let stored = self.put(
                    data_set,
                    &mut header,
                    batch.read_ms,
                    std::mem::take(&mut frames),
                );
                server.keep_alive(stored).await?;
                reported = self.report(server, id, &header).await?;
            }
            if !batch.has_more {
                sleep(POLL_INTERVAL).await;
            }
            let failure = match server.read(None).await {
                Ok(Ok(read)) => {
                    next = read;
                    continue;
                }
                Ok(Err(reason)) => anyhow::Error::msg(reason),
                Err(error) => error,
            };
            // The server may have had the only copy of these records.
            if !is_due {
                self.put(data_set, &mut header, batch.read_ms, frames)
                    .await?;
            }
            return Err(failure);
        }
    }

    /// Stores a chunk, and makes `header` that of the next one.
    async fn put(
        &self,
        data_set: &str,
        header: &mut Header,
        read_ms: u64,
        frames: Vec<u8>,
    ) -> Result<()> {
        let previous_ms = header.read_ms;
        header.read_ms = read_ms.max(previous_ms + 1);
        header.broken_ms = self.upkeep.broken_ms.get();
        Log::new(&self.archive.store, data_set)
            .put(previous_ms, header, &frames)
            .await?;
        self.last
            .replace(Some((data_set.to_owned(), header.clone())));
        header.from = header.to.clone();
        header.changed_users = None;
        header.edits = Some(Vec::new());
        Ok(())
    }

    /// Tells the server what is stored, and returns the reported status.
    async fn report(
        &self,
        server: &mut Source,
        id: &str,
        header: &Header,
    ) -> Result<ArchiveStatus> {
        // A backup counts once the log has reached its end.
        let earliest_ms =
            Some(self.upkeep.earliest_ms.get()).filter(|ms| *ms <= header.complete_ms);
        let progress = Progress {
            archive: id.to_owned(),
            data_set: Some(server.data_set.clone()),
            position: header.to.clone(),
            period: ArchiveStatus {
                earliest_ms: earliest_ms.unwrap_or(0),
                latest_ms: header.complete_ms,
                unreviewed_since_ms: self.upkeep.unreviewed_since_ms(),
            },
        };
        server.report(&progress).await?;
        server.check_primaries().await?;
        Ok(progress.period)
    }
}

/// Returns the time of the latest chunk or backup with records that a server at `head` lacks. A restore from before
/// that time would bring them back. Losses that `last` already records do not count.
fn last_loss(head: &Position, last: Option<&Header>, backups: &[Manifest]) -> Option<u64> {
    let known_ms = last.map_or(0, |last| last.diverged_ms);
    let saved = bases(backups).map(|base| (base.begun_ms, &base.position));
    let saved = saved.filter(|(begun_ms, _)| *begun_ms >= known_ms);
    let all = saved.chain(last.map(|last| (last.read_ms, &last.to)));
    let lost =
        all.filter(|(_, stored)| stored.numbering == head.numbering && !head.reaches(stored));
    lost.map(|(time_ms, _)| time_ms).max()
}
