//! Objects can meet the policies of a cluster, and keep what its admission adds.

use kube::api::DynamicObject;
use serde_json::{Value, json};
use tandem_kubernetes::desired::Desired;
use tandem_kubernetes::objects;
use tandem_kubernetes::objects::children::{Child, Isolation, children};

use super::operating::{resource, with_operator};
use super::server::Server;
use super::{desired, instance, pod_of, revision};

fn pod_and_volume(desired: &Desired) -> [Value; 2] {
    let volume = objects::volume(desired, &instance(desired, "dm-a-0"), "1Gi".into());
    [pod_of(desired, "dm-a-0"), json!(volume)]
}

fn child(desired: &Desired, kind: &str, name: &str) -> Child {
    let mut all = children(desired).into_iter();
    all.find(|one| (one.kind, one.name()) == (kind, name))
        .unwrap()
}

fn backup_pod(desired: &Desired) -> Value {
    child(desired, "CronJob", "dm-backup").value["spec"]["jobTemplate"]["spec"]["template"].clone()
}

/// Whether a specification has other pods than the empty one.
fn replaces_pods(desired: &Desired) -> bool {
    revision(desired) != revision(&super::desired(&json!({})))
}

/// Returns the patch for an object that is stored with this generation.
fn difference(desired: &Desired, child: &Child, stored: &Value, generation: i64) -> Option<Value> {
    let mut live: DynamicObject = serde_json::from_value(stored.clone()).unwrap();
    live.metadata.generation = Some(generation);
    child.difference(&live, &desired.owner)
}

#[test]
fn every_object_has_the_common_metadata_and_no_pod_is_replaced_for_it() {
    let spec = json!({
        "commonMetadata": {"labels": {"team": "shop"}, "annotations": {"owner": "ann"}},
        "storage": {"metadata": {"labels": {"snapshots": "daily"}}},
        "backup": {"claimName": "backups"},
        "networkPolicy": {"egress": {}},
    });
    let desired = desired(&spec);
    let mut all: Vec<Value> = children(&desired)
        .into_iter()
        .map(|one| one.value)
        .collect();
    let [pod, volume] = pod_and_volume(&desired);
    assert_eq!(volume["metadata"]["labels"]["snapshots"], "daily");
    let job = child(&desired, "CronJob", "dm-backup").value["spec"]["jobTemplate"].clone();
    let secret = json!({"metadata": objects::retained_meta(&desired, "dm-auth")});
    all.extend([pod, volume, job, backup_pod(&desired), secret]);
    for meta in all.iter().map(|object| &object["metadata"]) {
        assert_eq!(meta["labels"]["team"], "shop", "{meta}");
        assert_eq!(meta["annotations"]["owner"], "ann", "{meta}");
    }
    assert!(!replaces_pods(&desired));
}

#[test]
fn a_label_that_leaves_the_specification_leaves_the_objects() {
    let before = desired(&json!({"commonMetadata": {"labels": {"team": "shop"}}}));
    let mut live = objects::meta(&before, "dm");
    let labels = live.labels.as_mut().unwrap();
    labels.insert("added-by-admission".into(), "yes".into());
    let change = objects::missing_meta(&objects::meta(&desired(&json!({})), "dm"), &live);
    let removal = json!({"labels": {"team": null}, "annotations": {"tandem.dev/stated": null}});
    assert_eq!(change, Some(json!({"metadata": removal})));
}

#[test]
fn volumes_are_never_pruned_whatever_other_options_they_have() {
    let options = "argocd.argoproj.io/sync-options";
    let spec = json!({"commonMetadata": {"annotations": {options: "Validate=false"}}});
    let [_, volume] = pod_and_volume(&desired(&spec));
    assert_eq!(
        volume["metadata"]["annotations"][options],
        "Prune=false,Delete=false,Validate=false"
    );
}

#[test]
fn the_ids_of_all_pods_can_be_chosen_or_left_to_the_cluster() {
    for ids in [json!({}), json!({"runAsUser": 1000, "fsGroup": 2000})] {
        let spec = json!({"securityContext": ids, "backup": {"claimName": "backups"}});
        let desired = desired(&spec);
        let [server, _] = pod_and_volume(&desired);
        for pod in [server, backup_pod(&desired)] {
            let context = &pod["spec"]["securityContext"];
            assert_eq!(context["runAsNonRoot"], true);
            for id in ["runAsUser", "runAsGroup", "fsGroup"] {
                assert_eq!(context[id], ids[id], "{id}");
            }
        }
        assert!(replaces_pods(&desired));
    }
}

#[test]
fn backup_pods_have_their_own_settings() {
    let resources = json!({"limits": {"cpu": "2", "memory": "1Gi"}});
    let pod = backup_pod(&desired(&json!({
        "scheduling": {"imagePullSecrets": [{"name": "registry"}], "nodeSelector": {"pool": "data"}},
        "backup": {
            "url": "s3://b", "resources": resources, "serviceAccountName": "uploader",
            "scheduling": {"nodeSelector": {"pool": "batch"}, "podLabels": {"mesh": "off"}},
        },
    })));
    let spec = &pod["spec"];
    assert_eq!(spec["containers"][0]["resources"], resources);
    assert_eq!(spec["serviceAccountName"], "uploader");
    assert_eq!(spec["nodeSelector"], json!({"pool": "batch"}));
    assert_eq!(spec["imagePullSecrets"], json!([{"name": "registry"}]));
    assert_eq!(pod["metadata"]["labels"]["mesh"], "off");
}

#[test]
fn backups_have_a_cpu_limit_if_the_servers_have_one() {
    for (servers, request, limit) in [
        ("4", "100m", "500m"),
        ("0.2", "100m", "200m"),
        ("50m", "50m", "50m"),
    ] {
        let spec = json!({"resources": {"limits": {"cpu": servers}}, "backup": {"url": "s3://b"}});
        let pod = backup_pod(&desired(&spec));
        let resources = &pod["spec"]["containers"][0]["resources"];
        assert_eq!(resources["requests"]["cpu"], request);
        assert_eq!(resources["limits"]["cpu"], limit);
    }
}

#[test]
fn admission_may_rewrite_the_cron_job_but_a_later_edit_is_reverted() {
    let desired = desired(&json!({"backup": {"url": "s3://b"}}));
    let schedule = child(&desired, "CronJob", "dm-backup");
    let mut stored = schedule.value.clone();
    let pod = &mut stored["spec"]["jobTemplate"]["spec"]["template"]["spec"];
    pod["containers"][0]["image"] = json!("mirror.example/tandem:operator");
    pod["tolerations"] = json!([{"key": "added"}]);
    assert_eq!(difference(&desired, &schedule, &stored, 1), None);

    let revert = difference(&desired, &schedule, &stored, 2).unwrap();
    assert!(revert["spec"]["jobTemplate"].is_object(), "{revert}");
    // Admission undoes the whole patch, so the generation stays.
    let written = "/metadata/annotations/tandem.dev~1written";
    *stored.pointer_mut(written).unwrap() = revert.pointer(written).unwrap().clone();
    let correction = difference(&desired, &schedule, &stored, 2).unwrap();
    assert!(correction["spec"].is_null(), "{correction}");
    *stored.pointer_mut(written).unwrap() = correction.pointer(written).unwrap().clone();
    assert_eq!(difference(&desired, &schedule, &stored, 2), None);
}

#[test]
fn a_verification_has_a_scratch_volume_and_is_not_a_backup() {
    let verify = json!({"last": 2, "scratchClaimName": "room"});
    let desired = desired(&json!({"backup": {"url": "az://b", "archive": true, "verify": verify}}));
    let spec = &child(&desired, "CronJob", "dm-verify").value["spec"];
    assert_eq!(spec["suspend"], true);
    assert_eq!(
        spec["jobTemplate"]["metadata"]["labels"],
        json!({"tandem.dev/verification-of": "dm"})
    );
    let pod = &spec["jobTemplate"]["spec"]["template"]["spec"];
    assert_eq!(
        pod["containers"][0]["args"],
        json!(["backup", "--verify", "--last=2"])
    );
    assert_eq!(pod["containers"][0]["env"][0]["value"], "dm-archive:6379");
    assert_eq!(
        pod["volumes"][0]["persistentVolumeClaim"]["claimName"],
        "room"
    );
}

#[test]
fn a_setting_that_leaves_the_specification_leaves_the_cron_job() {
    let backup = json!({"url": "s3://b", "scheduling": {"nodeSelector": {"pool": "batch"}}});
    let stored = child(&desired(&json!({"backup": backup})), "CronJob", "dm-backup").value;
    let desired = desired(&json!({"backup": {"url": "s3://b"}}));
    let change = difference(
        &desired,
        &child(&desired, "CronJob", "dm-backup"),
        &stored,
        1,
    )
    .unwrap();
    let pod = &change["spec"]["jobTemplate"]["spec"]["template"]["spec"];
    assert_eq!(pod, &json!({"nodeSelector": {"pool": null}}));
}

#[test]
fn admission_may_add_to_policies_and_services_but_not_weaken_a_budget() {
    let desired = desired(&json!({}));
    let is_kept = |kind: &str, name: &str, admit: fn(&mut Value)| {
        let child = child(&desired, kind, name);
        let mut stored = child.value.clone();
        admit(&mut stored["spec"]);
        difference(&desired, &child, &stored, 1).is_none()
    };
    assert!(is_kept("NetworkPolicy", "dm", |spec| {
        let rules = spec["ingress"].as_array_mut().unwrap();
        rules.insert(0, json!({"ports": [{"port": 15008}]}));
    }));
    assert!(is_kept("Service", "dm-rw", |spec| {
        spec["ports"][0]["appProtocol"] = json!("tcp");
    }));
    assert!(!is_kept("PodDisruptionBudget", "dm-primary", |spec| {
        spec["minAvailable"] = json!(0);
    }));
    assert!(!is_kept("PodDisruptionBudget", "dm-primary", |spec| {
        spec["selector"]["matchLabels"]["other"] = json!("x");
    }));
}

#[test]
fn named_clients_leave_no_rule_open_and_keep_the_operator_and_the_jobs() {
    let app = json!({"podSelector": {"matchLabels": {"app": "shop"}}});
    for named in [vec![], vec![app]] {
        let policy = json!({"clients": named, "metricsFrom": named, "duplicationFrom": named});
        let mut desired = desired(&json!({"networkPolicy": policy, "backup": {"url": "s3://b"}}));
        desired.operator_namespace = "system".into();
        let policy = child(&desired, "NetworkPolicy", "dm").value;
        let mut rules = policy["spec"]["ingress"].as_array().unwrap().clone();
        let remotes = objects::children::for_remotes(&desired, Isolation::Open);
        rules.push(remotes[1].value["spec"]["ingress"][0].clone());
        assert_eq!(rules.len(), 3 + named.len());
        assert!(
            rules.iter().all(|it| it["from"][0].is_object()),
            "{rules:?}"
        );

        let (clients, own) = rules[0]["from"].as_array().unwrap().split_at(named.len());
        assert_eq!(clients, named);
        let operator = json!({
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "system"}},
            "podSelector": {"matchLabels": {"tandem.dev/operator": "true"}},
        });
        assert_eq!(own[0], operator);
        let is_admitted = |pod: Value| {
            own[1..].iter().any(|peer| {
                let mut labels = peer["podSelector"]["matchLabels"]
                    .as_object()
                    .unwrap()
                    .iter();
                labels.all(|(key, value)| pod["metadata"]["labels"][key] == *value)
            })
        };
        for pod in [pod_of(&desired, "dm-a-0"), backup_pod(&desired)] {
            let of_other = pod.to_string().replace("\"dm\"", "\"other\"");
            assert!(is_admitted(pod));
            assert!(!is_admitted(serde_json::from_str(&of_other).unwrap()));
        }
    }
}

/// Returns the patch for the `spec` of an object after the specification has changed.
fn change_of(kind: &str, name: &str, from: &Value, to: &Value) -> Value {
    let stored = child(&desired(from), kind, name).value;
    let desired = desired(to);
    let change = difference(&desired, &child(&desired, kind, name), &stored, 1);
    change.unwrap()["spec"].clone()
}

#[test]
fn an_empty_selector_of_a_client_differs_from_none() {
    let near = json!({"networkPolicy": {"clients": [{"podSelector": {}}]}});
    let mut all = near.clone();
    all["networkPolicy"]["clients"][0]["namespaceSelector"] = json!({});
    for (from, to) in [(&near, &all), (&all, &near)] {
        let change = change_of("NetworkPolicy", "dm", from, to);
        assert_eq!(
            change["ingress"][0]["from"][0],
            to["networkPolicy"]["clients"][0]
        );
    }
}

#[test]
fn source_ranges_and_traffic_policies_follow_the_specification_once_it_states_them() {
    let spec = |mut service: Value| {
        service["type"] = "LoadBalancer".into();
        json!({"auth": {}, "externalAccess": service, "services": {"rw": service, "ro": service, "a": service}})
    };
    let fields =
        json!({"loadBalancerSourceRanges": ["192.0.2.0/24"], "externalTrafficPolicy": "Local"});
    let defaults = json!({"loadBalancerSourceRanges": [], "externalTrafficPolicy": "Cluster"});
    let open = spec(json!({}));
    let closed = spec(fields.clone());
    for name in ["dm-rw", "dm-ro", "dm-a", "dm-a-0"] {
        assert_eq!(change_of("Service", name, &open, &closed), fields);
        assert_eq!(change_of("Service", name, &closed, &open), defaults);
    }

    let desired = desired(&open);
    let service = child(&desired, "Service", "dm-rw");
    let mut edited = service.value.clone();
    edited["spec"]["loadBalancerSourceRanges"] = json!(["192.0.2.0/24"]);
    assert_eq!(difference(&desired, &service, &edited, 1), None);
}

#[test]
fn a_restriction_that_would_have_no_effect_is_refused() {
    let ranges = json!({"type": "NodePort", "loadBalancerSourceRanges": ["192.0.2.0/24"]});
    let policy = json!({"type": "ClusterIP", "externalTrafficPolicy": "Local"});
    let released = super::object(&json!({"externalAccess": ranges}));
    crate::cel::validate_cel(&released).unwrap();
    for (spec, part) in [
        (json!({"services": {"rw": ranges}}), "Ranges needs"),
        (json!({"services": {"duplication": policy}}), "Policy needs"),
        (json!({"externalAccess": policy}), "Policy needs"),
        (
            json!({"networkPolicy": {"enabled": false, "clients": []}}),
            "no effect",
        ),
    ] {
        let refusal = crate::cel::validate_cel(&super::object(&spec)).unwrap_err();
        assert!(refusal.to_string().contains(part), "{refusal}");
    }
}

#[test]
fn egress_rules_cover_replication_dns_other_clusters_and_the_store() {
    let spec =
        json!({"networkPolicy": {"egress": {"backupPorts": [9000]}}, "backup": {"url": "s3://b"}});
    let desired = desired(&spec);
    let ports = |name: &str, rule: usize| {
        let policy = child(&desired, "NetworkPolicy", name).value;
        let ports = policy["spec"]["egress"][rule]["ports"].as_array().unwrap();
        ports
            .iter()
            .map(|one| one["port"].as_u64().unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!(ports("dm", 0), [6379, 5379, 8379]);
    assert_eq!(ports("dm", 1), [53, 5353, 53, 5353, 9379]);
    assert_eq!(ports("dm.backup", 0), [6379, 5379]);
    assert_eq!(ports("dm.backup", 1), [53, 5353, 53, 5353, 9000]);
    let policy = child(&desired, "NetworkPolicy", "dm.backup").value;
    let selected = &policy["spec"]["podSelector"]["matchLabels"];
    assert_eq!(selected, &backup_pod(&desired)["metadata"]["labels"]);
}

#[test]
fn with_consolidation_any_one_pod_can_be_evicted() {
    let spec = json!({"replicasPerMaster": 2, "pdb": {"allowConsolidation": true}});
    let desired = desired(&spec);
    let mut budgets = children(&desired);
    budgets.retain(|one| one.kind == "PodDisruptionBudget");
    assert_eq!(budgets.len(), 1);
    assert_eq!(budgets[0].value["spec"]["minAvailable"], 5);
    let [pod, _] = pod_and_volume(&desired);
    let annotations = &pod["metadata"]["annotations"];
    assert_eq!(
        annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"],
        "true"
    );
    assert!(!replaces_pods(&desired));
}

#[tokio::test]
async fn no_budget_lets_a_primary_be_evicted_while_a_claim_is_being_deleted() {
    for (pdb, name) in [
        (json!({}), "dm-primary"),
        (json!({"allowConsolidation": true}), "dm-instances"),
    ] {
        let server = Server::new();
        let spec = json!({"replicasPerMaster": 0, "pdb": pdb});
        server.put("doublemasters", "dm", resource(&spec));
        let keeps = |count: u32| {
            move |it: &Server| {
                let budget = it.get("poddisruptionbudgets", name).unwrap_or_default();
                it.names("pods").len() == 2 && budget["spec"]["minAvailable"] == count
            }
        };
        with_operator(&server, async |_| {
            server.wait("one pod can be evicted", keeps(1)).await;
            let deleted = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
            server.change("persistentvolumeclaims", "data-dm-a-0", &deleted);
            server.wait("no pod can be evicted", keeps(2)).await;
        })
        .await;
    }
}
