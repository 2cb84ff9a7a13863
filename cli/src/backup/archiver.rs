//! `tandem archive`. One task writes the log to the store, and another takes a backup if the log continues none, and
//! deletes what is too old. All state is in the store, so the process may be killed or run twice.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_link::backup::{Batch, Position, Progress};
use tandem_operator_core::instance_client::{Connection, full_status};
use tandem_operator_core::system::signals::shutdown_signal;
use tandem_proto::admin::{AdminCommand, ArchiveCommand, BulkCommand};
use tandem_proto::status::ArchiveStatus;
use tandem_proto::value::Value;
use tokio::time::{Instant, sleep, timeout};

use super::archive::{Archive, Base, Manifest};
use super::chunks::{self, Header};
use super::create::{SaveOptions, head, retain, take};
use super::retry::Outage;
use super::transfer::keep_alive;
use crate::cluster::shard_status;
use crate::telemetry;

/// Pause after a read that has reached the end of the log.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Longest time between two chunks.
const CHUNK_INTERVAL: Duration = Duration::from_secs(2);
/// Size at which a chunk ends early.
const CHUNK_BYTES: usize = 8 << 20;
/// Time after which a silent server is given up, because its address may lead to a new primary by then.
const SERVER_TIMEOUT: Duration = Duration::from_secs(5);
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the backups are listed.
const REVIEW_INTERVAL: Duration = Duration::from_mins(1);
/// Pause after a failed review, such as a failed backup.
const REVIEW_BACKOFF: Duration = Duration::from_secs(10);

pub(crate) async fn run(options: SaveOptions) -> Result<()> {
    telemetry::to_stderr();
    let stopped = shutdown_signal();
    options.store.create()?;
    let archiver = Archiver {
        archive: options.store.open()?,
        options,
        last: RefCell::default(),
        earliest_ms: Cell::default(),
    };
    tokio::select! {
        reason = stopped => tracing::info!(reason, "archiving ends"),
        refusal = archiver.repeat() => return Err(refusal),
    }
    Ok(())
}

#[derive(Debug, thiserror::Error)]
#[error("the log of a sharded cluster cannot be archived; run `tandem backup` regularly instead")]
struct Sharded;

struct Archiver {
    options: SaveOptions,
    archive: Archive,
    /// The data set and the header of the last chunk that this process has written.
    last: RefCell<Option<(String, Header)>>,
    /// End of the oldest backup that the log continues; 0 if there is none.
    earliest_ms: Cell<u64>,
}

/// A batch of the server, with its functions and its frames.
struct Read(Batch, Vec<u8>, Vec<u8>);

impl Archiver {
    /// Archives until the server turns out to be a shard.
    async fn repeat(&self) -> anyhow::Error {
        let mut known = String::new();
        loop {
            let begun = Instant::now();
            let Err(error) = self.session().await;
            if error.is::<Sharded>() {
                return error;
            }
            let error = format!("{error:#}");
            if error != known || begun.elapsed() > CHUNK_INTERVAL {
                tracing::warn!(error, "archiving is interrupted, retrying");
            }
            known = error;
            sleep(RECONNECT_INTERVAL).await;
        }
    }

    /// Archives over one connection.
    async fn session(&self) -> Result<Infallible> {
        let mut server = self.options.endpoint.connect(PASSWORD_VARIABLE).await?;
        ensure!(in_time(shard_status(&mut server)).await?.is_none(), Sharded);
        let status = in_time(full_status(&mut server)).await?;
        let data_set = status.cluster_id;
        let last = keep_alive(&mut server, self.last_chunk(&data_set)).await?;
        let backups = keep_alive(&mut server, self.backups(&data_set)).await?;
        // After the store was read, so that only a loss explains a record that the server lacks.
        let head = in_time(head(&mut server)).await?;
        let head =
            head.context("the server refuses TANDEM ARCHIVE; upgrade it, or allow the command")?;
        let previous_ms = last.as_ref().map_or(0, |last| last.read_ms);
        let mut diverged_ms = last.as_ref().map_or(0, |last| last.diverged_ms);
        let lost_ms = last_loss(&head.position, last.as_ref(), &backups);
        let mut found = None;
        if let Some(last) = last {
            let first = read(&mut server, Some(&last.to)).await?;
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
            self.earliest_ms.set(0);
            let newest = backups.into_iter().rev().find_map(|one| one.base);
            let newest = newest.map(|base| (base.position, base.begun_ms.min(status.now_ms)));
            for (position, complete_ms) in
                newest.into_iter().chain([(head.position, status.now_ms)])
            {
                if let Ok(first) = read(&mut server, Some(&position)).await? {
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
            self.earliest_ms.set(0);
        }
        let incarnation = status
            .incarnation
            .and_then(|hex| u64::from_str_radix(&hex, 16).ok());
        tracing::info!(server = self.options.endpoint.server, data_set, "archiving");
        let header = Header {
            since,
            from: first.0.from.clone(),
            to: first.0.from.clone(),
            read_ms: previous_ms,
            complete_ms,
            functions: None,
            writer: incarnation.map(|incarnation| (status.server_id, status.epoch, incarnation)),
            diverged_ms,
        };
        tokio::select! {
            biased;
            failed = self.write(&mut server, &data_set, header.clone(), first) => failed,
            never = self.tend(&data_set, &header) => match never {},
        }
    }

    async fn last_chunk(&self, data_set: &str) -> Result<Option<Header>> {
        let known = self.last.borrow().clone();
        if let Some((_, header)) = known.filter(|(known, _)| known == data_set) {
            return Ok(Some(header));
        }
        self.earliest_ms.set(0);
        let Some(name) = chunks::list(&self.archive, Some(data_set)).await?.pop() else {
            return Ok(None);
        };
        match chunks::get(&self.archive, &name).await {
            Err(error) if !error.is::<object_store::Error>() && !error.is::<Outage>() => {
                tracing::warn!(%error, "the end of the archive cannot be read");
                Ok(None)
            }
            chunk => Ok(Some(chunk?.0)),
        }
    }

    /// Writes chunks until the server or the store fails.
    async fn write(
        &self,
        server: &mut Connection,
        data_set: &str,
        mut header: Header,
        mut next: Read,
    ) -> Result<Infallible> {
        let id = keep_alive(server, chunks::id(&self.archive, data_set)).await?;
        let (mut frames, mut functions, mut due) = (Vec::new(), Vec::new(), Instant::now());
        loop {
            let Read(batch, dump, more) = next;
            frames.extend(more);
            header.to = batch.to;
            header.complete_ms = header.complete_ms.max(batch.complete_ms);
            if dump != functions {
                header.functions = None;
                if !dump.is_empty() {
                    let stored = chunks::put_functions(&self.archive, data_set, &dump);
                    header.functions = Some(keep_alive(server, stored).await?);
                }
                (functions, due) = (dump, Instant::now());
            }
            if batch.is_reordered {
                header.diverged_ms = batch.read_ms.max(header.read_ms + 1);
                self.earliest_ms.set(0);
                self.put(data_set, &mut header, batch.read_ms, frames)
                    .await?;
                bail!(
                    "a failover has changed the order of archived writes, so the archive needs a new backup"
                );
            }
            let is_due = Instant::now() >= due || frames.len() >= CHUNK_BYTES;
            if is_due {
                due = Instant::now() + CHUNK_INTERVAL;
                let stored = self.put(
                    data_set,
                    &mut header,
                    batch.read_ms,
                    std::mem::take(&mut frames),
                );
                keep_alive(server, stored).await?;
                self.report(server, &id, &header).await?;
            }
            if !batch.has_more {
                sleep(POLL_INTERVAL).await;
            }
            let failure = match read(server, None).await {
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
        header.read_ms = read_ms.max(header.read_ms + 1);
        chunks::put(&self.archive, data_set, header, &frames).await?;
        self.last
            .replace(Some((data_set.to_owned(), header.clone())));
        header.from = header.to.clone();
        Ok(())
    }

    async fn report(&self, server: &mut Connection, id: &str, header: &Header) -> Result<()> {
        // A backup counts once the log has reached its end.
        let earliest_ms = Some(self.earliest_ms.get()).filter(|ms| *ms <= header.complete_ms);
        let progress = Progress {
            archive: id.to_owned(),
            position: header.to.clone(),
            period: ArchiveStatus {
                earliest_ms: earliest_ms.unwrap_or(0),
                latest_ms: header.complete_ms,
            },
        };
        call(
            server,
            ArchiveCommand::Stored(serde_json::to_vec(&progress)?),
        )
        .await
        .map(drop)
    }

    /// Returns the backups of a data set, oldest first.
    async fn backups(&self, data_set: &str) -> Result<Vec<Manifest>> {
        let mut all = self.archive.list().await?.complete;
        all.retain(|one| one.data_set == data_set);
        Ok(all)
    }

    async fn tend(&self, data_set: &str, first: &Header) -> Infallible {
        let mut pruned_ms = None;
        loop {
            let reviewed = self.review(data_set, first, &mut pruned_ms).await;
            if let Err(error) = &reviewed {
                let error = format!("{error:#}");
                tracing::warn!(
                    error,
                    "failed to take a backup or to delete old ones, retrying"
                );
            }
            sleep(reviewed.map_or(REVIEW_BACKOFF, |()| REVIEW_INTERVAL)).await;
        }
    }

    /// Takes a backup if the log from the chunk `first` on continues none, and applies the retention. `pruned_ms` is the start of
    /// the oldest backup at the last deletion of log.
    async fn review(
        &self,
        data_set: &str,
        first: &Header,
        pruned_ms: &mut Option<u64>,
    ) -> Result<()> {
        let earliest = |all: &[Manifest]| {
            let continued = bases(all).filter(|base| first.continues(base));
            continued.map(|base| base.ended_ms).min().unwrap_or(0)
        };
        let mut all = self.backups(data_set).await?;
        self.earliest_ms.set(earliest(&all));
        if self.earliest_ms.get() == 0 {
            let mut server = self.options.endpoint.connect(PASSWORD_VARIABLE).await?;
            let backup = take(&mut server, &self.archive).await?;
            tracing::info!(backup = backup.id, keys = backup.keys, "backup taken");
            all = self.backups(data_set).await?;
        }
        if let Some((count, newest)) = self.options.keep.zip(all.last())
            && all.len() > count.get()
        {
            retain(&self.archive, newest, count).await?;
            all = self.backups(data_set).await?;
        }
        self.earliest_ms.set(earliest(&all));
        let oldest_ms = bases(&all).map(|base| base.begun_ms).min();
        if oldest_ms != *pruned_ms {
            self.prune(data_set, &all).await?;
            *pruned_ms = oldest_ms;
        }
        Ok(())
    }

    /// Deletes the chunks that none of these backups needs.
    async fn prune(&self, data_set: &str, backups: &[Manifest]) -> Result<()> {
        let names = chunks::list(&self.archive, Some(data_set)).await?;
        let mut needed = None;
        for base in bases(backups) {
            let during = names.partition_point(|name| name.read_ms < base.begun_ms);
            let start = chunks::start_of(&self.archive, &names, base).await?;
            let start = start.unwrap_or(during.saturating_sub(1));
            needed = Some(start.min(needed.unwrap_or(start)));
        }
        for name in names.iter().take(needed.unwrap_or(0)) {
            self.archive.delete(&name.path()).await?;
        }
        Ok(())
    }
}

fn bases(backups: &[Manifest]) -> impl Iterator<Item = &Base> {
    backups.iter().filter_map(|one| one.base.as_ref())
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

async fn in_time<T, E: Into<anyhow::Error>>(
    reply: impl Future<Output = Result<T, E>>,
) -> Result<T> {
    let reply = timeout(SERVER_TIMEOUT, reply).await;
    reply
        .context("the server does not answer")?
        .map_err(Into::into)
}

async fn call(server: &mut Connection, command: ArchiveCommand) -> Result<Value> {
    let args = AdminCommand::Bulk(BulkCommand::Archive(command)).to_args();
    Ok(server.call(&args, SERVER_TIMEOUT).await?)
}

/// Reads the next batch, or the first one after a position. The inner error is the reason why the server's log does
/// not continue there.
async fn read(server: &mut Connection, after: Option<&Position>) -> Result<Result<Read, String>> {
    let (mut after, mut frames) = (after.map(serde_json::to_vec).transpose()?, Vec::new());
    loop {
        let reply = call(server, ArchiveCommand::Read(after.take())).await?;
        if let Some(reason) = reply.as_str() {
            return Ok(Err(reason.to_owned()));
        }
        let elements = reply.as_elements().unwrap_or_default();
        let fields: Vec<&[u8]> = elements.iter().filter_map(Value::as_bytes).collect();
        let [batch, functions, piece] = fields[..] else {
            bail!("the reply to TANDEM ARCHIVE READ has an unknown form");
        };
        frames.extend_from_slice(piece);
        if let Some(batch) = serde_json::from_slice(batch)? {
            return Ok(Ok(Read(batch, functions.to_vec(), frames)));
        }
    }
}
