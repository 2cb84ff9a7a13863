//! The operator of a story: two replicas from the chart, which manage its namespace only.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, CustomResourceDefinitionSpec,
};
use kube::api::{DeleteParams, ListParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;

use super::program;
use super::stage::Stage;
use crate::wait::wait_until;

/// Name of the release and its objects.
pub const RELEASE: &str = "tandem";
/// Container of its pods.
pub const CONTAINER: &str = "operator";
const DEFINITIONS: [&str; 5] = [
    "doublemasters",
    "duplications",
    "hubclusters",
    "shardedclusters",
    "singlemasters",
];

const RENDER_LIMIT: Duration = Duration::from_mins(2);
/// Timeout for building helm, which happens once per machine.
const BUILD_LIMIT: Duration = Duration::from_mins(20);
const READY_LIMIT: Duration = Duration::from_mins(3);

/// An installed operator. Drop deletes its objects outside the story's namespace.
#[derive(Debug)]
pub struct Operator<'a> {
    stage: &'a Stage,
    release: &'static str,
}

impl<'a> Operator<'a> {
    /// Installs the definitions and two operators, and waits until one leads.
    pub fn install(stage: &'a Stage) -> Result<Self> {
        Self::install_with(stage, &[])
    }

    /// As [`Self::install`], with more values for the chart, each as `NAME=VALUE`.
    pub fn install_with(stage: &'a Stage, values: &[&str]) -> Result<Self> {
        install_definitions(stage)?;
        let operator = Self {
            stage,
            release: RELEASE,
        };
        operator.upgrade(values)?;
        operator.wait_until_led()?;
        Ok(operator)
    }

    /// Installs a second operator with its own Lease, as a user might by mistake. Both become leaders.
    pub fn install_another(stage: &'a Stage, release: &'static str) -> Result<Self> {
        let operator = Self { stage, release };
        operator.upgrade(&["replicas=1"])?;
        operator.wait_until_led()?;
        Ok(operator)
    }

    /// Deletes the operator's Deployment.
    pub fn remove(&self) -> Result<()> {
        self.stage.delete::<Deployment>(self.release, None)
    }

    /// Applies the chart again, with other values.
    pub fn upgrade(&self, values: &[&str]) -> Result<()> {
        self.stage.apply(&self.render(values)?)
    }

    /// Renders the chart.
    fn render(&self, values: &[&str]) -> Result<String> {
        let image = self.stage.cluster().image()?;
        let (repository, tag) = image.rsplit_once(':').context("the image has no tag")?;
        let namespace = self.stage.namespace();
        let client = self.stage.cluster().client();
        let version = self.stage.cluster().run(client.apiserver_version())?;
        let mut command = Command::new(helm()?);
        command
            .args([
                "template",
                self.release,
                &chart("tandem"),
                "--namespace",
                namespace,
            ])
            .args(["--kube-version", &version.git_version])
            .args(["--set", &format!("image.repository={repository}")])
            .args(["--set-json", &format!("image.tag={tag:?}")])
            .args(["--set", &format!("watchNamespaces={{{namespace}}}")]);
        for value in values {
            command.args(["--set", value]);
        }
        program::run_command(&mut command, "helm template", RENDER_LIMIT)
    }

    /// Waits until all desired pods are ready and one of them is the leader. Returns its name.
    pub fn wait_until_led(&self) -> Result<String> {
        wait_until("an operator leads", READY_LIMIT, || {
            let deployment: Deployment = self.stage.get(self.release)?;
            let wanted = deployment.spec.and_then(|spec| spec.replicas);
            let status = deployment.status.unwrap_or_default();
            ensure!(
                status.available_replicas == wanted,
                "{}",
                serde_json::to_string(&status)?
            );
            let leader = self.leader()?;
            let pods = self.pods()?;
            ensure!(
                pods.iter().any(|pod| pod.name_any() == leader),
                "`{leader}` leads, which does not run"
            );
            Ok(leader)
        })
    }

    /// Waits until a pod other than `former` is the leader.
    pub fn wait_until_led_by_other(&self, former: &str) -> Result<()> {
        wait_until("another operator leads", READY_LIMIT, || {
            let leader = self.leader()?;
            ensure!(leader != former, "`{leader}` still does");
            Ok(())
        })?;
        self.wait_until_led().map(drop)
    }

    /// Returns the holder of the Lease, which may be out of date.
    pub fn leader(&self) -> Result<String> {
        let lease: Lease = self.stage.get(self.release)?;
        let holder = lease.spec.and_then(|spec| spec.holder_identity);
        holder
            .filter(|holder| !holder.is_empty())
            .context("the Lease has no holder")
    }

    /// Returns the pods that are not terminating.
    pub fn pods(&self) -> Result<Vec<Pod>> {
        let mut pods = self.stage.list::<Pod>(&self.selector())?;
        pods.retain(|pod| pod.metadata.deletion_timestamp.is_none());
        Ok(pods)
    }

    /// Sets the number of replicas, and waits until surplus pods are gone.
    pub fn scale(&self, replicas: i32) -> Result<()> {
        let change = json!({"spec": {"replicas": replicas}});
        self.stage.change::<Deployment>(self.release, &change)?;
        self.stage
            .wait_for_count::<Pod>(&self.selector(), replicas as usize, READY_LIMIT)
    }

    /// Kills the process of one of its pods with SIGKILL.
    pub fn kill(&self, pod: &str) -> Result<()> {
        self.stage.kill_container(pod, CONTAINER)
    }

    /// Suspends the process of one of its pods.
    pub fn hang(&self, pod: &str) -> Result<()> {
        self.stage.hang_container(pod, CONTAINER)
    }

    /// Resumes a suspended pod.
    pub fn resume(&self, pod: &str) -> Result<()> {
        self.stage.resume_container(pod, CONTAINER)
    }

    /// Labels of its pods.
    fn selector(&self) -> String {
        let release = self.release;
        format!("app.kubernetes.io/instance={release},app.kubernetes.io/component=operator")
    }

    fn remove_cluster_scoped(&self) -> Result<()> {
        // Objects that other stories made carry other namespaces in their names.
        let labels = format!("app.kubernetes.io/instance={}", self.release);
        let own = format!("{}-", self.stage.namespace());
        let listing = ListParams::default().labels(&labels);
        let client = self.stage.cluster().client();
        self.stage.cluster().run(async {
            let bindings: Api<ClusterRoleBinding> = Api::all(client.clone());
            for found in bindings.list(&listing).await? {
                if found.name_any().starts_with(&own) {
                    bindings
                        .delete(&found.name_any(), &DeleteParams::default())
                        .await?;
                }
            }
            let roles: Api<ClusterRole> = Api::all(client.clone());
            for found in roles.list(&listing).await? {
                if found.name_any().starts_with(&own) {
                    roles
                        .delete(&found.name_any(), &DeleteParams::default())
                        .await?;
                }
            }
            Ok(())
        })
    }
}

impl Drop for Operator<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.remove_cluster_scoped() {
            let release = self.release;
            self.stage
                .says(format_args!("roles of `{release}` stay: {error:#}"));
        }
    }
}

/// Applies the definitions of this tree and waits until the API serves them.
pub fn install_definitions(stage: &Stage) -> Result<()> {
    let definitions: Api<CustomResourceDefinition> = Api::all(stage.cluster().client());
    for plural in DEFINITIONS {
        let path = root().join(format!("crds/{plural}.yaml"));
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("failed to read `{}`", path.display()))?;
        let name = format!("{plural}.tandem.dev");
        // Applying a definition costs the API server seconds, even if nothing changes.
        let wanted: serde_json::Value = serde_saphyr::from_str(&text)?;
        let wanted: CustomResourceDefinition = serde_json::from_value(wanted)?;
        let installed = stage.cluster().run(definitions.get_opt(&name))?;
        if installed.is_none_or(|it| without_defaults(it.spec) != wanted.spec) {
            stage.apply(&text)?;
        }
        wait_until("the API serves the definition", READY_LIMIT, || {
            let found = stage.cluster().run(definitions.get(&name))?;
            let conditions = found.status.and_then(|status| status.conditions);
            let is_served = conditions
                .iter()
                .flatten()
                .any(|one| one.type_ == "Established" && one.status == "True");
            ensure!(is_served, "{conditions:?}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Removes the fields that the API server fills in.
fn without_defaults(mut spec: CustomResourceDefinitionSpec) -> CustomResourceDefinitionSpec {
    spec.conversion = None;
    spec.names.list_kind = None;
    spec
}

fn root() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

fn chart(name: &str) -> String {
    root().join("charts").join(name).display().to_string()
}

/// Returns the path of helm, and builds it if it is not installed.
fn helm() -> Result<PathBuf> {
    let printed = program::run("build", &["helm"], BUILD_LIMIT)?;
    let folder = printed.lines().last().context("no folder was printed")?;
    Ok(PathBuf::from(folder).join("helm"))
}
