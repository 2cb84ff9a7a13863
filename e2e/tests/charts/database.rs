//! The chart of a database renders its resource, alone and as a dependency, and refuses values without an effect.

use serde_json::{Value, json};

use super::files::{between, documents, object, read, root};
use super::helm;

const CHART: &str = "charts/tandem-database";

fn rendered_with(values: &Value) -> Vec<Value> {
    helm::objects(CHART, &[&helm::set_json(values)])
}

#[test]
#[ignore = "needs helm"]
fn the_database_chart_renders_the_examples_unchanged() {
    for name in ["single-master", "double-master", "hub-cluster", "sharded"] {
        let example = documents(&read(&format!("e2e/examples/{name}.yaml"))).remove(0);
        let kind = example["kind"].as_str().unwrap();
        let rendered = rendered_with(&json!({"kind": kind, "spec": example["spec"]}));
        assert_eq!(object(&rendered, kind, "tandem")["spec"], example["spec"]);
    }
}

#[test]
#[ignore = "needs helm"]
fn a_database_and_the_template_of_shards_get_the_same_additions() {
    let given = json!({
        "config": {"appendonly": true, "maxmemory": 10_000_000_000_u64, "save": "", "timeout": null},
        "networkPolicy": {"clients": []},
    });
    let labels =
        json!({"app.kubernetes.io/name": "tandem-database", "tandem.dev/client-of": "tandem"});
    let expected = json!({
        "auth": {"secretName": "tandem-password"},
        "config": {"appendonly": "yes", "maxmemory": "10000000000", "save": ""},
        "networkPolicy": {"clients": []},
    });
    let sharded = json!({"shards": 2, "template": {"doubleMaster": given}});
    for (kind, spec, pointer, server) in [
        ("SingleMaster", given, "/spec", "--server=tandem-rw:6379"),
        (
            "ShardedCluster",
            sharded,
            "/spec/template/doubleMaster",
            "--server=tandem:6379",
        ),
    ] {
        let rendered = rendered_with(&json!({"kind": kind, "spec": spec, "password": "abc"}));
        assert_eq!(
            object(&rendered, kind, "tandem").pointer(pointer),
            Some(&expected)
        );
        assert_eq!(
            object(&rendered, "Secret", "tandem-password")["data"],
            json!({"password": "YWJj"})
        );
        let test = object(&rendered, "Pod", "tandem-test");
        assert_eq!(
            test["spec"]["containers"][0]["args"],
            json!(["ping", "--wait=240", server])
        );
        for (key, value) in labels.as_object().unwrap() {
            assert_eq!(&test["metadata"]["labels"][key], value);
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn the_database_chart_is_a_dependency_as_its_page_says() {
    let page = read(&format!("{CHART}/README.md"));
    let dependencies = between(&page, "```yaml\ndependencies:", "```");
    let variables = between(&page, "```yaml\nenv:", "```");
    let parent = tempfile::tempdir().unwrap();
    for folder in ["charts", "templates"] {
        std::fs::create_dir(parent.path().join(folder)).unwrap();
    }
    std::os::unix::fs::symlink(root().join(CHART), parent.path().join(CHART)).unwrap();
    let write = |file: &str, text: &str| std::fs::write(parent.path().join(file), text).unwrap();
    write(
        "Chart.yaml",
        &format!("apiVersion: v2\nname: shop\nversion: 1.0.0\ndependencies:{dependencies}"),
    );
    write(
        "values.yaml",
        "global: {any: 1}\ndb: {aliases: {ro: ['{{ .Release.Name }}-replicas']}}",
    );
    write(
        "templates/app.yaml",
        &format!("kind: App\nmetadata:\n  name: app\nenv:{variables}"),
    );

    let rendered = helm::objects(parent.path().to_str().unwrap(), &[]);
    assert_eq!(
        object(&rendered, "SingleMaster", "tandem-db")["spec"],
        json!({})
    );
    assert_eq!(
        object(&rendered, "Service", "tandem-replicas")["spec"]["externalName"],
        "tandem-db-ro.tandem-system.svc.cluster.local"
    );
    assert_eq!(
        object(&rendered, "App", "app")["env"][0]["valueFrom"]["secretKeyRef"]["name"],
        "tandem-db-connection"
    );
}

#[test]
#[ignore = "needs helm"]
fn wrong_values_of_a_database_are_refused_by_name() {
    for (set, named) in [
        ("architecture=standalone", "architecture"),
        ("kind=Redis", "/kind"),
        ("spec.storage.sise=1Gi", "sise"),
        ("spec.replicas=two", "/spec/replicas"),
        ("kind=DoubleMaster,spec.replicas=2", "replicas"),
        (
            "kind=ShardedCluster,spec.template.singleMaster.bakup.keep=1",
            "bakup",
        ),
        ("password=a,spec.auth.secretName=b", "auth.secretName"),
        ("password=a,spec.auth.enabled=false", "auth.enabled"),
        ("aliases.rw={tandem}", "aliases.rw"),
        ("kind=ShardedCluster,aliases.ro={a}", "aliases.ro"),
        (
            "spec.sentinel.enabled=false,aliases.sentinel={a}",
            "aliases.sentinel",
        ),
    ] {
        let text = helm::refusal(CHART, &["--set", set]);
        assert!(text.contains(named), "{set}: {text}");
    }
}
