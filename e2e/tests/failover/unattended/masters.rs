//! Clients and other masters follow an elected primary.

use anyhow::{Context as _, Result};
use rustix::process::Signal;
use tandem_e2e::story::{Instance, Story};

use super::quorum::{Resource, pass, rw_port};
use crate::support::{wait_until_restored, writer};

fn fail_over_and_record(signal: Signal) -> Result<()> {
    let _story = Story::begin();
    let single = Resource::single()?;
    let quorum = single.quorum("a")?;
    let rw = single.local.service("rw")?;
    rw.ask::<()>(&["SET", "before", "kept"])?;

    single.local.freeze_operator()?;
    let elected = quorum.fail(signal)?;
    for replica in &quorum.replicas {
        let voter = replica.instance()?;
        let contact = voter.status()?.contacts.internal.context("no contact")?;
        let sentinel = Instance::at(contact.sentinel_port);
        pass("sentinel", &replica.name, sentinel.named_master(), elected)?;
        pass("rw-port", &replica.name, rw_port(voter)?, elected)?;
    }
    if signal == Signal::STOP {
        quorum.signal_primary(Signal::CONT)?;
        pass(
            "rw-port",
            "former",
            rw_port(quorum.primary.instance()?)?,
            elected,
        )?;
    }

    single.local.thaw_operator()?;
    let report = wait_until_restored(&single.local, "a", quorum.primary.epoch);
    let primary = report.primary("a")?;
    assert_eq!(primary.instance()?.port, elected.port);
    let failover = report.last_failover_report.as_ref().context("no report")?;
    assert_eq!(failover["old"], quorum.primary.name);
    assert_eq!(failover["new"], primary.name);
    assert_eq!(rw.ask::<String>(&["GET", "before"])?, "kept");
    Ok(())
}

#[test]
fn sentinel_and_the_rw_ports_follow_a_crash_which_the_operator_records_later() -> Result<()> {
    fail_over_and_record(Signal::KILL)
}

#[test]
#[ignore = "long"]
fn a_hung_primary_is_replaced_and_then_forwards_to_its_successor() -> Result<()> {
    fail_over_and_record(Signal::STOP)
}

#[test]
#[ignore = "long"]
fn the_elected_masters_of_a_pair_find_each_other_and_rw_stays_in_its_group() -> Result<()> {
    let _story = Story::begin();
    let pair = Resource::start("DoubleMaster", "replicasPerMaster: 2")?;
    let quorums = [pair.quorum("a")?, pair.quorum("b")?];
    let holder = usize::from(writer(&pair.local).slot == "b");

    pair.local.freeze_operator()?;
    quorums[1].signal_primary(Signal::STOP)?;
    let masters = [
        quorums[0].fail(Signal::KILL)?,
        quorums[1].fail(Signal::STOP)?,
    ];
    pass("there", "from a", masters[0], masters[1])?;
    pass("back", "from b", masters[1], masters[0])?;
    for replica in quorums.iter().flat_map(|it| &it.replicas) {
        let rw = rw_port(replica.instance()?)?;
        pass("rw-port", &replica.name, rw, masters[holder])?;
        assert_eq!(
            rw.status()?.instance_id,
            masters[holder].status()?.instance_id
        );
    }
    Ok(())
}
