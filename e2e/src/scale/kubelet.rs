//! A simulated node. It binds pods, assigns their addresses and reports them as running, without starting containers.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::StreamExt as _;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use tandem_proto::ServerId;
use tokio::task::JoinSet;

use super::network::{Instances, Network, listen, lock};

/// A storage class without a provisioner.
pub const STORAGE_CLASS: &str = "simulated";
const NODE: &str = "simulated";
const FIELD_OWNER: &str = "tandem-e2e-scale";
const LEASES: &str = "kube-node-lease";
/// Interval at which a kubelet renews the lease of its node.
const LEASE_RENEWAL_PERIOD: Duration = Duration::from_secs(10);
/// Maximum number of concurrent API requests.
const CONCURRENCY: usize = 16;

/// The tasks that simulate a kubelet. They end on drop; [`Kubelet::remove`] deletes the node.
#[derive(Debug)]
pub struct Kubelet {
    _tasks: JoinSet<()>,
}

impl Kubelet {
    /// Creates the node and the storage class, and runs the pods of one namespace.
    pub async fn begin(
        client: &Client,
        namespace: &str,
        instances: Arc<Mutex<impl Instances>>,
    ) -> Result<Self> {
        create_node(client).await?;
        let mut tasks = JoinSet::new();
        tasks.spawn(renew_lease(client.clone()));
        let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
        tasks.spawn(run_pods(pods, instances));
        Ok(Self { _tasks: tasks })
    }

    /// Deletes the node and the storage class.
    pub async fn remove(client: &Client) -> Result<()> {
        let now = DeleteParams::default();
        let nodes: Api<Node> = Api::all(client.clone());
        nodes.delete(NODE, &now).await?;
        let classes: Api<StorageClass> = Api::all(client.clone());
        classes.delete(STORAGE_CLASS, &now).await?;
        Ok(())
    }
}

async fn create_node(client: &Client) -> Result<()> {
    let apply = PatchParams::apply(FIELD_OWNER).force();
    let classes: Api<StorageClass> = Api::all(client.clone());
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
        "metadata": {"name": STORAGE_CLASS},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    });
    classes
        .patch(STORAGE_CLASS, &apply, &Patch::Apply(class))
        .await
        .context("failed to create the storage class")?;
    let nodes: Api<Node> = Api::all(client.clone());
    let node = json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": NODE, "labels": {"tandem.dev/simulated": "true"}},
        "spec": {"taints": [{"key": "tandem.dev/simulated", "effect": "NoSchedule"}]},
    });
    nodes
        .patch(NODE, &apply, &Patch::Apply(node))
        .await
        .context("failed to create the node")?;
    let status = json!({"status": {"conditions": [{
        "type": "Ready", "status": "True", "reason": "Simulated", "message": "",
        "lastHeartbeatTime": Timestamp::now(), "lastTransitionTime": Timestamp::now(),
    }]}});
    nodes
        .patch_status(NODE, &PatchParams::default(), &Patch::Merge(status))
        .await
        .context("failed to make the node ready")?;
    Ok(())
}

async fn renew_lease(client: Client) {
    let leases: Api<Lease> = Api::namespaced(client, LEASES);
    let apply = PatchParams::apply(FIELD_OWNER).force();
    loop {
        let now = format!("{:.6}", Timestamp::now());
        let lease = json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"name": NODE},
            "spec": {"holderIdentity": NODE, "leaseDurationSeconds": 40, "renewTime": now},
        });
        // A failure is harmless, because the next renewal follows soon.
        leases.patch(NODE, &apply, &Patch::Apply(lease)).await.ok();
        tokio::time::sleep(LEASE_RENEWAL_PERIOD).await;
    }
}

async fn run_pods(pods: Api<Pod>, instances: Arc<Mutex<impl Instances>>) {
    let started = Mutex::new(BTreeSet::new());
    let events = watcher(pods.clone(), watcher::Config::default()).default_backoff();
    let (pods, instances, started) = (&pods, &instances, &started);
    events
        .for_each_concurrent(CONCURRENCY, move |event| async move {
            let Ok(Event::Apply(pod) | Event::InitApply(pod)) = event else {
                return;
            };
            if let Err(error) = reconcile(pods, &pod, instances, started).await {
                eprintln!("pod {}: {error:#}", pod.name_any());
            }
        })
        .await;
}

async fn reconcile(
    pods: &Api<Pod>,
    pod: &Pod,
    instances: &Arc<Mutex<impl Instances>>,
    started: &Mutex<BTreeSet<String>>,
) -> Result<()> {
    let name = pod.name_any();
    let is_bound = pod
        .spec
        .as_ref()
        .is_some_and(|spec| spec.node_name.is_some());
    if pod.metadata.deletion_timestamp.is_some() {
        let gone = DeleteParams {
            grace_period_seconds: Some(0),
            preconditions: Some(Preconditions {
                uid: pod.uid(),
                resource_version: None,
            }),
            ..DeleteParams::default()
        };
        pods.delete(&name, &gone).await.ok();
    } else if !is_bound {
        bind(pods, pod).await?;
    } else if pod.status.as_ref().is_none_or(|s| s.pod_ip.is_none()) {
        let Some(number) = number(started, pod) else {
            return Ok(());
        };
        let address = Network::address(number);
        let server_id = server_id_of(pod).context("not a pod of the operator")?;
        lock(instances).boot(&name, server_id, address);
        listen(address, Arc::clone(instances)).await?;
        run(pods, &name, address).await?;
    }
    Ok(())
}

/// Numbers a pod when it is first seen. Returns `None` for the later events that still lack its address.
fn number(started: &Mutex<BTreeSet<String>>, pod: &Pod) -> Option<usize> {
    let mut started = started.lock().unwrap_or_else(PoisonError::into_inner);
    let number = started.len();
    started.insert(pod.uid()?).then_some(number)
}

async fn bind(pods: &Api<Pod>, pod: &Pod) -> Result<()> {
    let name = pod.name_any();
    let binding = json!({
        "apiVersion": "v1", "kind": "Binding",
        "metadata": {"name": name, "uid": pod.uid()},
        "target": {"apiVersion": "v1", "kind": "Node", "name": NODE},
    });
    let bound: kube::Result<Value> = pods
        .create_subresource("binding", &name, &PostParams::default(), &binding)
        .await;
    match bound {
        // An earlier event has bound the pod already, or it was deleted.
        Err(kube::Error::Api(status)) if status.is_conflict() || status.is_not_found() => Ok(()),
        outcome => outcome.map(drop).context("failed to bind the pod"),
    }
}

async fn run(pods: &Api<Pod>, name: &str, address: IpAddr) -> Result<()> {
    let now = Timestamp::now();
    let condition = |kind: &str| json!({"type": kind, "status": "True", "lastTransitionTime": now});
    let status = json!({"status": {
        "phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "hostIP": "127.0.0.1",
        "startTime": now,
        "conditions": [
            condition("PodScheduled"), condition("Initialized"),
            condition("ContainersReady"), condition("Ready"),
        ],
        "containerStatuses": [{
            "name": "tandem", "image": "simulated", "imageID": "simulated", "ready": true,
            "started": true, "restartCount": 0, "containerID": format!("simulated://{name}"),
            "state": {"running": {"startedAt": now}},
        }],
    }});
    pods.patch_status(name, &PatchParams::default(), &Patch::Strategic(status))
        .await
        .context("failed to report the pod as running")?;
    Ok(())
}

/// Returns the server id in the arguments of a pod.
fn server_id_of(pod: &Pod) -> Option<ServerId> {
    let arguments = pod.spec.as_ref()?.containers.first()?.args.as_ref()?;
    let at = arguments.iter().position(|word| word == "--server-id")?;
    arguments.get(at + 1)?.parse().ok().map(ServerId)
}
