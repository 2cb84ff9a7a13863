//! A `ShardedCluster` in `tandem local`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use tandem_api::ConditionStatus;
use tandem_api::sharded_cluster::ShardedClusterStatus;
use tandem_support::settled::Settling;

use super::instance::statuses;
use super::local::{Local, Member, Report, copy_directory};
use crate::client::wait_for;
use crate::process::ScratchDirectory;

/// Time limit for a change of the number of shards.
pub const BALANCE_TIMEOUT: Duration = Duration::from_mins(3);
const MANIFEST: &str = "sc.yaml";

/// A running cluster with the name `sc`.
#[derive(Debug)]
pub struct Sharded {
    /// Its runtime.
    pub local: Local,
    spec: Value,
    directory: ScratchDirectory,
}

/// The output of `tandem status -o json`.
#[derive(Debug, Deserialize)]
pub struct ShardedReport {
    /// The status of the cluster.
    #[serde(flatten)]
    pub status: ShardedClusterStatus,
    /// That of each shard.
    pub resources: Vec<Report>,
}

impl Sharded {
    /// Starts a cluster with this specification, and waits until it is ready.
    pub fn start(spec: Value, timeout_factor: u64) -> Result<Self> {
        Self::start_on(spec, None, timeout_factor)
    }

    /// As [`Self::start`], on a copy of the directory of a runtime that has ended, if one is given.
    pub fn start_on(spec: Value, earlier: Option<&Path>, timeout_factor: u64) -> Result<Self> {
        let mut cluster = Self::prepare(spec, timeout_factor)?;
        if let Some(earlier) = earlier {
            copy_directory(earlier, &cluster.local.data())?;
        }
        cluster.local.start_runtime(earlier.is_none())?;
        let balanced = cluster.wait_until_balanced();
        balanced.with_context(|| format!("the runtime said:\n{}", cluster.local.output()))?;
        Ok(cluster)
    }

    /// Writes the manifest, and starts nothing.
    pub fn prepare(spec: Value, timeout_factor: u64) -> Result<Self> {
        let directory = ScratchDirectory::new(None)?;
        let cluster = Self {
            local: Local::prepare(&directory.path().join(MANIFEST), timeout_factor)?,
            spec,
            directory,
        };
        cluster.write()?;
        Ok(cluster)
    }

    /// Changes a field of the specification in the manifest.
    pub fn set(&mut self, field: &str, value: impl Into<Value>) -> Result<()> {
        self.spec[field] = value.into();
        self.write()
    }

    /// Returns the path of the manifest. Its first line is the cluster, and other objects may be appended.
    pub fn manifest(&self) -> PathBuf {
        self.directory.path().join(MANIFEST)
    }

    fn write(&self) -> Result<()> {
        let object = json!({
            "apiVersion": "tandem.dev/v1alpha1",
            "kind": "ShardedCluster",
            "metadata": {"name": "sc"},
            "spec": self.spec,
        });
        let before = std::fs::read_to_string(self.manifest()).unwrap_or_default();
        let others = before.split_once('\n').unwrap_or_default().1;
        Ok(std::fs::write(
            self.manifest(),
            format!("{object}\n{others}"),
        )?)
    }

    /// Asks `tandem status -o json`.
    pub fn report(&self) -> Result<ShardedReport> {
        self.local.status()
    }

    /// Fails unless exactly the specified shards exist, are ready, and have their partitions. It reads the runtime's
    /// status file, because `tandem status` takes longer than most steps of a move.
    pub fn check_balanced(&self) -> Result<()> {
        let bytes = std::fs::read(self.local.data().join("status.json"))?;
        let status: ShardedClusterStatus = serde_json::from_slice(&bytes)?;
        let mut conditions = status.conditions.iter();
        // Shards without replicas are never redundant.
        let is_well = conditions
            .all(|it| it.status == ConditionStatus::True || it.reason == "TooFewReplicas");
        ensure!(
            is_well && self.spec["shards"] == status.shards.len(),
            "the status is {status:?}"
        );
        Ok(())
    }

    /// Waits until [`Self::check_balanced`] succeeds.
    pub fn wait_until_balanced(&self) -> Result<()> {
        wait_for("a balanced cluster", BALANCE_TIMEOUT, || {
            self.check_balanced().map(Some)
        })
    }

    /// Waits until the instances of each shard have [settled](Settling), and agree on each of its partitions.
    pub fn wait_until_equal(&self) -> Result<()> {
        wait_for("equal digests", BALANCE_TIMEOUT, || {
            let ShardedReport { status, resources } = self.report()?;
            ensure!(status.shards.len() == resources.len(), "{status:?}");
            for (shard, resource) in status.shards.iter().zip(&resources) {
                Settling::default().check(&statuses(&resource.instances()?)?)?;
                for partition in &shard.partitions {
                    let digest = |member: &Member| member.instance()?.digest(*partition);
                    let all: Result<Vec<_>> = resource.members.iter().map(digest).collect();
                    let all = all?;
                    let is_equal = all.iter().all(|one| *one == all[0]);
                    ensure!(is_equal, "partition {partition} of {}: {all:?}", shard.name);
                }
            }
            Ok(Some(()))
        })
    }
}
