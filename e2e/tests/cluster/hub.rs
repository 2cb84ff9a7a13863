//! A hub and its members on several nodes: lost instances, membership changes and rollouts.

mod losses;
mod membership;
mod names;

use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_api::instances::MemberStatus;
use tandem_e2e::cluster::hub::{Forwarding, HUB, MEMBERS, spec_of};
use tandem_e2e::cluster::{Hub, Operator, Stage, timeout_factor, wait_until};

use super::support::SOME;

/// Runs a story with two operators, and three members with a hub.
fn with_hub(name: &'static str, story: impl FnOnce(&Stage, &Operator<'_>, &Hub<'_>)) {
    let stage = Stage::begin(name).unwrap();
    let operator = Operator::install(&stage).unwrap();
    let hub = Hub::start(&stage, &spec_of(&MEMBERS)).unwrap();
    story(&stage, &operator, &hub);
}

/// Breaks the hub's primary, `before`, while clients write to every member, and calls `heal` once the hub has a primary
/// again. Checks that writes are relayed again within `bound`, that none is lost, and that no member needs a full
/// resync.
pub(crate) fn survive(
    hub: &Hub<'_>,
    what: &str,
    [from, to]: [&str; 2],
    bound: Duration,
    before: &MemberStatus,
    hurt: impl FnOnce() -> Result<()>,
    heal: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let writers = hub.writers("survive", &MEMBERS)?;
    writers.wait_for_more(SOME)?;
    // Connect to the instances directly, because a Service may route to another member.
    let endpoint = |member: &str| hub.instance(&hub.master(member)?.name);
    let forwarding = Forwarding::watch(endpoint(from)?, endpoint(to)?)?;
    hurt()?;
    let now = hub.wait_until_served(before)?;
    writers.wait_for_more(SOME)?;
    let pause = forwarding.finish()?;
    heal()?;
    hub.wait_until_ready()?;
    writers.wait_for_more(SOME)?;
    let ledger = writers.finish()?;
    hub.stage().says(format_args!(
        "{what}: {} after {}, epoch {} after {}; a write took {} ms at most from {from} to {to}",
        now.name,
        before.name,
        now.epoch,
        before.epoch,
        pause.as_millis()
    ));
    hub.nothing_is_lost(&ledger)?;
    ensure!(hub.full_resyncs()? == 0, "a member needed a full resync");
    let bound = bound * timeout_factor();
    ensure!(pause <= bound, "{pause:?} is more than {bound:?}");
    Ok(())
}

/// Waits until every group has one writer, according to the instances themselves.
fn one_writer_each(hub: &Hub<'_>) -> Result<()> {
    let limit = Duration::from_secs(10) * timeout_factor();
    wait_until("one writer in each group", limit, || {
        let members = hub.status()?.members;
        for group in MEMBERS.iter().chain([&HUB]) {
            let mut writers = Vec::new();
            for member in members.iter().filter(|member| member.slot == *group) {
                if hub.instance(&member.name)?.status()?.writable {
                    writers.push(&member.name);
                }
            }
            ensure!(writers.len() == 1, "{group} has {writers:?}");
        }
        Ok(())
    })
}
