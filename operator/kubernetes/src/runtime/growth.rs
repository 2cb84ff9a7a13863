//! Advances `spec.growFrom`. The Job's `tandem copy --hand-over` keeps its state in the servers, so a Job that is lost or
//! repeated does no harm.
//!
//! ```text
//! Waiting ─▶ Copying ─▶ HandedOver ◀─▶ Undone
//!               └─▶ CopyFailed
//! ```
//!
//! The Job decides the stage until it is complete. From then on, only an answer of the source's primary changes it.

use std::time::Duration;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::EnvVar;
use kube::api::ListParams;
use kube::{Resource as _, ResourceExt as _};
use tandem_api::{Condition, SingleMaster};
use tandem_config::deployment::{KEPT_SETTINGS_VARIABLE, REDIRECT_VARIABLE};
use tandem_operator_core::error::chain;
use tandem_operator_core::instance_client::{Access, InstanceClient};
use tandem_proto::shards::Successor;
use tandem_proto::{Address, ShardId, Side};

use super::entrances::{Entrances, connection_of};
use super::secret;
use crate::backups::reading::list;
use crate::cache::store::Key;
use crate::error::Error;
use crate::names::{PORT_REDIS, create_params};
use crate::objects::backup::{growth, growth_name};
use crate::objects::inheritance::side_of_clients;
use crate::objects::shards::Cluster;
use crate::watch::decoded::Decoded;
use crate::watch::world::World;

/// Type of the condition that is true while the cluster has taken over.
pub(crate) const CONDITION: &str = "Grown";

/// Timeout of a command to the source. It is short, because the moves of partitions wait meanwhile.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Waiting,
    Copying,
    CopyFailed,
    HandedOver,
    Undone,
}

impl Stage {
    const ALL: [Self; 5] = [
        Self::Waiting,
        Self::Copying,
        Self::CopyFailed,
        Self::HandedOver,
        Self::Undone,
    ];

    /// Returns the reason of the condition.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Waiting => "Waiting",
            Self::Copying => "Copying",
            Self::CopyFailed => "CopyFailed",
            Self::HandedOver => "HandedOver",
            Self::Undone => "Undone",
        }
    }

    /// Whether the Job has completed, and must not run again.
    pub(super) fn is_copied(self) -> bool {
        matches!(self, Self::HandedOver | Self::Undone)
    }
}

/// The contents of the condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Growth {
    pub(crate) stage: Stage,
    pub(crate) message: String,
}

impl Growth {
    /// Returns the state in an earlier status.
    pub(crate) fn recorded(conditions: &[Condition]) -> Option<Self> {
        let found = conditions.iter().find(|it| it.kind == CONDITION)?;
        Some(Self {
            stage: Stage::ALL
                .into_iter()
                .find(|it| it.reason() == found.reason)?,
            message: found.message.clone(),
        })
    }

    pub(crate) fn at(stage: Stage, cluster: &Cluster, source: &str) -> Self {
        let job = growth_name(&cluster.shared);
        let message = match stage {
            Stage::Waiting => format!("the copy of {source} begins when all shards are ready"),
            Stage::Copying => format!(
                "{source} still serves the clients; `kubectl logs job/{job}` shows the copy"
            ),
            Stage::CopyFailed => format!(
                "the copy of {source} has failed; see `kubectl logs job/{job}`, and delete the Job to retry. If the \
                 cluster has taken over earlier, remove spec.growFrom"
            ),
            Stage::HandedOver => format!(
                "the cluster has taken over; delete the SingleMaster {source} when you no longer need its keys"
            ),
            Stage::Undone => format!(
                "{source} no longer redirects its clients here, so both can have writes that the other lacks; keep \
                 {source}, and delete the cluster when you no longer need its keys"
            ),
        };
        Self { stage, message }
    }
}

/// Reads the source from the API server. Returns `None` if it is deleted.
pub(super) async fn read_source(
    world: &World,
    cluster: &Cluster,
    name: &str,
) -> Result<Option<SingleMaster>, Error> {
    let api = world.api::<Decoded<SingleMaster>>(Some(&cluster.shared.key.namespace));
    let found = api.get_opt(name).await.map_err(Error::api("get", name))?;
    let Some(found) = found.filter(|it| it.meta().deletion_timestamp.is_none()) else {
        return Ok(None);
    };
    found
        .object
        .map(Some)
        .map_err(|_| Error::InvalidSource(name.into()))
}

/// The inputs of one round.
pub(super) struct Round<'a> {
    pub(super) world: &'a World,
    pub(super) entrances: &'a Entrances,
    pub(super) cluster: &'a Cluster,
    /// Name of the `SingleMaster`.
    pub(super) source: &'a str,
    pub(super) are_shards_ready: bool,
    /// The id in the map.
    pub(super) cluster_id: Option<String>,
    /// An address at which external clients reach the master of the first shard.
    pub(super) external: Option<Address>,
    pub(super) access: Access,
}

impl Round<'_> {
    async fn find_source(&self) -> Result<Option<SingleMaster>, Error> {
        if self.entrances.has_adopted(self.cluster, self.source) {
            return Ok(None);
        }
        Box::pin(read_source(self.world, self.cluster, self.source)).await
    }

    /// Updates `state`, also if a later step fails.
    pub(super) async fn advance(&self, state: &mut Growth) -> Result<(), Error> {
        let found = self.find_source().await?.map(Box::new);
        let side = found
            .as_ref()
            .map(|it| side_of_clients(self.source, &it.spec));
        if !state.stage.is_copied() {
            // The source may be deleted as soon as the Job has ended, so the sharing comes first.
            if let Some(source) = &found
                && state.stage != Stage::CopyFailed
            {
                self.entrances
                    .share(self.cluster, &source.metadata, side)
                    .await?;
            }
            *state = Box::pin(self.keep_job(side)).await?;
            self.warn_of_internal_addresses(state, side);
        }
        match (found, state.stage) {
            (Some(source), Stage::HandedOver | Stage::Undone) => {
                *state = Box::pin(self.verify(&source, state.stage)).await;
                let side = if state.stage == Stage::Undone {
                    None
                } else {
                    self.warn_of_internal_addresses(state, side);
                    side
                };
                self.entrances
                    .share(self.cluster, &source.metadata, side)
                    .await
            }
            // `growFrom` can be removed now, and the Services must never lead to a partial copy.
            (Some(source), Stage::CopyFailed) => {
                self.entrances
                    .share(self.cluster, &source.metadata, None)
                    .await
            }
            (None, Stage::HandedOver) => {
                state.message = format!("the cluster has taken over from {}", self.source);
                self.entrances.adopt(self.cluster, self.source).await
            }
            _ => Ok(()),
        }
    }

    /// Keeps the source's objects after `spec.growFrom` was removed.
    pub(super) async fn keep_entrances(&self) -> Result<(), Error> {
        if !self.entrances.holds_any(self.cluster, self.source)
            || self.find_source().await?.is_some()
        {
            return Ok(());
        }
        self.entrances.adopt(self.cluster, self.source).await
    }

    fn at(&self, stage: Stage) -> Growth {
        Growth::at(stage, self.cluster, self.source)
    }

    /// Adds a warning if the source may have clients that cannot reach the shards.
    fn warn_of_internal_addresses(&self, state: &mut Growth, side: Option<Side>) {
        if side.is_some_and(|it| self.cluster.announced_side(it) != it) {
            state.message = format!(
                "{}. {}-rw is exposed, but clients outside of Kubernetes cannot reach the shards without \
                 externalAccess in the template",
                state.message, self.source
            );
        }
    }

    /// Returns the state of the Job. `side` is that of the source's clients, if the source exists.
    async fn keep_job(&self, side: Option<Side>) -> Result<Growth, Error> {
        let desired = &self.cluster.shared;
        let only = ListParams::default().fields(&format!("metadata.name={}", growth_name(desired)));
        let Some(job) = list::<Job>(self.world, &desired.key, &only).await?.pop() else {
            return Box::pin(self.begin(side)).await;
        };
        let conditions = job.status.and_then(|it| it.conditions).unwrap_or_default();
        let holds = |kind: &str| {
            conditions
                .iter()
                .any(|it| it.type_ == kind && it.status == "True")
        };
        Ok(self.at(if holds("Complete") {
            Stage::HandedOver
        } else if holds("Failed") {
            Stage::CopyFailed
        } else {
            Stage::Copying
        }))
    }

    /// Creates the Job once the cluster can serve the clients of the source.
    async fn begin(&self, side: Option<Side>) -> Result<Growth, Error> {
        let desired = &self.cluster.shared;
        let source = self.source;
        let mut state = self.at(Stage::Waiting);
        let stated: Vec<&str> = desired.valid.config.keys().map(String::as_str).collect();
        // Unlike options, variables do not fail with the image of an earlier release.
        let mut variables = vec![(KEPT_SETTINGS_VARIABLE, stated.join(","))];
        let announced = side.map(|it| self.cluster.announced_side(it));
        match (announced, &self.external) {
            (Some(Side::Internal), _) => {}
            (Some(Side::External), Some(address)) => {
                variables.push((REDIRECT_VARIABLE, address.to_string()));
            }
            (Some(Side::External), None) => {
                state.message = format!(
                    "{source}-rw is exposed, so the copy begins when all shards have external addresses"
                );
                return Ok(state);
            }
            (None, _) => {
                state.stage = Stage::CopyFailed;
                state.message = format!(
                    "there is no SingleMaster {source}. If the cluster has taken over earlier, remove spec.growFrom"
                );
                return Ok(state);
            }
        }
        if self.are_shards_ready
            && !desired.valid.pause
            && let Some(job) = self.job(variables)
        {
            let api = self.world.api::<Job>(Some(&desired.key.namespace));
            let created = api.create(&create_params(), &job).await;
            created.map_err(Error::api("create", &job.name_any()))?;
        }
        Ok(state)
    }

    fn job(&self, variables: Vec<(&str, String)>) -> Option<Job> {
        let first = self.cluster.wanted.shard_name(ShardId::FIRST);
        let mut job = growth(&self.cluster.shared, &first, self.source)?;
        let pod = job.spec.as_mut()?.template.spec.as_mut()?;
        let all = pod.containers.first_mut()?.env.as_mut()?;
        all.extend(variables.into_iter().map(|(name, value)| EnvVar {
            name: name.into(),
            value: Some(value),
            value_from: None,
        }));
        Some(job)
    }

    /// Returns the state that the source reports, or else the `last` stage with the reason.
    async fn verify(&self, source: &SingleMaster, last: Stage) -> Growth {
        let Some(id) = &self.cluster_id else {
            return self.at(last);
        };
        match self.ask(source).await {
            Ok(Some(it)) if it.cluster == *id && it.address.is_some() => self.at(Stage::HandedOver),
            Ok(_) => self.at(Stage::Undone),
            Err(problem) => {
                let mut state = self.at(last);
                state.message = format!(
                    "{}. {} cannot confirm this now: {problem}",
                    state.message, self.source
                );
                state
            }
        }
    }

    /// Asks the primary of the source for its successor. The error is a part of a message.
    async fn ask(&self, source: &SingleMaster) -> Result<Option<Successor>, String> {
        let address = self.primary(source).ok_or("it has no primary")?;
        let namespace = &self.cluster.shared.key.namespace;
        let found = secret::read(self.world, namespace, &connection_of(self.source)).await;
        let found = found.map_err(|error| chain(&error))?;
        let mut access = self.access.clone();
        if source.spec.tls.as_ref().is_none_or(|it| it.allow_plaintext) {
            access.identity = None;
        }
        access.passwords = found
            .iter()
            .filter_map(|it| secret::text(it, "password"))
            .collect();
        let client = InstanceClient::connect_with_any(&address, &access, COMMAND_TIMEOUT).await;
        let mut client = client.map_err(|error| chain(&error))?;
        client.successor().await.map_err(|error| chain(&error))
    }

    fn primary(&self, source: &SingleMaster) -> Option<Address> {
        let key = Key::new(&self.cluster.shared.key.namespace, self.source);
        let name = source.status.as_ref()?.groups.first()?.primary.as_ref()?;
        let pod = self.world.pods.get(&key, name)?;
        Some(Address {
            host: pod.status.as_ref()?.pod_ip.clone()?,
            port: PORT_REDIS,
        })
    }
}
