//! A story's exclusive use of the cluster. It has its own namespace, and cleans up faults and objects at the end.

use std::any::type_name;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs::File;
use std::net::IpAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{Namespace, PersistentVolume, PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, ListParams, LogParams, ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::access::Cluster;
use super::{dump, manifest};
use crate::story::Story;
use crate::wait::wait_until;

/// How long to wait for another test program to release the cluster.
const TURN_LIMIT: Duration = Duration::from_hours(1);
/// Timeout for deleting a namespace, which includes the grace period of its pods.
const REMOVE_LIMIT: Duration = Duration::from_mins(2);
/// Timeout for a pod to start. Its image is present, but its volume may have to be provisioned.
const POD_LIMIT: Duration = Duration::from_mins(2);

/// A running story. It excludes all other stories on the cluster, including those of other test programs.
#[derive(Debug)]
pub struct Stage {
    cluster: &'static Cluster,
    namespace: String,
    is_described: Cell<bool>,
    is_removed: Cell<bool>,
    story: Rc<Story>,
    turn: Rc<File>,
}

impl Stage {
    /// Waits for its turn and begins, in a new namespace where only restricted pods are admitted.
    /// Fails before any request unless the developer has asked for a cluster.
    pub fn begin(name: &str) -> Result<Self> {
        Cluster::ensure_requested()?;
        let story = Story::alone();
        let turn = take_turn()?;
        let stage = Self {
            cluster: Cluster::get()?,
            namespace: format!("story-{}-{}", slug(name), std::process::id()),
            is_described: Cell::new(false),
            is_removed: Cell::new(false),
            story: Rc::new(story),
            turn: Rc::new(turn),
        };
        stage.heal_all()?;
        stage.uncordon_all()?;
        stage.create_namespace()?;
        Ok(stage)
    }

    /// Returns a stage of the same story in another new namespace.
    pub fn second_namespace(&self) -> Result<Self> {
        let stage = Self {
            cluster: self.cluster,
            namespace: format!("{}-2", self.namespace),
            is_described: Cell::new(false),
            is_removed: Cell::new(false),
            story: Rc::clone(&self.story),
            turn: Rc::clone(&self.turn),
        };
        stage.create_namespace()?;
        Ok(stage)
    }

    /// The cluster.
    pub fn cluster(&self) -> &'static Cluster {
        self.cluster
    }

    /// The name of its namespace.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Prints a measurement.
    pub fn says(&self, what: impl std::fmt::Display) {
        self.story.says(what);
    }

    /// Applies manifests. Namespaced objects go into the story's namespace.
    pub fn apply(&self, manifests: &str) -> Result<()> {
        let client = self.cluster.client();
        self.cluster
            .run(manifest::apply(&client, &self.namespace, manifests))
    }

    /// Applies a Secret with one key.
    pub fn apply_secret(&self, name: &str, key: &str, value: &str) -> Result<()> {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {key: value},
        });
        self.apply(&secret.to_string())
    }

    /// Returns the API for objects of one kind in the story's namespace, for use with [`Cluster::run`].
    pub fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.cluster.client(), &self.namespace)
    }

    /// Returns one object.
    pub fn get<K>(&self, name: &str) -> Result<K>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
        K::DynamicType: Default,
    {
        Ok(self.cluster.run(self.api::<K>().get(name))?)
    }

    /// Returns the objects that match a label selector. An empty selector matches all.
    pub fn list<K>(&self, labels: &str) -> Result<Vec<K>>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
        K::DynamicType: Default,
    {
        let parameters = ListParams::default().labels(labels);
        Ok(self.cluster.run(self.api::<K>().list(&parameters))?.items)
    }

    /// Waits until exactly `count` objects match a label selector.
    pub fn wait_for_count<K>(&self, labels: &str, count: usize, limit: Duration) -> Result<()>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
        K::DynamicType: Default,
    {
        let what = format!("{count} of {} match `{labels}`", type_name::<K>());
        wait_until(&what, limit, || {
            let found = self.list::<K>(labels)?.len();
            ensure!(found == count, "{found} do");
            Ok(())
        })
    }

    /// Merges a change into one object.
    pub fn change<K>(&self, name: &str, change: &Value) -> Result<()>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
        K::DynamicType: Default,
    {
        let (api, parameters) = (self.api::<K>(), PatchParams::default());
        self.cluster
            .run(api.patch(name, &parameters, &Patch::Merge(change)))?;
        Ok(())
    }

    /// Returns the directory of a claim's volume.
    pub fn volume_directory(&self, claim: PersistentVolumeClaim) -> Result<PathBuf> {
        let name = claim.spec.and_then(|spec| spec.volume_name);
        let name = name.context("the claim has no volume")?;
        let volumes: Api<PersistentVolume> = Api::all(self.cluster.client());
        let volume = self.cluster.run(volumes.get(&name))?;
        let spec = volume.spec.context("no specification")?;
        let path = spec.host_path.map(|source| source.path);
        let path = path.or(spec.local.map(|source| source.path));
        Ok(path.context("the volume is not a directory")?.into())
    }

    /// Returns the log of the current container of a pod.
    pub fn log(&self, pod: &str) -> Result<String> {
        let pods = self.api::<Pod>();
        let parameters = LogParams::default();
        Ok(self.cluster.run(pods.logs(pod, &parameters))?)
    }

    /// Deletes one object; `grace` in seconds is for pods.
    pub fn delete<K>(&self, name: &str, grace: Option<u32>) -> Result<()>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
        K::DynamicType: Default,
    {
        let parameters = DeleteParams {
            grace_period_seconds: grace,
            ..DeleteParams::default()
        };
        self.cluster
            .run(self.api::<K>().delete(name, &parameters))?;
        Ok(())
    }

    /// Waits until a pod is ready, and returns it.
    pub fn wait_until_ready(&self, pod: &str) -> Result<Pod> {
        wait_until(&format!("pod {pod} is ready"), POD_LIMIT, || {
            let found: Pod = self.get(pod)?;
            let status = found.status.clone().unwrap_or_default();
            let is_ready = status
                .conditions
                .iter()
                .flatten()
                .any(|condition| condition.type_ == "Ready" && condition.status == "True");
            ensure!(is_ready, "{}", serde_json::to_string(&status)?);
            Ok(found)
        })
    }

    /// Waits until a pod has completed successfully.
    pub fn wait_until_succeeded(&self, pod: &str) -> Result<Pod> {
        wait_until(&format!("pod {pod} has succeeded"), POD_LIMIT, || {
            let found: Pod = self.get(pod)?;
            let status = found.status.clone().unwrap_or_default();
            ensure!(
                status.phase.as_deref() == Some("Succeeded"),
                "{}",
                serde_json::to_string(&status)?
            );
            Ok(found)
        })
    }

    /// Prints the state of the namespace. A failed story does this automatically.
    pub(super) fn describe(&self) {
        self.is_described.set(true);
        let client = self.cluster.client();
        self.says(self.cluster.run(dump::describe(&client, &self.namespace)));
    }

    fn create_namespace(&self) -> Result<()> {
        let labels = [
            ("pod-security.kubernetes.io/enforce", "restricted"),
            ("tandem.dev/story", "true"),
        ];
        let namespace = Namespace {
            metadata: ObjectMeta {
                name: Some(self.namespace.clone()),
                labels: Some(BTreeMap::from(
                    labels.map(|(k, v)| (k.to_owned(), v.to_owned())),
                )),
                ..ObjectMeta::default()
            },
            ..Namespace::default()
        };
        let api: Api<Namespace> = Api::all(self.cluster.client());
        // An earlier stage of the same name may still be terminating.
        let what = format!("the namespace `{}` is created", self.namespace);
        wait_until(&what, REMOVE_LIMIT, || {
            self.cluster
                .run(api.create(&PostParams::default(), &namespace))?;
            Ok(())
        })
    }

    /// Deletes the namespace and kills its pods. Kubernetes removes the rest while the next story begins.
    fn abandon_namespace(&self) -> Result<()> {
        let namespaces: Api<Namespace> = Api::all(self.cluster.client());
        self.cluster
            .run(namespaces.delete(&self.namespace, &DeleteParams::default()))?;
        let pods = self.api::<Pod>();
        let at_once = DeleteParams::default().grace_period(0);
        self.cluster
            .run(pods.delete_collection(&at_once, &ListParams::default()))?;
        Ok(())
    }

    /// Whether its namespace was removed already.
    pub fn is_removed(&self) -> bool {
        self.is_removed.get()
    }

    /// Deletes the namespace and waits until it is gone.
    pub fn remove_namespace(&self) -> Result<()> {
        let api: Api<Namespace> = Api::all(self.cluster.client());
        self.cluster
            .run(api.delete(&self.namespace, &DeleteParams::default()))?;
        wait_until("the namespace is gone", REMOVE_LIMIT, || {
            let found = self.cluster.run(api.get_opt(&self.namespace))?;
            let status = found.and_then(|namespace| namespace.status);
            ensure!(status.is_none(), "{}", serde_json::to_string(&status)?);
            Ok(())
        })?;
        self.is_removed.set(true);
        Ok(())
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        if let Err(error) = self.heal_all().and_then(|()| self.uncordon_all()) {
            self.says(format_args!("not healed: {error:#}"));
        }
        if std::thread::panicking() && !self.is_described.get() {
            self.describe();
        }
        if self.is_removed() {
            return;
        }
        // On a developer's cluster, no pod is deleted by force, and a namespace that stays is reported.
        let removal = if self.cluster.is_own() {
            self.abandon_namespace()
        } else {
            self.remove_namespace()
        };
        if let Err(error) = removal {
            self.says(format_args!("the namespace stays: {error:#}"));
        }
    }
}

/// Returns the IP address of a pod.
pub fn pod_address(pod: &Pod) -> Result<IpAddr> {
    let status = pod.status.as_ref();
    let text = status.and_then(|status| status.pod_ip.as_deref());
    text.context("the pod has no address")?
        .parse()
        .context("the pod's address is none")
}

/// Takes the lock by which several test programs share one cluster.
fn take_turn() -> Result<File> {
    let path = std::env::temp_dir().join("tandem-cluster-story.lock");
    let file = File::options()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| format!("failed to open `{}`", path.display()))?;
    wait_until("this program holds the cluster lock", TURN_LIMIT, || {
        file.try_lock().context("another program holds the lock")
    })?;
    Ok(file)
}

/// Converts a story's name for use in the name of a namespace.
fn slug(name: &str) -> String {
    let mapped: String = name
        .chars()
        .map(|c| {
            if c.is_ascii_alphanumeric() {
                c.to_ascii_lowercase()
            } else {
                '-'
            }
        })
        .take(30)
        .collect();
    mapped.trim_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_story_name_is_converted_for_use_in_a_namespace_name() {
        assert_eq!(slug("TLS: a pod, killed!"), "tls--a-pod--killed");
        assert_eq!(slug(&"x".repeat(80)).len(), 30);
    }
}
