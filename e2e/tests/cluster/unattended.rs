//! A quorum replaces its primary without the operator or the API server. The outages are printed, not asserted.
//! `TANDEM_MEASURE` sets the number of repetitions.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use tandem_api::instances::MemberStatus;
use tandem_e2e::cluster::clients::pace;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::single::GROUP;
use tandem_e2e::cluster::{Operator, Single, Stage, wait_until};
use tandem_e2e::story::instance::command;
use tandem_e2e::story::{Instance, Writers};

use super::measure::{COUNT_VARIABLE, PORT_SENTINEL};
use super::support::SOME;

/// Interval between new connections. They overlap, so that a client's timeout is no part of the outage.
const ATTEMPT_PERIOD: Duration = Duration::from_millis(20);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// A healthy quorum of three.
struct Scene<'a> {
    stage: &'a Stage,
    operator: &'a Operator<'a>,
    single: &'a Single<'a>,
    /// The master that the Service of the Sentinels names.
    named: Instance,
    primary: MemberStatus,
}

/// Plays a fault under load, each time on a new resource, because a group that has seen stalls waits longer.
fn play(name: &str, fault: impl Fn(&mut Scene) -> Result<Duration>) {
    let count = std::env::var(COUNT_VARIABLE).map_or(1, |it| it.parse().unwrap());
    for _ in 0..count {
        let stage = &Stage::begin(name).unwrap();
        let operator = &Operator::install(stage).unwrap();
        let single = &Single::start(stage, &usual_spec()).unwrap();
        let mut sentinel = single.service("sentinel").unwrap();
        sentinel.port = PORT_SENTINEL;
        let mut scene = Scene {
            stage,
            operator,
            single,
            named: sentinel.named_master(),
            primary: single.master(GROUP).unwrap(),
        };
        scene.named.wait_until_electing(HEAL_LIMIT).unwrap();
        let writers = Writers::start("w", &[scene.named], 2, pace());
        writers.wait_for_more(SOME).unwrap();

        let outage = fault(&mut scene).unwrap();
        stage.says(format_args!("no write for {} ms", outage.as_millis()));
        writers.wait_for_more(SOME).unwrap();

        stage.heal_all().unwrap();
        operator.scale(2).unwrap();
        single.wait_until_served(&scene.primary).unwrap();
        single.wait_until_ready().unwrap();
        wait_until("the failover is recorded", HEAL_LIMIT, || {
            single.status()?.last_failover.context("there is none")
        })
        .unwrap();
        single.nothing_is_lost(&writers.finish().unwrap()).unwrap();
    }
}

/// Writes on a new connection, and returns the time of the reply.
fn attempt(entrance: Instance) -> Result<Instant> {
    let mut connection = entrance.connect_with(ATTEMPT_TIMEOUT)?;
    command(&["SET", "attempt", "1"]).exec(&mut connection)?;
    Ok(Instant::now())
}

/// Returns the longest time in which no new connection could write, until a successor serves `entrance`.
fn outage_of(entrance: Instance, fault: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let before = entrance.status()?.epoch;
    let is_over = AtomicBool::new(false);
    let (sender, written) = mpsc::channel();
    sender.send(attempt(entrance)?)?;
    scope(|threads| {
        threads.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                threads.spawn(|| attempt(entrance).map(|at| sender.send(at)));
                sleep(ATTEMPT_PERIOD);
            }
        });
        let served = fault().and_then(|()| {
            wait_until("a successor accepts writes", HEAL_LIMIT, || {
                ensure!(entrance.status_within(ATTEMPT_TIMEOUT)?.epoch > before);
                Ok(sender.send(attempt(entrance)?)?)
            })
        });
        is_over.store(true, Ordering::Relaxed);
        served
    })?;
    let mut times: Vec<Instant> = written.try_iter().collect();
    times.sort_unstable();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    gaps.max().context("nothing was written")
}

#[test]
#[ignore = "needs a cluster"]
fn a_hung_primary_is_replaced_while_the_api_server_is_down() {
    play("hang without the api", |scene| {
        scene.stage.stop_apiserver()?;
        outage_of(scene.named, || scene.stage.hang(&scene.primary.name))
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_deleted_primary_is_replaced_without_an_operator() {
    play("pod deleted without an operator", |scene| {
        scene.operator.scale(0)?;
        let delete = || scene.stage.delete::<Pod>(&scene.primary.name, Some(0));
        outage_of(scene.named, delete)
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_primary_with_a_new_address_rejoins_without_an_operator() {
    play("new address without an operator", |scene| {
        let name = &scene.primary.name;
        let before = scene.single.instance(name)?;
        scene.operator.scale(0)?;
        let outage = outage_of(scene.named, || scene.stage.kill_sandbox(name))?;
        wait_until("it votes, and forwards -rw", HEAL_LIMIT, || {
            ensure!(scene.single.instance(name)? != before);
            let status = scene.single.service("rw")?.status()?;
            let leader = status.leader().context("-rw leads to no leader")?;
            ensure!(leader.in_sync.len() == 3, "{leader:?}");
            Ok(())
        })?;
        Ok(outage)
    });
}

#[test]
#[ignore = "needs a cluster"]
fn the_node_of_the_primary_and_the_leading_operator_fails() {
    play("node of primary and operator", |scene| {
        let single = scene.single;
        let node = single.node_of(&scene.operator.leader()?)?;
        if single.node_of(&scene.primary.name)? != node {
            let members = single.status()?.members;
            let is_there = |it: &&MemberStatus| single.node_of(&it.name).is_ok_and(|at| at == node);
            let neighbour = members.iter().find(is_there);
            let neighbour = neighbour.context("the operator's node has no instance")?;
            single.request("switchover", &format!("{GROUP}={}", neighbour.name))?;
            scene.primary = single.wait_until_served(&scene.primary)?;
            single.wait_until_ready()?;
        }
        outage_of(scene.named, || scene.stage.kill_node(&node))
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_primary_that_is_cut_off_from_its_replicas_is_replaced() {
    play("cut off from the replicas", |scene| {
        let primary = &scene.primary.name;
        let members = scene.single.status()?.members;
        let mut replicas = members.iter().filter(|it| it.name != *primary);
        let cut = || replicas.try_for_each(|it| scene.stage.cut(primary, &it.name));
        outage_of(scene.named, cut)
    });
}

#[test]
#[ignore = "needs a cluster"]
fn rw_follows_the_election_after_a_hang() {
    play("hang behind -rw", |scene| {
        let rw = scene.single.service("rw")?;
        outage_of(rw, || scene.stage.hang(&scene.primary.name))
    });
}
