//! `tandem archive`. It writes the log to the store, while [`Upkeep`] looks after what is there. All state is in the
//! store, so the process may be killed or run twice.

use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_link::backup::{Batch, Position, Progress};
use tandem_operator_core::instance_client::{Connection, Endpoint, full_status};
use tandem_operator_core::system::signals::shutdown_signal;
use tandem_proto::admin::{AdminCommand, ArchiveCommand, BulkCommand};
use tandem_proto::status::ArchiveStatus;
use tandem_proto::value::Value;
use tokio::time::{Instant, sleep, timeout};

use super::archive::{Archive, Manifest};
use super::chunks::{Header, Log};
use super::create::{SaveOptions, head};
use super::transfer::keep_alive;
use super::upkeep::{Upkeep, bases};
use crate::cluster::shard_status;
use crate::telemetry;

/// Pause after a read that has reached the end of the log.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Longest time between two chunks while there are writes. Without any, it doubles with each chunk.
const CHUNK_INTERVAL: Duration = Duration::from_secs(2);
/// The end of that doubling. Servers and the operator count an archive as behind after a minute.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// Size at which a chunk ends early.
const CHUNK_BYTES: usize = 8 << 20;
/// Time after which a silent server is given up, because its address may lead to a new primary by then.
const SERVER_TIMEOUT: Duration = Duration::from_secs(5);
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
        refusal = archiver.repeat() => return Err(refusal),
    }
    Ok(())
}

#[derive(Debug, thiserror::Error)]
#[error("the log of a sharded cluster cannot be archived; run `tandem backup` regularly instead")]
struct Sharded;

struct Archiver<'a> {
    endpoint: &'a Endpoint,
    archive: &'a Archive,
    upkeep: Upkeep<'a>,
    /// The data set and the header of the last chunk that this process has written.
    last: RefCell<Option<(String, Header)>>,
}

/// A batch of the server, with its functions and its frames.
struct Read(Batch, Vec<u8>, Vec<u8>);

impl Archiver<'_> {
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
        let mut server = self.endpoint.connect(PASSWORD_VARIABLE).await?;
        ensure!(in_time(shard_status(&mut server)).await?.is_none(), Sharded);
        let status = in_time(full_status(&mut server)).await?;
        ensure!(
            status.incarnation.is_some(),
            "this instance is not a master; use its primary"
        );
        let data_set = status.cluster_id;
        let last = keep_alive(&mut server, self.last_chunk(&data_set)).await?;
        let backups = keep_alive(&mut server, self.upkeep.backups(&data_set)).await?;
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
            self.upkeep.earliest_ms.set(0);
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
            self.upkeep.earliest_ms.set(0);
        }
        let incarnation = status
            .incarnation
            .and_then(|hex| u64::from_str_radix(&hex, 16).ok());
        tracing::info!(server = %self.endpoint.server, data_set, "archiving");
        let header = Header {
            since,
            from: first.0.from.clone(),
            to: first.0.from.clone(),
            read_ms: previous_ms,
            complete_ms,
            functions: None,
            writer: incarnation.map(|incarnation| (status.server_id, status.epoch, incarnation)),
            diverged_ms,
            broken_ms: self.upkeep.broken_ms.get(),
        };
        let id = keep_alive(
            &mut server,
            Log::new(&self.archive.store, &data_set).id(None),
        )
        .await?;
        tokio::select! {
            biased;
            failed = self.write(&mut server, &data_set, &id, header.clone(), first) => failed,
            never = self.upkeep.run(&data_set, &id, &header) => match never {},
        }
    }

    async fn last_chunk(&self, data_set: &str) -> Result<Option<Header>> {
        let known = self.last.borrow().clone();
        if let Some((_, header)) = known.filter(|(known, _)| known == data_set) {
            return Ok(Some(header));
        }
        self.upkeep.earliest_ms.set(0);
        self.upkeep.broken_ms.set(0);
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
        server: &mut Connection,
        data_set: &str,
        id: &str,
        mut header: Header,
        mut next: Read,
    ) -> Result<Infallible> {
        let log = Log::new(&self.archive.store, data_set);
        let (mut frames, mut functions) = (Vec::new(), Vec::new());
        // The time of the last chunk, unless the next is due at once, and the start of the period in its report.
        let (mut stored_at, mut reported_ms, mut idle) = (None::<Instant>, 0, CHUNK_INTERVAL);
        loop {
            let Read(batch, dump, more) = next;
            frames.extend(more);
            header.to = batch.to;
            header.complete_ms = header.complete_ms.max(batch.complete_ms);
            // After a loss, the functions may be missing too.
            if dump != functions || self.upkeep.broken_ms.get() != header.broken_ms {
                header.functions = None;
                if !dump.is_empty() {
                    header.functions = Some(keep_alive(server, log.put_functions(&dump)).await?);
                }
                (functions, stored_at, idle) = (dump, None, CHUNK_INTERVAL / 2);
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
            let has_news = self.upkeep.earliest_ms.get() != reported_ms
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
                keep_alive(server, stored).await?;
                reported_ms = self.report(server, id, &header).await?;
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
        let previous_ms = header.read_ms;
        header.read_ms = read_ms.max(previous_ms + 1);
        header.broken_ms = self.upkeep.broken_ms.get();
        Log::new(&self.archive.store, data_set)
            .put(previous_ms, header, &frames)
            .await?;
        self.last
            .replace(Some((data_set.to_owned(), header.clone())));
        header.from = header.to.clone();
        Ok(())
    }

    /// Tells the server what is stored, and returns the start of the period that can be restored.
    async fn report(&self, server: &mut Connection, id: &str, header: &Header) -> Result<u64> {
        // A backup counts once the log has reached its end.
        let earliest_ms =
            Some(self.upkeep.earliest_ms.get()).filter(|ms| *ms <= header.complete_ms);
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
        .await?;
        Ok(progress.period.earliest_ms)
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
