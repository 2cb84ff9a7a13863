//! Two namespaces as two clusters, each with its own operator.

use std::time::Instant;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::{Secret, Service};
use serde_json::{Value, json};
use tandem_api::Duplication;
use tandem_api::duplication::DuplicationStatus;
use tandem_e2e::cluster::clients::pace;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Hub, Operator, Pair, Stage, wait_until};
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Instance, Ledger, Writers, wait_until_equal};
use tandem_proto::status::duplication::ClusterStatus;

use super::support::SOME;

const AT_BJ: &str = "dm-tj";
const AT_TJ: &str = "dm-bj";

#[test]
#[ignore = "needs a cluster"]
fn two_namespaces_share_their_data_and_move_the_writer() {
    let here = Stage::begin("duplication").unwrap();
    let there = here.second_namespace().unwrap();
    let operators =
        [&here, &there].map(|stage| Operator::install_with(stage, &["replicas=1"]).unwrap());
    let mut spec = usual_spec();
    let bj = Pair::start(&here, &spec).unwrap();
    spec["replicasPerMaster"] = 0.into();
    let tj = Pair::start(&there, &spec).unwrap();

    Load::new("before", 0..20_000)
        .with_value_bytes(2000)
        .write(bj.service("rw").unwrap(), 2)
        .unwrap();
    let at_bj = writers("bj", &bj).unwrap();
    let begun = Instant::now();
    invite(&here, &there, "dm --as bj --to tj --writer bj").unwrap();
    wait_for_writer(&bj, &tj, "bj").unwrap();
    here.says(format_args!("copied after {:.1?}", begun.elapsed()));
    let at_tj = writers("tj", &tj).unwrap();
    let before = copies(&tj).unwrap();

    let compared =
        here.kubectl_tandem_says(&["compare", "dm", "--remote-namespace", there.namespace()]);
    assert!(compared.unwrap().contains("database 0: 0 keys differ"));
    renew(&bj, &tj).unwrap();
    fail_over_with_a_backlog(&bj, &operators[0], &at_bj).unwrap();
    assert_eq!(at_tj.acknowledged(), 0);
    switch_over(&bj, &tj, &at_bj, &at_tj).unwrap();
    let mut ledger = Ledger::default();
    check(&mut ledger, [at_bj, at_tj], bj.instances().unwrap(), &tj).unwrap();
    assert_eq!(copies(&tj).unwrap(), before);
    remove(&bj, &tj).unwrap();
    drop(bj);
    join_a_hub(&here, &tj, &mut ledger).unwrap();
}

/// Rotates the key, and revokes the previous one.
fn renew(bj: &Pair, tj: &Pair) -> Result<()> {
    let keys = |pair| Ok::<_, anyhow::Error>(gateway(pair)?.remotes.remove(0).key_ids);
    let old = keys(tj)?;
    let begun = Instant::now();
    invite(bj.stage(), tj.stage(), "dm --to tj --renew")?;
    let revoke = json!({"data": {"previousKey": null}});
    bj.stage().change::<Secret>("dm-tj-invitation", &revoke)?;
    wait_until("a connection with the new key", HEAL_LIMIT, || {
        ensure!(keys(tj)? != old && keys(tj)? == keys(bj)? && gateway(tj)?.remotes[0].is_connected);
        Ok(())
    })?;
    bj.stage()
        .says(format_args!("new key after {:.1?}", begun.elapsed()));
    Ok(())
}

/// The emergency switch causes the backlog. It also restarts the operator, which must keep the Service.
fn fail_over_with_a_backlog(bj: &Pair, operator: &Operator, writers: &Writers) -> Result<()> {
    let stage = bj.stage();
    let service = || Ok::<_, anyhow::Error>(stage.get::<Service>("dm-duplication")?.metadata.uid);
    let uid = service()?;
    operator.upgrade(&["replicas=1", "duplication.enabled=false"])?;
    let before = wait_for(stage, AT_BJ, |status| status.lag_seconds >= 5)?;
    stage.says(stage.kubectl_tandem_says(&["dups", "-u"])?);
    let name = bj.status()?.duplication.unwrap_or_default().gateway;
    let master = bj.master("a")?;
    let master = if name.as_ref() == Some(&master.name) {
        master
    } else {
        bj.master("b")?
    };
    stage.hang(&master.name)?;
    bj.wait_until_served(&master)?;
    stage.kill(&master.name)?;
    writers.wait_for_more(SOME)?;
    operator.upgrade(&["replicas=1"])?;
    bj.wait_until_ready()?;
    wait_for(stage, AT_BJ, |status| {
        assert!(status.databases[0].confirmed >= before.databases[0].confirmed);
        has(status, "Streaming") && status.lag_seconds == 0
    })?;
    ensure!(service()? == uid, "the Service was replaced");
    Ok(())
}

fn switch_over(bj: &Pair, tj: &Pair, at_bj: &Writers, at_tj: &Writers) -> Result<()> {
    let (here, there) = (bj.stage(), tj.stage());
    let begun = Instant::now();
    edit(here, &json!({"writer": "tj"}))?;
    at_tj.wait_for_more(1)?;
    here.says(format_args!(
        "tj writes {:.1?} after the edit",
        begun.elapsed()
    ));
    bj.service("rw")?.refuses(&["SET", "k", "v"], "ReadOnly")?;
    wait_for_writer(bj, tj, "tj")?;
    wait_for(there, AT_TJ, |status| has(status, "ChangedElsewhere"))?;

    for own in bj.instances()? {
        for other in tj.instances()? {
            here.cut_addresses(own.address().ip(), other.address().ip())?;
        }
    }
    let begun = Instant::now();
    edit(here, &json!({"writer": "bj", "force": true}))?;
    at_bj.wait_for_more(1)?;
    here.says(format_args!(
        "bj writes {:.1?} after `force`",
        begun.elapsed()
    ));
    at_tj.wait_for_more(SOME)?;
    here.heal_all()?;
    wait_for_writer(bj, tj, "bj")?;
    let refused = edit(here, &json!({"writer": "Any"})).unwrap_err();
    ensure!(
        format!("{refused:#}").contains("force is still set"),
        "{refused:#}"
    );
    Ok(())
}

fn remove(bj: &Pair, tj: &Pair) -> Result<()> {
    let begun = Instant::now();
    bj.stage().delete::<Duplication>(AT_BJ, None)?;
    tj.stage().delete::<Duplication>(AT_TJ, None)?;
    wait_until("the end of the duplication", HEAL_LIMIT, || {
        ensure!(bj.status()?.duplication.is_none() && tj.status()?.duplication.is_none());
        ensure!(bj.stage().get::<Service>("dm-duplication").is_err());
        Ok(())
    })?;
    bj.stage()
        .says(format_args!("removed after {:.1?}", begun.elapsed()));
    Ok(())
}

fn join_a_hub(here: &Stage, tj: &Pair, ledger: &mut Ledger) -> Result<()> {
    let mut spec = usual_spec();
    spec["members"] =
        json!([{"name": "sh", "replicas": 0}, {"name": "tj", "external": {"secretName": "tj"}}]);
    spec["hub"] = json!({"instances": 2});
    let hub = Hub::named(here);
    hub.apply(&spec)?;
    invite(here, tj.stage(), "shop --to tj --remote-resource dm")?;
    wait_until("two active members", HEAL_LIMIT, || {
        let status = hub.status()?;
        ensure!(status.active_members == "2/2", "{:?}", status.groups);
        Ok(())
    })?;
    hub.wait_until_ready()?;
    let both = [hub.writers("sh", &["sh"])?, writers("member", tj)?];
    let relay = hub.master("hub")?;
    here.kill(&relay.name)?;
    hub.wait_until_served(&relay)?;
    both.iter()
        .try_for_each(|writers| writers.wait_for_more(SOME))?;
    hub.wait_until_ready()?;
    check(ledger, both, hub.instances()?, tj)?;
    here.says(here.kubectl_tandem_says(&["status", "shop"])?);
    Ok(())
}

fn writers(name: &str, pair: &Pair) -> Result<Writers> {
    Ok(Writers::start(name, &[pair.service("rw")?], 1, pace()))
}

fn check(
    ledger: &mut Ledger,
    writers: [Writers; 2],
    mut all: Vec<Instance>,
    tj: &Pair,
) -> Result<()> {
    for writers in writers {
        ledger.merge(writers.finish()?);
    }
    all.extend(tj.instances()?);
    wait_until_equal(&all, HEAL_LIMIT)?;
    ledger.check_all(&all)?;
    tj.stage().says(format_args!(
        "{} acknowledged writes are on all {} instances",
        ledger.acknowledged(),
        all.len()
    ));
    Ok(())
}

pub(super) fn invite(here: &Stage, there: &Stage, words: &str) -> Result<()> {
    let words: Vec<&str> = ["invite"].into_iter().chain(words.split(' ')).collect();
    there.apply(&here.kubectl_tandem_says(&words)?)
}

fn edit(here: &Stage, spec: &Value) -> Result<()> {
    here.change::<Duplication>(AT_BJ, &json!({"spec": spec}))
}

fn gateway(pair: &Pair) -> Result<Box<ClusterStatus>> {
    let name = pair.status()?.duplication.unwrap_or_default().gateway;
    let status = pair.instance(&name.unwrap_or_default())?.status()?;
    Ok(status.cluster.unwrap_or_default())
}

fn copies(pair: &Pair) -> Result<u64> {
    Ok(gateway(pair)?
        .duplications
        .iter()
        .map(|one| one.traffic.copies)
        .sum())
}

pub(super) fn has(status: &DuplicationStatus, reason: &str) -> bool {
    status
        .conditions
        .iter()
        .any(|condition| condition.reason == reason)
}

pub(super) fn wait_for(
    stage: &Stage,
    name: &str,
    holds: impl Fn(&DuplicationStatus) -> bool,
) -> Result<DuplicationStatus> {
    wait_until(&format!("the status of {name}"), HEAL_LIMIT, || {
        let status = stage.get::<Duplication>(name)?.status.unwrap_or_default();
        ensure!(holds(&status), "{status:?}");
        Ok(status)
    })
}

fn wait_for_writer(bj: &Pair, tj: &Pair, writer: &str) -> Result<()> {
    for (pair, name) in [(bj, AT_BJ), (tj, AT_TJ)] {
        wait_for(pair.stage(), name, |status| {
            status.writer == writer && has(status, "Streaming")
        })?;
    }
    Ok(())
}
