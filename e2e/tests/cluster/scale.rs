//! Measures an operator with two hundred resources: its memory, its API requests when idle, and its restart time.
//!
//! `TANDEM_SCALE=200 TANDEM_CLUSTER=1 cargo test --workspace --features cluster --test cluster -- --ignored scale::`

mod instances;
mod model;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tandem_api::SingleMaster;
use tandem_e2e::cluster::operator::install_definitions;
use tandem_e2e::cluster::{Stage, wait_until};
use tandem_e2e::scale::{Kubelet, Memory, Network, Operator, STORAGE_CLASS, Use};
use tokio::runtime::Runtime;

use crate::sharded;
use instances::Simulated;

/// Number of resources.
const COUNT_VARIABLE: &str = "TANDEM_SCALE";
const USUAL_COUNT: u64 = 5;
/// Duration of the measurement in seconds.
const WINDOW_VARIABLE: &str = "TANDEM_SCALE_SECONDS";
const USUAL_WINDOW: u64 = 60;
const FORM_LIMIT: Duration = Duration::from_mins(10);
/// Seconds to wait before measuring; longer than the status heartbeat.
const SETTLE_VARIABLE: &str = "TANDEM_SCALE_SETTLE";
const USUAL_SETTLE: u64 = 70;

fn number(variable: &str, usual: u64) -> u64 {
    let given = std::env::var(variable).ok();
    given.map_or(usual, |text| text.parse().unwrap())
}

/// Returns the specification of a resource on the simulated node.
fn spec() -> Value {
    json!({
        "storage": {"size": "1Gi", "className": STORAGE_CLASS},
        "scheduling": {"nodeSelector": {"tandem.dev/simulated": "true"}},
        "auth": {"enabled": false},
        "failover": {"hangTimeoutMs": 3000, "linkTimeoutMs": 3000},
        "reclaimPolicy": "Delete",
    })
}

/// Creates quorums of three and pairs of four by turns, with their default sizes. Returns the number of instances.
fn create(stage: &Stage, count: u64) -> u64 {
    let kinds = [("SingleMaster", 3), ("DoubleMaster", 4)]
        .into_iter()
        .cycle();
    let create = |(number, (kind, instances))| {
        let resource = json!({
            "apiVersion": "tandem.dev/v1alpha1", "kind": kind, "metadata": {"name": format!("r{number}")}, "spec": spec(),
        });
        stage.apply(&resource.to_string()).unwrap();
        instances
    };
    (0..count).zip(kinds).map(create).sum()
}

/// Resource usage during a window.
struct Rate {
    calls: f64,
    watches: f64,
    rounds: f64,
    processor: f64,
    memory: Memory,
}

fn window(operator: &Operator, length: Duration) -> Rate {
    let before = operator.usage().unwrap();
    std::thread::sleep(length);
    let after = operator.usage().unwrap();
    let seconds = (after.at - before.at).as_secs_f64();
    let a_minute = |from: u64, to: u64| (to - from) as f64 * 60.0 / seconds;
    Rate {
        calls: a_minute(before.calls, after.calls),
        watches: a_minute(before.watches, after.watches),
        rounds: (after.rounds - before.rounds) as f64 / seconds,
        processor: (after.processor - before.processor) / seconds,
        memory: after.memory,
    }
}

fn wait_until_all_ready(operator: &mut Operator, count: u64) -> Use {
    wait_until("every resource is ready", FORM_LIMIT, || {
        assert_eq!(operator.ended(), None);
        let usage = operator.usage()?;
        ensure!(
            usage.ready == count,
            "{} of {count} are: {}",
            usage.ready,
            operator.log()
        );
        Ok(usage)
    })
    .unwrap()
}

fn pods(stage: &Stage) -> Vec<Option<String>> {
    let all: Vec<Pod> = stage.list("app.kubernetes.io/managed-by=tandem").unwrap();
    let mut ids: Vec<Option<String>> = all.iter().map(Pod::uid).collect();
    ids.sort();
    ids
}

/// Returns the resource version of each Service.
fn services(stage: &Stage) -> BTreeMap<String, Option<String>> {
    let all: Vec<Service> = stage.list("app.kubernetes.io/managed-by=tandem").unwrap();
    let version = |one: &Service| (one.name_any(), one.resource_version());
    all.iter().map(version).collect()
}

/// Returns the bound for anonymous memory: 56 MiB for 200 resources. That leaves 8 MiB of a 64 MiB container for
/// sockets and the code in use.
fn anonymous_bytes_max(count: u64) -> u64 {
    (20 << 20) + count * (36 << 20) / 200
}

/// Removes the simulated node when the story ends, even after a failure.
struct Remove<'a>(&'a Stage);

impl Drop for Remove<'_> {
    fn drop(&mut self) {
        let cluster = self.0.cluster();
        if let Err(error) = cluster.run(Kubelet::remove(&cluster.client())) {
            self.0.says(format_args!("the node stays: {error:#}"));
        }
    }
}

/// Starts the simulated node and instances, with the runtime that drives them.
fn simulate(stage: &Stage, instances: Arc<Mutex<Simulated>>) -> (Runtime, Network, Kubelet) {
    let world = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    let begun: Result<_> = world.block_on(async {
        let network = Network::open()?;
        // A client is driven by the runtime that created it, so this runtime needs its own.
        let client = stage.cluster().connect().await?;
        let kubelet = Kubelet::begin(&client, stage.namespace(), instances).await?;
        Ok((network, kubelet))
    });
    let (network, kubelet) = begun.unwrap();
    (world, network, kubelet)
}

#[test]
#[ignore = "needs a cluster"]
fn an_operator_with_many_resources_is_small_and_silent() {
    let stage = Stage::begin("scale").unwrap();
    // The story adds a simulated node.
    stage.cluster().ensure_own().unwrap();
    let count = number(COUNT_VARIABLE, USUAL_COUNT);
    let length = Duration::from_secs(number(WINDOW_VARIABLE, USUAL_WINDOW));
    let settle = Duration::from_secs(number(SETTLE_VARIABLE, USUAL_SETTLE));
    let instances = Arc::default();
    let _simulation = simulate(&stage, Arc::clone(&instances));
    let _remove = Remove(&stage);

    install_definitions(&stage).unwrap();
    let pod_count = create(&stage, count);
    let mut operator = Operator::start(stage.cluster().kubeconfig(), stage.namespace()).unwrap();
    let formed = wait_until_all_ready(&mut operator, count);
    let forming = formed.at - operator.begun();
    stage.says(format_args!(
        "{count} resources, {pod_count} instances: all formed in {:.1} s, {:.0} calls each, {}",
        forming.as_secs_f64(),
        formed.calls as f64 / count as f64,
        formed.memory,
    ));
    let before = pods(&stage);
    assert_eq!(before.len() as u64, pod_count);

    std::thread::sleep(settle);
    let rest = window(&operator, length);
    stage.says(row("at rest", &rest, count));

    instances.lock().unwrap().is_written = true;
    std::thread::sleep(settle);
    let busy = window(&operator, length);
    stage.says(row("written to", &busy, count));
    instances.lock().unwrap().is_written = false;

    let quorum: SingleMaster = stage.get("r0").unwrap();
    assert_eq!(quorum.status.unwrap().groups[0].elections, "Automatic");

    let pointed = services(&stage);
    let ended = Instant::now();
    operator.end().unwrap();
    let mut operator = Operator::start(stage.cluster().kubeconfig(), stage.namespace()).unwrap();
    let back = wait_until_all_ready(&mut operator, count);
    stage.says(format_args!(
        "all reconciled {:.1} s after a restart ({:.1} s after its end was asked for), {} calls, {} watches, \
         {:.1} s of processor, {}",
        (back.at - operator.begun()).as_secs_f64(),
        ended.elapsed().as_secs_f64(),
        back.calls,
        back.watches,
        back.processor,
        back.memory,
    ));
    assert_eq!(pods(&stage), before, "no pod was replaced");
    assert_eq!(services(&stage), pointed, "no service was moved");
    for memory in [formed.memory, busy.memory, back.memory] {
        assert!(
            memory.anonymous_peak <= anonymous_bytes_max(count),
            "{memory}"
        );
    }
    // A status heartbeat may fall on both ends of the window.
    assert!(
        rest.calls <= 1.1 * count as f64 + 1.0,
        "more than a call for each resource and minute at rest"
    );
    assert!(
        rest.rounds <= 1.2 * count as f64,
        "more than a round for each resource and second at rest"
    );
}

#[test]
#[ignore = "needs a cluster"]
fn an_operator_balances_64_shards_and_is_silent_afterwards() {
    let stage = Stage::begin("many shards").unwrap();
    stage.cluster().ensure_own().unwrap();
    let _simulation = simulate(&stage, Arc::default());
    let _remove = Remove(&stage);
    install_definitions(&stage).unwrap();
    let mut operator = Operator::start(stage.cluster().kubeconfig(), stage.namespace()).unwrap();
    for shards in [32, 64] {
        let mut template = spec();
        template["replicasPerMaster"] = json!(0);
        let spec =
            json!({"shards": shards, "partitions": 256, "template": {"doubleMaster": template}});
        let begun = Instant::now();
        sharded::apply(&stage, &spec).unwrap();
        wait_until_all_ready(&mut operator, shards);
        let formed = begun.elapsed().as_secs_f64();
        let status = sharded::wait_until_balanced(&stage).unwrap();
        stage.says(format_args!(
            "{shards} shards: ready after {formed:.1} s, balanced after {:.1} s, with map {}",
            begun.elapsed().as_secs_f64(),
            status.map_epoch,
        ));
    }
    std::thread::sleep(Duration::from_secs(number(SETTLE_VARIABLE, USUAL_SETTLE)));
    let rest = window(
        &operator,
        Duration::from_secs(number(WINDOW_VARIABLE, USUAL_WINDOW)),
    );
    stage.says(row("at rest", &rest, 64));
    assert!(
        rest.calls <= 2.0 * 64.0,
        "more calls than the heartbeats of the shards"
    );
}

fn row(what: &str, rate: &Rate, count: u64) -> String {
    format!(
        "{what}: {:.0} calls a minute ({:.2} for each resource), {:.0} watches, {:.0} rounds a second, \
         {:.2} processors, {}",
        rate.calls,
        rate.calls / count as f64,
        rate.watches,
        rate.rounds,
        rate.processor,
        rate.memory,
    )
}
