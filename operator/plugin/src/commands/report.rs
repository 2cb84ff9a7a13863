//! `kubectl tandem report`: the health of all resources on the terminal, and the details in one text file.
//!
//! The file never gets Secrets, annotations, pod specifications or `spec.extras`, all of which can hold credentials.
//! A part that cannot be read is noted, and the report continues. The command fails if resources cannot be listed.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, ListParams, LogParams};
use kube::{Api, ResourceExt as _};
use serde::Serialize;
use serde_json::Value;
use tandem_api::{Duplication, InstanceName, ShardedCluster, labels};
use tandem_kubernetes::names::CONTAINER;
use tandem_operator_core::error::chain;
use tandem_operator_core::instance_client::Access;
use tandem_operator_core::resource::{kinds, yaml};
use tandem_operator_core::view;

use super::explain;
use crate::cluster::api::Cluster;
use crate::cluster::snapshot::Snapshot;
use crate::cluster::tunnel::Tunnel;
use crate::error::Error;

const LOG_LINES: i64 = 1000;
const PART_TIMEOUT: Duration = Duration::from_secs(15);

struct Report<'c> {
    cluster: &'c Cluster,
    text: String,
    /// Passwords to mask, in case a script or a client has written one to a log.
    passwords: Vec<String>,
    /// Leases of the operators whose logs are included.
    operators: BTreeSet<Option<String>>,
}

pub(crate) async fn run(cluster: &Cluster, only: Option<&str>, file: &Path) -> Result<(), Error> {
    if let Some(name) = only {
        cluster.sharded(name).await?;
    }
    let mut report = Report {
        cluster,
        text: format!("kubectl tandem {}\n", env!("CARGO_PKG_VERSION")),
        passwords: Vec::new(),
        operators: BTreeSet::new(),
    };
    let version = async {
        yaml(
            &cluster
                .client
                .apiserver_version()
                .await
                .map_err(Error::api("get the version"))?,
        )
    };
    report.add("Kubernetes", version).await;
    let mut outcome = Ok(());
    let others = [
        ApiResource::erase::<Duplication>(&()),
        ApiResource::erase::<ShardedCluster>(&()),
    ];
    for kind in kinds::resources().chain(others) {
        let api = Api::<DynamicObject>::namespaced_with(
            cluster.client.clone(),
            &cluster.namespace,
            &kind,
        );
        let all = match list(&api, &kind.plural).await {
            Ok(all) => all,
            Err(error) => {
                let note = format!("not available: {}", chain(&error));
                report.add(&kind.plural, async { Ok(note) }).await;
                outcome = Err(error);
                continue;
            }
        };
        report
            .add(&kind.plural, async { Ok(format!("{} found", all.len())) })
            .await;
        for mut object in all {
            remove_private(&mut object.data);
            let (name, source) = (
                object.name_any(),
                object.data["spec"]["source"]["name"].as_str(),
            );
            let owner = object.labels().get(labels::CLUSTER).map(String::as_str);
            if only.is_some_and(|only| only != source.unwrap_or(&name) && Some(only) != owner) {
                continue;
            }
            let title = format!("{} {name}", kind.kind);
            view::put(&format!("{title}: {}\n", health(&object.data["status"])));
            report.add(&title, async { yaml(&object.data) }).await;
            if source.is_none()
                && let Err(error) = Box::pin(report.add_resource(&name)).await
            {
                report.add(&name, async { Err(error) }).await;
            }
        }
    }
    let passwords = report
        .passwords
        .iter()
        .filter(|password| !password.is_empty());
    let text = passwords.fold(report.text, |text, password| {
        text.replace(password, "(password)")
    });
    std::fs::write(file, text).map_err(Error::write(file))?;
    view::put(&format!(
        "wrote {}; it contains logs, so read it before you share it\n",
        file.display()
    ));
    outcome
}

async fn list(api: &Api<DynamicObject>, plural: &str) -> Result<Vec<DynamicObject>, Error> {
    let what = format!("list {plural}");
    match tokio::time::timeout(PART_TIMEOUT, api.list(&ListParams::default())).await {
        Ok(listed) => Ok(listed.map_err(Error::api(what))?.items),
        Err(late) => Err(Error::api(what)(kube::Error::Service(late.into()))),
    }
}

impl Report<'_> {
    async fn add(&mut self, title: &str, part: impl Future<Output = Result<String, Error>>) {
        let body = match tokio::time::timeout(PART_TIMEOUT, Box::pin(part)).await {
            Ok(Ok(body)) => body,
            Ok(Err(error)) => format!("not available: {}", chain(&error)),
            Err(_) => "not available: no answer".into(),
        };
        let _ = writeln!(self.text, "\n===== {title}\n{}", body.trim_end());
    }

    async fn add_resource(&mut self, name: &str) -> Result<(), Error> {
        let cluster = self.cluster;
        if let Some(object) = cluster.sharded(name).await? {
            let title = format!("{name}: explanation");
            self.add(&title, explain::of_cluster(cluster, &object))
                .await;
            return Ok(());
        }
        let snapshot = Snapshot::take_with_events(cluster, name).await?;
        view::put(&snapshot.warning().unwrap_or_default());
        self.add(&format!("{name}: explanation"), async {
            Ok(explain::render(&snapshot))
        })
        .await;
        let access = cluster.access(&cluster.resource(name).await?).await;
        let access = access.unwrap_or_else(|error| {
            view::complain(&format!(
                "warning: the password of {name} cannot be masked in the logs: {error}\n"
            ));
            Access::default()
        });
        self.passwords.extend(access.passwords.clone());
        let members = snapshot.status.members.iter();
        for instance in members.filter_map(|member| InstanceName::parse(&member.name).ok()) {
            self.add_instance(
                &instance,
                &super::rebuild::volume_of(&snapshot.status, &instance),
                &access,
            )
            .await;
        }
        if self
            .operators
            .insert(snapshot.status.operator_lease.clone())
        {
            let of_leader = async {
                let (pods, leader) = cluster.leader(&snapshot.status).await?;
                log(&pods, &leader, "operator", false).await
            };
            self.add("operator: log", of_leader).await;
        }
        Ok(())
    }

    async fn add_instance(&mut self, instance: &InstanceName, claim: &str, access: &Access) {
        let (cluster, pods, name) = (self.cluster, self.cluster.pods(), instance.as_str());
        let pod = async {
            yaml(
                &pods
                    .get(name)
                    .await
                    .map_err(Error::api("get the pod"))?
                    .status,
            )
        };
        self.add(&format!("{name}: pod"), pod).await;
        let volume = async { yaml(&cluster.volume(claim).await?.status) };
        self.add(&format!("{name}: volume"), volume).await;
        let answers = async {
            let mut tunnel = Tunnel::open(&pods, name, access).await?;
            Ok(yaml(&tunnel.status().await?)? + &tunnel.text(&["INFO", "everything"]).await?)
        };
        self.add(&format!("{name}: TANDEM STATUS and INFO"), answers)
            .await;
        for (title, previous) in [("log", false), ("previous log", true)] {
            self.add(
                &format!("{name}: {title}"),
                log(&pods, name, CONTAINER, previous),
            )
            .await;
        }
    }
}

async fn log(pods: &Api<Pod>, pod: &str, container: &str, previous: bool) -> Result<String, Error> {
    let parameters = LogParams {
        container: Some(container.into()),
        tail_lines: Some(LOG_LINES),
        previous,
        ..LogParams::default()
    };
    pods.logs(pod, &parameters)
        .await
        .map_err(Error::api(format!("get pods/{pod}/log")))
}

fn yaml(value: &impl Serialize) -> Result<String, Error> {
    yaml::to_string(value).map_err(Error::Yaml)
}

fn health(status: &Value) -> String {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    match conditions.find(|condition| condition["type"] == "Ready") {
        None => "NO STATUS".into(),
        Some(ready) if ready["status"] == "True" => "ready".into(),
        Some(ready) => format!(
            "NOT READY. {}",
            ready["message"].as_str().unwrap_or_default()
        ),
    }
}

fn remove_private(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|key, _| {
                !["extras", "annotations", "podAnnotations"].contains(&key.as_str())
            });
            fields.values_mut().for_each(remove_private);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_private),
        _ => {}
    }
}
