//! A change of the specification loses no write. Live settings apply without a restart. Other changes replace the
//! instances one by one: replicas first, and primaries after a switchover.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tandem_e2e::cluster::deployed::Deployable;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Clients, Deployed, Operator, Pair, Stage, wait_until};

use super::roll_watch::{Watch, lives};

/// How long to watch that nothing happens.
const QUIET: Duration = Duration::from_secs(5);

/// The same image under its full name.
pub(crate) fn under_another_name(stage: &Stage) -> String {
    let image = stage.cluster().image().unwrap();
    format!("docker.io/library/{image}")
}

fn wait_until_current<K: Deployable>(deployed: &Deployed<'_, K>) -> Result<()> {
    deployed.wait_until("nothing is outdated", 2 * HEAL_LIMIT, |status| {
        status
            .members
            .iter()
            .all(|member| member.outdated.is_none())
    })?;
    deployed.wait_until_ready()?;
    Ok(())
}

/// Applies a change that needs new pods, and waits until all are replaced: one at a time, and none while it is a
/// primary.
pub(crate) fn replace_all<K: Deployable>(deployed: &Deployed<'_, K>, what: &str, change: &Value) {
    replace_all_after(deployed, what, || deployed.change(change));
}

/// Like [`replace_all`], for any action that causes a rollout.
pub(crate) fn replace_all_after<K: Deployable>(
    deployed: &Deployed<'_, K>,
    what: &str,
    cause: impl FnOnce() -> Result<()>,
) {
    let stage = deployed.stage();
    let before = lives(stage);
    let watch = Watch::begin(stage);
    let begun = Instant::now();
    cause().unwrap();
    wait_until("every pod is another one", 3 * HEAL_LIMIT, || {
        let now = lives(stage);
        let same: Vec<&String> = before
            .iter()
            .filter(|(name, life)| now.get(*name).is_none_or(|other| other == *life))
            .map(|(name, _)| name)
            .collect();
        ensure!(same.is_empty(), "still {same:?}: {:?}", deployed.status()?);
        Ok(())
    })
    .unwrap();
    wait_until_current(deployed).unwrap();
    let took = begun.elapsed();
    let seen = watch.finish();
    stage.says(format_args!(
        "{what}: {} instances in {:.1} s, order {:?}",
        before.len(),
        took.as_secs_f64(),
        seen.ended,
    ));
    assert_eq!(
        seen.ended.len(),
        before.len(),
        "each once: {:?}",
        seen.ended
    );
    assert!(seen.most_away <= 1, "{} were away at once", seen.most_away);
    let primaries: Vec<_> = seen
        .ended
        .iter()
        .filter(|(_, role)| role == "primary")
        .collect();
    assert!(
        primaries.is_empty(),
        "ended while they were primary: {primaries:?}"
    );
}

/// Replaces all instances of a pair under load.
fn roll(pair: &Pair, what: &str, change: &Value) {
    let clients = Clients::start(pair, what).unwrap();
    clients.wait_for_more(50).unwrap();
    let begun = Instant::now();
    replace_all(pair, what, change);
    clients.wait_for_more(50).unwrap();
    let told = clients.finish().unwrap();
    pair.stage().says(format_args!(
        "{what}: -rw stood still for {} ms at most",
        told.rw_outage(begun).as_millis()
    ));
    pair.nothing_is_lost(&told.ledger()).unwrap();
}

fn value_of<K: Deployable>(deployed: &Deployed<'_, K>, name: &str, key: &str) -> Result<String> {
    let found: Vec<String> = deployed.instance(name)?.ask(&["CONFIG", "GET", key])?;
    Ok(found.into_iter().nth(1).unwrap_or_default())
}

pub(crate) fn all_have<K: Deployable>(
    deployed: &Deployed<'_, K>,
    key: &str,
    value: &str,
) -> Result<()> {
    wait_until("every instance has the setting", HEAL_LIMIT, || {
        for member in deployed.status()?.members {
            let has = value_of(deployed, &member.name, key)?;
            ensure!(has == value, "{} has {has}", member.name);
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs a cluster"]
fn changes_of_configuration_and_resources_are_rolled_out() {
    let stage = Stage::begin("roll config").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let pair = Pair::start(&stage, &usual_spec()).unwrap();
    let before = lives(&stage);

    let begun = Instant::now();
    pair.change(&json!({"spec": {"config": {"slowlog-max-len": "77"}}}))
        .unwrap();
    all_have(&pair, "slowlog-max-len", "77").unwrap();
    stage.says(format_args!(
        "live: all have it after {:.1} s",
        begun.elapsed().as_secs_f64()
    ));
    pair.change(&json!({"spec": {"config": {"slowlog-max-len": null}}}))
        .unwrap();
    all_have(&pair, "slowlog-max-len", "128").unwrap();
    std::thread::sleep(QUIET);
    assert_eq!(
        lives(&stage),
        before,
        "a setting that applies live restarts nothing"
    );

    roll(
        &pair,
        "config",
        &json!({"spec": {"config": {"databases": "8"}}}),
    );
    all_have(&pair, "databases", "8").unwrap();
    // These requests change the QoS class, which Kubernetes refuses to do in place.
    let wanted = json!({"requests": {"cpu": "0", "memory": "0"}});
    roll(&pair, "resources", &json!({"spec": {"resources": wanted}}));
}

#[test]
#[ignore = "needs a cluster"]
fn a_new_image_is_rolled_out_and_a_bad_one_stops_the_rollout() {
    let stage = Stage::begin("roll image").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let pair = Pair::start(&stage, &usual_spec()).unwrap();
    let good = under_another_name(&stage);
    roll(&pair, "image", &json!({"spec": {"image": good}}));

    let before = lives(&stage);
    let clients = Clients::start(&pair, "bad").unwrap();
    clients.wait_for_more(50).unwrap();
    pair.change(&json!({"spec": {"image": "tandem:there-is-none", "imagePullPolicy": "Never"}}))
        .unwrap();
    let is_stuck = |status: &tandem_api::double_master::DoubleMasterStatus| {
        status.members.iter().any(|member| member.trouble.is_some())
    };
    let status = pair
        .wait_until("one pod is in trouble", HEAL_LIMIT, is_stuck)
        .unwrap();
    std::thread::sleep(2 * QUIET);
    let now = lives(&stage);
    let other: Vec<&String> = before
        .iter()
        .filter(|(name, life)| now.get(*name).is_none_or(|other| other != *life))
        .map(|(name, _)| name)
        .collect();
    let trouble: Vec<_> = status
        .members
        .iter()
        .filter_map(|m| m.trouble.clone())
        .collect();
    stage.says(format_args!(
        "a bad image stopped at {other:?}: {trouble:?}, {:?}",
        status.waits_for
    ));
    assert_eq!(other.len(), 1, "more than one pod has the bad image");
    clients.wait_for_more(50).unwrap();

    let begun = Instant::now();
    pair.change(&json!({"spec": {"image": good, "imagePullPolicy": null}}))
        .unwrap();
    wait_until_current(&pair).unwrap();
    stage.says(format_args!(
        "a newer specification healed it in {:.1} s",
        begun.elapsed().as_secs_f64()
    ));
    let healed = lives(&stage);
    let same = before
        .iter()
        .filter(|(name, life)| healed.get(*name) == Some(life))
        .count();
    assert_eq!(same, before.len() - 1, "only the bad pod was replaced");
    let told = clients.finish().unwrap();
    pair.nothing_is_lost(&told.ledger()).unwrap();
}

#[test]
#[ignore = "needs a cluster"]
fn a_rollout_of_the_operator_restarts_no_instance() {
    let stage = Stage::begin("roll operator").unwrap();
    let operator = Operator::install(&stage).unwrap();
    let pair = Pair::start(&stage, &usual_spec()).unwrap();
    let clients = Clients::start(&pair, "operator").unwrap();
    clients.wait_for_more(50).unwrap();
    let (before, epochs) = (lives(&stage), pair.status().unwrap().epochs);
    let begun = Instant::now();
    let leader = operator.leader().unwrap();
    operator.kill(&leader).unwrap();
    clients.wait_for_more(200).unwrap();
    operator.wait_until_led().unwrap();
    // A changed annotation replaces the pods, as a new version would.
    operator.upgrade(&["podAnnotations.version=next"]).unwrap();
    operator.wait_until_led_by_other(&leader).unwrap();
    operator.scale(0).unwrap();
    clients.wait_for_more(200).unwrap();
    operator.scale(2).unwrap();
    operator.wait_until_led().unwrap();
    pair.wait_until_ready().unwrap();
    std::thread::sleep(QUIET);
    assert_eq!(lives(&stage), before, "pods and restarts are the same");
    assert_eq!(
        pair.status().unwrap().epochs,
        epochs,
        "no instance was promoted"
    );
    let told = clients.finish().unwrap();
    stage.says(format_args!(
        "operator killed, upgraded, away: -rw stood still for {} ms at most",
        told.rw_outage(begun).as_millis()
    ));
    pair.nothing_is_lost(&told.ledger()).unwrap();
}
