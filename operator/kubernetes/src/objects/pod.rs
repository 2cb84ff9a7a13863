//! The pod of an instance, and the revision hash that shows whether it is up to date.
//!
//! The hash covers the user's specification, not the pod. An operator release that builds pods differently therefore
//! finds the existing ones up to date, and restarts none.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use k8s_openapi::api::core::v1::{
    Affinity, ConfigMapVolumeSource, Container, ContainerPort, EnvVar, EnvVarSource, HTTPGetAction,
    Lifecycle, LifecycleHandler, PersistentVolumeClaimVolumeSource, Pod, PodAffinityTerm,
    PodAntiAffinity, PodSpec, Probe, SecretKeySelector, SecretVolumeSource, SleepAction,
    TopologySpreadConstraint, Volume, VolumeMount, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::Serialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tandem_api::instances::{Auth, ImagePullPolicy, Metadata, Scheduling, Tls};
use tandem_api::{GroupName, InstanceName, labels};
use tandem_config::deployment::{self, LINK_SECRET_VARIABLE, PASSWORD_VARIABLE};
use tandem_operator_core::instance_client::{AUTHORITIES_KEY, CERTIFICATE_KEY, PRIVATE_KEY_KEY};
use tandem_operator_core::resource::{server_config, users_file};
use tandem_plan::fleet::{GroupKind, HUB_KEY, Template};
use tandem_plan::outcome::DesiredInstance;

use super::external::HAS_PORTS;
use super::meta::meta_with;
use super::resources::resources;
use super::security::{container_security, pod_security};
use crate::desired::Desired;
use crate::names::{
    self, CONTAINER, EXTERNAL_OFFSET, POD, PORT_LINK, PORT_METRICS, PORT_REDIS, PORT_RW,
    PORT_SENTINEL, REVISION, REVISION_PARTS, ROLE_REPLICA, ZONE, selector, slot_labels,
};
use crate::tls_stage::TlsStage;

/// Without it, the Cluster Autoscaler keeps the node of a pod whose controller it does not know.
const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
const DATA: &str = "/data";
const CONFIG: &str = "/etc/tandem";
/// Mount path of the Secret of `spec.tls`. The kubelet renews the files, and the server reads them again.
pub(super) const CERTIFICATE: &str = "/etc/tandem-tls";
/// Mount point of the operator's copy of `spec.auth.usersSecretName`, which is renewed in the same way.
const USERS: &str = "/etc/tandem-users";
/// Mode of the mounted Secret files, which the server reads through its group.
const SECRET_MODE: i32 = 0o440;
const HOST: &str = "kubernetes.io/hostname";
const HEX_DIGITS: usize = 16;
/// Link timeouts in seconds. Reconnecting uses a restored network sooner than TCP retransmission would.
const LINK_TIMEOUTS: [(&str, &str); 2] =
    [("repl-timeout", "10"), ("repl-ping-replica-period", "3")];
/// Seconds for which a deleted pod keeps serving, so that its role and its clients can move.
const PRE_STOP_SECONDS: i64 = 2;
/// Seconds that a new container has to answer `/livez`, at one probe per second.
const STARTUP_FAILURES: i32 = 600;

/// Default key of the password in its Secret.
pub const PASSWORD_KEY: &str = Auth::DEFAULT_KEY;
/// Environment variable with the default of `rw-port`. Unlike an argument, it does not stop an earlier release.
pub const RW_PORT_VARIABLE: &str = "TANDEM_RW_PORT";
/// Key of the link secret in its Secret.
pub const LINK_SECRET_KEY: &str = "link-secret";

/// Returns the hash of each part of the pod specification. Unset parts are omitted, so that adding a field does not
/// replace existing pods.
pub fn revision_parts(desired: &Desired, template: &Template) -> BTreeMap<&'static str, String> {
    let extras = &desired.valid.extras;
    // In a list, because an empty context differs from none.
    let security: Vec<_> = desired.valid.security_context.iter().collect();
    let key = Some(desired.valid.auth.key()).filter(|key| *key != PASSWORD_KEY);
    // Only the stage decides whether a pod allows plaintext.
    let tls = desired.served_tls().map(|tls| Tls {
        allow_plaintext: false,
        ..tls.clone()
    });
    let parts = [
        // The operator's default image is not hashed: new pods use it, and existing pods are kept.
        ("image", json!(template.image)),
        ("resources", value(&template.resources)),
        ("config", value(&desired.at_start)),
        ("auth", value(&desired.valid.secret_name)),
        ("secretKey", value(&key)),
        ("users", value(&desired.valid.users_secret)),
        ("tls", value(&tls)),
        ("tlsStage", value(&desired.tls_stage.revision_name())),
        ("sentinel", value(&desired.valid.sentinel)),
        (
            "externalAccess",
            value(&desired.valid.external_access.as_ref().map(|_| true)),
        ),
        ("scheduling", value(&template.scheduling)),
        ("securityContext", value(&security)),
        ("env", value(&extras.env)),
        ("sidecars", value(&extras.sidecars)),
        ("volumes", value(&extras.volumes)),
        (
            "restartedAt",
            value(&desired.valid.maintenance.restarted_at),
        ),
    ];
    parts
        .into_iter()
        .filter(|(_, value)| !is_nothing(value))
        .map(|(part, value)| (part, hash(&value)))
        .collect()
}

/// Returns the hash of all parts.
pub fn revision(desired: &Desired, template: &Template) -> String {
    hash(&value(&revision_parts(desired, template)))
}

fn value<T: Serialize>(from: &T) -> Value {
    serde_json::to_value(from).unwrap_or_default()
}

fn is_nothing(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        _ => false,
    }
}

/// Hashes the canonical JSON: sorted keys, no whitespace.
pub(crate) fn hash(value: &Value) -> String {
    let digest = Sha256::digest(value.to_string().as_bytes());
    HEXLOWER.encode(&digest[..HEX_DIGITS / 2])
}

/// Returns the metadata of a pod that changes without a replacement.
pub fn live_meta(desired: &Desired, name: &InstanceName, group: &GroupName) -> ObjectMeta {
    let mut own = Metadata::default();
    if desired.valid.budgets.allow_consolidation {
        own.annotations.insert(SAFE_TO_EVICT.into(), "true".into());
    }
    let mut meta = meta_with(desired, name.as_str(), &own);
    let labels = meta.labels.get_or_insert_default();
    labels.extend(slot_labels(&desired.valid.name, group));
    meta
}

pub fn pod(desired: &Desired, instance: &DesiredInstance) -> Pod {
    let template = &*desired.template(&instance.group);
    let scheduling = &template.scheduling;
    let affinity = scheduling.affinity.clone();
    let mut metadata = live_meta(desired, &instance.name, &instance.group);
    let entries = metadata.labels.get_or_insert_default();
    entries.extend(scheduling.pod_labels.clone());
    entries.extend(slot_labels(&desired.valid.name, &instance.group));
    entries.insert(labels::ROLE.into(), ROLE_REPLICA.into());
    entries.insert(POD.into(), instance.name.to_string());
    let parts = value(&revision_parts(desired, template)).to_string();
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.extend(scheduling.pod_annotations.clone());
    annotations.insert(REVISION.into(), revision(desired, template));
    annotations.insert(REVISION_PARTS.into(), parts);
    if desired.valid.link_secret.is_some() {
        annotations.insert(labels::SECURED.into(), "true".into());
    }
    if desired.valid.external_access.is_some() {
        annotations.insert(HAS_PORTS.into(), "true".into());
    }
    let sidecars = desired
        .valid
        .extras
        .sidecars
        .iter()
        .map(|sidecar| Container {
            security_context: Some(container_security()),
            ..sidecar.clone()
        });
    Pod {
        metadata,
        spec: Some(PodSpec {
            containers: std::iter::once(container(desired, template, instance))
                .chain(sidecars)
                .collect(),
            volumes: Some(volumes(desired, instance)),
            affinity: Some(affinity.unwrap_or_else(|| anti_affinity(desired, instance))),
            topology_spread_constraints: Some(spread(desired, scheduling)),
            tolerations: (!scheduling.tolerations.is_empty())
                .then(|| scheduling.tolerations.clone()),
            node_selector: (!scheduling.node_selector.is_empty())
                .then(|| scheduling.node_selector.clone()),
            priority_class_name: scheduling.priority_class_name.clone(),
            image_pull_secrets: (!scheduling.image_pull_secrets.is_empty())
                .then(|| scheduling.image_pull_secrets.clone()),
            hostname: Some(instance.name.to_string()),
            subdomain: Some(desired.valid.name.to_string()),
            service_account_name: Some(desired.valid.name.to_string()),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            restart_policy: Some("Always".into()),
            termination_grace_period_seconds: Some(template.termination_grace_seconds.into()),
            security_context: Some(pod_security(desired)),
            ..PodSpec::default()
        }),
        ..Pod::default()
    }
}

fn container(desired: &Desired, template: &Template, instance: &DesiredInstance) -> Container {
    let mount = |name: &str, path: &str, read_only: bool| VolumeMount {
        name: name.into(),
        mount_path: path.into(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    };
    let port = |name: &str, number: u16| ContainerPort {
        name: Some(name.into()),
        container_port: i32::from(number),
        ..ContainerPort::default()
    };
    let mut mounts = vec![mount("data", DATA, false), mount("config", CONFIG, true)];
    if desired.served_tls().is_some() {
        mounts.push(mount("tls", CERTIFICATE, true));
    }
    if desired.valid.users_secret.is_some() {
        mounts.push(mount("users", USERS, true));
    }
    let env = [
        secrets(desired),
        settings(desired, &instance.name),
        desired.valid.extras.env.clone(),
    ]
    .concat();
    Container {
        name: CONTAINER.into(),
        image: Some(template.image.as_ref().unwrap_or(&desired.image).clone()),
        image_pull_policy: Some(
            template
                .image_pull_policy
                .map_or("IfNotPresent", ImagePullPolicy::as_str)
                .into(),
        ),
        args: Some(arguments(desired, instance)),
        env: Some(env),
        ports: Some(vec![
            port("redis", PORT_REDIS),
            port("link", PORT_LINK),
            port("metrics", PORT_METRICS),
        ]),
        resources: Some(resources(template)),
        volume_mounts: Some(mounts),
        readiness_probe: Some(Probe {
            period_seconds: Some(2),
            failure_threshold: Some(3),
            ..probe("/readyz")
        }),
        // The server answers during recovery too. The long timeout allows for a busy machine.
        startup_probe: Some(Probe {
            period_seconds: Some(1),
            failure_threshold: Some(STARTUP_FAILURES),
            ..probe("/livez")
        }),
        liveness_probe: Some(Probe {
            period_seconds: Some(10),
            failure_threshold: Some(6),
            ..probe("/livez")
        }),
        // A deleted primary keeps serving until the switchover is complete.
        lifecycle: Some(Lifecycle {
            pre_stop: Some(LifecycleHandler {
                sleep: Some(SleepAction {
                    seconds: PRE_STOP_SECONDS,
                }),
                ..LifecycleHandler::default()
            }),
            ..Lifecycle::default()
        }),
        security_context: Some(container_security()),
        ..Container::default()
    }
}

fn probe(path: &str) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.into()),
            port: IntOrString::String("metrics".into()),
            ..HTTPGetAction::default()
        }),
        timeout_seconds: Some(5),
        ..Probe::default()
    }
}

/// Returns the wildcard address of the cluster's IP family, which is that of the operator's pod.
fn wildcard_address(own_ip: Option<&str>) -> &'static str {
    if own_ip.is_some_and(|ip| ip.contains(':')) {
        "::"
    } else {
        "0.0.0.0"
    }
}

/// Returns the arguments of an instance. It resumes its stored role, and only the operator assigns a new one.
fn arguments(desired: &Desired, instance: &DesiredInstance) -> Vec<String> {
    let own_ip = std::env::var("POD_IP").ok();
    let mut arguments = vec![
        "server".to_string(),
        "--config".to_string(),
        format!("{CONFIG}/server.conf"),
    ];
    let tls = desired.served_tls();
    let tls = tls.map(|tls| encryption(tls, desired.tls_stage));
    let plain_port = if tls.is_some() { 0 } else { PORT_REDIS };
    let fixed = [
        ("port", plain_port.to_string()),
        ("bind", wildcard_address(own_ip.as_deref()).to_string()),
        ("dir", DATA.to_string()),
        ("server-id", instance.server_id.to_string()),
        ("boot-role", "resume".to_string()),
        ("metrics-port", PORT_METRICS.to_string()),
    ];
    // Without a password the server would refuse all clients outside of its pod.
    let open = desired.valid.secret_name.is_none();
    let open = open.then(|| ("protected-mode", "no".to_string()));
    let group = desired.valid.group_of(&instance.name);
    let is_hub = group.is_some_and(|group| group.kind == GroupKind::Hub);
    let hub = is_hub.then(|| (HUB_KEY, "yes".to_string()));
    let is_configured =
        |key: &str| desired.at_start.contains_key(key) || desired.live.contains_key(key);
    let silence = LINK_TIMEOUTS
        .into_iter()
        .filter(|(key, _)| !is_configured(key))
        .map(|(key, value)| (key, value.to_string()));
    let given = fixed.into_iter().chain(tls.into_iter().flatten());
    let users = desired.valid.users_secret.as_ref();
    let users = users.map(|_| ("aclfile", format!("{USERS}/{}", users_file::KEY)));
    let given = given.chain(hub).chain(open).chain(users);
    let given = given.chain(desired.valid.sentinel_config(PORT_SENTINEL));
    let external = desired.valid.external_access.as_ref();
    let given =
        given.chain(external.map(|_| ("external-port-offset", EXTERNAL_OFFSET.to_string())));
    let all = given.chain(silence);
    for (key, value) in all {
        arguments.extend([format!("--{key}"), value]);
    }
    arguments.extend(server_config::arguments(&desired.at_start));
    arguments
}

/// Settings of an instance that offers TLS.
fn encryption(tls: &Tls, stage: TlsStage) -> Vec<(&'static str, String)> {
    let file = |key: &str| format!("{CERTIFICATE}/{key}");
    let mut settings = vec![
        ("tls-port", PORT_REDIS.to_string()),
        ("tls-cert-file", file(CERTIFICATE_KEY)),
        ("tls-key-file", file(PRIVATE_KEY_KEY)),
        ("tls-ca-cert-file", file(AUTHORITIES_KEY)),
        (
            "tls-auth-clients",
            tls.client_certificates.as_setting().to_string(),
        ),
    ];
    if stage >= TlsStage::Dialling {
        settings.push(("tls-replication", "yes".to_string()));
    }
    if stage < TlsStage::Required {
        settings.push(("tls-allow-plaintext", "yes".to_string()));
    }
    settings
}

/// Settings that are variables, because servers of earlier releases would refuse them as arguments.
fn settings(desired: &Desired, instance: &InstanceName) -> Vec<EnvVar> {
    let name = format!("{}/{}", desired.key.namespace, desired.key.name);
    let all = [
        (RW_PORT_VARIABLE, PORT_RW.to_string()),
        (deployment::VARIABLE, name),
        (
            deployment::HOST_VARIABLE,
            names::instance_host(instance, &desired.key.namespace),
        ),
    ];
    let variable = |(name, value): (&str, String)| EnvVar {
        name: name.into(),
        value: Some(value),
        ..EnvVar::default()
    };
    all.map(variable).into()
}

/// Returns the environment variables that refer to the Secrets of an instance.
pub(super) fn secrets(desired: &Desired) -> Vec<EnvVar> {
    let (password, link) = (&desired.valid.secret_name, &desired.valid.link_secret);
    [
        (PASSWORD_VARIABLE, password, desired.valid.auth.key()),
        (LINK_SECRET_VARIABLE, link, LINK_SECRET_KEY),
    ]
    .into_iter()
    .filter_map(|(variable, secret, key)| {
        let reference = SecretKeySelector {
            name: secret.clone()?,
            key: key.into(),
            ..SecretKeySelector::default()
        };
        Some(EnvVar {
            name: variable.into(),
            value_from: Some(EnvVarSource {
                secret_key_ref: Some(reference),
                ..EnvVarSource::default()
            }),
            ..EnvVar::default()
        })
    })
    .collect()
}

pub(super) fn secret_volume(name: &str, secret: &str) -> Volume {
    Volume {
        name: name.into(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret.into()),
            default_mode: Some(SECRET_MODE),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    }
}

fn volumes(desired: &Desired, instance: &DesiredInstance) -> Vec<Volume> {
    let valid = &desired.valid;
    let tls = desired
        .served_tls()
        .map(|tls| secret_volume("tls", &tls.secret_name));
    let users = valid
        .users_secret
        .iter()
        .map(|_| secret_volume("users", &users_file::copy_name(&valid.name)));
    let volumes = [
        Volume {
            name: "data".into(),
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: names::volume(&instance.name),
                ..PersistentVolumeClaimVolumeSource::default()
            }),
            ..Volume::default()
        },
        Volume {
            name: "config".into(),
            config_map: Some(ConfigMapVolumeSource {
                name: names::config(&desired.valid.name),
                ..ConfigMapVolumeSource::default()
            }),
            ..Volume::default()
        },
    ];
    volumes
        .into_iter()
        .chain(tls)
        .chain(users)
        .chain(valid.extras.volumes.clone())
        .collect()
}

/// Returns an anti-affinity to the instances of the same group first, and to other groups second. It is only a
/// preference, so that a small cluster can still schedule all pods.
fn anti_affinity(desired: &Desired, instance: &DesiredInstance) -> Affinity {
    let all = selector(&desired.valid.name);
    let mut slot = all.clone();
    slot.insert(labels::SLOT.into(), instance.group.to_string());
    let avoid = |weight: i32, selected: &BTreeMap<String, String>, topology: &str| {
        WeightedPodAffinityTerm {
            weight,
            pod_affinity_term: PodAffinityTerm {
                label_selector: Some(matching(selected)),
                topology_key: topology.into(),
                ..PodAffinityTerm::default()
            },
        }
    };
    Affinity {
        pod_anti_affinity: Some(PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(vec![
                avoid(100, &slot, HOST),
                avoid(50, &all, HOST),
                avoid(20, &slot, ZONE),
            ]),
            ..PodAntiAffinity::default()
        }),
        ..Affinity::default()
    }
}

fn matching(labels: &BTreeMap<String, String>) -> LabelSelector {
    LabelSelector {
        match_labels: Some(labels.clone()),
        ..LabelSelector::default()
    }
}

fn spread(desired: &Desired, scheduling: &Scheduling) -> Vec<TopologySpreadConstraint> {
    let over = |topology: &str| TopologySpreadConstraint {
        label_selector: Some(matching(&selector(&desired.valid.name))),
        max_skew: 1,
        topology_key: topology.into(),
        when_unsatisfiable: "ScheduleAnyway".into(),
        ..TopologySpreadConstraint::default()
    };
    match &scheduling.topology_spread {
        Some(constraints) => constraints.clone(),
        None => vec![over(HOST), over(ZONE)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_listen_in_the_family_of_the_cluster() {
        assert_eq!(wildcard_address(Some("10.88.1.7")), "0.0.0.0");
        assert_eq!(wildcard_address(Some("fd00:88::7")), "::");
        assert_eq!(wildcard_address(None), "0.0.0.0");
    }
}
