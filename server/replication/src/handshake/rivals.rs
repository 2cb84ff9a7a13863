//! Refuses masters that conflict with a peer or with this instance: a second instance with the same
//! server id, a data set that uses the same server ids for other groups, and a cloned volume.

use crate::state::shared::Shared;
use crate::state::upstream::Upstream;
use tandem_instance::identity::Target;
use tandem_link::source::check_server_ids;
use tandem_link::{Hello, Refusal, RefuseCode};
use tandem_proto::status::LinkKind;
use tandem_proto::{Epoch, ServerId};

/// Checks a master that wants to pull from this instance.
pub(crate) fn check(shared: &Shared, hello: &Hello) -> Result<(), Refusal> {
    if hello.kind != LinkKind::Peer {
        return Ok(());
    }
    let claim = hello.own.map_or(hello.epoch, |origin| origin.epoch);
    let dials = shared.dials.lock();
    let dialled = dials
        .iter()
        .find_map(|dial| dial.run_of(&hello.instance_id));
    let mut runs = shared.runs.lock();
    if runs.is_clone(&hello.instance_id, hello.run, dialled) {
        let reason = format!(
            "another process uses the instance id {}, too: its volume was cloned",
            hello.instance_id
        );
        return Err(Refusal::new(RefuseCode::SecondProcess, reason));
    }
    drop(runs);
    let mut linked = dials.iter().filter(|dial| dial.status().state.is_up());
    if let Some(dial) = linked.find(|it| it.rules_out(hello.server_id, &hello.instance_id, claim)) {
        let reason = text(hello.server_id, &dial.wanted.target);
        return Err(Refusal::new(RefuseCode::ServerId, reason));
    }
    // A replica does not name its primary, so the first caller with its epoch counts as that.
    let follows_replica = dials.iter().any(|it| it.leads_to_replica(hello.server_id));
    drop(dials);
    if follows_replica && let Some(address) = other_caller(shared, hello, claim) {
        let reason = text(hello.server_id, &address);
        return Err(Refusal::new(RefuseCode::ServerId, reason));
    }
    let instance = &shared.instance;
    check_server_ids(&instance.store, instance.meta().server_id, hello)
}

/// Returns the address of another instance that pulls as the primary of the caller's group, with at least its epoch.
fn other_caller(shared: &Shared, hello: &Hello, claim: Epoch) -> Option<Target> {
    let receivers = shared.receivers.lock();
    let other = receivers.iter().map(|it| &it.receiver).find(|it| {
        it.kind == LinkKind::Peer
            && it.server_id == hello.server_id
            && it.instance_id != hello.instance_id
            && it.own.is_some_and(|origin| origin.epoch >= claim)
    })?;
    Some(Target {
        host: other.host.clone(),
        port: other.port,
    })
}

/// Closes the links of other masters that the dialled peer rules out.
pub(crate) fn end_others(shared: &Shared, dial: &Upstream) {
    let receivers = shared.receivers.lock().clone();
    for downstream in receivers {
        let receiver = &downstream.receiver;
        let claim = receiver.own.map_or(Epoch::NONE, |origin| origin.epoch);
        if receiver.kind == LinkKind::Peer
            && dial.rules_out(receiver.server_id, &receiver.instance_id, claim)
        {
            downstream.close(&text(receiver.server_id, &dial.wanted.target));
        }
    }
}

fn text(server_id: ServerId, address: &Target) -> String {
    format!(
        "server id {server_id} is that of {address}, too, which is the other master here; give one of \
         the two groups another number with `CONFIG SET server-id N`"
    )
}
