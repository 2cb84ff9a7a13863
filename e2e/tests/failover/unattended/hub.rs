//! A hub with the default settings replaces its primary, and the members find the new one.

use anyhow::Result;
use rustix::process::Signal;
use tandem_e2e::story::{Local, Story};

use super::quorum::{Quorum, pass};
use crate::support::{TIMEOUT_FACTOR, signal_all, wait_until_restored};

fn start() -> Result<Local> {
    Local::start("hub-cluster.yaml", TIMEOUT_FACTOR)
}

fn fail_over_unattended(local: &Local, signal: Signal) -> Result<()> {
    let report = local.wait_until_ready()?;
    let hub = Quorum::of(&report, "hub")?;
    let bj = report.primary("bj")?.instance()?;
    let sh = report.primary("sh")?.instance()?;

    local.freeze_operator()?;
    let elected = hub.fail(signal)?;
    pass("there", "from bj", bj, sh)?;
    pass("back", "from sh", sh, bj)?;
    if signal == Signal::STOP {
        hub.signal_primary(Signal::CONT)?;
    }

    local.thaw_operator()?;
    let report = wait_until_restored(local, "hub", hub.primary.epoch);
    assert_eq!(report.primary("hub")?.instance()?.port, elected.port);
    pass("later", "from bj", bj, sh)
}

#[test]
#[ignore = "long"]
fn members_exchange_writes_after_the_primary_of_the_hub_has_hung() -> Result<()> {
    let _story = Story::begin();
    fail_over_unattended(&start()?, Signal::STOP)
}

#[test]
#[ignore = "long"]
fn a_hub_that_has_relayed_with_one_instance_elects_again() -> Result<()> {
    let _story = Story::begin();
    let local = start()?;
    let hub = Quorum::of(&local.wait_until_ready()?, "hub")?;
    let replicas: Vec<_> = hub.replicas.iter().collect();

    signal_all(&replicas, Signal::STOP);
    pass(
        "alone",
        "from bj",
        local.service("bj")?,
        local.service("sh")?,
    )?;
    signal_all(&replicas, Signal::CONT);

    let report = wait_until_restored(&local, "hub", hub.primary.epoch);
    Quorum::of(&report, "hub")?;
    fail_over_unattended(&local, Signal::KILL)
}
