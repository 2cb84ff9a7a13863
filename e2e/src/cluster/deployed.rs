//! A resource of a story, of any kind: its status, its pods and Services, and the check at the end.

use std::cell::{Cell, OnceCell, RefCell};
use std::marker::PhantomData;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::{Value, json};
use tandem_api::Object;
use tandem_api::instances::{FleetStatus, MemberStatus};
use tandem_support::settled::Settling;

use super::encryption::Tunnels;
use super::stage::{Stage, pod_address};
use super::timeout_factor::timeout_factor;
use crate::story::{Instance, Ledger, check_nothing_is_lost};
use crate::wait::wait_until;

const PORT: u16 = 6379;
const OWNER: &str = "tandem-e2e";

/// Timeout for starting and for healing, on a busy machine.
pub const HEAL_LIMIT: Duration = Duration::from_mins(4);
const REMOVE_LIMIT: Duration = Duration::from_mins(2);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A kind of resource that stories deploy.
pub trait Deployable: Object {
    /// Name of the resource in a story.
    const NAME: &'static str;

    /// Returns the number of instances that the specification asks for.
    fn instance_count(&self) -> usize;
}

/// A resource in the namespace of a story. Drop deletes it, so the operator must still run.
#[derive(Debug)]
pub struct Deployed<'a, K: Deployable> {
    stage: &'a Stage,
    /// All writes that were acknowledged so far.
    told: RefCell<Ledger>,
    password: Cell<Option<&'static str>>,
    tunnels: OnceCell<Tunnels>,
    kind: PhantomData<K>,
}

/// Default specification with small volumes, limited to the fields that all kinds have. Masters that share a node after
/// a failover stay there, because most stories test a single change of roles.
pub fn usual_spec() -> Value {
    let times = |milliseconds: u32| milliseconds * timeout_factor();
    json!({
        "storage": {"size": "1Gi"},
        "terminationGracePeriodSeconds": 10,
        "auth": {"enabled": false},
        "failover": {
            "hangTimeoutMs": times(600),
            "linkTimeoutMs": times(600),
            "collectMs": times(1000),
            "spreadDelayMs": 3_600_000,
        },
    })
}

impl<'a, K: Deployable> Deployed<'a, K> {
    /// Applies a resource and waits until it is ready for clients.
    pub fn start(stage: &'a Stage, spec: &Value) -> Result<Self> {
        Self::start_with(stage, spec, None)
    }

    /// As [`Self::start`], with the password that clients need.
    pub fn start_with(
        stage: &'a Stage,
        spec: &Value,
        password: Option<&'static str>,
    ) -> Result<Self> {
        let deployed = Self::named(stage);
        deployed.password.set(password);
        deployed.apply(spec)?;
        let begun = Instant::now();
        deployed.wait_until_ready()?;
        let seconds = begun.elapsed().as_secs_f64();
        stage.says(format_args!(
            "the {} is ready after {seconds:.1} s",
            K::KIND
        ));
        deployed.wait_until_routed()?;
        Ok(deployed)
    }

    /// Waits until `-rw` accepts connections. Kubernetes may route it only after the status says Ready.
    fn wait_until_routed(&self) -> Result<()> {
        let address = self.service("rw")?.address();
        wait_until("-rw is routed", HEAL_LIMIT, || {
            TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
            Ok(())
        })
    }

    /// Returns a resource that is not applied yet.
    pub fn named(stage: &'a Stage) -> Self {
        Self {
            stage,
            told: RefCell::default(),
            password: Cell::new(None),
            tunnels: OnceCell::new(),
            kind: PhantomData,
        }
    }

    /// Sets the password for all further connections.
    pub fn use_password(&self, password: &'static str) {
        self.password.set(Some(password));
    }

    /// Encrypts all further connections.
    pub fn use_tls(&self, tunnels: Tunnels) {
        self.tunnels.get_or_init(|| tunnels);
    }

    /// Returns the certificate that a server showed to its latest client.
    pub fn certificate_of(&self, server: SocketAddr) -> Option<Vec<u8>> {
        self.tunnels.get()?.shown_by(server)
    }

    /// Applies a complete specification, and does not wait for the effect.
    pub fn apply(&self, spec: &Value) -> Result<()> {
        let object = json!({
            "apiVersion": "tandem.dev/v1alpha1",
            "kind": K::KIND,
            "metadata": {"name": K::NAME},
            "spec": spec,
        });
        let parameters = PatchParams::apply(OWNER).force();
        let api = self.stage.api::<K>();
        let patch = Patch::Apply(&object);
        let applied = api.patch(K::NAME, &parameters, &patch);
        self.stage.cluster().run(applied)?;
        Ok(())
    }

    /// Merges a change into the object.
    pub fn change(&self, change: &Value) -> Result<()> {
        self.stage.change::<K>(K::NAME, change)
    }

    /// Requests a `switchover`, `failover` or `resync`, as `kubectl tandem` does.
    pub fn request(&self, kind: &str, text: &str) -> Result<()> {
        let annotation = format!("tandem.dev/{kind}");
        self.change(&json!({"metadata": {"annotations": {annotation: text}}}))
    }

    /// Deletes the resource without its objects, and waits until it is gone.
    pub fn orphan(&self) -> Result<()> {
        let (cluster, api) = (self.stage.cluster(), self.stage.api::<K>());
        cluster.run(api.delete(K::NAME, &DeleteParams::orphan()))?;
        wait_until("the resource is gone", HEAL_LIMIT, || {
            ensure!(cluster.run(api.get_opt(K::NAME))?.is_none(), "it exists");
            Ok(())
        })
    }

    /// Returns the stage that it is deployed on.
    pub fn stage(&self) -> &'a Stage {
        self.stage
    }

    /// Returns the object.
    pub fn object(&self) -> Result<K> {
        self.stage.get(K::NAME)
    }

    /// Returns its status. Fails while the status describes an older generation.
    pub fn status(&self) -> Result<FleetStatus> {
        let object = self.object()?;
        let status = object.status().context("the object has no status yet")?;
        ensure!(
            Some(status.observed_generation) == object.meta().generation,
            "the status is about generation {}",
            status.observed_generation
        );
        Ok(status.clone())
    }

    /// Waits until the status satisfies `is_so`, which `what` describes.
    pub fn wait_until(
        &self,
        what: &str,
        limit: Duration,
        is_so: impl Fn(&FleetStatus) -> bool,
    ) -> Result<FleetStatus> {
        wait_until(what, limit, || {
            let status = self.status()?;
            if is_so(&status) {
                return Ok(status);
            }
            bail!("the status is {}", serde_json::to_string(&status)?)
        })
    }

    /// Waits until every group has a primary, and the instances have [settled](Settling).
    pub fn wait_until_ready(&self) -> Result<FleetStatus> {
        let mut settling = Settling::default();
        wait_until("a ready resource", HEAL_LIMIT, || {
            let wanted = self.object()?.instance_count();
            let status = self.status()?;
            let told = serde_json::to_string(&status)?;
            ensure!(status.holds("Ready"), "the resource is not ready: {told}");
            ensure!(status.members.len() == wanted, "not all members: {told}");
            let ask = |member: &MemberStatus| self.instance(&member.name)?.status();
            let statuses: Result<Vec<_>> = status.members.iter().map(ask).collect();
            settling.check_whole(&statuses?).context(told.clone())?;
            for group in status.group_names() {
                master(&status, group).context(told.clone())?;
            }
            Ok(status)
        })
    }

    /// Returns the primary of a group.
    pub fn master(&self, group: &str) -> Result<MemberStatus> {
        master(&self.status()?, group).cloned()
    }

    /// Waits until a group has a primary other than `before`, or the same one after a restart.
    pub fn wait_until_served(&self, before: &MemberStatus) -> Result<MemberStatus> {
        let what = format!("a new primary of group {}", before.slot);
        let status = self.wait_until(&what, HEAL_LIMIT, |status| {
            master(status, &before.slot).is_ok_and(|now| is_later(now, before))
        })?;
        master(&status, &before.slot).cloned()
    }

    /// Returns the Service with this suffix, for example `rw`, to connect to.
    pub fn service(&self, suffix: &str) -> Result<Instance> {
        let service: Service = self.stage.get(&format!("{}-{suffix}", K::NAME))?;
        let address = service.spec.and_then(|spec| spec.cluster_ip);
        let host: IpAddr = address.context("the service has no address")?.parse()?;
        self.at(host)
    }

    /// Returns an instance to connect to.
    pub fn instance(&self, name: &str) -> Result<Instance> {
        let pod: Pod = self.stage.get(name)?;
        self.at(pod_address(&pod)?)
    }

    fn at(&self, host: IpAddr) -> Result<Instance> {
        let instance = match self.tunnels.get() {
            Some(tunnels) => Instance::at(tunnels.port_to(SocketAddr::new(host, PORT))?),
            None => Instance::on(host, PORT),
        };
        Ok(instance.with_password(self.password.get()))
    }

    /// Returns all instances to connect to.
    pub fn instances(&self) -> Result<Vec<Instance>> {
        let members = self.status()?.members;
        members.iter().map(|one| self.instance(&one.name)).collect()
    }

    /// Returns the node of an instance.
    pub fn node_of(&self, name: &str) -> Result<String> {
        let pod: Pod = self.stage.get(name)?;
        let node = pod.spec.and_then(|spec| spec.node_name);
        node.context("the pod is on no node")
    }

    /// Returns the uid of an instance's pod. A new pod with the same name has another one.
    pub fn pod_id(&self, name: &str) -> Result<String> {
        let pod: Pod = self.stage.get(name)?;
        pod.uid().context("the pod has no identity")
    }

    /// Checks that all instances have the same data, and that no write acknowledged in this ledger or an earlier one is
    /// missing.
    pub fn nothing_is_lost(&self, ledger: &Ledger) -> Result<()> {
        self.told.borrow_mut().merge(ledger.clone());
        self.wait_until_ready()?;
        let summary = check_nothing_is_lost(&self.told.borrow(), &self.instances()?, HEAL_LIMIT)?;
        self.stage.says(summary);
        Ok(())
    }

    /// Deletes the resource and waits until its pods are gone.
    fn delete(&self) -> Result<()> {
        self.stage.delete::<K>(K::NAME, None)?;
        wait_until("its pods are gone", REMOVE_LIMIT, || {
            let selector = format!("tandem.dev/resource={}", K::NAME);
            let pods = self.stage.list::<Pod>(&selector)?;
            // A resource of another kind may be waiting for the name.
            let is_own = |pod: &&Pod| {
                let mut owners = pod.owner_references().iter();
                owners.any(|owner| owner.kind == K::KIND)
            };
            let left = pods.iter().filter(is_own).count();
            ensure!(left == 0, "{left} pods");
            Ok(())
        })
    }
}

impl<K: Deployable> Drop for Deployed<'_, K> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.stage.describe();
            match self.object() {
                Ok(object) => self
                    .stage
                    .says(serde_json::to_string_pretty(&object.status()).unwrap_or_default()),
                Err(error) => self.stage.says(format_args!("no object: {error:#}")),
            }
            return;
        }
        if self.stage.is_removed() {
            return;
        }
        if let Err(error) = self.delete() {
            let kind = K::KIND;
            self.stage.says(format_args!("the {kind} stays: {error:#}"));
        }
    }
}

/// Whether `now` is a primary other than `before`, or the same one after a restart.
pub(super) fn is_later(now: &MemberStatus, before: &MemberStatus) -> bool {
    now.epoch > before.epoch || now.incarnation != before.incarnation
}

/// Returns the instance with this name.
pub fn member<'a>(status: &'a FleetStatus, name: &str) -> Result<&'a MemberStatus> {
    let found = status.member(name);
    found.with_context(|| format!("no member `{name}`"))
}

/// Returns the primary of a group.
pub fn master<'a>(status: &'a FleetStatus, group: &str) -> Result<&'a MemberStatus> {
    // Where there are several groups, a primary counts only once it is linked with the others.
    let role = if status.groups.len() == 1 {
        "primary"
    } else {
        "double_master"
    };
    let mut members = status.members.iter();
    let found =
        members.find(|member| member.slot == group && member.writable && member.role == role);
    found.with_context(|| format!("group {group} has no master"))
}
