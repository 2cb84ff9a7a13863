//! The resource of one seed, with its features.

use std::fmt;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use fastrand::Rng;
use serde_json::{Value, json};
use tandem_e2e::client::wait_for;
use tandem_e2e::history::tag_of;
use tandem_e2e::process::{Mount, ScratchDirectory};
use tandem_e2e::story::Instance;
use tandem_e2e::story::local::{Local, Report, Service};
use tandem_e2e::story::sharded::Sharded;

use super::disk::Disk;
use crate::support::TIMEOUT_FACTOR;

const PARTITIONS: u32 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Quorum,
    Async,
    Pair,
    Hub,
    Shards,
}

enum Runtime {
    Plain(Local, ScratchDirectory),
    Sharded(Sharded),
}

pub(super) struct World {
    pub(super) kind: Kind,
    /// The specification of the resource, or of each shard.
    spec: Value,
    pub(super) shards: u32,
    pub(super) disk: Disk,
    has_large_values: bool,
    /// Whether the faults begin on aged and nearly full volumes.
    pub(super) is_aged: bool,
    /// The small volumes to which instances have been moved.
    pub(super) mounts: Vec<Mount>,
    runtime: Runtime,
}

/// The resource, or one of its shards.
pub(super) struct Unit {
    pub(super) report: Report,
    pub(super) databases: Vec<u32>,
}

impl Unit {
    /// Returns `-rw`, and then the Service of each master.
    pub(super) fn entrances(&self) -> Result<Vec<Instance>> {
        let services = ["rw", "a", "b"].map(|suffix| self.report.service(suffix));
        services
            .into_iter()
            .flatten()
            .map(Service::instance)
            .collect()
    }
}

impl World {
    pub(super) fn draw(seed: u64, random: &mut Rng) -> Result<Self> {
        let kind = [
            Kind::Quorum,
            Kind::Async,
            Kind::Pair,
            Kind::Hub,
            Kind::Shards,
        ][(seed % 5) as usize];
        let mut spec = match kind {
            Kind::Quorum | Kind::Shards => json!({"replicas": 2}),
            Kind::Async => json!({"replicas": random.u8(1..=2), "sync": {"mode": "Async"}}),
            Kind::Pair => json!({"replicasPerMaster": random.u8(0..=1)}),
            Kind::Hub => json!({"members": [{"name": "a"}, {"name": "b"}]}),
        };
        let features: [&[(&str, &str)]; 4] = [
            &[("maxmemory", "16mb")],
            &[
                ("maxmemory-policy", "volatile-ttl"),
                ("maxdata", "12mb"),
                ("maxmemory-samples", "20"),
            ],
            &[("appendfsync", "everysec")],
            &[("binlog-file-size", "1mb"), ("expire-logs-nums", "2")],
        ];
        spec["config"] = json!({});
        for (key, value) in features
            .into_iter()
            .filter(|_| random.u8(..3) == 0)
            .flatten()
        {
            spec["config"][key] = json!(value);
        }
        let is_aged = seed % 4 == 2;
        if is_aged {
            spec["config"]["binlog-file-size"] = json!("1mb");
        }
        let mut world = Self::prepare(kind, spec, Disk::of(seed))?;
        (world.has_large_values, world.is_aged) = (random.bool(), is_aged);
        Ok(world)
    }

    /// Writes the manifest, and starts nothing.
    pub(super) fn prepare(kind: Kind, spec: Value, disk: Disk) -> Result<Self> {
        let runtime = if kind == Kind::Shards {
            let cluster =
                json!({"shards": 2, "partitions": PARTITIONS, "template": {"singleMaster": spec}});
            Runtime::Sharded(Sharded::prepare(cluster, TIMEOUT_FACTOR)?)
        } else {
            let directory = ScratchDirectory::new(None)?;
            Runtime::Plain(
                Local::prepare(&write_manifest(&directory, kind, &spec)?, TIMEOUT_FACTOR)?,
                directory,
            )
        };
        Ok(Self {
            kind,
            spec,
            shards: 2,
            disk,
            has_large_values: false,
            is_aged: false,
            mounts: Vec::new(),
            runtime,
        })
    }

    /// Waits until the instances have settled after the first start.
    pub(super) fn wait_until_settled(&self) -> Result<()> {
        match &self.runtime {
            Runtime::Plain(local, _) => local.wait_until_ready().map(drop),
            Runtime::Sharded(cluster) => cluster.wait_until_balanced(),
        }
    }

    pub(super) fn local(&mut self) -> &mut Local {
        match &mut self.runtime {
            Runtime::Plain(local, _) => local,
            Runtime::Sharded(cluster) => &mut cluster.local,
        }
    }

    /// Returns the number of replicas of a `SingleMaster` or a shard.
    pub(super) fn replicas(&self) -> Option<u64> {
        self.spec["replicas"].as_u64()
    }

    /// Edits the manifest.
    pub(super) fn resize(&mut self, replicas: u64, shards: u32) -> Result<()> {
        (self.spec["replicas"], self.shards) = (json!(replicas), shards);
        match &mut self.runtime {
            Runtime::Plain(_, directory) => {
                write_manifest(directory, self.kind, &self.spec).map(drop)
            }
            Runtime::Sharded(cluster) => {
                cluster.set("template", json!({"singleMaster": self.spec}))?;
                cluster.set("shards", shards)
            }
        }
    }

    pub(super) fn set_balance(&mut self, balance: &str) -> Result<()> {
        match &mut self.runtime {
            Runtime::Plain(..) => anyhow::bail!("it has no shards"),
            Runtime::Sharded(cluster) => cluster.set("balance", balance),
        }
    }

    pub(super) fn units(&self) -> Result<Vec<Unit>> {
        let unit = |report, databases| Unit { report, databases };
        Ok(match &self.runtime {
            Runtime::Plain(local, _) => vec![unit(local.report()?, vec![0])],
            Runtime::Sharded(cluster) => {
                let report = cluster.report()?;
                let shards = report.resources.into_iter().zip(report.status.shards);
                shards
                    .map(|(report, shard)| unit(report, shard.partitions))
                    .collect()
            }
        })
    }

    /// Fails unless the status says that all is well, for the present specification.
    pub(super) fn check_status(&self, units: &[Unit]) -> Result<()> {
        if let Runtime::Sharded(cluster) = &self.runtime {
            cluster.check_balanced()?;
        }
        for Unit { report, .. } in units {
            let has_all = self
                .replicas()
                .is_none_or(|it| it + 1 == report.members.len() as u64);
            anyhow::ensure!(
                has_all && report.is("Ready") && report.is("Redundant"),
                "{report:?}"
            );
        }
        Ok(())
    }

    /// Returns the start of the keys of each database.
    pub(super) fn tags(&self) -> Vec<String> {
        match self.kind {
            Kind::Shards => (0..PARTITIONS).map(|it| tag_of(it, PARTITIONS)).collect(),
            _ => vec![String::new()],
        }
    }

    pub(super) fn unit_of(&self, tag: &str) -> Result<Unit> {
        let database = self
            .tags()
            .iter()
            .position(|it| it == tag)
            .context("no such tag")? as u32;
        let mut units = self.units()?.into_iter();
        units
            .find(|it| it.databases.contains(&database))
            .context("no shard has the partition")
    }

    pub(super) fn entrances(&self, tag: &str) -> Result<Vec<Instance>> {
        self.unit_of(tag)?.entrances()
    }

    /// Writes keys that no client reads, some of them in place of earlier ones.
    pub(super) fn add_data(&self, random: &mut Rng) -> Result<()> {
        let tags = self.tags();
        for tag in &tags {
            let mut pipeline = redis::pipe();
            let mut text = |bytes| {
                std::iter::repeat_with(|| random.alphanumeric())
                    .take(bytes)
                    .collect::<String>()
            };
            for _ in 0..2_000 / tags.len() {
                pipeline.set_ex(format!("{tag}cold:{}", text(2)), text(2_000), 86_400);
                pipeline.hset(format!("{tag}large"), text(3), text(50));
            }
            if self.has_large_values {
                pipeline.set(
                    format!("{tag}long"),
                    text(64).repeat((4 << 14) / tags.len()),
                );
            }
            let entrance = self.entrances(tag)?[0];
            wait_for("more data", self.disk.heal_limit(), || {
                Ok(Some(pipeline.exec(&mut entrance.connect()?)?))
            })?;
        }
        Ok(())
    }

    /// Saves the logs and the data, and returns a text that says where.
    pub(super) fn keep_logs(&mut self) -> String {
        let kept = tempfile::Builder::new()
            .prefix("tandem-driver-")
            .tempdir()
            .unwrap()
            .keep();
        // Files come and go during the copy.
        self.local().save_logs(&kept).ok();
        format!("see {}", kept.display())
    }
}

fn write_manifest(directory: &ScratchDirectory, kind: Kind, spec: &Value) -> Result<PathBuf> {
    let kind = match kind {
        Kind::Pair => "DoubleMaster",
        Kind::Hub => "HubCluster",
        _ => "SingleMaster",
    };
    let object = json!({"apiVersion": "tandem.dev/v1alpha1", "kind": kind, "metadata": {"name": "it"}, "spec": spec});
    let path = directory.path().join("it.yaml");
    std::fs::write(&path, object.to_string())?;
    Ok(path)
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} {}, {}, large values: {}, aged: {}",
            self.kind, self.spec, self.disk, self.has_large_values, self.is_aged
        )
    }
}

impl Drop for World {
    fn drop(&mut self) {
        self.local().kill_runtime();
        self.mounts.clear();
    }
}
