//! The `CronJob`s that take and verify backups, the archiver, and the restore Job. They share one pod template, which
//! `kubectl tandem` also uses, with other arguments.
//!
//! The template of a `CronJob` is compared exactly with the stored object, and therefore includes the API server's
//! defaults.

use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use tandem_api::instances::{Backup, ImagePullPolicy, Metadata};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::tools::compare::EXIT_DIFFERENT;
use tandem_operator_core::tools::restore::IF_MISSING_VARIABLE;
use tandem_plan::fleet::Template;
use tandem_plan::suffix::{SUFFIX_ARCHIVE, SUFFIX_RO, SUFFIX_RW};

use super::meta::{meta, meta_with};
use super::pod::{self, CERTIFICATE};
use super::security::{container_security, pod_security};
use crate::decode::from_json;
use crate::desired::Desired;
use crate::names::{self, BACKUP_OF, CONTAINER, PORT_REDIS, RESTORE_OF, REVISION, VERIFICATION_OF};

/// Mount path of `spec.backup.claimName`.
const VOLUME: &str = "/backups";
/// Mount path of `spec.backup.secretName`, for variables that name a file.
const CREDENTIALS: &str = "/etc/tandem-store";

/// Mount path of the volume into which a verification restores, and a restore that divides the keys differently.
const SCRATCH: &str = "/scratch";

/// A pod that never starts would otherwise block all later backups.
const DEADLINE_SECONDS: u32 = 23 * 3600;

/// Default CPU request and limit, in thousandths of a core.
const CPU_REQUEST_MILLIS: u64 = 100;
const CPU_LIMIT_MILLIS: u64 = 500;

/// Returns the suffix of the Service from which backups are taken. `-rw` may refuse connections in a standby, except
/// in a shard, where it still serves tools.
fn source_suffix(desired: &Desired) -> &'static str {
    let setting = desired.valid.config.get("rw-port-writer-only");
    let may_refuse = setting.is_some_and(|value| value.eq_ignore_ascii_case("yes"));
    if may_refuse && !desired.valid.is_shard() {
        SUFFIX_RO
    } else {
        SUFFIX_RW
    }
}

pub(super) fn schedule(desired: &Desired) -> Option<CronJob> {
    let backup = desired.valid.backup.as_ref()?;
    let arguments = ["backup".into(), format!("--keep={}", backup.keep)];
    let mut pod = pod_template(desired, backup, source_suffix(desired), &arguments)?;
    add_interval(&mut pod, backup)?;
    let name = names::backup(desired.valid.name.as_str());
    cron_job(desired, &name, BACKUP_OF, backup.schedule.as_deref(), &pod)
}

/// Tells a pod with `--keep` the time between two scheduled backups.
fn add_interval(pod: &mut Value, backup: &Backup) -> Option<()> {
    let variables = pod["spec"]["containers"][0]["env"].as_array_mut()?;
    let variable =
        |minutes| json!({"name": Backup::INTERVAL_VARIABLE, "value": format!("{minutes}m")});
    variables.extend(backup.interval_minutes().map(variable));
    Some(())
}

pub(super) fn verification(desired: &Desired) -> Option<CronJob> {
    let backup = desired.valid.backup.as_ref()?;
    let verify = backup.verify.as_ref()?;
    let mut arguments = vec!["backup".to_owned(), "--verify".to_owned()];
    arguments.extend(verify.last.map(|count| format!("--last={count}")));
    // The archive is compared with the master whose log it has.
    let suffix = if backup.archive {
        SUFFIX_ARCHIVE
    } else {
        source_suffix(desired)
    };
    let mut pod = pod_template(desired, backup, suffix, &arguments)?;
    if let Some(name) = &verify.scratch_claim_name {
        let volume = pod["spec"]["volumes"].as_array_mut()?.last_mut()?;
        *volume = json!({"name": "scratch", "persistentVolumeClaim": {"claimName": name}});
    }
    if backup.resources.is_none() {
        // A restore holds several copies of the longest string.
        pod["spec"]["containers"][0]["resources"]["limits"]["memory"] = "1Gi".into();
    }
    let name = names::verification(desired.valid.name.as_str());
    let schedule = verify.schedule.as_deref();
    cron_job(desired, &name, VERIFICATION_OF, schedule, &pod)
}

/// Builds a `CronJob` whose Jobs have the name of the resource in `label`.
fn cron_job(
    desired: &Desired,
    name: &str,
    label: &str,
    schedule: Option<&str>,
    pod: &Value,
) -> Option<CronJob> {
    let valid = &desired.valid;
    let mut of_job = valid.common_metadata.clone();
    of_job.labels.insert(label.into(), valid.name.to_string());
    let job =
        json!({"backoffLimit": 3, "activeDeadlineSeconds": DEADLINE_SECONDS, "template": pod});
    let spec = json!({
        "schedule": schedule.unwrap_or("@yearly"),
        "suspend": schedule.is_none() || valid.maintenance.hibernate,
        "timeZone": "Etc/UTC",
        "concurrencyPolicy": "Forbid",
        "jobTemplate": {"metadata": of_job, "spec": job},
    });
    Some(CronJob {
        metadata: meta(desired, name),
        spec: from_json(&spec).ok()?,
        status: None,
    })
}

/// Builds the pod that runs `tandem archive`, if the log is archived. A container reads its variables only at its
/// start, so the pod's revision includes the versions of their Secrets.
pub(crate) fn archiver(
    desired: &Desired,
    secret_version: impl Fn(&String) -> Option<String>,
) -> Option<Pod> {
    let valid = &desired.valid;
    let backup = valid.backup.as_ref().filter(|backup| backup.archive)?;
    let arguments = ["archive".into(), format!("--keep={}", backup.keep)];
    let mut template = pod_template(desired, backup, SUFFIX_ARCHIVE, &arguments)?;
    add_interval(&mut template, backup)?;
    template["spec"]["restartPolicy"] = "Always".into();
    let mut own: Metadata = from_json(&template["metadata"]).ok()?;
    let versions = [&valid.secret_name, &backup.secret_name]
        .map(|name| name.as_ref().and_then(&secret_version));
    let revision = pod::hash(&json!([template, versions, desired.owner.uid]));
    own.annotations.insert(REVISION.into(), revision);
    let mut metadata = meta_with(desired, &names::archiver(&valid.name), &own);
    let labels = metadata.labels.get_or_insert_default();
    labels.extend(names::backup_selector(&valid.name));
    Some(Pod {
        metadata,
        spec: from_json(&template["spec"]).ok()?,
        status: None,
    })
}

/// Returns the name of the Job for `spec.restoreFrom`. It depends on the uid, so that the completed Job of an earlier
/// resource with the same name does not count.
pub(crate) fn restore_name(desired: &Desired) -> String {
    let hash = pod::hash(&json!(desired.owner.uid));
    format!("{}-restore-{hash:.8}", desired.valid.name)
}

/// Builds the Job for `spec.restoreFrom`. Its pod has the settings of `spec.backup`, except for the store.
pub(crate) fn restore(desired: &Desired) -> Option<Job> {
    let (valid, from) = (&desired.valid, desired.valid.restore_from.clone()?);
    let settings = Backup {
        url: from.url,
        claim_name: from.claim_name,
        secret_name: from.secret_name,
        ..valid.backup.clone().unwrap_or_default()
    };
    let mut arguments = vec!["restore".to_string()];
    arguments.extend(from.backup.map(|id| format!("--backup={id}")));
    arguments.extend(from.until.map(|time| format!("--until={time}")));
    arguments.extend(desired.cluster().map(|_| "--own-partitions".into()));
    let mut pod = pod_template(desired, &settings, SUFFIX_ARCHIVE, &arguments)?;
    // Clients are kept away, so only an attempt that was stopped before its end can have brought the data.
    let variables = pod["spec"]["containers"][0]["env"].as_array_mut()?;
    variables.push(json!({"name": IF_MISSING_VARIABLE, "value": "true"}));
    let mut metadata = meta(desired, &restore_name(desired));
    let labels = metadata.labels.get_or_insert_default();
    labels.insert(RESTORE_OF.into(), valid.name.to_string());
    // Another attempt would find the data restored, and hide that a cache has evicted some of it.
    let evicted =
        json!({"action": "FailJob", "onExitCodes": {"operator": "In", "values": [EXIT_DIFFERENT]}});
    let spec =
        json!({"backoffLimit": 3, "podFailurePolicy": {"rules": [evicted]}, "template": pod});
    Some(Job {
        metadata,
        spec: from_json(&spec).ok()?,
        status: None,
    })
}

/// Returns the name of the Job for `spec.growFrom`. Like that of a restore, it depends on the uid.
pub(crate) fn growth_name(cluster: &Desired) -> String {
    restore_name(cluster).replacen("-restore-", "-grow-", 1)
}

/// Builds the Job that fills a cluster from the `SingleMaster` named `source`. `first` is the name of its first shard.
pub(crate) fn growth(cluster: &Desired, first: &str, source: &str) -> Option<Job> {
    let mut settings = cluster.valid.backup.clone().unwrap_or_default();
    (settings.secret_name, settings.claim_name) = (None, None);
    settings.service_account_name = Some(first.into());
    let address = |name: &str| {
        format!(
            "{name}-{SUFFIX_RW}.{}.svc:{PORT_REDIS}",
            cluster.key.namespace
        )
    };
    let mut arguments = vec![
        "copy".into(),
        address(source),
        "--hand-over".into(),
        "--allow-deletions".into(),
        format!("--server={}", address(first)),
    ];
    arguments.extend(
        cluster
            .valid
            .tls
            .as_ref()
            .map(|_| format!("--other-tls-dir={CERTIFICATE}")),
    );
    let mut pod = pod_template(cluster, &settings, SUFFIX_RW, &arguments)?;
    pod["metadata"]["labels"][names::CLIENT_OF] = source.into();
    let password =
        json!({"name": format!("{source}-connection"), "key": "password", "optional": true});
    let variables = pod["spec"]["containers"][0]["env"].as_array_mut()?;
    variables
        .push(json!({"name": "TANDEM_OTHER_PASSWORD", "valueFrom": {"secretKeyRef": password}}));
    // A second pod could overwrite what clients write after the first has handed over.
    let spec = json!({"backoffLimit": 6, "podReplacementPolicy": "Failed", "template": pod});
    Some(Job {
        metadata: meta(cluster, &growth_name(cluster)),
        spec: from_json(&spec).ok()?,
        status: None,
    })
}

/// Returns the template of a pod that runs `tandem` against the Service with this suffix.
fn pod_template(
    desired: &Desired,
    backup: &Backup,
    suffix: &str,
    arguments: &[String],
) -> Option<Value> {
    let valid = &desired.valid;
    let group = valid.groups.iter().find(|group| group.takes_clients())?;
    let mut metadata = valid.common_metadata.clone();
    if let Some(scheduling) = backup.scheduling.clone() {
        metadata.labels.extend(scheduling.pod_labels);
        metadata.annotations.extend(scheduling.pod_annotations);
    }
    metadata.labels.extend(names::backup_selector(&valid.name));
    let spec = pod_spec(desired, backup, &group.template, suffix, arguments);
    Some(json!({"metadata": metadata, "spec": spec}))
}

fn pod_spec(
    desired: &Desired,
    backup: &Backup,
    template: &Template,
    suffix: &str,
    arguments: &[String],
) -> Value {
    let valid = &desired.valid;
    let (mut volumes, mut mounts) = (Vec::new(), Vec::new());
    let mut mount = |volume: Value, path: &str| {
        mounts.push(json!({"name": volume["name"], "mountPath": path}));
        volumes.push(volume);
    };
    let mut variables = vec![
        json!({"name": "TANDEM_SERVER", "value": format!("{}:{PORT_REDIS}", valid.name.service(suffix))}),
        json!({"name": "TANDEM_STORE", "value": backup.url.as_deref().unwrap_or(VOLUME)}),
    ];
    let secrets = pod::secrets(desired).into_iter();
    variables.extend(
        secrets
            .filter(|one| one.name == PASSWORD_VARIABLE)
            .map(|one| json!(one)),
    );
    if let Some(tls) = desired.dialled_tls() {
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
    mount(json!({"name": "scratch", "emptyDir": {}}), SCRATCH);
    variables.push(json!({"name": "TMPDIR", "value": SCRATCH}));
    let scheduling = backup.scheduling.clone().unwrap_or_default();
    let servers = &template.scheduling;
    let account = backup.service_account_name.as_deref();
    let account = account.unwrap_or(valid.name.as_str());
    json!({
        "containers": [{
            "name": CONTAINER,
            "image": template.image.as_ref().unwrap_or(&desired.image),
            "imagePullPolicy": template.image_pull_policy.map_or("IfNotPresent", ImagePullPolicy::as_str),
            "args": arguments,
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
