//! The `CronJob` that runs `tandem backup`. `kubectl tandem` also uses its template, with other arguments.
//!
//! The template is compared exactly with the stored object, and therefore includes the API server's defaults.

use k8s_openapi::api::batch::v1::CronJob;
use serde_json::{Value, json};
use tandem_api::instances::{Backup, ImagePullPolicy};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_plan::fleet::Template;
use tandem_plan::suffix::SUFFIX_RW;

use super::meta::meta;
use super::pod::{self, CERTIFICATE};
use super::security::{container_security, pod_security};
use crate::desired::Desired;
use crate::names::{self, BACKUP_OF, CONTAINER, PORT_REDIS};

/// Mount path of `spec.backup.claimName`.
const VOLUME: &str = "/backups";
/// Mount path of `spec.backup.secretName`, for variables that name a file.
const CREDENTIALS: &str = "/etc/tandem-store";

/// A pod that never starts would otherwise block all later backups.
const DEADLINE_SECONDS: u32 = 23 * 3600;

/// Default CPU request and limit, in thousandths of a core.
const CPU_REQUEST_MILLIS: u64 = 100;
const CPU_LIMIT_MILLIS: u64 = 500;

pub(super) fn schedule(desired: &Desired) -> Option<CronJob> {
    let (valid, backup) = (&desired.valid, desired.valid.backup.as_ref()?);
    let template = &valid
        .groups
        .iter()
        .find(|group| group.takes_clients())?
        .template;
    let mut of_job = valid.common_metadata.clone();
    of_job
        .labels
        .insert(BACKUP_OF.into(), valid.name.to_string());
    let mut of_pod = valid.common_metadata.clone();
    if let Some(scheduling) = backup.scheduling.clone() {
        of_pod.labels.extend(scheduling.pod_labels);
        of_pod.annotations.extend(scheduling.pod_annotations);
    }
    of_pod.labels.extend(names::backup_selector(&valid.name));
    let pod = json!({"metadata": of_pod, "spec": pod_spec(desired, backup, template)});
    let job =
        json!({"backoffLimit": 3, "activeDeadlineSeconds": DEADLINE_SECONDS, "template": pod});
    let spec = json!({
        "schedule": backup.schedule.as_deref().unwrap_or("@yearly"),
        "suspend": backup.schedule.is_none() || valid.maintenance.hibernate,
        "timeZone": "Etc/UTC",
        "concurrencyPolicy": "Forbid",
        "jobTemplate": {"metadata": of_job, "spec": job},
    });
    Some(CronJob {
        metadata: meta(desired, &names::backup(valid.name.as_str())),
        spec: serde_json::from_value(spec).ok()?,
        status: None,
    })
}

fn pod_spec(desired: &Desired, backup: &Backup, template: &Template) -> Value {
    let valid = &desired.valid;
    let (mut volumes, mut mounts) = (Vec::new(), Vec::new());
    let mut mount = |volume: Value, path: &str| {
        mounts.push(json!({"name": volume["name"], "mountPath": path}));
        volumes.push(volume);
    };
    let mut variables = vec![
        json!({"name": "TANDEM_SERVER", "value": format!("{}:{PORT_REDIS}", valid.name.service(SUFFIX_RW))}),
        json!({"name": "TANDEM_STORE", "value": backup.url.as_deref().unwrap_or(VOLUME)}),
    ];
    let secrets = pod::secrets(desired).into_iter();
    variables.extend(
        secrets
            .filter(|one| one.name == PASSWORD_VARIABLE)
            .map(|one| json!(one)),
    );
    if let Some(tls) = &valid.tls {
        mount(
            json!(pod::secret_volume("tls", &tls.secret_name)),
            CERTIFICATE,
        );
        variables.push(json!({"name": "TANDEM_TLS_DIR", "value": CERTIFICATE}));
    }
    if let Some(name) = &backup.secret_name {
        mount(json!(pod::secret_volume("store", name)), CREDENTIALS);
    }
    if let Some(name) = &backup.claim_name {
        mount(
            json!({"name": "backups", "persistentVolumeClaim": {"claimName": name}}),
            VOLUME,
        );
    }
    let scheduling = backup.scheduling.clone().unwrap_or_default();
    let servers = &template.scheduling;
    let account = backup.service_account_name.as_deref();
    let account = account.unwrap_or(valid.name.as_str());
    json!({
        "containers": [{
            "name": CONTAINER,
            "image": template.image.as_ref().unwrap_or(&desired.image),
            "imagePullPolicy": template.image_pull_policy.map_or("IfNotPresent", ImagePullPolicy::as_str),
            "args": ["backup", format!("--keep={}", backup.keep)],
            "env": variables,
            "envFrom": backup.secret_name.as_ref().map(|name| json!([{"secretRef": {"name": name}}])),
            "volumeMounts": mounts,
            "resources": resources(backup, template),
            "securityContext": container_security(),
            "terminationMessagePath": "/dev/termination-log",
            "terminationMessagePolicy": "FallbackToLogsOnError",
        }],
        "volumes": volumes,
        "affinity": scheduling.affinity,
        "topologySpreadConstraints": scheduling.topology_spread,
        "nodeSelector": scheduling.node_selector,
        "priorityClassName": scheduling.priority_class_name,
        "tolerations": own_or(&scheduling.tolerations, &servers.tolerations),
        "imagePullSecrets": own_or(&scheduling.image_pull_secrets, &servers.image_pull_secrets),
        "serviceAccountName": account,
        "serviceAccount": account,
        "dnsPolicy": "ClusterFirst",
        "schedulerName": "default-scheduler",
        "terminationGracePeriodSeconds": 30,
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "restartPolicy": "Never",
        "securityContext": pod_security(desired),
    })
}

fn own_or<'a, T>(own: &'a [T], default: &'a [T]) -> &'a [T] {
    if own.is_empty() { default } else { own }
}

/// Returns the requests and limits of a Job. A CPU limit of the servers suggests a quota that demands one.
fn resources(backup: &Backup, template: &Template) -> Value {
    if let Some(stated) = &backup.resources {
        return json!(stated);
    }
    let of_servers = template.resources.as_ref();
    let of_servers = of_servers.and_then(|all| millis(&all.limits.get("cpu")?.0));
    let limit = of_servers.map(|millis| millis.min(CPU_LIMIT_MILLIS));
    let request = limit.map_or(CPU_REQUEST_MILLIS, |limit| limit.min(CPU_REQUEST_MILLIS));
    let mut all = json!({
        "requests": {"cpu": format!("{request}m"), "memory": "128Mi"},
        "limits": {"memory": "256Mi"},
    });
    if let Some(limit) = limit {
        all["limits"]["cpu"] = format!("{limit}m").into();
    }
    all
}

/// Converts a CPU quantity to thousandths of a core.
fn millis(quantity: &str) -> Option<u64> {
    let (number, factor) = quantity
        .strip_suffix('m')
        .map_or((quantity, 1000.0), |number| (number, 1.0));
    Some((number.parse::<f64>().ok()? * factor).round() as u64)
}
