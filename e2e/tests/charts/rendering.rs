//! The rendered charts match their fixtures, are hardened, and validate their values. `TANDEM_WRITE_FIXTURES=1` updates
//! the fixtures.

use serde_json::{Value, json};

use super::files::{object, read, root};
use super::helm;

const CHARTS: [&str; 3] = [
    "charts/tandem",
    "charts/tandem-crds",
    "charts/tandem-database",
];

/// Values file and rendered text of each, in charts/tandem/fixtures.
const FIXTURES: &[&str] = &["default", "namespaced", "everything"];

#[test]
#[ignore = "needs helm"]
fn all_charts_pass_the_linter() {
    for chart in CHARTS {
        helm::succeed(&[
            "lint",
            "--strict",
            "--kube-version",
            helm::KUBERNETES,
            chart,
        ]);
    }
}

#[test]
#[ignore = "needs helm"]
fn the_chart_renders_to_its_fixtures() {
    for name in FIXTURES {
        let folder = "charts/tandem/fixtures";
        let values = format!("{folder}/{name}.values.yaml");
        let rendered = helm::template("charts/tandem", &["--values", &values]);
        // Helm 4 keeps the blank lines at the end of a document, and Helm 3 does not.
        let documents: Vec<&str> = rendered.split("\n---\n").map(str::trim_end).collect();
        let rendered = documents.join("\n---\n") + "\n";
        let fixture = format!("{folder}/{name}.yaml");
        if std::env::var_os("TANDEM_WRITE_FIXTURES").is_some() {
            std::fs::write(root().join(&fixture), &rendered).unwrap();
        }
        let wanted = read(&fixture);
        let first = rendered
            .lines()
            .zip(wanted.lines())
            .enumerate()
            .find(|(_, (is, was))| is != was);
        assert!(
            rendered == wanted,
            "{fixture} has drifted, first at {first:?}; TANDEM_WRITE_FIXTURES=1 writes it anew"
        );
    }
}

fn pod(documents: &[Value]) -> &Value {
    &object(documents, "Deployment", "tandem")["spec"]["template"]["spec"]
}

#[test]
#[ignore = "needs helm"]
fn the_operator_runs_restricted() {
    for name in FIXTURES {
        let values = format!("charts/tandem/fixtures/{name}.values.yaml");
        let rendered = helm::objects("charts/tandem", &["--values", &values]);
        let pod = pod(&rendered);
        assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
        assert_eq!(
            pod["securityContext"]["seccompProfile"]["type"],
            "RuntimeDefault"
        );
        for container in pod["containers"].as_array().unwrap() {
            let security = &container["securityContext"];
            assert_eq!(security["allowPrivilegeEscalation"], false);
            assert_eq!(security["readOnlyRootFilesystem"], true);
            assert_eq!(security["capabilities"]["drop"][0], "ALL");
            assert!(container["resources"]["limits"]["memory"].is_string());
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn a_digest_overrides_the_tag_also_for_instances() {
    let digest = format!("sha256:{}", "a1".repeat(32));
    let set = format!("image.digest={digest}");
    let rendered = helm::objects("charts/tandem", &["--set", &set, "--set", "image.tag=x"]);
    let container = &pod(&rendered)["containers"][0];
    assert_eq!(container["image"], format!("tandem@{digest}"));
    let environment = container["env"].as_array().unwrap();
    assert!(
        environment
            .iter()
            .any(|variable| variable["value"] == format!("tandem@{digest}")),
        "{environment:?}"
    );
}

/// Renders the chart with a JSON object of values.
fn rendered_with(values: &Value, further: &[&str]) -> Vec<Value> {
    let option = helm::set_json(values);
    let words = [&[option.as_str()], further].concat();
    helm::objects("charts/tandem", &words)
}

#[test]
#[ignore = "needs helm"]
fn values_are_accepted_in_the_forms_that_other_charts_use() {
    let values = json!({
        "enabled": true,
        "image.tag": 20_270_101,
        "imagePullSecrets": ["one", {"name": "two"}],
        "resources.limits": {"cpu": 1, "memory": "1e9", "ephemeral-storage": "512Ki"},
        "resources.requests.cpu": 0.5,
        "podDisruptionBudget.minAvailable": "50%",
        "podLabels": {"sidecar.istio.io/inject": false},
        "podAnnotations": {"prometheus.io/port": 8080},
        "podMonitor.interval": "1m30s",
    });
    let rendered = rendered_with(&values, &[]);
    let container = &pod(&rendered)["containers"][0];
    assert_eq!(container["image"], "tandem:20270101");
    assert_eq!(container["resources"]["limits"], values["resources.limits"]);
    assert_eq!(
        pod(&rendered)["imagePullSecrets"],
        json!([{"name": "one"}, {"name": "two"}])
    );
    let meta = &object(&rendered, "Deployment", "tandem")["spec"]["template"]["metadata"];
    assert_eq!(meta["labels"]["sidecar.istio.io/inject"], "false");
    assert_eq!(meta["annotations"]["prometheus.io/port"], "8080");
    let budget = |all: &[Value]| object(all, "PodDisruptionBudget", "tandem")["spec"].clone();
    assert_eq!(budget(&rendered)["minAvailable"], "50%");

    let values = json!({"resources": null, "podDisruptionBudget.maxUnavailable": 1});
    let other = budget(&rendered_with(&values, &[]));
    assert_eq!(
        (&other["maxUnavailable"], &other["minAvailable"]),
        (&json!(1), &Value::Null)
    );
    for chart in CHARTS {
        assert_eq!(helm::template(chart, &["--set=enabled=false"]).trim(), "");
    }
}

#[test]
#[ignore = "needs helm"]
fn every_object_takes_the_common_labels_and_annotations() {
    let values = json!({"commonLabels.team": "shop", "commonAnnotations.owner": "ann"});
    for name in FIXTURES {
        let file = format!("--values=charts/tandem/fixtures/{name}.values.yaml");
        let rendered = rendered_with(&values, &[&file]);
        let template = &object(&rendered, "Deployment", "tandem")["spec"]["template"];
        for meta in rendered
            .iter()
            .chain([template])
            .map(|one| &one["metadata"])
        {
            assert!(meta["labels"]["team"].is_string(), "{meta}");
            assert_eq!(meta["annotations"]["owner"], "ann", "{meta}");
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn the_user_is_left_to_openshift_or_can_be_chosen() {
    let user = |values: Value, further: &[&str]| {
        let rendered = rendered_with(&values, further);
        let is_passed_on = pod(&rendered)
            .to_string()
            .contains("TANDEM_CLUSTER_ASSIGNS_IDS");
        (
            pod(&rendered)["securityContext"]["runAsUser"].as_u64(),
            is_passed_on,
        )
    };
    let openshift = ["--api-versions=security.openshift.io/v1"];
    assert_eq!(user(json!({}), &[]), (Some(65532), false));
    assert_eq!(user(json!({}), &openshift), (None, true));
    assert_eq!(user(json!({"openShift": true}), &[]), (None, true));
    assert_eq!(
        user(json!({"openShift": false}), &openshift),
        (Some(65532), false)
    );
    let chosen = json!({"podSecurityContext.runAsUser": 1_000_650_000});
    assert_eq!(user(chosen, &[]), (Some(1_000_650_000), false));
    assert_eq!(
        user(json!({"podSecurityContext.runAsUser": null}), &[]),
        (None, false)
    );
}

#[test]
#[ignore = "needs helm"]
fn wrong_values_are_refused_by_name() {
    for (set, named) in [
        ("replcas=3", "replcas"),
        ("replicas=two", "/replicas"),
        ("replicas=9", "/replicas"),
        ("image.pullPolicy=Sometimes", "/image/pullPolicy"),
        ("image.digest=sha256:12", "/image/digest"),
        ("image.repository=", "/image/repository"),
        ("watchNamespaces={Upper}", "/watchNamespaces/0"),
        ("watchNamespaces={a,a}", "/watchNamespaces"),
        (
            "resources.requests.memory=lots",
            "/resources/requests/memory",
        ),
        (
            "networkPolicy.apiServer.ports={0}",
            "/networkPolicy/apiServer/ports/0",
        ),
        (
            "podDisruptionBudget.minAvailable=half",
            "/podDisruptionBudget/minAvailable",
        ),
        ("serviceAccount.create=false", "/serviceAccount/name"),
        ("podMonitor.interval=often", "/podMonitor/interval"),
        ("dashboard.enabled=maybe", "/dashboard/enabled"),
    ] {
        let text = helm::refusal("charts/tandem", &["--set", set]);
        assert!(text.contains(named), "{set}: {text}");
    }
    let text = helm::refusal("charts/tandem-crds", &["--set", "kep=true"]);
    assert!(text.contains("kep"), "{text}");
}
