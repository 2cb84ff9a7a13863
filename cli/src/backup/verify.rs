//! `tandem backup --verify`: restores into a scratch directory with the code that a server runs, and compares the
//! result with digests that the source has computed from its own data.
//!
//! ```text
//! earlier backups, and the log from them on    read, and checked against their checksums
//! the newest backup                            restored, and compared with the digests that it contains
//! that backup and the log                      restored, and compared with digests that the server takes now
//! ```

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::{TryStreamExt as _, future};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_link::backup::{Compared, Digest, Position};
use tandem_operator_core::instance_client::{Endpoint, full_status};
use tandem_operator_core::view::{self, Progress};
use tokio::time::{Instant, sleep};

use super::archive::{Archive, Manifest};
use super::chunks::{Chunk, Log};
use super::convert::try_out;
use super::sharded;
use super::store::Damaged;
use super::time::time_at;
use super::transfer::digest;
use super::transfer::head;
use super::until::{Plan, plan_exactly};
use super::upkeep::bases;
use crate::cluster::{Cluster, Goal, Visit};

/// Longest wait for the archive to reach the server's writes.
const ARCHIVE_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const ATTEMPTS_MAX: u32 = 3;
const OFFLINE: &str = "or add --offline to verify without the server";

type Digests = BTreeMap<u32, Digest>;

/// The server whose backups are verified.
struct Source<'e> {
    endpoint: &'e Endpoint,
    data_set: String,
    is_archived: bool,
}

pub(super) async fn run(
    archive: &Archive,
    endpoint: Option<&Endpoint>,
    last: Option<NonZeroUsize>,
) -> Result<()> {
    let mut attempts = 0;
    loop {
        let listing = archive.list(&[]).await?;
        // With `--last`, a manifest that the store refuses matters only if it is among the last.
        if last.is_none() || listing.complete.is_empty() {
            listing.ensure_complete().context("not verified")?;
        }
        let mut backups = listing.complete.clone();
        let ids: Vec<String> = backups.iter().map(|one| one.id.clone()).collect();
        let newest = backups
            .last()
            .context("the store has no complete backup; take one first")?;
        let source = match endpoint {
            Some(endpoint) => match Source::ask(endpoint).await {
                Err(error) if needs_server(archive, &backups).await? => {
                    bail!("{error:#}; check --server, {OFFLINE}")
                }
                Err(error) => {
                    view::complain(&format!(
                        "warning: it is unknown whose backups these are: {error:#}\n"
                    ));
                    None
                }
                Ok(source) => Some(source),
            },
            None => None,
        };
        let data_set = source
            .as_ref()
            .map_or(&newest.data_set, |it| &it.data_set)
            .clone();
        backups.retain(|one| one.data_set == data_set);
        backups.drain(..last.map_or(0, |count| backups.len().saturating_sub(count.get())));
        if last.is_some_and(|count| backups.len() < count.get()) {
            listing.ensure_complete().context("not verified")?;
        }
        let oldest = backups.first();
        let oldest = oldest.with_context(|| {
            format!("the store has no backup of this server; take one, {OFFLINE}")
        })?;
        if let Some(id) = listing
            .unreadable
            .iter()
            .find(|id| last.is_none() || !is_older(id, &oldest.id))
        {
            bail!("not verified: backup {id} cannot be read; see the warning above");
        }
        let Err(error) = verify(archive, &backups, source.as_ref()).await else {
            view::put("verified\n");
            return Ok(());
        };
        // Otherwise, the retention has deleted objects meanwhile, or the log needed a new backup.
        let now = archive.list(&[]).await?.complete;
        attempts += 1;
        if attempts == ATTEMPTS_MAX || now.iter().map(|one| &one.id).eq(&ids) {
            return Err(match error.downcast() {
                Ok(Damaged { path, state, .. }) => anyhow::anyhow!(
                    "not verified: `{path}` is {state}; put it back, or take a new backup and delete those that need it"
                ),
                Err(error) => error.context("not verified"),
            });
        }
    }
}

/// Whether the choice of the backups, or their comparison, depends on the server.
async fn needs_server(archive: &Archive, backups: &[Manifest]) -> Result<bool> {
    let data_set = &backups[0].data_set;
    Ok(backups.iter().any(|one| one.data_set != *data_set)
        || Log::new(&archive.store, data_set).first(0).await?.is_some())
}

impl<'e> Source<'e> {
    async fn ask(endpoint: &'e Endpoint) -> Result<Self> {
        let mut server = endpoint.connect(PASSWORD_VARIABLE).await?;
        let cluster = Cluster::of(&mut server, endpoint, PASSWORD_VARIABLE).await?;
        let status = full_status(&mut server).await?;
        Ok(Self {
            endpoint,
            data_set: cluster.map_or(status.cluster_id, |it| sharded::data_set(&it.map)),
            is_archived: status.archive.is_some(),
        })
    }

    /// Returns the digests of all databases, and the records whose result they describe, once those are archived.
    async fn digests(&self, archive: &Archive) -> Result<(Digests, Position)> {
        let mut server = self.endpoint.connect(PASSWORD_VARIABLE).await?;
        let mut cluster = Cluster::of(&mut server, self.endpoint, PASSWORD_VARIABLE).await?;
        let head = match &mut cluster {
            Some(cluster) => sharded::head(cluster).await?,
            None => head(&mut server).await?,
        };
        let mut position = head.context("the server refuses TANDEM ARCHIVE")?.position;
        position
            .databases
            .retain(|_, held| held.rows().next().is_some());
        let (progress, mut all) = (
            Progress::new("reading the server", position.databases.len() as u64),
            Digests::new(),
        );
        for (number, held) in &mut position.databases {
            let report = |share| progress.set(all.len() as f64 + share);
            let at_shard =
                async |mut visit: Visit| digest(&mut visit.server, *number, report).await;
            let taken = match &mut cluster {
                Some(cluster) => cluster.attempt(Goal::Partition(*number), at_shard).await,
                None => digest(&mut server, *number, report).await,
            };
            let taken = taken
                .with_context(|| format!("the server gives no digest; upgrade it, {OFFLINE}"))?;
            held.clone_from(&taken.held);
            all.insert(*number, taken);
        }
        let begun = Instant::now();
        loop {
            let last = Log::new(&archive.store, &self.data_set)
                .last_intact(u64::MAX)
                .await?;
            if last.is_some_and(|last| last.header.to.reaches(&position)) {
                return Ok((all, position));
            }
            ensure!(
                begun.elapsed() < ARCHIVE_TIMEOUT,
                "the archived log lacks writes of the server; check `tandem archive`, {OFFLINE}"
            );
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Verifies some backups of one data set, oldest first, and the log that continues them.
async fn verify(
    archive: &Archive,
    backups: &[Manifest],
    source: Option<&Source<'_>>,
) -> Result<()> {
    let (newest, earlier) = backups.split_last().context("no backup")?;
    let progress = Progress::new("reading earlier backups", earlier.len() as u64);
    for (at, one) in earlier.iter().enumerate() {
        let backup = archive.load(&one.id).await?;
        let count = backup.parts().count() as f64;
        for (done, part) in backup.parts().enumerate() {
            archive.get(&backup, part).await?;
            progress.set(at as f64 + done as f64 / count);
        }
        view::put(&format!("backup {}: intact\n", one.id));
    }
    let (plan, mut digests) = (Plan::of(archive, &newest.id, None).await?, Digests::new());
    for (number, part) in &plan.backup.digests {
        digests.insert(
            *number,
            serde_json::from_slice(&archive.get(&plan.backup, part).await?)?,
        );
    }
    let has_digests = plan.databases.keys().eq(digests.keys());
    let compared = restore(archive, plan, &digests).await?;
    ensure!(
        has_digests,
        "backup {} was restored, but has no digest to compare with; upgrade the server, and take a new one",
        newest.id
    );
    view::put(&format!(
        "backup {}: restored, {}\n",
        newest.id,
        describe(compared)?
    ));
    verify_log(archive, backups, source.filter(|source| source.is_archived)).await
}

async fn verify_log(
    archive: &Archive,
    backups: &[Manifest],
    source: Option<&Source<'_>>,
) -> Result<()> {
    let log = Log::new(&archive.store, &backups[0].data_set);
    let Some(last) = log.last(u64::MAX).await? else {
        ensure!(
            source.is_none(),
            "the server is archived, but the store has no log; check `tandem archive`, {OFFLINE}"
        );
        view::put("log: the store has none\n");
        return Ok(());
    };
    let last = log.get(last).await?.0;
    let mut continued = backups.to_vec();
    continued.retain(|one| {
        let is_reached = |ended_ms| source.is_some() || ended_ms <= last.header.complete_ms;
        one.base
            .as_ref()
            .is_some_and(|base| last.header.continues(base) && is_reached(base.ended_ms))
    });
    // The log before a swap or a gap still continues its own backups.
    let begun_ms = |all: &[Manifest]| bases(all).next().map_or(u64::MAX, |base| base.begun_ms);
    let earlier = log
        .names(begun_ms(backups))
        .try_take_while(|name| future::ok(name.read_ms < begun_ms(&continued)));
    log.fetch(earlier).try_for_each(|_| future::ok(())).await?;
    let Some(oldest) = continued.first() else {
        ensure!(
            source.is_none(),
            "the archived log continues none of these backups; check `tandem archive`"
        );
        view::put("log: it continues none of these backups\n");
        return Ok(());
    };
    read_log(&log, oldest, &last).await?;
    let (digests, goal) = match source {
        Some(source) => source.digests(archive).await?,
        None => (Digests::new(), last.header.to),
    };
    let log = Log::new(&archive.store, &oldest.data_set);
    let mut plan = plan_exactly(archive, &log, &continued, &goal).await?;
    // A database that was first used after the digests.
    plan.databases
        .retain(|number, _| goal.databases.contains_key(number));
    ensure!(
        digests
            .keys()
            .all(|number| plan.databases.contains_key(number)),
        "the log lacks a database of the server"
    );
    let compared = restore(archive, plan, &digests).await?;
    view::put(&match source {
        Some(_) => format!("log: replayed, {}\n", describe(compared)?),
        None => "log: replayed, but not compared with a server\n".to_owned(),
    });
    Ok(())
}

/// Reads the chunks from a backup up to `last`, and their functions. Fails at a gap.
async fn read_log(log: &Log<'_>, backup: &Manifest, last: &Chunk) -> Result<()> {
    let gap = |ms| {
        format!(
            "the archived log has a gap after {}; put the missing objects back, or take a new backup and use \
             --last 1",
            time_at(ms)
        )
    };
    let base = backup.base.as_ref().context("no base")?;
    let start = log
        .start_of(base)
        .await?
        .with_context(|| gap(base.begun_ms))?;
    let (start_ms, mut functions) = (start.name.read_ms, backup.functions.clone());
    let progress = Progress::new(
        "reading the log",
        last.name.read_ms.saturating_sub(start_ms),
    );
    let (mut reached, mut reached_ms) = (base.position.clone(), base.begun_ms);
    let mut all = pin!(log.fetch(log.names(start_ms)));
    while let Some((Chunk { name, header }, _)) = all.try_next().await?
        && name <= last.name
    {
        progress.set((name.read_ms - start_ms) as f64);
        if reached.reaches(&header.from) {
            reached.join(&header.to);
            reached_ms = header.complete_ms;
        }
        if name.read_ms >= base.ended_ms && header.functions != functions {
            functions = header.functions;
            if let Some(checksum) = &functions {
                log.get_functions(checksum).await?;
            }
        }
    }
    ensure!(reached.reaches(&last.header.to), gap(reached_ms));
    let (from, to) = (
        time_at(base.ended_ms),
        time_at(reached_ms.max(base.ended_ms)),
    );
    view::put(&format!("log: intact from {from} to {to}\n"));
    Ok(())
}

/// Restores one database after the other, and compares each that has a digest.
async fn restore(archive: &Archive, plan: Plan, digests: &Digests) -> Result<Compared> {
    let progress = Progress::new("restoring", plan.size());
    let mut sum = Compared::default();
    for (number, rest) in plan.databases {
        let trial = try_out(archive, (&plan.backup, rest), number, &progress).await?;
        let compared = trial
            .compare(digests.get(&number))
            .with_context(|| format!("database {number}"))?;
        sum.equal += compared.equal;
        sum.left_out += compared.left_out;
    }
    Ok(sum)
}

fn describe(Compared { equal, left_out }: Compared) -> Result<String> {
    ensure!(
        equal > 0 || left_out == 0,
        "the restore has worked, but all keys were changing, so none could be compared"
    );
    let rest =
        (left_out > 0).then(|| format!(", and {left_out} that were changing were not compared"));
    Ok(format!(
        "{equal} keys are equal to the source's{}",
        rest.unwrap_or_default()
    ))
}

/// Whether the ids alone show that one backup began before another. Within one second, their order is random.
fn is_older(id: &str, other: &str) -> bool {
    id.split('-').next() < other.split('-').next()
}

#[cfg(test)]
mod tests {
    use super::is_older;

    #[test]
    fn a_backup_of_the_same_second_may_be_the_last() {
        assert!(!is_older("20270102T030704Z-0", "20270102T030704Z-f"));
        assert!(is_older("20270102T030703Z-f", "20270102T030704Z-0"));
    }
}
