//! Resources with default settings remain stable while busy loops take nearly all CPU.

use std::process::{Child, Command};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use serde_json::json;
use tandem_api::FleetStatus;
use tandem_e2e::cluster::{Hub, Operator, Pair, Stage};

/// Duration of the shortage in seconds.
const SECONDS_VARIABLE: &str = "TANDEM_STARVE_SECONDS";
const SECONDS_DEFAULT: u64 = 600;
const LOOPS_PER_CORE: usize = 15;
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Busy loops, which end with this value or with this process.
struct BusyLoops(Vec<Child>);

impl BusyLoops {
    fn start() -> Self {
        let count = LOOPS_PER_CORE * std::thread::available_parallelism().unwrap().get();
        let mut command = Command::new("sh");
        command.args(["-c", "while kill -0 $PPID; do :; done"]);
        Self((0..count).map(|_| command.spawn().unwrap()).collect())
    }
}

impl Drop for BusyLoops {
    fn drop(&mut self) {
        for child in &mut self.0 {
            child.kill().ok();
            child.wait().ok();
        }
    }
}

fn epochs(statuses: &[FleetStatus]) -> u64 {
    let groups = statuses.iter().flat_map(|status| &status.groups);
    groups.map(|group| group.epoch).sum()
}

fn restarts(stage: &Stage) -> i32 {
    let pods = stage.list::<Pod>("").unwrap().into_iter();
    let containers = pods.filter_map(|pod| pod.status?.container_statuses);
    containers.flatten().map(|one| one.restart_count).sum()
}

#[test]
#[ignore = "needs a cluster"]
fn a_shortage_of_cpu_causes_no_failover_storm() {
    let stage = Stage::begin("short of CPU").unwrap();
    let seconds = std::env::var(SECONDS_VARIABLE).map_or(SECONDS_DEFAULT, |s| s.parse().unwrap());
    let _operator = Operator::install(&stage).unwrap();
    let mut spec = json!({"auth": {"enabled": false}, "failover": {"spreadDelayMs": 0}});
    let pair = Pair::start(&stage, &spec).unwrap();
    spec["members"] = json!([{"name": "east"}, {"name": "west"}]);
    let hub = Hub::start(&stage, &spec).unwrap();
    let ready = || [pair.wait_until_ready(), hub.wait_until_ready()].map(Result::unwrap);
    let before = ready();

    let (loops, begun) = (BusyLoops::start(), Instant::now());
    while begun.elapsed().as_secs() < seconds {
        std::thread::sleep(LOOK_INTERVAL);
        // The API server is short of CPU, too.
        for status in [pair.status(), hub.status()].into_iter().flatten() {
            if let Some(ready) = status.condition("Ready").filter(|_| !status.holds("Ready")) {
                stage.says(format_args!(
                    "after {:.0?}: {}",
                    begun.elapsed(),
                    ready.message
                ));
            }
        }
    }
    drop(loops);

    let after = ready();
    let failovers = epochs(&after) - epochs(&before);
    stage.says(format_args!("{failovers} failovers in {seconds} s"));
    assert!(failovers <= 1, "{failovers} failovers");
    assert_eq!(restarts(&stage), 0, "containers were restarted");
    let ready_since = |status: FleetStatus| {
        status
            .condition("Ready")
            .unwrap()
            .last_transition_time
            .clone()
    };
    assert_eq!(
        after.map(ready_since),
        before.map(ready_since),
        "not Ready throughout"
    );
}
