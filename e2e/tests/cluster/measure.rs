//! How long clients are without an answer, over repeated faults: printed, not asserted.
//! `TANDEM_MEASURE=N TANDEM_CLUSTER=1 cargo test --workspace --features cluster --test cluster -- --ignored --nocapture measure`, with
//! `TANDEM_MEASURE_KIND='node loss'` for one kind alone.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use tandem_api::SingleMaster;
use tandem_api::instances::MemberStatus;
use tandem_e2e::cluster::clients::pace;
use tandem_e2e::cluster::hub::{Forwarding, HUB, MEMBERS, spec_of};
use tandem_e2e::cluster::pair::{HEAL_LIMIT, other, usual_spec};
use tandem_e2e::cluster::single::GROUP;
use tandem_e2e::cluster::{Hub, Operator, Pair, Single, Stage, wait_until};
use tandem_e2e::story::{Instance, Writers};

use super::nodes::drain_once;
use super::sharded::{password, resize, service, template};
use super::support::{Outage, SOME, survive, survive_kill, survive_node_loss, with_pair};

/// How often each fault is repeated.
pub(crate) const COUNT_VARIABLE: &str = "TANDEM_MEASURE";
/// The one fault that is measured.
const KIND_VARIABLE: &str = "TANDEM_MEASURE_KIND";
pub(crate) const PORT_SENTINEL: u16 = 26379;

/// Injects a fault, and returns the outages of two kinds of clients.
type Measurement<'a> = &'a dyn Fn() -> [Duration; 2];

/// Measures `-rw` and the Service of the slot.
#[test]
#[ignore = "needs a cluster and TANDEM_MEASURE"]
fn measure_outages() {
    let both = |outage: Outage| [outage.rw, outage.slot];
    let count = repetitions();
    with_pair("measured outages", |stage, operator, pair| {
        let kinds: [(&str, Measurement); 6] = [
            ("process kill", &|| {
                both(survive_kill(pair, &pair.writer().unwrap()))
            }),
            ("hang", &|| both(hung(stage, pair))),
            ("pod delete", &|| both(deleted(stage, pair))),
            ("switchover", &|| both(switched(pair))),
            ("drain", &|| both(drained(stage, pair))),
            ("node loss", &|| both(node_lost(stage, operator, pair))),
        ];
        print_rows(stage, &kinds, count);
    });
}

/// Measures `-rw` and a Sentinel client.
#[test]
#[ignore = "needs a cluster and TANDEM_MEASURE"]
fn measure_single_master() {
    let count = repetitions();
    let stage = &Stage::begin("measured outages of a single master").unwrap();
    let _operator = Operator::install(stage).unwrap();
    let single = &Single::start(stage, &usual_spec()).unwrap();
    let suffer = |hurt: &dyn Fn(&MemberStatus) -> Result<()>| single_outages(single, hurt).unwrap();
    let hang = |old: &MemberStatus| {
        stage.hang(&old.name)?;
        single.wait_until_served(old)?;
        stage.resume(&old.name)
    };
    let kinds: [(&str, Measurement); 3] = [
        ("process kill", &|| suffer(&|old| stage.kill(&old.name))),
        ("hang", &|| suffer(&hang)),
        ("pod delete", &|| {
            suffer(&|old| stage.delete::<Pod>(&old.name, Some(0)))
        }),
    ];
    stage.says("| fault | count | -rw p50 | p99 | longest | Sentinel p50 | p99 | longest |");
    print_rows(stage, &kinds, count);
}

/// Measures the clients of one member, and the delay of writes between the two others.
#[test]
#[ignore = "needs a cluster and TANDEM_MEASURE"]
fn measure_hub_cluster() {
    let count = repetitions();
    let stage = &Stage::begin("measured outages of a hub cluster").unwrap();
    let _operator = Operator::install(stage).unwrap();
    let hub = &Hub::start(stage, &spec_of(&MEMBERS)).unwrap();
    let kinds: [(&str, Measurement); 2] = [
        ("member kill", &|| hub_outages(hub, MEMBERS[0]).unwrap()),
        ("hub kill", &|| hub_outages(hub, HUB).unwrap()),
    ];
    stage.says("| fault | count | member p50 | p99 | longest | delay p50 | p99 | longest |");
    print_rows(stage, &kinds, count);
}

/// Measures the clients of the shard that fails, and those of another.
#[test]
#[ignore = "needs a cluster and TANDEM_MEASURE"]
fn measure_sharded_cluster() {
    let count = repetitions();
    let stage = &Stage::begin("measured outages of shards").unwrap();
    let _operator = Operator::install(stage).unwrap();
    resize(stage, &template(2), 2).unwrap();
    let password = Some(&*password(stage).unwrap().leak());
    let shards =
        ["sc-0-rw", "sc-1-rw"].map(|it| service(stage, it).unwrap().with_password(password));
    let kill = || shard_outages(stage, shards).unwrap();
    stage.says("| fault | count | shard p50 | p99 | longest | other p50 | p99 | longest |");
    print_rows(stage, &[("process kill", &kill)], count);
    super::sharded::delete(stage);
}

fn repetitions() -> usize {
    let count = std::env::var(COUNT_VARIABLE);
    let count = count.expect("set TANDEM_MEASURE to a number of repetitions");
    count.parse().unwrap()
}

/// Prints rows of the tables in docs/reference/performance.md.
fn print_rows(stage: &Stage, kinds: &[(&str, Measurement)], count: usize) {
    let only = std::env::var(KIND_VARIABLE).ok();
    for (kind, measure) in kinds {
        if only.as_ref().is_some_and(|only| only != kind) {
            continue;
        }
        let outages: Vec<[Duration; 2]> = (0..count).map(|_| measure()).collect();
        let [first, second] = [0, 1].map(|column| {
            let mut all: Vec<u128> = outages.iter().map(|one| one[column].as_millis()).collect();
            all.sort_unstable();
            let at = |percent: usize| all[(count * percent).div_ceil(100) - 1];
            format!("{} | {} | {}", at(50), at(99), at(100))
        });
        stage.says(format_args!("| {kind} | {count} | {first} | {second} |"));
    }
}

/// Injects a fault into the primary under load, and returns the outages of `-rw` and of Sentinel clients.
fn single_outages(
    single: &Single,
    hurt: &dyn Fn(&MemberStatus) -> Result<()>,
) -> Result<[Duration; 2]> {
    let before = single.master(GROUP)?;
    let mut sentinel = single.service("sentinel")?;
    sentinel.port = PORT_SENTINEL;
    let name = format!(
        "e{}-{}",
        before.epoch,
        before.incarnation.as_deref().unwrap_or_default()
    );
    let rw = single.writers(&format!("{name}-rw"))?;
    let asking = Writers::start(
        &format!("{name}-sentinel"),
        &[sentinel.named_master()],
        2,
        pace(),
    );
    let wait_for_more = || {
        [&rw, &asking]
            .iter()
            .try_for_each(|it| it.wait_for_more(SOME))
    };
    wait_for_more()?;
    hurt(&before)?;
    single.wait_until_served(&before)?;
    wait_for_more()?;
    single.wait_until_ready()?;
    let (mut all, asking) = (rw.finish()?, asking.finish()?);
    let outages = [all.longest_gap(), asking.longest_gap()];
    single
        .stage()
        .says(format_args!("{} is replaced: {outages:.0?}", before.name));
    all.merge(asking);
    single.nothing_is_lost(&all)?;
    Ok(outages)
}

/// Kills the primary of a group under load.
fn hub_outages(hub: &Hub, group: &str) -> Result<[Duration; 2]> {
    let before = hub.master(group)?;
    let writers = hub.writers(&format!("w{}", fastrand::u32(..)), &MEMBERS[..1])?;
    let forwarding = Forwarding::watch(hub.service(MEMBERS[1])?, hub.service(MEMBERS[2])?)?;
    writers.wait_for_more(SOME)?;
    hub.stage().kill(&before.name)?;
    hub.wait_until_served(&before)?;
    writers.wait_for_more(SOME)?;
    hub.wait_until_ready()?;
    let (ledger, delay) = (writers.finish()?, forwarding.finish()?);
    hub.nothing_is_lost(&ledger)?;
    Ok([ledger.longest_gap(), delay])
}

/// Kills the primary of the first shard under load.
fn shard_outages(stage: &Stage, shards: [Instance; 2]) -> Result<[Duration; 2]> {
    let start = |shard: Instance| {
        // Writers with the same tag would share their counters.
        let mut tags = (0..100).map(|_| format!("{{{}}}", fastrand::u32(..)));
        let own = tags.find(|tag| shard.ask::<u32>(&["EXISTS", tag]).is_ok());
        let own = own.context("the shard serves no key")?;
        let writers = Writers::start(&own, &[shard], 2, pace());
        writers.wait_for_more(SOME).map(|()| writers)
    };
    let writers = [start(shards[0])?, start(shards[1])?];
    let status = stage.get::<SingleMaster>("sc-0")?.status;
    let primary = status.and_then(|it| it.groups[0].primary.clone());
    stage.kill(&primary.context("the shard has no primary")?)?;
    writers[0].wait_for_more(SOME)?;
    wait_until("both replicas are back", HEAL_LIMIT, || {
        ensure!(shards[0].ask::<u32>(&["WAIT", "2", "100"])? == 2);
        Ok(())
    })?;
    let [first, second] = writers.map(Writers::finish);
    let ledgers = [first?, second?];
    for (ledger, shard) in ledgers.iter().zip(shards) {
        ledger.check_all(&[shard])?;
    }
    Ok(ledgers.map(|it| it.longest_gap()))
}

fn hung(stage: &Stage, pair: &Pair) -> Outage {
    let before = pair.writer().unwrap();
    let go_on = || stage.resume(&before.name);
    survive(pair, "SIGSTOP", &before, || stage.hang(&before.name), go_on).unwrap()
}

fn deleted(stage: &Stage, pair: &Pair) -> Outage {
    let before = pair.writer().unwrap();
    let delete = || stage.delete::<Pod>(&before.name, Some(0));
    survive(pair, "pod delete", &before, delete, || Ok(())).unwrap()
}

fn switched(pair: &Pair) -> Outage {
    let before = pair.writer().unwrap();
    let ask = || pair.request("switchover", &before.slot);
    survive(pair, "switchover", &before, ask, || Ok(())).unwrap()
}

fn drained(stage: &Stage, pair: &Pair) -> Outage {
    let node = pair.node_of(&pair.writer().unwrap().name).unwrap();
    drain_once(stage, pair, &node)
}

/// Loses a node that has neither the other master nor the leading operator, whose loss would distort the measurement.
fn node_lost(stage: &Stage, operator: &Operator, pair: &Pair) -> Outage {
    let before = pair.writer().unwrap();
    let node = pair.node_of(&before.name).unwrap();
    let peer = pair.master(other(&before.slot)).unwrap();
    if pair.node_of(&peer.name).unwrap() == node {
        pair.request("switchover", &peer.slot).unwrap();
        pair.wait_until_restored(&peer.slot, peer.epoch).unwrap();
    }
    let leader = operator.leader().unwrap();
    if pair.node_of(&leader).unwrap() == node {
        let follower = operator.pods().unwrap().into_iter();
        let is_elsewhere = follower
            .filter(|pod| pod.name_any() != leader)
            .any(|pod| pair.node_of(&pod.name_any()).unwrap() != node);
        assert!(is_elsewhere, "both operators are on {node}");
        stage.delete::<Pod>(&leader, None).unwrap();
        operator.wait_until_led_by_other(&leader).unwrap();
    }
    survive_node_loss(pair, &before)
}
