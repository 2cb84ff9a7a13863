//! Changed or deleted objects of a resource are repaired, and objects of other owners are never touched.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt as _;
use serde_json::{Value, json};
use tandem_api::{GroupName, InstanceName, ServiceName};
use tandem_kubernetes::cache::store::Key;
use tandem_kubernetes::desired::Desired;
use tandem_kubernetes::runtime::backend::KubernetesRuntime;
use tandem_kubernetes::runtime::repair::Repairer;
use tandem_kubernetes::watch::tasks::Watching;
use tandem_kubernetes::watch::world::{Listener, Scope, World};
use tandem_operator_core::runtime::{Arrangement, Runtime as _, RwPorts};
use tandem_operator_core::view::Announcer;
use tandem_plan::ObstacleKind;
use tandem_plan::outcome::GroupPlan;
use tandem_plan::state::State;
use tandem_proto::Epoch;
use tokio::task::JoinHandle;

use super::server::Server;
use super::{desired, instance, scope};

/// The runtime and the repair task of one resource, connected to an in-memory API server.
pub(crate) struct Fixture {
    pub(crate) runtime: Arc<KubernetesRuntime>,
    /// Value of `is_restore_settled` in the plan.
    pub(crate) is_settled: bool,
    /// The primary of slot `a` in the plan, and the target of the Services.
    pub(crate) primary: &'static str,
    server: Server,
    repairer: JoinHandle<()>,
    _watching: Watching,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.repairer.abort();
    }
}

impl Fixture {
    pub(crate) async fn on(server: &Server, desired: Desired) -> Self {
        server.put(
            "doublemasters",
            "dm",
            json!({"metadata": {"uid": desired.owner.uid}}),
        );
        let world = World::new(server.client());
        let watching = world.watch(&scope());
        world.listed("ns").await;
        let listener = Listener {
            changed: Arc::default(),
            repair_due: Arc::default(),
            password: Arc::default(),
            secrets: Vec::new(),
        };
        world.listen(&Key::new("ns", "dm"), "DoubleMaster", listener.clone());
        let (changed, repair_due) = (listener.changed, listener.repair_due);
        let runtime = KubernetesRuntime::new(world, desired, changed, Arc::clone(&repair_due));
        let runtime = Arc::new(runtime);
        let (announcer, _) = Announcer::channel();
        let repairer = Repairer::new(Arc::clone(&runtime), announcer, repair_due);
        Self {
            repairer: tokio::spawn(repairer.run()),
            runtime,
            is_settled: false,
            primary: "dm-a-0",
            server: server.clone(),
            _watching: watching,
        }
    }

    /// Applies the plan.
    async fn round(&self) {
        let primary = name(self.primary);
        let services = ["rw", "ro", "a"].map(|suffix| {
            let service = ServiceName::parse(&format!("dm-{suffix}")).unwrap();
            (service, vec![primary.clone()])
        });
        let no_target = (ServiceName::parse("dm-b").unwrap(), Vec::new());
        let services = services.into_iter().chain([no_target]).collect();
        let group = GroupPlan {
            group: GroupName::a(),
            server_id: self.runtime.desired().valid.groups[0].server_id,
            state: State::Serving {
                primary,
                epoch: Epoch(1),
            },
            claim: None,
            failover: None,
            earlier_failovers: Vec::new(),
            recorded_election: None,
            steps: Vec::new(),
            followers: Vec::new(),
            merged: BTreeMap::new(),
            not_following: Vec::new(),
            wanted_volume_bytes: None,
            paired: true,
            released: Vec::new(),
        };
        self.runtime
            .switch(&services, &RwPorts::new())
            .await
            .unwrap();
        let arrangement = Arrangement {
            services: &services,
            rw_ports: &RwPorts::new(),
            groups: &[group],
            replies: &[],
            is_restore_settled: self.is_settled,
        };
        self.runtime.arrange(arrangement).await.unwrap();
    }

    /// Reapplies the plan until `holds` is true.
    pub(crate) async fn wait(&self, what: &str, holds: impl Fn(&Server) -> bool) {
        let holds = |server: &Server| {
            self.round().now_or_never().unwrap();
            holds(server)
        };
        self.server.wait(what, holds).await;
    }

    /// Replaces the specification.
    pub(crate) fn specify(&self, spec: &Value) {
        self.runtime.set_desired(desired(spec));
    }

    pub(crate) async fn start(&self, name: &str) -> Result<(), String> {
        let instance = instance(&self.runtime.desired(), name);
        let started = self.runtime.start(&instance).await;
        started.map_err(|error| error.to_string())
    }

    pub(crate) fn problems(&self, kind: ObstacleKind) -> Vec<String> {
        let obstacles = self.runtime.obstacles().into_iter();
        let of_kind = obstacles.filter(|obstacle| obstacle.kind == kind);
        of_kind.map(|obstacle| obstacle.message).collect()
    }
}

fn name(name: &str) -> InstanceName {
    InstanceName::parse(name).unwrap()
}

/// Whether a Service exists and selects the pod `dm-a-0`.
fn selects_primary(server: &Server, service: &str) -> bool {
    let service = server.get("services", service);
    service.is_some_and(|it| it["spec"]["selector"]["tandem.dev/pod"] == "dm-a-0")
}

const CHILDREN: [(&str, &str); 11] = [
    ("serviceaccounts", "dm"),
    ("configmaps", "dm-config"),
    ("configmaps", "dm-failovers"),
    ("services", "dm"),
    ("services", "dm-rw"),
    ("services", "dm-ro"),
    ("services", "dm-a"),
    ("services", "dm-b"),
    ("poddisruptionbudgets", "dm-primary"),
    ("networkpolicies", "dm"),
    ("pods", "dm-a-0"),
];

/// Returns a resource with one pod and all its objects.
async fn settled(server: &Server) -> Fixture {
    let fixture = Fixture::on(
        server,
        desired(&json!({"services": {"rw": {"annotations": {"lb": "x"}}}, "networkPolicy": {"clients": []}})),
    )
    .await;
    fixture.start("dm-a-0").await.unwrap();
    fixture.round().await;
    let is_pointed = |server: &Server| {
        let all = CHILDREN
            .iter()
            .all(|(plural, name)| server.get(plural, name).is_some());
        let pointed = |service| selects_primary(server, service);
        let role = server.get("pods", "dm-a-0");
        let has_role =
            role.is_some_and(|it| it["metadata"]["labels"]["tandem.dev/role"] == "primary");
        all && pointed("dm-rw") && pointed("dm-a") && has_role
    };
    fixture.wait("all objects are up to date", is_pointed).await;
    fixture
}

/// Returns a patch for each way to remove or replace one field of an object.
fn disturbances(object: &Value) -> Vec<Value> {
    let mut changes = Vec::new();
    for part in ["labels", "annotations"] {
        for key in object["metadata"][part]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, _)| key)
        {
            changes.push(json!({"metadata": {part: {key: null}}}));
            changes.push(json!({"metadata": {part: {key: "other"}}}));
        }
    }
    changes.push(json!({"metadata": {"labels": null}}));
    changes.push(json!({"metadata": {"ownerReferences": null}}));
    for part in ["spec", "data"] {
        for (key, value) in object[part].as_object().into_iter().flatten() {
            // A missing field means false.
            if *value != false {
                changes.push(json!({part: {key: null}}));
            }
        }
    }
    if !object["spec"]["selector"].is_null() {
        changes.push(json!({"spec": {"selector": {"mine": "1"}}}));
        changes.push(json!({"spec": {"selector": {"matchLabels": {"mine": "1"}}}}));
    }
    changes
}

#[tokio::test]
async fn every_change_to_an_owned_object_is_reverted() {
    let server = Server::new();
    let fixture = settled(&server).await;
    for (plural, name) in CHILDREN {
        let before = server.get(plural, name).unwrap();
        let mut changes = disturbances(&before);
        if plural == "pods" {
            // Another revision replaces the pod; its specification cannot change.
            changes.retain(|change| {
                change["spec"].is_null() && !change.to_string().contains("revision")
            });
        }
        assert!(changes.len() > 5, "{before}");
        for change in changes {
            server.change(plural, name, &change);
            let what = format!("{plural}/{name} after {change}");
            let is_back = |server: &Server| server.get(plural, name).as_ref() == Some(&before);
            fixture.wait(&what, is_back).await;
        }
    }
}

#[tokio::test]
async fn a_deleted_object_is_recreated() {
    let server = Server::new();
    let fixture = settled(&server).await;
    for (plural, name) in CHILDREN.into_iter().filter(|(plural, _)| *plural != "pods") {
        server.delete(plural, name);
        let is_back = |server: &Server| {
            server.get(plural, name).is_some() && (name != "dm-rw" || selects_primary(server, name))
        };
        fixture
            .wait(&format!("{plural}/{name} is back"), is_back)
            .await;
    }
}

/// Returns objects of an unrelated application that is also called `dm`.
fn foreign_objects() -> Vec<(&'static str, &'static str, Value)> {
    let owner = json!([{"apiVersion": "apps/v1", "kind": "Deployment", "name": "dm", "uid": "w",
        "controller": true}]);
    vec![
        ("serviceaccounts", "dm", json!({"metadata": {}})),
        (
            "services",
            "dm",
            json!({"metadata": {}, "spec": {"selector": {"app": "dm"}}}),
        ),
        (
            "services",
            "dm-a",
            json!({"metadata": {"ownerReferences": owner}, "spec": {"ports": []}}),
        ),
        (
            "poddisruptionbudgets",
            "dm-primary",
            json!({"metadata": {}, "spec": {"minAvailable": 1}}),
        ),
        (
            "networkpolicies",
            "dm",
            json!({"metadata": {"labels": {"tandem.dev/resource": "dm",
            "app.kubernetes.io/managed-by": "tandem"}}, "spec": {}}),
        ),
        (
            "leases",
            "dm-a",
            json!({"metadata": {}, "spec": {"holderIdentity": "dm-5d-x"}}),
        ),
    ]
}

#[tokio::test]
async fn foreign_objects_are_reported_and_never_touched() {
    let server = Server::new();
    for (plural, name, object) in foreign_objects() {
        server.put(plural, name, object);
    }
    let current = |server: &Server| -> Vec<Option<Value>> {
        let all = foreign_objects().into_iter();
        all.map(|(plural, name, _)| server.get(plural, name))
            .collect()
    };
    let before = current(&server);
    let fixture = Fixture::on(&server, desired(&json!({}))).await;
    // Everything else works: the pod is created, and `-rw` selects it.
    fixture.start("dm-a-0").await.unwrap();
    let leads = |server: &Server| {
        selects_primary(server, "dm-rw") && fixture.problems(ObstacleKind::NameTaken).len() >= 5
    };
    fixture.wait("-rw selects the pod", leads).await;
    let reported = fixture.problems(ObstacleKind::NameTaken).join("\n");
    for desired in [
        "Service `dm` was not made by the operator, and is left alone. Delete or rename it",
        "Service `dm-a` belongs to Deployment dm",
        "ServiceAccount `dm` was",
        "PodDisruptionBudget `dm-primary` was",
        "NetworkPolicy `dm` was",
    ] {
        assert!(reported.contains(desired), "no {desired} in {reported}");
    }
    assert_eq!(current(&server), before);

    server.delete("services", "dm-a");
    let is_ours = |server: &Server| selects_primary(server, "dm-a");
    fixture
        .wait("the operator uses the freed name", is_ours)
        .await;
    assert!(
        !fixture
            .problems(ObstacleKind::NameTaken)
            .join(" ")
            .contains("`dm-a`")
    );
}

#[tokio::test]
async fn a_pod_is_not_created_with_foreign_objects() {
    for (plural, name) in [
        ("configmaps", "dm-config"),
        ("persistentvolumeclaims", "data-dm-a-0"),
        ("pods", "dm-a-0"),
    ] {
        let server = Server::new();
        server.put(
            plural,
            name,
            json!({"metadata": {}, "data": {"theirs": "1"}}),
        );
        let before = server.get(plural, name);
        let fixture = Fixture::on(&server, desired(&json!({}))).await;
        let refused = fixture.start("dm-a-0").await.unwrap_err();
        assert!(
            refused.contains("was not made by the operator"),
            "{refused}"
        );
        assert_eq!(fixture.problems(ObstacleKind::NameTaken).len(), 1);
        assert_eq!(server.get(plural, name), before);
        let pods = server.names("pods");
        assert!(plural == "pods" || pods.is_empty(), "{plural}: {pods:?}");
        server.delete(plural, name);
        fixture.start("dm-a-0").await.unwrap();
        assert!(fixture.problems(ObstacleKind::NameTaken).is_empty());
        assert_eq!(server.names("pods"), ["dm-a-0"]);
    }
}

#[tokio::test]
async fn a_pod_without_its_labels_does_not_count_as_deleted() {
    let server = Server::new();
    let fixture = settled(&server).await;
    let before = server.get("pods", "dm-a-0").unwrap();
    server.change("pods", "dm-a-0", &json!({"metadata": {"labels": null}}));
    let is_back = |server: &Server| {
        assert!(fixture.runtime.instance(&name("dm-a-0")).is_some());
        server.get("pods", "dm-a-0").as_ref() == Some(&before)
    };
    fixture.wait("its labels are back", is_back).await;
}

#[tokio::test]
async fn a_service_that_cannot_be_written_is_reported_and_blocks_no_other() {
    let server = Server::new();
    let fixture = settled(&server).await;
    server.refuse(|call| (call.verb == "PATCH" && call.name == "dm-rw").then_some(500));
    let changed = json!({"spec": {"selector": {"mine": "1"}}});
    server.change("services", "dm-rw", &changed);
    server.change("services", "dm-a", &changed);
    let is_reported = |server: &Server| {
        let other = server.get("services", "dm-a").unwrap();
        other["spec"]["selector"]["mine"].is_null() && !fixture.runtime.obstacles().is_empty()
    };
    fixture
        .wait("the other service is repaired", is_reported)
        .await;
    let [reported] = &fixture.runtime.obstacles()[..] else {
        panic!("{:?}", fixture.runtime.obstacles());
    };
    assert_eq!(
        (reported.kind, reported.cuts_off),
        (ObstacleKind::WriteFailed, true)
    );
    assert!(
        reported
            .message
            .starts_with("Service dm-rw could not be updated"),
        "{}",
        reported.message
    );
    server.refuse(|_| None);
    let is_repaired = |server: &Server| {
        let service = server.get("services", "dm-rw").unwrap();
        service["spec"]["selector"]["mine"].is_null() && fixture.runtime.obstacles().is_empty()
    };
    fixture.wait("-rw is repaired", is_repaired).await;
}

#[tokio::test]
async fn a_forbidden_namespace_does_not_block_the_others() {
    let server = Server::new();
    server.refuse(|call| (call.namespace == "gone").then_some(403));
    let world = World::new(server.client());
    let namespaces = vec!["gone".into(), "ns".into()];
    let _watching = world.watch(&Scope { namespaces });
    world.settled().await;
    world.listed("ns").await;
    let gone = world.listed("gone");
    tokio::pin!(gone);
    assert!(futures::poll!(&mut gone).is_pending());
    server.refuse(|_| None);
    gone.await;
}

#[tokio::test]
async fn an_invalid_configuration_creates_no_pods_and_keeps_the_running_ones() {
    let server = Server::new();
    let fixture = Fixture::on(&server, desired(&json!({"config": {"maxmemry": "1gb"}}))).await;
    let refused = fixture.start("dm-a-0").await.unwrap_err();
    assert!(refused.contains("spec.config"), "{refused}");
    let reported = fixture.problems(ObstacleKind::ConfigRefused).join(" ");
    assert!(reported.contains("did you mean `maxmemory`?"), "{reported}");

    let server = Server::new();
    let fixture = settled(&server).await;
    let config = server.get("configmaps", "dm-config");
    fixture.specify(&json!({"config": {"maxmemry": "1gb", "databases": "4"}}));
    fixture.round().await;
    let seen = fixture.runtime.instance(&name("dm-a-0")).unwrap();
    assert_eq!((seen.placement.outdated, seen.settings), (None, None));
    server.delete("pods", "dm-a-0");
    let is_gone = |_: &Server| fixture.runtime.instance(&name("dm-a-0")).is_none();
    fixture.wait("the pod is gone", is_gone).await;
    fixture.start("dm-a-0").await.unwrap();
    assert_eq!(server.get("configmaps", "dm-config"), config);
}

#[tokio::test]
async fn a_refused_setting_is_reported_for_as_long_as_it_is_specified() {
    let server = Server::new();
    let fixture = settled(&server).await;
    let config = json!({"hz": "20", "maxclients": "50000"});
    fixture.specify(&json!({"config": config}));
    let (runtime, instance) = (&fixture.runtime, name("dm-a-0"));
    runtime.instance(&instance).unwrap();
    let refused = BTreeMap::from([("maxclients".into(), "too many".into())]);
    let settings = serde_json::from_value(config).unwrap();
    runtime.configured(&instance, &settings, &refused);

    let have = runtime.instance(&instance).unwrap().settings;
    assert_eq!(json!(have), json!({"hz": "20"}));
    assert_eq!(
        fixture.problems(ObstacleKind::SettingRefused),
        [
            "`maxclients` is refused by dm-a-0: too many. The other settings apply. Change it in spec.config."
        ]
    );
    for config in [json!({"maxclients": "500"}), json!({})] {
        fixture.specify(&json!({"config": config}));
        assert!(fixture.problems(ObstacleKind::SettingRefused).is_empty());
    }
}

#[tokio::test]
async fn a_typo_in_a_sidecar_is_reported_and_the_resource_stays_managed() {
    let server = Server::new();
    let fixture = settled(&server).await;
    fixture.specify(&json!({"extras": {"sidecars": [{"name": "agent", "imag": "x"}]}}));
    fixture.round().await;
    let reported = fixture.problems(ObstacleKind::ConfigRefused).join(" ");
    assert!(
        reported.contains("spec.extras.sidecars[agent]: unknown field `imag`"),
        "{reported}"
    );
    let seen = fixture.runtime.instance(&name("dm-a-0")).unwrap();
    assert_eq!(seen.placement.outdated, None);
}

#[tokio::test]
async fn nothing_is_adopted_for_a_resource_that_is_being_deleted() {
    let server = Server::new();
    let fixture = settled(&server).await;
    let deleted = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
    server.change("doublemasters", "dm", &deleted);
    let orphaned = json!({"metadata": {"ownerReferences": null}});
    server.change("services", "dm-ro", &orphaned);
    let has_tried = |_: &Server| !fixture.problems(ObstacleKind::WriteFailed).is_empty();
    fixture.wait("it has tried", has_tried).await;
    let service = server.get("services", "dm-ro").unwrap();
    assert_eq!(service["metadata"]["ownerReferences"], Value::Null);
}

#[tokio::test]
async fn a_pod_is_not_replaced_if_the_new_secret_is_missing() {
    let server = Server::new();
    let fixture = settled(&server).await;
    fixture.specify(&json!({"auth": {"secretName": "late"}}));
    let instance = instance(&fixture.runtime.desired(), "dm-a-0");
    let refused = fixture.runtime.replace(&instance).await.unwrap_err();
    assert!(refused.to_string().contains("`late`"), "{refused}");
    assert!(server.get("pods", "dm-a-0").is_some());
}

#[tokio::test]
async fn a_pod_is_not_replaced_if_the_dry_run_fails() {
    let server = Server::new();
    let fixture = settled(&server).await;
    let instance = instance(&fixture.runtime.desired(), "dm-a-0");
    server.refuse(|call| (call.verb == "POST" && call.plural == "pods").then_some(422));
    fixture.runtime.replace(&instance).await.unwrap_err();
    assert!(server.get("pods", "dm-a-0").is_some());

    server.refuse(|_| None);
    fixture.runtime.replace(&instance).await.unwrap();
    assert!(server.get("pods", "dm-a-0").is_none());
}
