//! Resources whose groups elect their primaries.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use serde_json::json;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::local::{Member, Report, send};
use tandem_e2e::story::{Instance, Local, Sharded};
use tandem_proto::shards::{SLOTS, ShardStatus, tag_for};
use tandem_proto::status::quorum::ElectionMode;

use crate::support::{HEAL_TIMEOUT, TIMEOUT_FACTOR, write_manifest};

/// Three voters, with the roles that they had before the fault.
pub(super) struct Quorum {
    pub(super) primary: Member,
    pub(super) replicas: Vec<Member>,
}

impl Quorum {
    /// Waits until a group of a ready resource can elect.
    pub(super) fn of(report: &Report, slot: &str) -> Result<Self> {
        let primary = report.primary(slot)?.clone();
        let mut replicas = report.members.clone();
        replicas.retain(|it| it.slot == slot && it.name != primary.name);
        for member in replicas.iter().chain([&primary]) {
            wait_for("automatic elections", HEAL_TIMEOUT, || {
                let status = member.instance()?.status()?;
                let elects = status
                    .charter()
                    .is_some_and(|it| it.mode == ElectionMode::Automatic);
                let is_settled = status
                    .leader()
                    .is_none_or(|it| it.is_settled && it.in_sync.len() == 3);
                ensure!(elects && is_settled, "{:?}", status.quorum);
                Ok(Some(()))
            })?;
        }
        Ok(Self { primary, replicas })
    }

    pub(super) fn signal_primary(&self, signal: Signal) -> Result<()> {
        send(
            self.primary.pid.context("the primary has no process")?,
            signal,
        )
    }

    /// Sends a signal to the primary, and returns its successor.
    pub(super) fn fail(&self, signal: Signal) -> Result<Instance> {
        self.signal_primary(signal)?;
        wait_for("an elected primary", HEAL_TIMEOUT, || {
            for replica in &self.replicas {
                let instance = replica.instance()?;
                if instance.status()?.writable {
                    return Ok(Some(instance));
                }
            }
            Ok(None)
        })
    }
}

/// A resource called `dm` in quorum mode.
pub(super) struct Resource {
    pub(super) local: Local,
    pub(super) manifest: PathBuf,
    pub(super) directory: ScratchDirectory,
}

impl Resource {
    pub(super) fn start(kind: &str, spec: &str) -> Result<Self> {
        let directory = ScratchDirectory::new(None)?;
        let manifest = write_manifest(&directory, kind, &format!("{spec}, sync: {{mode: Quorum}}"));
        Ok(Self {
            local: Local::start_file(&manifest, TIMEOUT_FACTOR)?,
            manifest,
            directory,
        })
    }

    pub(super) fn single() -> Result<Self> {
        Self::start("SingleMaster", "replicas: 2, sentinel: {enabled: true}")
    }

    pub(super) fn quorum(&self, slot: &str) -> Result<Quorum> {
        Quorum::of(&self.local.wait_until_ready()?, slot)
    }
}

/// Starts two shards with one partition each, and waits until all instances know each other.
pub(super) fn two_shards() -> Result<(Sharded, [Quorum; 2])> {
    let template = json!({"singleMaster": {"replicas": 2, "sync": {"mode": "Quorum"}}});
    let spec = json!({"shards": 2, "partitions": 2, "template": template});
    let cluster = Sharded::start(spec, TIMEOUT_FACTOR)?;
    let shards = cluster.report()?.resources;
    for member in shards.iter().flat_map(|it| &it.members) {
        wait_for("a complete directory", HEAL_TIMEOUT, || {
            let json: String = member.instance()?.ask(&["TANDEM", "SHARDS", "STATUS"])?;
            let ShardStatus { nodes, .. } = serde_json::from_str(&json)?;
            ensure!(nodes.values().flatten().count() == 6, "{nodes:?}");
            Ok(Some(()))
        })?;
    }
    let quorums = [Quorum::of(&shards[0], "a")?, Quorum::of(&shards[1], "a")?];
    Ok((cluster, quorums))
}

/// Returns a key that one of [`two_shards`] serves.
pub(super) fn key_of(shard: usize) -> String {
    tag_for((shard as u32 * SLOTS / 2) as u16)
}

/// Returns a client of the `rw-port` of an instance.
pub(super) fn rw_port(instance: Instance) -> Result<Instance> {
    Ok(Instance::at(
        instance.status()?.rw.context("no rw-port")?.port,
    ))
}

/// Writes a key at one address, and waits until it can be read at another.
pub(super) fn pass(key: &str, value: &str, from: Instance, to: Instance) -> Result<()> {
    wait_for("a write", HEAL_TIMEOUT, || {
        from.ask::<()>(&["SET", key, value]).map(Some)
    })?;
    wait_for(&format!("the arrival of `{value}`"), HEAL_TIMEOUT, || {
        let found: Option<String> = to.ask(&["GET", key])?;
        Ok((found.as_deref() == Some(value)).then_some(()))
    })
}
