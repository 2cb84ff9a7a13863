//! Validates a `ShardedCluster`, and derives the specifications of its shards.

use std::collections::BTreeMap;

use tandem_api::instances::RestoreFrom;
use tandem_api::sharded_cluster::{Balance, PARTITIONS_MAX, shard_name};
use tandem_api::{DoubleMasterSpec, ShardedCluster, SingleMasterSpec};
use tandem_proto::ShardId;

/// A valid `ShardedCluster`.
#[derive(Debug, Clone, PartialEq)]
pub struct Sharding {
    /// Name of the resource.
    pub name: String,
    /// Its uid, which becomes the id of a new cluster.
    pub uid: String,
    /// Its generation.
    pub generation: i64,
    /// Number of shards.
    pub shards: u32,
    /// Number of partitions.
    pub partitions: u32,
    /// The measure by which the shards are kept even.
    pub balance: Balance,
    /// The specification of each shard.
    pub template: ShardSpec,
    /// The epoch of the map at which shards without data may serve their partitions empty.
    pub accept_loss_at_epoch: Option<u64>,
    /// The `SingleMaster` whose keys it takes over.
    pub grow_from: Option<String>,
}

/// The specification of a shard.
#[derive(Debug, Clone, PartialEq)]
pub enum ShardSpec {
    /// That of a `SingleMaster`.
    Single(SingleMasterSpec),
    /// That of a `DoubleMaster`.
    Double(DoubleMasterSpec),
}

impl Sharding {
    /// Validates the fields of the cluster. Each shard validates the template as its own specification.
    ///
    /// # Errors
    /// Returns the invalid field and how to correct it.
    pub fn of(cluster: &ShardedCluster) -> Result<Self, String> {
        let (spec, meta) = (&cluster.spec, &cluster.metadata);
        if !(1..=PARTITIONS_MAX).contains(&spec.partitions) {
            return Err(format!(
                "spec.partitions must be from 1 to {PARTITIONS_MAX}"
            ));
        }
        if !(1..=spec.partitions).contains(&spec.shards) {
            return Err(format!(
                "spec.shards must be from 1 to {}, the number of partitions",
                spec.partitions
            ));
        }
        let (single, double) = (&spec.template.single_master, &spec.template.double_master);
        let mut template = match (single.clone(), double.clone()) {
            (Some(_), Some(_)) => {
                return Err("spec.template: set either singleMaster or doubleMaster".into());
            }
            (None, Some(double)) if double.server_ids.is_some() => {
                return Err(
                    "spec.template: every shard needs its own server ids; remove serverIds".into(),
                );
            }
            (None, Some(double)) => ShardSpec::Double(double),
            (Some(single), None) => ShardSpec::Single(single),
            (None, None) => ShardSpec::Single(SingleMasterSpec::with_defaults()),
        };
        if template
            .restore()
            .is_some_and(|it| it.backup.is_none() && it.until.is_none())
        {
            return Err(
                "spec.template: set restoreFrom.backup or until, so that all shards restore the same data"
                    .into(),
            );
        }
        if template.restore().is_some() && spec.grow_from.is_some() {
            return Err("set either spec.growFrom or restoreFrom in the template".into());
        }
        let partitions = spec.partitions.to_string();
        for (key, value) in [("cluster-enabled", "yes"), ("databases", &partitions)] {
            if template
                .config_mut()
                .insert(key.into(), value.into())
                .is_some()
            {
                return Err(format!(
                    "spec.template: the operator sets `{key}`; remove it from config"
                ));
            }
        }
        // The newest segment of each partition cannot be purged, so the server's default would fill a small volume.
        let segment = template.config_mut().entry("binlog-file-size".into());
        segment.or_insert_with(|| "16mb".into());
        Ok(Self {
            name: meta.name.clone().unwrap_or_default(),
            uid: meta.uid.clone().unwrap_or_default(),
            generation: meta.generation.unwrap_or_default(),
            shards: spec.shards.into(),
            partitions: spec.partitions.into(),
            balance: spec.balance.unwrap_or_default(),
            accept_loss_at_epoch: spec.accept_loss_at_epoch,
            grow_from: spec.grow_from.clone(),
            template,
        })
    }

    /// Returns the name of the resource of a shard.
    pub fn shard_name(&self, number: ShardId) -> String {
        shard_name(&self.name, number.0)
    }

    /// Whether a shard is one of those that the cluster should have.
    pub(super) fn keeps(&self, shard: ShardId) -> bool {
        shard.is_among(self.shards)
    }

    /// Returns the number of partitions that a shard should have.
    pub(super) fn quota(&self, shard: ShardId) -> u32 {
        let has_extra = shard.is_among(self.partitions % self.shards);
        u32::from(self.keeps(shard)) * (self.partitions / self.shards + u32::from(has_extra))
    }
}

impl ShardSpec {
    /// Whether a shard has replicas.
    pub fn has_replicas(&self) -> bool {
        match self {
            Self::Single(spec) => spec.replicas > 0,
            Self::Double(spec) => spec.replicas_per_master > 0,
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        match self {
            Self::Single(spec) => spec.pause,
            Self::Double(spec) => spec.pause,
        }
    }

    fn restore(&self) -> Option<&RestoreFrom> {
        match self {
            Self::Single(spec) => spec.restore_from.as_ref(),
            Self::Double(spec) => spec.restore_from.as_ref(),
        }
    }

    fn config_mut(&mut self) -> &mut BTreeMap<String, String> {
        match self {
            Self::Single(spec) => &mut spec.config,
            Self::Double(spec) => &mut spec.config,
        }
    }
}
