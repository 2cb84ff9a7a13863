//! The API server rejects invalid resources. Covers each validation rule with its message, and the defaults. No pod
//! runs, and all objects but one are dry runs.

use std::collections::BTreeSet;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Api;
use kube::api::{DynamicObject, Patch, PatchParams, PostParams, ValidationDirective};
use kube::core::ApiResource;
use serde_json::{Value, json};
use tandem_api::DoubleMaster;
use tandem_e2e::cluster::Stage;

const NAME: &str = "dm";
const OWNER: &str = "tandem-e2e";

struct Endpoint<'a> {
    stage: &'a Stage,
    api: Api<DynamicObject>,
}

fn object(name: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": "tandem.dev/v1alpha1", "kind": "DoubleMaster",
        "metadata": {"name": name}, "spec": spec,
    })
}

impl<'a> Endpoint<'a> {
    fn new(stage: &'a Stage) -> Self {
        let kind = ApiResource::erase::<DoubleMaster>(&());
        let client = stage.cluster().client();
        let api = Api::namespaced_with(client, stage.namespace(), &kind);
        Self { stage, api }
    }

    /// Creates an object in a dry run. Returns it as it would be stored, or the error message.
    fn create(&self, name: &str, spec: &Value) -> Result<Value, String> {
        let object: DynamicObject = serde_json::from_value(object(name, spec)).unwrap();
        let parameters = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let created = self
            .stage
            .cluster()
            .run(self.api.create(&parameters, &object));
        created.map(|made| made.data).map_err(said)
    }

    /// Replaces the specification of the existing object in a dry run.
    fn update(&self, spec: &Value) -> Result<Value, String> {
        let mut now = self.stage.cluster().run(self.api.get(NAME)).unwrap();
        now.data["spec"] = spec.clone();
        let parameters = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let replaced = self
            .stage
            .cluster()
            .run(self.api.replace(NAME, &parameters, &now));
        replaced.map(|made| made.data).map_err(said)
    }
}

fn said(error: kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => panic!("{other}"),
    }
}

/// Returns the message of a rule. One that names a key is expected for `port`.
fn message_of(rule: &Value) -> String {
    let Some(expression) = rule["messageExpression"].as_str() else {
        return rule["message"].as_str().unwrap().to_owned();
    };
    expression.split('\'').nth(1).unwrap().replace("%s", "port")
}

/// The messages of all rules below a schema.
fn messages(schema: &Value, found: &mut BTreeSet<String>) {
    match schema {
        Value::Object(fields) => {
            for rule in fields
                .get("x-kubernetes-validations")
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
            {
                found.insert(message_of(rule));
            }
            fields.values().for_each(|value| messages(value, found));
        }
        Value::Array(values) => values.iter().for_each(|value| messages(value, found)),
        _ => {}
    }
}

/// Specifications that violate a validation rule.
fn wrong() -> Vec<Value> {
    let own = json!({"tandem.dev/mine": "1"});
    vec![
        json!({"serverIds": {"a": 3, "b": 3}}),
        json!({"backup": {"keep": 1}}),
        json!({"restoreFrom": {"backup": "1"}}),
        json!({"config": {"port": "7000"}}),
        json!({"config": {"requirepass": "x"}}),
        json!({"config": {"requirepass-file": "/x"}}),
        json!({"failover": {"probeIntervalMs": 400, "hangTimeoutMs": 700}}),
        json!({"failover": {"promotionTimeoutMs": 1000}}),
        json!({"replicasPerMaster": 0, "sync": {"mode": "Quorum"}}),
        json!({"replicasPerMaster": 1, "sync": {"durableAcks": 2}}),
        json!({"scheduling": {"podLabels": own}}),
        json!({"scheduling": {"podLabels": {"app.kubernetes.io/name": "x"}}}),
        json!({"scheduling": {"podAnnotations": own}}),
        json!({"services": {"rw": {"labels": own}}}),
        json!({"services": {"ro": {"labels": own}}}),
        json!({"services": {"rw": {"loadBalancerSourceRanges": ["192.0.2.0/24"]}}}),
        json!({"services": {"rw": {"externalTrafficPolicy": "Local"}}}),
        json!({"networkPolicy": {"enabled": false, "clients": []}}),
        json!({"externalAccess": {"type": "NodePort"}, "auth": {"enabled": false}}),
        json!({"commonMetadata": {"labels": {"not a key": "1"}}}),
    ]
}

/// Specifications that violate the schema, each with a part of the expected error.
fn out_of_bounds() -> Vec<(Value, &'static str)> {
    vec![
        (json!({"replicasPerMaster": 6}), "replicasPerMaster"),
        (json!({"replicasPerMaster": -1}), "replicasPerMaster"),
        (json!({"serverIds": {"a": 0, "b": 2}}), "serverIds.a"),
        (
            json!({"serverIds": {"a": 1, "b": 2_147_483_648_u32}}),
            "serverIds.b",
        ),
        (json!({"storage": {"size": "ten"}}), "storage.size"),
        (json!({"storage": {"size": "-1Gi"}}), "storage.size"),
        (json!({"config": {"maxmemory": "1\n2"}}), "config"),
        (json!({"config": {"maxmemory": 5}}), "config"),
        (
            json!({"auth": {"secretName": "Not_A_Name"}}),
            "auth.secretName",
        ),
        (
            json!({"failover": {"probeIntervalMs": 1}}),
            "probeIntervalMs",
        ),
        (
            json!({"resources": {"limits": {"memory": "much"}}}),
            "resources.limits",
        ),
        (
            json!({"terminationGracePeriodSeconds": 1}),
            "terminationGracePeriodSeconds",
        ),
        (json!({"reclaimPolicy": "Burn"}), "reclaimPolicy"),
        (json!({"imagePullPolicy": "Sometimes"}), "imagePullPolicy"),
        (
            json!({"services": {"rw": {"type": "ExternalName"}}}),
            "services.rw.type",
        ),
        (json!({"image": ""}), "image"),
    ]
}

fn right() -> Vec<Value> {
    vec![
        json!({}),
        json!({"replicasPerMaster": 0}),
        json!({"replicasPerMaster": 5, "sync": {"durableAcks": 5}}),
        json!({"serverIds": {"a": 2_147_483_647, "b": 1}}),
        json!({"storage": {"size": "1.5Ti", "className": "fast", "expand": false}}),
        json!({"config": {"maxmemory": "512mb", "appendfsync": "always"}}),
        json!({"auth": {}}),
        json!({"auth": {"secretName": "a.secret-1"}}),
        json!({"tls": {"secretName": "a.secret-1", "clientCertificates": "Required"}}),
        json!({"failover": {"probeIntervalMs": 20, "hangTimeoutMs": 100}}),
        json!({"resources": {"requests": {"cpu": 1, "memory": "64Mi"}, "limits": {"cpu": "500m"}}}),
        json!({"scheduling": {"podLabels": {"team": "x"}, "nodeSelector": {"disk": "ssd"},
            "tolerations": [{"key": "k", "operator": "Exists"}], "topologySpread": []}}),
        json!({"services": {"rw": {"type": "LoadBalancer", "annotations": {"a": "b"}, "labels": {"c": "d"}}}}),
        json!({"pdb": {"enabled": false}, "networkPolicy": {"enabled": false}, "pause": true}),
        json!({"reclaimPolicy": "Delete", "image": "registry.example/tandem@sha256:0", "imagePullPolicy": "Always"}),
    ]
}

/// The existing object for update tests.
fn present() -> Value {
    json!({
        "serverIds": {"a": 1, "b": 2}, "auth": {},
        "storage": {"size": "1Gi", "className": "fast"}, "pause": true,
    })
}

fn changed(path: &[&str], value: Value) -> Value {
    let mut spec = present();
    let mut at = &mut spec;
    for name in path {
        at = &mut at[*name];
    }
    *at = value;
    spec
}

#[test]
#[ignore = "needs a cluster"]
fn each_validation_rule_refuses_its_case_and_nothing_else() {
    let stage = Stage::begin("api rules").unwrap();
    stage
        .apply(include_str!("../../../crds/doublemasters.yaml"))
        .unwrap();
    let endpoint = Endpoint::new(&stage);
    tandem_e2e::cluster::wait_until("it is served", std::time::Duration::from_secs(30), || {
        endpoint
            .create(NAME, &json!({}))
            .map_err(anyhow::Error::msg)
    })
    .unwrap();

    let mut refusals = Vec::new();
    for spec in wrong() {
        refusals.push(endpoint.create(NAME, &spec).expect_err(&spec.to_string()));
    }
    for name in ["1dm", &"d".repeat(41), "d.m", "dm-a"] {
        refusals.push(endpoint.create(name, &json!({})).expect_err(name));
    }
    for (spec, field) in out_of_bounds() {
        let refusal = endpoint.create(NAME, &spec).expect_err(&spec.to_string());
        assert!(refusal.contains(field), "{spec}: {refusal}");
    }
    for spec in right() {
        endpoint
            .create(NAME, &spec)
            .unwrap_or_else(|refusal| panic!("{spec}: {refusal}"));
    }
    endpoint.create(&"d".repeat(40), &json!({})).unwrap();
    refusals.extend(transitions(&stage, &endpoint));
    a_misspelt_field_is_named(&stage, &endpoint);
    defaults_are_stated(&endpoint);

    let rules = rules(&stage);
    let silent: Vec<&String> = rules
        .iter()
        .filter(|rule| !refusals.iter().any(|refusal| refusal.contains(*rule)))
        .collect();
    assert!(
        silent.is_empty(),
        "rules that refused nothing: {silent:#?}\n{refusals:#?}"
    );
    stage.says(format_args!(
        "{} rules each refused what it is for, {} values out of bounds, {} good specifications",
        rules.len(),
        out_of_bounds().len(),
        right().len()
    ));
}

/// Checks the allowed updates of an existing object, and returns the errors of the forbidden ones.
fn transitions(stage: &Stage, endpoint: &Endpoint) -> Vec<String> {
    let first: DynamicObject = serde_json::from_value(object(NAME, &present())).unwrap();
    let made = stage
        .cluster()
        .run(endpoint.api.create(&PostParams::default(), &first));
    made.unwrap();
    for spec in [
        changed(&["storage", "size"], json!("2Gi")),
        changed(&["storage", "size"], json!("1024Mi")),
        changed(&["storage", "size"], json!("500Mi")),
        changed(&["storage", "expand"], json!(false)),
        changed(&["auth"], json!({"secretName": "other"})),
        changed(&["replicasPerMaster"], json!(0)),
        changed(&["pause"], json!(false)),
    ] {
        endpoint
            .update(&spec)
            .unwrap_or_else(|refusal| panic!("{spec}: {refusal}"));
    }
    let mut no_auth = present();
    no_auth.as_object_mut().unwrap().remove("auth");
    let mut no_ids = present();
    no_ids.as_object_mut().unwrap().remove("serverIds");
    [
        changed(&["serverIds"], json!({"a": 2, "b": 1})),
        changed(&["serverIds", "b"], json!(9)),
        changed(&["tls"], json!({"secretName": "words"})),
        changed(&["restoreFrom"], json!({"url": "s3://backups"})),
        no_auth,
        no_ids,
    ]
    .iter()
    .map(|spec| endpoint.update(spec).expect_err(&spec.to_string()))
    .collect()
}

fn a_misspelt_field_is_named(stage: &Stage, endpoint: &Endpoint) {
    let parameters = PatchParams {
        dry_run: true,
        field_validation: Some(ValidationDirective::Strict),
        ..PatchParams::apply(OWNER)
    };
    let misspelt = object("other", &json!({"replicasPerMaste": 2}));
    let answer = stage.cluster().run(endpoint.api.patch(
        "other",
        &parameters,
        &Patch::Apply(&misspelt),
    ));
    let refusal = said(answer.expect_err("it has no such field"));
    assert!(refusal.contains("replicasPerMaste"), "{refusal}");
}

fn defaults_are_stated(endpoint: &Endpoint) {
    let spec = endpoint
        .create(NAME, &json!({}))
        .map(|made| made["spec"].clone());
    let spec = match spec {
        Ok(spec) => spec,
        // The name is taken by now.
        Err(_) => endpoint.create("fresh", &json!({})).unwrap()["spec"].clone(),
    };
    let stated = [
        ("/replicasPerMaster", json!(1)),
        ("/storage/size", json!("10Gi")),
        ("/storage/expand", json!(true)),
        ("/sync/durableAcks", json!(0)),
        ("/failover/hangTimeoutMs", json!(600)),
        ("/failover/probeIntervalMs", json!(250)),
        ("/pdb/enabled", json!(true)),
        ("/networkPolicy/enabled", json!(true)),
        ("/services/rw/type", json!("ClusterIP")),
        ("/terminationGracePeriodSeconds", json!(60)),
        ("/reclaimPolicy", json!("Retain")),
    ];
    for (place, value) in stated {
        assert_eq!(spec.pointer(place), Some(&value), "{place} of {spec}");
    }
    for absent in ["auth", "image", "pause", "resources"] {
        assert!(spec.get(absent).is_none(), "{absent} in {spec}");
    }
}

fn rules(stage: &Stage) -> BTreeSet<String> {
    let definitions: Api<CustomResourceDefinition> = Api::all(stage.cluster().client());
    let definition = stage
        .cluster()
        .run(definitions.get("doublemasters.tandem.dev"))
        .unwrap();
    let mut found = BTreeSet::new();
    messages(
        &serde_json::to_value(definition.spec.versions).unwrap(),
        &mut found,
    );
    assert!(found.len() >= 5, "{found:?}");
    found
}

/// A definition without the rules that only new resources have to keep.
fn older_definition() -> String {
    let text = include_str!("../../../crds/doublemasters.yaml");
    let mut definition: Value = serde_saphyr::from_str(text).unwrap();
    let rules = "/spec/versions/0/schema/openAPIV3Schema/x-kubernetes-validations";
    let rules = definition.pointer_mut(rules).unwrap();
    let rules = rules.as_array_mut().unwrap();
    let before = rules.len();
    rules.retain(|rule| rule["optionalOldSelf"].is_null());
    assert_eq!(rules.len(), before - 1);
    definition.to_string()
}

#[test]
#[ignore = "needs a cluster"]
fn a_resource_that_is_older_than_a_rule_for_names_can_be_changed() {
    let stage = Stage::begin("api older names").unwrap();
    let endpoint = Endpoint::new(&stage);
    stage.apply(&older_definition()).unwrap();
    let limit = std::time::Duration::from_secs(30);
    let older: DynamicObject = serde_json::from_value(object("dm-a", &json!({}))).unwrap();
    tandem_e2e::cluster::wait_until("it is made", limit, || {
        let parameters = PostParams::default();
        let made = endpoint.api.create(&parameters, &older);
        stage.cluster().run(made).map_err(anyhow::Error::from)
    })
    .unwrap();
    stage
        .apply(include_str!("../../../crds/doublemasters.yaml"))
        .unwrap();
    tandem_e2e::cluster::wait_until("the rule is in force", limit, || {
        match endpoint.create("other-a", &json!({})) {
            Err(refusal) if refusal.contains("must not end in") => Ok(()),
            answer => anyhow::bail!("{answer:?}"),
        }
    })
    .unwrap();
    let change = json!({"spec": {"replicasPerMaster": 2}});
    let (parameters, patch) = (PatchParams::default(), Patch::Merge(&change));
    let changed = endpoint.api.patch("dm-a", &parameters, &patch);
    stage.cluster().run(changed).unwrap();
}
