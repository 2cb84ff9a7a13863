//! Volumes and Secrets that are restored into a second namespace form a resource of their own.

use std::path::PathBuf;

use anyhow::Result;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Operator, Pair, Stage, wait_until};
use tandem_e2e::story::local::copy_directory;
use tandem_e2e::story::wait_until_equal;

use super::roll_volumes::delete_and_wait;
use super::roll_watch::lives;

const OWN: &str = "tandem.dev/resource=dm";

/// Returns the directories of the volumes, in the order of their instances.
fn directories(stage: &Stage) -> Result<Vec<PathBuf>> {
    let claims = stage.list(OWN)?.into_iter();
    claims.map(|claim| stage.volume_directory(claim)).collect()
}

/// Writes a key. Returns all keys, once all instances have the same.
fn write(pair: &Pair, key: &str) -> Result<Vec<String>> {
    wait_until("a write", HEAL_LIMIT, || {
        pair.service("rw")?.ask::<()>(&["SET", key, "1"])
    })?;
    wait_until_equal(&pair.instances()?, HEAL_LIMIT)?;
    let mut keys: Vec<String> = pair.service("rw")?.ask(&["KEYS", "*"])?;
    keys.sort();
    Ok(keys)
}

#[test]
#[ignore = "needs a cluster"]
fn a_copy_in_a_second_namespace_does_not_join_its_original() {
    let here = Stage::begin("restored copy").unwrap();
    here.cluster().ensure_built_in().unwrap();
    let there = here.second_namespace().unwrap();
    let _operators =
        [&here, &there].map(|stage| Operator::install_with(stage, &["replicas=1"]).unwrap());
    let mut spec = usual_spec();
    spec["serverIds"] = json!({"a": 1, "b": 2});
    spec["networkPolicy"] = json!({"enabled": false});
    let original = Pair::start(&here, &spec).unwrap();
    write(&original, "both").unwrap();
    let (pods, first) = (lives(&here), original.wait_until_ready().unwrap());

    let data = here.get::<Secret>("dm-link").unwrap().data;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "dm-link"}, "data": data});
    there.apply(&secret.to_string()).unwrap();
    // A first resource leaves volumes behind, which are then overwritten.
    let copy = Pair::start(&there, &spec).unwrap();
    delete_and_wait(&there);
    let [from, to] = [&here, &there].map(|stage| directories(stage).unwrap());
    for (from, to) in from.iter().zip(&to) {
        // A file can disappear while it is copied.
        wait_until("a copy of the volume", HEAL_LIMIT, || {
            copy_directory(from, to)
        })
        .unwrap();
    }
    copy.apply(&spec).unwrap();
    copy.wait_until_ready().unwrap();

    assert_eq!(write(&original, "original").unwrap(), ["both", "original"]);
    assert_eq!(write(&copy, "copy").unwrap(), ["both", "copy"]);
    assert_eq!(original.wait_until_ready().unwrap().epochs, first.epochs);
    assert_eq!(lives(&here), pods);
    let data_set = |pair: &Pair| {
        pair.instance("dm-a-0")
            .unwrap()
            .status()
            .unwrap()
            .cluster_id
    };
    let own = data_set(&original);
    assert_ne!(data_set(&copy), own);

    // Under the same name in the same namespace, it is the original.
    delete_and_wait(&here);
    original.apply(&spec).unwrap();
    original.wait_until_ready().unwrap();
    assert_eq!(
        write(&original, "restored").unwrap(),
        ["both", "original", "restored"]
    );
    assert_eq!(data_set(&original), own);
}
