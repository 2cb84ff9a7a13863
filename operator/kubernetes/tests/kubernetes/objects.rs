//! The builders of pods, volumes and the other objects.

use std::collections::{BTreeMap, BTreeSet};

use expect_test::{expect, expect_file};
use serde_json::{Value, json};
use tandem_api::names::SERVICE_SUFFIXES;
use tandem_api::{DoubleMaster, labels};
use tandem_kubernetes::decode::from_json;
use tandem_kubernetes::desired::Desired;
use tandem_kubernetes::names;
use tandem_kubernetes::objects::{children, pod, volume};
use tandem_operator_core::resource::yaml;

use super::{desired, instance, pod_of, revision};

fn yaml(value: &impl serde::Serialize) -> String {
    yaml::to_string(value).unwrap()
}

#[test]
fn the_pod_of_an_empty_specification_is_restricted_and_spread() {
    let desired = desired(&json!({}));
    let pod = pod(&desired, &instance(&desired, "dm-a-0"));
    expect_file!["snapshots/pod.yaml"].assert_eq(&yaml(&pod));
}

#[test]
fn pod_settings_of_the_specification_reach_the_pod() {
    let desired = desired(&json!({
        "image": "tandem:7", "imagePullPolicy": "Never",
        "resources": {"limits": {"memory": "1Gi"}},
        "config": {"maxmemory": "512mb", "databases": "4"},
        "auth": {"secretName": "words"},
        "terminationGracePeriodSeconds": 45,
        "scheduling": {
            "podLabels": {"team": "x"}, "nodeSelector": {"disk": "fast"}, "topologySpread": [],
            "tolerations": [{"key": "k", "operator": "Exists"}], "priorityClassName": "high"},
    }));
    let pod = pod_of(&desired, "dm-b-1");
    let spec = &pod["spec"];
    let container = &spec["containers"][0];
    assert_eq!(container["image"], "tandem:7");
    assert_eq!(container["imagePullPolicy"], "Never");
    assert_eq!(
        container["resources"],
        json!({"limits": {"memory": "1Gi"}, "requests": {"cpu": "100m"}})
    );
    let secret = &container["env"][0]["valueFrom"]["secretKeyRef"];
    assert_eq!(secret, &json!({"name": "words", "key": "password"}));
    assert_eq!(spec["nodeSelector"]["disk"], "fast");
    assert_eq!(spec["priorityClassName"], "high");
    assert_eq!(spec["topologySpreadConstraints"], json!([]));
    assert_eq!(spec["terminationGracePeriodSeconds"], 45);
    assert_eq!(pod["metadata"]["labels"]["team"], "x");
    assert_eq!(pod["metadata"]["labels"]["tandem.dev/slot"], "b");
    let arguments: Vec<&str> = container["args"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(Value::as_str)
        .collect();
    assert!(
        arguments
            .windows(2)
            .any(|pair| pair == ["--databases", "4"])
    );
    assert!(
        !arguments.contains(&"--maxmemory"),
        "it applies without a restart"
    );
}

#[test]
fn a_new_resource_has_a_password_and_a_link_secret() {
    let variables = |spec: Value, is_secured: &str| {
        let mut object = super::object(&spec);
        let annotation = (labels::SECURED.to_string(), is_secured.to_string());
        object.metadata.annotations = Some([annotation].into());
        let desired = Desired::read(&object, "tandem:operator").unwrap();
        let pod = pod_of(&desired, "dm-a-0");
        let container = &pod["spec"]["containers"][0];
        let from = |variable: &Value| {
            let reference = &variable["valueFrom"]["secretKeyRef"];
            format!("{}/{}", reference["name"], reference["key"]).replace('"', "")
        };
        let variables = container["env"].as_array().into_iter().flatten();
        let variables = variables.filter(|variable| variable["value"].is_null());
        let is_open = container["args"]
            .to_string()
            .contains(r#""--protected-mode","no""#);
        (variables.map(from).collect::<Vec<_>>(), is_open)
    };
    let both = vec!["dm-auth/password".to_string(), "dm-link/link-secret".into()];
    assert_eq!(variables(json!({}), "true"), (both, false));
    let off = variables(json!({"auth": {"enabled": false}}), "true");
    assert_eq!(off, (vec!["dm-link/link-secret".to_string()], true));
    assert_eq!(
        variables(json!({}), "false"),
        (Vec::new(), true),
        "it was open before"
    );
}

#[test]
fn default_requests_apply_without_a_request_or_a_limit() {
    let resources = |spec: Value| {
        let pod = pod_of(&desired(&spec), "dm-a-0");
        pod["spec"]["containers"][0]["resources"].clone()
    };
    assert_eq!(
        resources(json!({})),
        json!({"requests": {"cpu": "100m", "memory": "128Mi"}})
    );
    assert_eq!(
        resources(json!({"resources": {"limits": {"memory": "64Mi"}}})),
        json!({"requests": {"cpu": "100m"}, "limits": {"memory": "64Mi"}})
    );
    let none = json!({"requests": {"cpu": "0", "memory": "0"}});
    assert_eq!(resources(json!({ "resources": none })), none);
}

#[test]
fn with_tls_a_pod_has_no_port_that_is_not_encrypted() {
    let tls = json!({"secretName": "words", "clientCertificates": "Optional"});
    let desired = desired(&json!({ "tls": tls }));
    let pod = pod_of(&desired, "dm-a-0");
    let spec = &pod["spec"];
    let arguments = spec["containers"][0]["args"].to_string();
    for setting in [
        r#""--port","0""#,
        r#""--tls-port","6379""#,
        r#""--tls-replication","yes""#,
        r#""--tls-auth-clients","optional""#,
        r#""--tls-key-file","/etc/tandem-tls/tls.key""#,
    ] {
        assert!(arguments.contains(setting), "{arguments}");
    }
    assert_eq!(spec["volumes"][2]["secret"]["secretName"], "words");
    let mount = json!({"name": "tls", "mountPath": "/etc/tandem-tls", "readOnly": true});
    assert_eq!(spec["containers"][0]["volumeMounts"][2], mount);
}

#[test]
fn the_secret_with_users_is_the_acl_file_of_new_pods() {
    let pod_with = |auth| pod_of(&desired(&json!({ "auth": auth })), "dm-a-0");
    let (before, pod) = (
        pod_with(json!({})),
        pod_with(json!({"usersSecretName": "people"})),
    );
    assert_ne!(
        before["metadata"]["annotations"],
        pod["metadata"]["annotations"]
    );
    let container = &pod["spec"]["containers"][0];
    let setting = r#""--aclfile","/etc/tandem-users/users.acl""#;
    assert!(container["args"].to_string().contains(setting));
    assert_eq!(
        pod["spec"]["volumes"][2]["secret"]["secretName"],
        "dm-applied-users"
    );
    let mount = json!({"name": "users", "mountPath": "/etc/tandem-users", "readOnly": true});
    assert_eq!(container["volumeMounts"][2], mount);
}

#[test]
fn renamed_commands_are_arguments_and_keys_without_effect_change_no_pod() {
    let pod_with = |config| pod_of(&desired(&json!({ "config": config })), "dm-a-0");
    let foreign = pod_with(json!({"appendonly": "yes", "save": "900 1"}));
    assert_eq!(foreign, pod_with(json!({})));
    let pod = pod_with(json!({"rename-command": "FLUSHDB '' KEYS k"}));
    let arguments = pod["spec"]["containers"][0]["args"].to_string();
    let expected = r#""--rename-command","FLUSHDB","","--rename-command","KEYS","k""#;
    assert!(arguments.contains(expected), "{arguments}");
}

/// Pins the revisions of pods from earlier releases. Never change a line of the snapshot: an operator upgrade would
/// then restart every pod with a similar specification.
#[test]
fn an_upgrade_of_the_operator_restarts_nothing() {
    let cases = [
        ("empty", json!({})),
        (
            "an image",
            json!({"image": "registry.example/tandem:1.2.3"}),
        ),
        (
            "resources",
            json!({"resources": {"requests": {"cpu": 1}, "limits": {"memory": "2Gi"}}}),
        ),
        (
            "settings that apply live",
            json!({"config": {"maxmemory": "1gb"}}),
        ),
        (
            "settings that need a start",
            json!({"config": {"databases": "4"}}),
        ),
        ("a password", json!({"auth": {"secretName": "words"}})),
        (
            "scheduling",
            json!({"scheduling": {"nodeSelector": {"disk": "fast"}}}),
        ),
    ];
    let mut lines = String::new();
    for (what, spec) in cases {
        lines += &revision(&desired(&spec));
        lines += " ";
        lines += what;
        lines += "\n";
    }
    expect_file!["snapshots/revisions.txt"].assert_eq(&lines);
}

#[test]
fn the_revision_changes_only_with_settings_that_need_a_new_pod() {
    let plain = revision(&desired(&json!({})));
    for same in [
        json!({"replicasPerMaster": 3}),
        json!({"config": {"maxmemory": "1gb"}}),
        json!({"sync": {"durableAcks": 1}}),
        json!({"storage": {"size": "20Gi"}}),
        json!({"failover": {"probeIntervalMs": 100}}),
        json!({"services": {"rw": {"type": "LoadBalancer"}}}),
        json!({"imagePullPolicy": "Always"}),
    ] {
        assert_eq!(revision(&desired(&same)), plain, "{same}");
    }
    for other in [
        json!({"image": "tandem:2"}),
        json!({"resources": {"limits": {"memory": "1Gi"}}}),
        json!({"config": {"databases": "4"}}),
        json!({"scheduling": {"podLabels": {"a": "b"}}}),
        json!({"tls": {"secretName": "words"}}),
    ] {
        assert_ne!(revision(&desired(&other)), plain, "{other}");
    }
}

#[test]
fn the_other_objects_match_their_snapshot() {
    let desired = desired(&json!({"config": {"maxmemory": "1gb"},
        "services": {"rw": {"type": "LoadBalancer", "annotations": {"lb": "x"}}}}));
    let all: Vec<Value> = children::children(&desired)
        .into_iter()
        .map(|child| child.value)
        .collect();
    expect_file!["snapshots/children.yaml"].assert_eq(&yaml(&all));
}

#[test]
fn without_replicas_one_of_two_primaries_may_be_evicted() {
    let budgets = |replicas: u8| -> Vec<(String, Value)> {
        children::children(&desired(&json!({"replicasPerMaster": replicas})))
            .into_iter()
            .filter(|child| child.kind == "PodDisruptionBudget")
            .map(|child| {
                (
                    child.name().to_string(),
                    child.value["spec"]["minAvailable"].clone(),
                )
            })
            .collect()
    };
    assert_eq!(budgets(0), [("dm-primary".to_string(), json!(1))]);
    let two = [
        ("dm-primary".to_string(), json!(2)),
        ("dm-replica".to_string(), json!(2)),
    ];
    assert_eq!(budgets(2), two);
}

#[test]
fn a_volume_identifies_its_data_and_is_retained_by_default() {
    let retained = desired(&json!({"storage": {"size": "3Gi", "className": "fast"}}));
    let claim = volume(&retained, &instance(&retained, "dm-b-0"), "3Gi".into());
    expect![[r#"
        metadata:
          annotations:
            argocd.argoproj.io/compare-options: IgnoreExtraneous
            argocd.argoproj.io/sync-options: Prune=false,Delete=false
            tandem.dev/kind: DoubleMaster
            tandem.dev/owner: 00000000-0000-0000-0000-000000000001
            tandem.dev/requested: 3Gi fast
            tandem.dev/server-id: "2"
          labels:
            app.kubernetes.io/instance: dm
            app.kubernetes.io/managed-by: tandem
            app.kubernetes.io/name: tandem
            tandem.dev/resource: dm
            tandem.dev/slot: b
          name: data-dm-b-0
          namespace: ns
        spec:
          accessModes:
          - ReadWriteOnce
          resources:
            requests:
              storage: 3Gi
          storageClassName: fast
    "#]]
    .assert_eq(&yaml_without_kind(&claim));
    let deleted = desired(&json!({"reclaimPolicy": "Delete"}));
    let claim = volume(&deleted, &instance(&deleted, "dm-b-0"), "3Gi".into());
    assert_eq!(claim.metadata.owner_references.unwrap().len(), 1);
}

fn yaml_without_kind(value: &impl serde::Serialize) -> String {
    let mut value = serde_json::to_value(value).unwrap();
    let fields = value.as_object_mut().unwrap();
    fields.remove("apiVersion");
    fields.remove("kind");
    yaml(&value)
}

/// Returns all valid resource names of up to three parts, built from words that the operator uses in names.
fn admitted_names() -> Vec<String> {
    let parts = [
        "dm",
        "a",
        "b",
        "ro",
        "rw",
        "0",
        "auth",
        "config",
        "data",
        "failovers",
        "primary",
        "replica",
    ];
    let mut names: Vec<String> = parts
        .iter()
        .filter(|part| **part != "0")
        .map(ToString::to_string)
        .collect();
    for at in 0..2 {
        let longest = names.iter().filter(|name| name.matches('-').count() == at);
        let longer: Vec<String> = longest
            .flat_map(|name| parts.iter().map(move |part| format!("{name}-{part}")))
            .collect();
        names.extend(longer);
    }
    let is_service = |name: &str| {
        let suffix = name.rsplit_once('-').map(|(_, suffix)| suffix);
        suffix.is_some_and(|suffix| SERVICE_SUFFIXES.contains(&suffix))
    };
    names.retain(|name| !is_service(name));
    names
}

/// An orphan is deleted only if it has one of these names.
#[test]
fn the_optional_names_are_those_of_the_objects_that_a_specification_can_drop() {
    let objects = |spec: Value| -> BTreeSet<_> {
        let all = children::children(&desired(&spec)).into_iter();
        all.map(|child| (child.kind, child.name().to_string()))
            .collect()
    };
    let required = objects(json!({"pdb": {"enabled": false}, "networkPolicy": {"enabled": false}}));
    let mut all = objects(json!({"pdb": {"allowConsolidation": true}}));
    let backup = json!({"url": "s3://b", "archive": true, "verify": {"schedule": "0 4 * * 0"}});
    all.extend(objects(
        json!({"replicasPerMaster": 2, "backup": backup, "networkPolicy": {"egress": {}}}),
    ));
    all.extend(objects(
        json!({"replicasPerMaster": 2, "sync": {"mode": "Quorum"}, "sentinel": {"enabled": true}}),
    ));
    let plain = desired(&json!({}));
    let for_remotes = children::for_remotes(&plain, children::Isolation::Closed).into_iter();
    all.extend(for_remotes.map(|child| (child.kind, child.name().to_string())));
    let optional: BTreeSet<_> = all
        .difference(&required)
        .map(|(_, name)| name.clone())
        .collect();
    assert_eq!(
        optional,
        BTreeSet::from_iter(children::optional_names(&plain.valid))
    );
}

#[test]
fn object_names_of_different_resources_never_collide() {
    let mut owners: BTreeMap<(&str, String), String> = BTreeMap::new();
    let resources = admitted_names();
    assert!(resources.len() > 500);
    for resource in resources {
        let spec = from_json(&json!({"replicasPerMaster": 2, "auth": {}})).unwrap();
        let mut object = DoubleMaster::new(&resource, spec);
        object.metadata.uid = Some(resource.clone());
        let desired = Desired::read(&object, "tandem:operator").unwrap();
        let children = children::children(&desired).into_iter();
        let mut names: Vec<_> = children
            .map(|child| (child.kind, child.name().to_string()))
            .collect();
        names.push(("Secret", desired.valid.secret_name.clone().unwrap()));
        for group in &desired.valid.groups {
            names.push(("Lease", names::claim(&desired.valid.name, &group.name)));
            for instance in desired.valid.instances(group, None) {
                names.push(("PersistentVolumeClaim", names::volume(&instance)));
                names.push(("Pod", instance.to_string()));
            }
        }
        for name in names {
            let other = owners.insert(name.clone(), resource.clone());
            assert_eq!(other, None, "{name:?} of {resource}");
        }
    }
}
