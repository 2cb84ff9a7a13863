//! A server respects its container's memory limit: it stores more data than fits into memory, and is not killed.

use serde_json::json;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Operator, Pair, Stage, wait_until};

use super::roll_watch::lives;

const LIMIT: &str = "256Mi";
const WRITTEN_BYTES: usize = 2 << 30;
const VALUE: usize = 10_000;
const BATCH: usize = 100;

#[test]
#[ignore = "needs a cluster"]
fn a_pair_takes_eight_times_its_memory_limit_without_a_restart() {
    let stage = Stage::begin("memory limit").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let mut spec = usual_spec();
    spec["resources"] = json!({"requests": {"memory": LIMIT}, "limits": {"memory": LIMIT}});
    spec["storage"]["size"] = json!("8Gi");
    let pair = Pair::start(&stage, &spec).unwrap();

    let mut connection = pair.service("rw").unwrap().connect().unwrap();
    let value = vec![b'x'; VALUE];
    let batches = WRITTEN_BYTES / (VALUE * BATCH);
    for batch in 0..batches {
        let mut pipeline = redis::pipe();
        for key in 0..BATCH {
            let key = format!("memory:{}", batch * BATCH + key);
            pipeline.cmd("SET").arg(key).arg(&value).ignore();
        }
        pipeline.query::<()>(&mut connection).unwrap();
    }

    pair.wait_until_ready().unwrap();
    for endpoint in pair.instances().unwrap() {
        wait_until("an instance has all keys", HEAL_LIMIT, || {
            let keys: usize = endpoint.ask(&["DBSIZE"])?;
            anyhow::ensure!(keys >= batches * BATCH, "{endpoint} has {keys}");
            Ok(())
        })
        .unwrap();
    }
    let lives = lives(&stage);
    assert!(lives.values().all(|life| life.restarts == 0), "{lives:?}");
}
