//! Restores a backup with ordinary commands, into a target that divides the keys differently.
//!
//! Keys appear one by one, so each partition has a *mark* until all are there. Only a shard with marks may be
//! overwritten, and only with the same data. Each mark counts the steps, which shows if a failover has undone one.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::ops::RangeInclusive;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_execute::{Dialect, RdbWriter};
use tandem_link::backup::SavedUsers;
use tandem_node::import::file::Snapshot;
use tandem_operator_core::instance_client::Endpoint;
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::tools::restore::Selection;
use tandem_operator_core::view::{self, Progress};
use tandem_proto::shards::{partition_of, slots_of, tag_for};
use tandem_proto::value::Value;

use super::archive::Archive;
use super::convert::{try_out, write_file};
use super::transfer::load_functions;
use super::until::Plan;
use super::users::{self, Missing};
use crate::cluster::{Cluster, Goal, Visit};
use crate::eviction::Caches;
use crate::exchange::{Request, errors};
use crate::import::existing;
use crate::import::send::send;
use crate::keyspace::remote::Remote;
use crate::libraries::Libraries;

/// The slots of a partition, or all slots of an unsharded server.
type Slots = RangeInclusive<u16>;

/// The part of a server or a cluster that a restore fills.
pub(super) struct Target<'t> {
    pub(super) endpoint: &'t Endpoint,
    pub(super) cluster: Option<Cluster>,
    pub(super) selection: &'t Selection,
    /// Whether keys without a mark are the result of an earlier run.
    pub(super) if_missing: bool,
}

impl Target<'_> {
    fn database(&self) -> u32 {
        self.selection.into.unwrap_or(0)
    }

    async fn connect(&self) -> Result<Remote> {
        let server = self.endpoint.connect(PASSWORD_VARIABLE).await?;
        let mut remote = Remote::over(server, self.endpoint, self.cluster.clone())?;
        remote
            .ask(&["SELECT", &self.database().to_string()])
            .await?;
        Ok(remote)
    }

    async fn restore_users(&self, saved: &SavedUsers) -> Result<()> {
        if let Some(mut cluster) = self.cluster.clone() {
            return users::restore_to_cluster(&mut cluster, saved, Missing::Create).await;
        }
        let mut server = self.endpoint.connect(PASSWORD_VARIABLE).await?;
        users::restore(&mut server, saved, Missing::Create).await
    }

    async fn restore_functions(&self, saved: &Libraries) -> Result<()> {
        let Some(mut cluster) = self.cluster.clone() else {
            let mut server = self.endpoint.connect(PASSWORD_VARIABLE).await?;
            return load_functions(&mut server, saved, self.if_missing).await;
        };
        for shard in cluster.scope().collect::<Vec<_>>() {
            let work = async |mut visit: Visit| {
                load_functions(&mut visit.server, saved, self.if_missing).await
            };
            cluster.attempt(Goal::Shard(shard), work).await?;
        }
        Ok(())
    }

    /// Returns the partitions of each shard.
    fn shards(&self) -> Vec<Vec<Slots>> {
        let Some(cluster) = &self.cluster else {
            return vec![vec![slots_of(0, 1)]];
        };
        let slots = |partition| slots_of(partition, cluster.partition_count());
        let all = cluster.scope();
        all.map(|shard| cluster.map.owned_by(shard).map(slots).collect())
            .collect()
    }

    /// Returns the partitions that are empty, or that an earlier restore of the same `source` has begun.
    async fn unfinished(&self, remote: &mut Remote, source: &str) -> Result<Vec<Slots>> {
        let mut unfinished = Vec::new();
        for parts in self.shards().into_iter().filter(|it| !it.is_empty()) {
            let marks = on_marks(remote, &parts, "HGET", &["source"]).await?;
            let sources = || marks.iter().filter_map(Value::as_str);
            if let Some(other) = sources().find(|it| *it != source) {
                bail!(
                    "the target has a part of {other}; complete that restore, or empty it with FLUSHALL"
                );
            }
            let mut request = Request::default();
            request.push_for(Some(*parts[0].start()), &[b"DBSIZE"]);
            if sources().next().is_some() || remote.send(&request).await?[0].as_integer() == Some(0)
            {
                unfinished.extend(parts);
            } else {
                ensure!(
                    self.if_missing,
                    "the target has keys; restore into a new server or resource"
                );
                view::put("skipped a shard or server that has keys\n");
            }
        }
        Ok(unfinished)
    }

    /// Names the data that the restore gives, whichever backup a replay of the log begins with.
    fn source(&self, plan: &Plan) -> String {
        let data = match self.selection.until {
            Some(time) => format!("data set {} until {time}", plan.backup.data_set),
            None => format!("backup {}", plan.backup.id),
        };
        match self.selection.database {
            Some(number) => format!("database {number} of {data}"),
            None => data,
        }
    }
}

/// Runs a command on the mark of each partition.
async fn on_marks(
    remote: &mut Remote,
    parts: &[Slots],
    command: &str,
    rest: &[&str],
) -> Result<Vec<Value>> {
    let mut request = Request::default();
    for part in parts {
        let mark = format!("tandem:restoring:{{{}}}", tag_for(*part.start()));
        let words = [command, &mark].into_iter().chain(rest.iter().copied());
        request.push(&words.map(str::as_bytes).collect::<Vec<_>>());
    }
    let replies = remote.send(&request).await?;
    if let Some(text) = errors(&replies).next() {
        bail!("the server answered `{text}`");
    }
    Ok(replies)
}

/// Counts a step, and fails if the target may have lost an earlier write.
async fn count(remote: &mut Remote, parts: &[Slots], steps: &mut i64) -> Result<()> {
    *steps += 1;
    let counts = on_marks(remote, parts, "HINCRBY", &["steps", "1"]).await?;
    ensure!(
        remote.doubts() == 0 && counts.iter().all(|it| it.as_integer() == Some(*steps)),
        "the target has lost writes of the restore, as in a failover; repeat the command"
    );
    Ok(())
}

pub(super) async fn restore(target: &Target<'_>, archive: &Archive, mut plan: Plan) -> Result<()> {
    let (saved, source) = (plan.backup.partitions.len() as u32, target.source(&plan));
    if saved > 0 {
        ensure!(
            target.selection.database.is_none(),
            "the backup is that of a cluster; leave out --database"
        );
    } else if let [one, other, ..] = plan.databases.keys().collect::<Vec<_>>()[..] {
        bail!(
            "the backup has the databases {one} and {other}, and a cluster has only one; choose it with --database"
        );
    }
    let mut remote = target.connect().await?;
    let (parts, mut steps) = (target.unfinished(&mut remote, &source).await?, 0);
    if parts.is_empty() {
        return Ok(());
    }
    let slots: BTreeSet<u16> = parts.iter().cloned().flatten().collect();
    if saved > 0 {
        let needed: BTreeSet<u32> = slots.iter().map(|it| partition_of(*it, saved)).collect();
        plan.databases.retain(|number, _| needed.contains(number));
    }
    on_marks(
        &mut remote,
        &parts,
        "HSET",
        &["source", &source, "steps", "0"],
    )
    .await?;
    count(&mut remote, &parts, &mut steps).await?;
    let caches = Caches::before_import(&remote).await?;
    let progress = Progress::new("restoring", plan.size());
    for (number, rest) in plan.databases {
        let trial = try_out(archive, (&plan.backup, rest), number, &progress).await?;
        let mut file =
            tempfile::tempfile().context("failed to create a temporary file; set TMPDIR")?;
        let fill = async |file: &mut RdbWriter<'_>, _: &dyn Fn() -> io::Result<()>| {
            trial.write_keys(target.database(), unix_ms(), file)
        };
        write_file(Dialect::Latest, |part| file.write_all(part), fill).await?;
        drop(trial);
        let snapshot = Snapshot::check(file)?.context("the temporary file is invalid")?;
        let mut present = Arc::default();
        // With --if-missing, the operator keeps the clients away.
        if !target.if_missing {
            let remedy = "restore into a new server or resource";
            let wanted = |slot| slots.contains(&slot);
            let checked = existing::check(
                std::slice::from_ref(&snapshot),
                target.endpoint,
                wanted,
                remedy,
            );
            present = Arc::new(Box::pin(checked).await?);
        }
        // The steps above can take longer than a connection may be idle.
        let (slots, mut remote) = (slots.clone(), target.connect().await?);
        let sent = send(snapshot, &mut remote, present, move |slot| {
            slots.contains(&slot)
        })
        .await;
        sent.context("the restore is incomplete; repeat the command")?;
        count(&mut remote, &parts, &mut steps).await?;
        view::put(&format!(
            "{} {number}: restored\n",
            if saved > 0 { "partition" } else { "database" }
        ));
    }
    Box::pin(target.restore_users(&plan.users)).await?;
    if !plan.functions.is_empty() {
        Box::pin(target.restore_functions(&plan.functions)).await?;
        view::put("functions: restored\n");
    }
    let mut remote = target.connect().await?;
    caches.ensure_no_evictions().await?;
    count(&mut remote, &parts, &mut steps).await?;
    on_marks(&mut remote, &parts, "DEL", &[]).await.map(drop)
}
