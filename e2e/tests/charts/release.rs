//! The lifecycle of releases on a real cluster: upgrade, rollback and uninstall lose no data.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tandem_api::{DoubleMaster, FleetStatus};
use tandem_e2e::client::Client;
use tandem_e2e::cluster::deployed::usual_spec;
use tandem_e2e::cluster::operator::install_definitions;
use tandem_e2e::cluster::{Operator, Single, Stage, pod_address, wait_until};

use super::files::{between, read};
use super::helm;

const READY_LIMIT: Duration = Duration::from_mins(4);
const PORT: u16 = 6379;
const OF_DEMO: &str = "tandem.dev/resource=demo";
/// Without spreading, no role changes, even if both primaries start on one node.
const DEMO: &str = "
apiVersion: tandem.dev/v1alpha1
kind: DoubleMaster
metadata: {name: demo}
spec: {storage: {size: 64Mi}, auth: {enabled: false}, failover: {spreadDelayMs: 0}}
";

struct Release<'a> {
    stage: &'a Stage,
}

impl Release<'_> {
    /// Adds the options that select the cluster and the namespace.
    fn located<'a>(&'a self, words: &[&'a str]) -> Vec<&'a str> {
        let mut words = [words, &["--namespace", self.stage.namespace()]].concat();
        if let Some(kubeconfig) = self.stage.cluster().kubeconfig() {
            words.extend(["--kubeconfig", kubeconfig.to_str().unwrap()]);
        }
        words
    }

    #[track_caller]
    fn helm(&self, words: &[&str]) -> String {
        helm::succeed(&self.located(words))
    }

    fn definitions(&self) {
        let chart = ["upgrade", "--install", "tandem-crds", "charts/tandem-crds"];
        self.helm(&[&chart[..], &["--take-ownership", "--wait"]].concat());
    }

    fn operator(&self, values: &[&str]) -> Result<()> {
        let image = self.stage.cluster().image()?;
        let (repository, tag) = image.rsplit_once(':').context("the image has no tag")?;
        let image = format!("image.repository={repository},image.tag={tag}");
        let namespaces = format!("watchNamespaces={{{}}}", self.stage.namespace());
        let mut words = vec!["upgrade", "--install", "tandem", "charts/tandem", "--wait"];
        words.extend(["--timeout", "3m", "--set", &image, "--set", &namespaces]);
        words.extend(values);
        self.helm(&words);
        Ok(())
    }

    fn wait_until_ready(&self) -> Result<DoubleMaster> {
        wait_until("demo is ready", READY_LIMIT, || {
            let object: DoubleMaster = self.stage.get("demo")?;
            let status = object
                .status
                .clone()
                .context("the resource has no status")?;
            let is_ready = status.holds("Ready");
            let is_current = Some(status.observed_generation) == object.metadata.generation;
            ensure!(
                is_ready && is_current,
                "{}",
                serde_json::to_string(&status)?
            );
            Ok(object)
        })
    }

    /// Identity and restarts of each pod of the resource.
    fn lives(&self) -> Result<BTreeMap<String, (Option<String>, i32)>> {
        let pods = self.stage.list::<Pod>(OF_DEMO)?;
        Ok(pods
            .into_iter()
            .map(|pod| {
                let status = pod.status.clone().unwrap_or_default();
                let containers = status.container_statuses.unwrap_or_default();
                let restarts = containers.iter().map(|one| one.restart_count).sum();
                (pod.name_any(), (pod.uid(), restarts))
            })
            .collect())
    }

    fn client(&self, instance: &str) -> Result<Client> {
        let address = pod_address(&self.stage.get::<Pod>(instance)?)?;
        Client::connect(SocketAddr::new(address, PORT))
    }

    fn value(&self, instance: &str) -> Result<Vec<u8>> {
        let value = self.client(instance)?.ask(["GET", "kept"])?;
        Ok(value.as_bytes().unwrap_or_default().to_vec())
    }

    fn log_level(&self) -> Result<String> {
        let deployment: Deployment = self.stage.get("tandem")?;
        let pod = deployment.spec.and_then(|spec| spec.template.spec);
        let variables = pod.and_then(|pod| pod.containers.into_iter().next()?.env);
        variables
            .into_iter()
            .flatten()
            .find(|variable| variable.name == "RUST_LOG")
            .and_then(|variable| variable.value)
            .context("RUST_LOG is not set")
    }
}

#[test]
#[ignore = "needs a cluster and helm"]
fn upgrade_rollback_and_uninstall_of_the_operator_touch_no_instance() -> Result<()> {
    let stage = Stage::begin("charts: life of a release")?;
    let release = Release { stage: &stage };
    release.definitions();
    release.operator(&[])?;
    stage.apply(DEMO)?;
    let ready = release.wait_until_ready()?;
    let writers = ready.status.unwrap_or_default().writers;
    let writer = writers.split(',').next().context("nobody writes")?;
    release.client(writer)?.ask(["SET", "kept", "1"])?;
    let lives = release.lives()?;
    assert_eq!(lives.len(), 4, "{lives:?}");

    release.operator(&["--set", "log.level=debug"])?;
    assert_eq!(release.log_level()?, "debug");
    release.wait_until_ready()?;
    assert_eq!(release.lives()?, lives, "after the upgrade");

    release.helm(&["rollback", "tandem", "1", "--wait", "--timeout", "3m"]);
    assert_eq!(release.log_level()?, "info");
    release.wait_until_ready()?;
    assert_eq!(release.lives()?, lives, "after the rollback");

    release.helm(&["uninstall", "tandem", "--wait"]);
    release.helm(&["uninstall", "tandem-crds", "--wait"]);
    let left: DoubleMaster = stage.get("demo")?;
    assert!(left.metadata.deletion_timestamp.is_none());
    assert_eq!(release.lives()?, lives, "after the uninstall");
    assert_eq!(stage.list::<PersistentVolumeClaim>(OF_DEMO)?.len(), 4);
    assert_eq!(release.value(writer)?, b"1");
    release.client(writer)?.ask(["SET", "kept", "2"])?;

    release.definitions();
    release.operator(&[])?;
    release.wait_until_ready()?;
    assert_eq!(release.lives()?, lives, "after the second installation");
    assert_eq!(release.value(writer)?, b"2");
    release.helm(&["uninstall", "tandem", "--wait"]);
    Ok(())
}

#[test]
#[ignore = "needs a cluster and helm"]
fn a_database_with_the_values_of_the_guide_passes_its_test_and_outlives_its_release() -> Result<()>
{
    let stage = Stage::begin("charts: a database")?;
    let _operator = Operator::install_with(&stage, &["replicas=1"])?;
    let release = Release { stage: &stage };
    let guide = read("docs/migrate/bitnami.md");
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, between(&guide, "```yaml\n", "```"))?;
    let image = stage.cluster().image()?;
    let (repository, tag) = image.rsplit_once(':').context("the image has no tag")?;
    let further = json!({
        "aliases": {"rw": ["shop-redis-master"]},
        "spec.failover": usual_spec()["failover"],
        "test": {"repository": repository, "tag": tag},
    });
    let install = || {
        let values = format!("--values={}", file.path().display());
        let further = helm::set_json(&further);
        release.helm(&["install", "dm", "charts/tandem-database", &values, &further]);
        let log = release.helm(&["test", "dm", "--logs"]);
        assert!(log.contains("shop-redis-master:6379 answers"), "{log}");
    };
    let database = Single::named(&stage);
    database.use_password("secret");
    stage.apply_secret("shop-password", "redis-password", "secret")?;

    install();
    database.wait_until_ready()?;
    database.service("rw")?.ask::<()>(&["SET", "kept", "1"])?;
    assert!(database.service("rw")?.ask::<()>(&["FLUSHALL"]).is_err());

    release.helm(&["uninstall", "dm", "--wait"]);
    stage.wait_for_count::<Pod>("tandem.dev/resource=dm", 0, READY_LIMIT)?;
    install();
    database.wait_until_ready()?;
    assert_eq!(
        database.service("rw")?.ask::<String>(&["GET", "kept"])?,
        "1"
    );
    Ok(())
}

/// The release `dm` of the database chart. Only Helm 4 waits for a custom resource.
struct Database<'a> {
    release: Release<'a>,
    single: Single<'a>,
    is_awaited: bool,
}

impl<'a> Database<'a> {
    fn named(stage: &'a Stage) -> Self {
        Self {
            release: Release { stage },
            single: Single::named(stage),
            is_awaited: !helm::succeed(&["version", "--short"]).starts_with("v3."),
        }
    }

    /// Installs or upgrades the release, with `set` besides the usual values. Returns Helm's error, if any.
    fn upgrade(&self, set: &str, timeout: &str) -> Option<String> {
        let usual = helm::set_json(&json!({
            "spec.replicas": 1,
            "spec.failover": usual_spec()["failover"],
            "spec.resources.requests.cpu": "10m",
        }));
        let chart = ["upgrade", "--install", "dm", "charts/tandem-database"];
        let options = [&usual, "--set", set, "--wait", "--timeout", timeout];
        let output = helm::run(&self.release.located(&[&chart[..], &options].concat()));
        (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into())
    }

    fn change(&self, set: &str) -> Result<()> {
        assert_eq!(self.upgrade(set, "4m"), None, "{set}");
        self.settle()
    }

    /// Makes a change that cannot take effect.
    fn change_in_vain(&self, set: &str) {
        let error = self.upgrade(set, "3s");
        assert_eq!(error.is_some(), self.is_awaited, "{set}: {error:?}");
        assert!(
            error.as_ref().is_none_or(|it| it.contains("not ready")),
            "{error:?}"
        );
    }

    fn roll_back(&self) -> Result<()> {
        self.release
            .helm(&["rollback", "dm", "--wait", "--timeout", "4m"]);
        self.settle()
    }

    /// Waits until the change is in effect. If Helm has waited, no pod is left to replace.
    fn settle(&self) -> Result<()> {
        if self.is_awaited {
            let status = self.single.status()?;
            assert!(!status.holds("Progressing"), "{:?}", status.conditions);
        }
        let is_done = |it: &FleetStatus| it.holds("Ready") && !it.holds("Reconciling");
        let settled = self
            .single
            .wait_until("the change is in effect", READY_LIMIT, is_done);
        settled.map(drop)
    }

    /// Logs in with the password that clients are given, and returns it.
    fn log_in(&self) -> Result<&'static str> {
        let secret: Secret = self.release.stage.get("dm-connection")?;
        let password = secret.data.unwrap_or_default().remove("password");
        let password = String::from_utf8(password.context("no password")?.0)?.leak();
        self.single.use_password(password);
        Ok(password)
    }

    fn setting(&self, key: &str) -> Result<String> {
        let instance = self.single.instance("dm-a-0")?;
        let (_, value): (String, String) = instance.ask(&["CONFIG", "GET", key])?;
        Ok(value)
    }

    fn requested_cpu(&self) -> Result<Value> {
        Ok(json!(self.single.object()?.spec.resources)["requests"]["cpu"].clone())
    }
}

#[test]
#[ignore = "needs a cluster and helm"]
fn helm_corrects_resizes_and_rolls_back_a_database() -> Result<()> {
    let stage = Stage::begin("charts: changes of a database")?;
    install_definitions(&stage)?;
    let database = Database::named(&stage);
    let single = &database.single;

    stage.says("a misspelt storage class is corrected");
    database.change_in_vain("spec.storage.className=standrad");
    let _operator = Operator::install_with(&stage, &["replicas=1"])?;
    stage.wait_for_count::<Pod>("tandem.dev/resource=dm", 2, READY_LIMIT)?;
    database.change("")?;
    let generated = database.log_in()?;
    let default_clients = database.setting("maxclients")?;

    stage.says("an upgrade follows a resize");
    stage.kubectl_tandem_says(&["resize", "dm", "--requests", "cpu=20m"])?;
    assert_eq!(database.requested_cpu()?, "20m");
    database.change("spec.resources.requests.cpu=30m")?;
    assert_eq!(database.requested_cpu()?, "30m");

    stage.says("a refused setting blocks no other");
    database.change_in_vain("spec.config.maxclients=4000000000,spec.config.hz=20");
    single.wait_until("the key is named", READY_LIMIT, |status| {
        let condition = status.condition("ConfigApplied");
        condition.is_some_and(|it| it.message.contains("`maxclients` is refused by dm-a-0"))
    })?;
    assert_eq!(database.setting("hz")?, "20");
    database.change("spec.config.maxclients=500")?;
    database.change("")?;
    assert_eq!(single.status()?.condition("ConfigApplied"), None);
    assert_eq!(database.setting("maxclients")?, default_clients);

    stage.says("a rollback across the first password restores the generated one");
    database.change("password=second")?;
    assert_eq!(database.log_in()?, "second");
    database.roll_back()?;
    assert_eq!(single.object()?.spec.auth, None);
    assert_eq!(database.log_in()?, generated);
    single.wait_until_ready()?;
    single.use_password("second");
    assert!(database.setting("hz").is_err());
    Ok(())
}
