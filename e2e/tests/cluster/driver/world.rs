//! The resource of one seed, as its owner and its clients see it.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tandem_api::{
    ConditionStatus, DoubleMaster, Duplication, FleetStatus, HubCluster, Object, ShardedCluster,
    SingleMaster, labels,
};
use tandem_e2e::authority::Authority;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::encryption::Tunnels;
use tandem_e2e::cluster::{Operator, Stage, pod_address, wait_until};
use tandem_e2e::driver::health::{Copies, PROBE_TIMEOUT};
use tandem_e2e::history::tag_of;
use tandem_e2e::story::Instance;

use super::evidence::Evidence;
use crate::duplication::invite;
use crate::sharded::service;

/// Name of the Secret.
pub(super) const CERTIFICATE: &str = "certificate";
pub(super) const SPREAD_DELAY_MS: u64 = 2_000;
const NAME: &str = "it";
/// The other side of a duplication, which shares the namespace and the operator.
const REMOTE: &str = "far";
/// A Service that the operator does not manage.
const CANARY: &str = "canary";
const PASSWORD: &str = "password-of-the-driver";
const PORT: u16 = 6379;
/// Number of shards, and of partitions.
const SHARDS: u32 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    SingleMaster,
    DoubleMaster,
    HubCluster,
    ShardedCluster,
    /// Between two of `SingleMaster`, which both accept writes.
    Duplication,
}

impl Kind {
    pub(super) const ALL: [Self; 5] = [
        Self::SingleMaster,
        Self::DoubleMaster,
        Self::HubCluster,
        Self::ShardedCluster,
        Self::Duplication,
    ];

    /// Whether it has several groups that accept writes to the same data.
    pub(super) fn has_sites(self) -> bool {
        matches!(
            self,
            Self::DoubleMaster | Self::HubCluster | Self::Duplication
        )
    }

    /// Returns the names of the resources that have instances.
    fn fleets(self) -> Vec<String> {
        match self {
            Self::ShardedCluster => (0..SHARDS).map(|it| format!("{NAME}-{it}")).collect(),
            Self::Duplication => vec![NAME.into(), REMOTE.into()],
            _ => vec![NAME.into()],
        }
    }
}

/// Drop ends all faults, and deletes the resource.
pub(super) struct World<'a> {
    pub(super) stage: &'a Stage,
    pub(super) operator: &'a Operator<'a>,
    pub(super) evidence: &'a Evidence<'a>,
    pub(super) authority: Authority,
    pub(super) kind: Kind,
    /// The specification of each fleet.
    pub(super) spec: Value,
    /// Number of instances of each fleet.
    instance_count: usize,
    /// Present once the clients use TLS.
    tunnels: Option<Tunnels>,
}

impl<'a> World<'a> {
    pub(super) fn draw(
        stage: &'a Stage,
        operator: &'a Operator<'a>,
        evidence: &'a Evidence<'a>,
        kind: Kind,
        random: &mut Rng,
    ) -> Result<Self> {
        let mut spec = usual_spec();
        spec["auth"] = json!({"secretName": "password"});
        spec["failover"]["spreadDelayMs"] = json!(SPREAD_DELAY_MS);
        spec["failover"]["replaceLostAfterMs"] = json!(10_000);
        let instance_count = match kind {
            Kind::DoubleMaster => 4,
            Kind::HubCluster => {
                spec["members"] = json!([{"name": "a"}, {"name": "b"}]);
                spec["hub"] = json!({"instances": 2});
                6
            }
            _ if random.u8(..3) == 0 => {
                spec["replicas"] = json!(1);
                spec["sync"] = json!({"mode": "Async"});
                2
            }
            _ => 3,
        };
        Ok(Self {
            stage,
            operator,
            evidence,
            authority: Authority::new()?,
            kind,
            spec,
            instance_count,
            tunnels: None,
        })
    }

    pub(super) fn start(&self) -> Result<()> {
        self.stage.apply_secret("password", "password", PASSWORD)?;
        self.apply()?;
        if self.kind == Kind::Duplication {
            wait_until("both sides are ready", HEAL_LIMIT, || self.ready_statuses())?;
            let remote = format!("--remote-kind SingleMaster --remote-resource {REMOTE}");
            let words = format!("{NAME} --as {NAME} --to {REMOTE} {remote}");
            invite(self.stage, self.stage, &words)?;
        }
        Ok(())
    }

    /// Applies the specification.
    pub(super) fn apply(&self) -> Result<()> {
        self.evidence.note(format_args!("  applying {}", self.spec));
        let apply = |kind: Kind, name: &str, spec: &Value| {
            let kind = format!("{kind:?}");
            let object = json!({
                "apiVersion": "tandem.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec,
            });
            self.stage.apply(&object.to_string())
        };
        match self.kind {
            Kind::ShardedCluster => {
                let template = json!({"singleMaster": self.spec});
                let spec = json!({"shards": SHARDS, "partitions": SHARDS, "template": template});
                apply(self.kind, NAME, &spec)
            }
            Kind::Duplication => {
                apply(Kind::SingleMaster, NAME, &self.spec)?;
                apply(Kind::SingleMaster, REMOTE, &self.spec)
            }
            kind => apply(kind, NAME, &self.spec),
        }
    }

    /// Issues a certificate and adds it to the specification, without applying that.
    pub(super) fn enable_tls(&mut self, allows_plaintext: bool) -> Result<()> {
        self.spec["tls"] = json!({"secretName": CERTIFICATE, "allowPlaintext": allows_plaintext});
        self.renew_certificate()
    }

    pub(super) fn renew_certificate(&self) -> Result<()> {
        self.stage
            .apply(&self.authority.secret(CERTIFICATE)?.to_string())
    }

    /// Lets all further clients use TLS.
    pub(super) fn encrypt_clients(&mut self) -> Result<()> {
        self.tunnels = Some(Tunnels::new(&self.authority, self.stage.cluster())?);
        Ok(())
    }

    /// Repairs the cluster, and waits until both operators run.
    pub(super) fn end_faults(&self) -> Result<()> {
        self.stage.heal_all()?;
        wait_until("two operators", HEAL_LIMIT, || self.operator.scale(2))?;
        self.operator.wait_until_led().map(drop)
    }

    /// Waits until Kubernetes applies changes of Services again, and records how long each of its parts took.
    ///
    /// The controller manager and kube-proxy back off while the API server is away. Until their watches resume, no
    /// Service follows a failover; see `docs/concepts/failover.md`.
    pub(super) fn wait_for_routes(&self) -> Result<()> {
        let begun = Instant::now();
        let canary = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": CANARY},
            "spec": {"selector": {(labels::RESOURCE): self.kind.fleets()[0]}, "ports": [{"port": PORT}]},
        });
        wait_until("a new Service is accepted", HEAL_LIMIT, || {
            self.stage.apply(&canary.to_string())
        })?;
        let selector = format!("kubernetes.io/service-name={CANARY}");
        wait_until("it has endpoints", HEAL_LIMIT, || {
            let slices = self.stage.list::<EndpointSlice>(&selector)?;
            ensure!(!slices.is_empty(), "it has none");
            Ok(())
        })?;
        let listed = begun.elapsed();
        let client = self.client_of(service(self.stage, CANARY)?.address())?;
        wait_until("it is routed", HEAL_LIMIT, || {
            client.status_within(PROBE_TIMEOUT)
        })?;
        self.evidence.note(format_args!(
            "  a new Service has endpoints after {listed:.1?}, and a route after {:.1?}",
            begun.elapsed()
        ));
        self.stage.delete::<Service>(CANARY, None)
    }

    /// Returns the status of each fleet. Fails while one describes an older generation.
    pub(super) fn statuses(&self) -> Result<Vec<FleetStatus>> {
        let read = |name: &String| match self.kind {
            Kind::DoubleMaster => self.status::<DoubleMaster>(name),
            Kind::HubCluster => self.status::<HubCluster>(name),
            _ => self.status::<SingleMaster>(name),
        };
        self.kind.fleets().iter().map(read).collect()
    }

    fn status<K: Object>(&self, name: &str) -> Result<FleetStatus> {
        let object: K = self.stage.get(name)?;
        let status = object.status().context("no status")?;
        self.evidence.note_status(name, status);
        let is_current = Some(status.observed_generation) == object.meta().generation;
        ensure!(is_current, "the status of {name} is outdated");
        Ok(status.clone())
    }

    /// Like [`Self::statuses`], but fails unless all resources are ready and have the specified instances.
    pub(super) fn ready_statuses(&self) -> Result<Vec<FleetStatus>> {
        let statuses = self.statuses()?;
        for status in &statuses {
            let count = status.members.len();
            ensure!(
                status.holds("Ready"),
                "{:?}, {:?}",
                status.condition("Ready"),
                status.waits_for
            );
            ensure!(count == self.instance_count, "it has {count} instances");
        }
        let mut others = Vec::new();
        if self.kind == Kind::ShardedCluster {
            let cluster: ShardedCluster = self.stage.get(NAME)?;
            others.push(cluster.status.context("no status")?.conditions);
        } else if self.kind == Kind::Duplication {
            for duplication in self.stage.list::<Duplication>("")? {
                others.push(duplication.status.context("no status")?.conditions);
            }
        }
        for conditions in others {
            let ready = conditions.iter().find(|it| it.kind == "Ready");
            ensure!(
                ready.is_some_and(|it| it.status == ConditionStatus::True),
                "{conditions:?}"
            );
        }
        Ok(statuses)
    }

    /// Returns the instances that the status lists, grouped by their data.
    pub(super) fn copies(&self) -> Result<Vec<Copies>> {
        let statuses = self.statuses()?;
        let entrances = match self.kind {
            Kind::DoubleMaster | Kind::HubCluster => self.services(&["rw", "a", "b"])?,
            _ => self.services(&["rw"])?,
        };
        if self.kind != Kind::ShardedCluster {
            return Ok(vec![Copies {
                entrances,
                instances: self.instances(&statuses)?,
                voter_count: self.instance_count,
                databases: vec![0],
                tag: String::new(),
            }]);
        }
        let cluster: ShardedCluster = self.stage.get(NAME)?;
        let shards = cluster.status.context("no status")?.shards;
        ensure!(shards.len() == statuses.len(), "the shards are {shards:?}");
        let mut all = Vec::new();
        for ((shard, status), entrance) in shards.into_iter().zip(statuses).zip(entrances) {
            let partition = *shard.partitions.first().context("no partition")?;
            all.push(Copies {
                entrances: vec![entrance],
                instances: self.instances(&[status])?,
                voter_count: self.instance_count,
                databases: shard.partitions,
                tag: tag_of(partition, SHARDS),
            });
        }
        Ok(all)
    }

    fn instances(&self, statuses: &[FleetStatus]) -> Result<Vec<Instance>> {
        let mut all = Vec::new();
        for member in statuses.iter().flat_map(|it| &it.members) {
            let host = member.pod_ip.as_ref().context("a pod has no address")?;
            all.push(self.client_of(SocketAddr::new(host.parse()?, PORT))?);
        }
        Ok(all)
    }

    /// Returns the Services of each fleet that have these suffixes.
    pub(super) fn services(&self, suffixes: &[&str]) -> Result<Vec<Instance>> {
        let mut all = Vec::new();
        for name in self.kind.fleets() {
            for suffix in suffixes {
                let found = service(self.stage, &format!("{name}-{suffix}"))?;
                all.push(self.client_of(found.address())?);
            }
        }
        Ok(all)
    }

    pub(super) fn client_of_pod(&self, pod: &Pod) -> Result<Instance> {
        self.client_of(SocketAddr::new(pod_address(pod)?, PORT))
    }

    fn client_of(&self, server: SocketAddr) -> Result<Instance> {
        let instance = match &self.tunnels {
            Some(tunnels) => Instance::at(tunnels.port_to(server)?),
            None => Instance::on(server.ip(), server.port()),
        };
        Ok(instance.with_password(Some(PASSWORD)))
    }

    /// Returns the pods of all fleets.
    pub(super) fn pods(&self) -> Result<Vec<Pod>> {
        self.stage.list(labels::RESOURCE)
    }

    /// Adds the objects and each instance's own status to the evidence.
    pub(super) fn save(&self) {
        self.evidence.save_all::<SingleMaster>();
        self.evidence.save_all::<DoubleMaster>();
        self.evidence.save_all::<HubCluster>();
        self.evidence.save_all::<ShardedCluster>();
        self.evidence.save_all::<Duplication>();
        self.evidence.save_all::<Pod>();
        self.evidence.save_all::<Service>();
        self.evidence.save_all::<PersistentVolumeClaim>();
        self.evidence.save_all::<Event>();
        let ask = |pod: &Pod| -> Result<Value> {
            let client = self.client_of_pod(pod)?;
            Ok(
                json!({"client": client.to_string(), "status": client.status_within(PROBE_TIMEOUT)?}),
            )
        };
        for pod in self.pods().unwrap_or_default() {
            self.evidence.save(&pod.name_any(), ask(&pod));
        }
    }

    fn delete(&self) -> Result<()> {
        self.end_faults()?;
        for duplication in self.stage.list::<Duplication>("")? {
            self.stage
                .delete::<Duplication>(&duplication.name_any(), None)?;
        }
        match self.kind {
            Kind::DoubleMaster => self.stage.delete::<DoubleMaster>(NAME, None)?,
            Kind::HubCluster => self.stage.delete::<HubCluster>(NAME, None)?,
            Kind::ShardedCluster => self.stage.delete::<ShardedCluster>(NAME, None)?,
            Kind::SingleMaster | Kind::Duplication => {
                for name in self.kind.fleets() {
                    self.stage.delete::<SingleMaster>(&name, None)?;
                }
            }
        }
        self.stage
            .wait_for_count::<Pod>(labels::RESOURCE, 0, HEAL_LIMIT)
    }
}

impl Drop for World<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.delete() {
            self.evidence
                .note(format_args!("the resource stays: {error:#}"));
        }
    }
}
