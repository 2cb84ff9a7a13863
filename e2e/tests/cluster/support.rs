//! Shared parts of the failure stories: a pair under load, a fault, and the checks afterwards.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_api::double_master::DoubleMasterStatus;
use tandem_api::instances::MemberStatus;
use tandem_e2e::cluster::deployed::Deployable;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, master, other, target, usual_spec};
use tandem_e2e::cluster::{Clients, Deployed, Operator, Pair, Stage, wait_until};

/// Acknowledged writes to each service that make up a load.
pub(crate) const SOME: u64 = 200;

/// Runs a story with two operators and a default pair.
pub(crate) fn with_pair(name: &'static str, story: impl FnOnce(&Stage, &Operator, &Pair)) {
    let stage = Stage::begin(name).unwrap();
    let operator = Operator::install(&stage).unwrap();
    let pair = Pair::start(&stage, &usual_spec()).unwrap();
    story(&stage, &operator, &pair);
}

/// Starts clients, and waits until each Service has acknowledged some writes.
pub(crate) fn start_load(pair: &Pair, name: &str) -> Clients {
    let clients = Clients::start(pair, name).unwrap();
    clients.wait_for_more(SOME).unwrap();
    clients
}

/// Runs `work` while clients write, and checks that nothing is lost.
pub(crate) fn under_load(pair: &Pair, name: &str, work: impl FnOnce()) {
    let clients = start_load(pair, name);
    work();
    clients.wait_for_more(SOME).unwrap();
    let ledger = clients.finish().unwrap().ledger();
    pair.nothing_is_lost(&ledger).unwrap();
}

/// An outage as a client saw it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outage {
    /// Time without an acknowledgement on `-rw`.
    pub(crate) rw: Duration,
    /// Time without an acknowledgement on the slot's Service.
    pub(crate) slot: Duration,
}

/// Injects a fault into a slot's primary under load, and calls `after` once the slot is served again. Checks that the
/// pair heals, that status and report agree, that `-rw` follows, and that nothing is lost.
pub(crate) fn survive(
    pair: &Pair,
    what: &str,
    before: &MemberStatus,
    hurt: impl FnOnce() -> Result<()>,
    after: impl FnOnce() -> Result<()>,
) -> Result<Outage> {
    let clients = Clients::start(pair, &name_of(what, before))?;
    clients.wait_for_more(SOME)?;
    let peer = pair.master(other(&before.slot))?;
    let was_writer = target(&pair.status()?, "rw").as_ref() == Some(&before.name);
    let since = Instant::now();
    hurt()?;
    let now = pair.wait_until_served(before)?;
    let served = since.elapsed();
    clients.wait_for_more(SOME)?;
    after()?;
    let failover = pair.wait_until_healed(before)?;
    clients.wait_for_more(SOME)?;
    let told = clients.finish()?;
    let outage = Outage {
        rw: told.rw_outage(since),
        slot: told.slot_outage(&before.slot, since),
    };
    let how = match &failover {
        Some(last) => {
            // The peer may have been lost with the same node; then `-rw` goes to the first new master, and the
            // status reports the slot that was restored last.
            let peer_stays = pair.master(&peer.slot)?.name == peer.name;
            let lost = (last.slot.as_str(), last.from.as_str());
            ensure!(
                lost == (&*before.slot, &*before.name)
                    || (!peer_stays && lost == (&*peer.slot, &*peer.name)),
                "the status reports another failover: {last:?}"
            );
            if was_writer && peer_stays && last.rw_switch_ms.is_some() {
                let status = pair.status()?;
                let behind = target(&status, "rw");
                // `-rw` waits for the successor if the peer lacks writes.
                let masters = [Some(peer.name.as_str()), Some(last.to.as_str())];
                ensure!(masters.contains(&behind.as_deref()), "-rw is on {behind:?}");
            }
            let shown = |ms: Option<u64>| ms.map_or("-".to_owned(), |ms| ms.to_string());
            format!(
                "{} took over from {} at epoch {} because {}; by the report -rw away {} ms, all {} ms",
                last.to,
                last.from,
                last.epoch,
                last.cause,
                shown(last.rw_switch_ms),
                shown(last.total_ms)
            )
        }
        None => format!("{} took its role again at epoch {}", now.name, now.epoch),
    };
    pair.stage().says(format_args!(
        "{what}: {} of slot {}, {}: -rw away {} ms, -{} away {} ms, status after {} ms; {how}",
        before.name,
        before.slot,
        if was_writer {
            "the writer"
        } else {
            "not the writer"
        },
        outage.rw.as_millis(),
        before.slot,
        outage.slot.as_millis(),
        served.as_millis(),
    ));
    pair.nothing_is_lost(&told.ledger())?;
    Ok(outage)
}

/// Runs [`survive`] with a kill of the primary's process.
pub(crate) fn survive_kill(pair: &Pair, before: &MemberStatus) -> Outage {
    let kill = || pair.stage().kill(&before.name);
    survive(pair, "kill -9", before, kill, || Ok(())).unwrap()
}

/// Runs [`survive`] with the loss of the primary's node, which returns afterwards.
pub(crate) fn survive_node_loss(pair: &Pair, before: &MemberStatus) -> Outage {
    let (stage, node) = (pair.stage(), pair.node_of(&before.name).unwrap());
    let (kill, start) = (|| stage.kill_node(&node), || stage.start_node(&node));
    survive(pair, "node loss", before, kill, start).unwrap()
}

/// Writers of one story on one pair must not share names.
fn name_of(what: &str, before: &MemberStatus) -> String {
    let word: String = what.chars().filter(char::is_ascii_alphanumeric).collect();
    format!(
        "{word}-{}-{}-{}",
        before.slot,
        before.epoch,
        incarnation(before)
    )
}

fn incarnation(member: &MemberStatus) -> &str {
    member.incarnation.as_deref().unwrap_or("none")
}

/// Epochs of both slots, which only a failover raises.
pub(crate) fn epochs(status: &DoubleMasterStatus) -> Result<(u64, u64)> {
    Ok((master(status, "a")?.epoch, master(status, "b")?.epoch))
}

/// Runs a harmless disturbance under load, and checks that it causes no failover and loses nothing.
pub(crate) fn shrug_off(
    pair: &Pair,
    what: &str,
    disturb: impl FnOnce(&Clients) -> Result<()>,
) -> Result<()> {
    let before = epochs(&pair.status()?)?;
    let word: String = what.chars().filter(char::is_ascii_alphanumeric).collect();
    let clients = Clients::start(pair, &word)?;
    clients.wait_for_more(SOME)?;
    let since = Instant::now();
    disturb(&clients)?;
    clients.wait_for_more(SOME)?;
    let status = pair.wait_until_ready()?;
    let told = clients.finish()?;
    ensure!(
        epochs(&status)? == before,
        "there was a failover: {:?}",
        status.last_failover
    );
    let outages = told.outages(since);
    pair.stage()
        .says(format_args!("{what}: no failover; {outages}"));
    pair.nothing_is_lost(&told.ledger())
}

/// Returns the replicas of a group.
pub(crate) fn replicas_of<K: Deployable>(
    deployed: &Deployed<'_, K>,
    slot: &str,
) -> Result<Vec<MemberStatus>> {
    let master = deployed.master(slot)?.name;
    let mut members = deployed.status()?.members;
    members.retain(|member| member.slot == slot && member.name != master);
    Ok(members)
}

/// Waits until a pod has a uid other than `id`.
pub(crate) fn wait_for_another_pod<K: Deployable>(
    deployed: &Deployed<'_, K>,
    name: &str,
    id: &str,
) -> Result<()> {
    wait_until(&format!("another pod {name}"), HEAL_LIMIT, || {
        let now = deployed.pod_id(name)?;
        ensure!(now != id, "the pod is unchanged");
        Ok(())
    })
}
