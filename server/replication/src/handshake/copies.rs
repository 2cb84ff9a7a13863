//! Refuses the copy of another instance's data directory, which has the id of its original.

use crate::state::shared::Shared;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::machine::now;
use tandem_link::neighbours::Neighbours;
use tandem_link::run::is_same_process;
use tandem_link::{Hello, Refusal, RefuseCode};
use tandem_proto::InstanceId;
use tandem_proto::status::LinkKind;
use tokio::time::timeout;

/// Time after its last message for which a replica counts as running. It sends one every second.
const ALIVE_MS: u64 = 1_500;

static WARNINGS: LogLimiter = LogLimiter::new();

/// Checks that a process with the id of a listed voter is the one at that voter's address. After its restart, this waits
/// for a call to that address.
pub(crate) async fn check_voter(shared: &Shared, id: &InstanceId, run: u64) -> Result<(), Refusal> {
    let neighbours = &shared.instance.neighbours;
    let mut news = neighbours.subscribe();
    let is_vouched_for = || neighbours.with(|it| it.vouches_for(id, run));
    if is_vouched_for() {
        return Ok(());
    }
    neighbours.with(|it| it.verify(id));
    neighbours.announce();
    let verified = news.wait_for(|()| is_vouched_for());
    if timeout(shared.instance.call_timeout(), verified)
        .await
        .is_ok()
    {
        return Ok(());
    }
    let Some(address) = neighbours.address_of(id) else {
        return Ok(());
    };
    Err(refuse(format!(
        "the instance {id} belongs at {address} in sync-voters, and this process does not answer there; if its \
         directory is a copy, empty it, and if it has moved, change sync-voters"
    )))
}

/// Checks that no other process is linked under the id of a replica.
pub(crate) fn check_replica(shared: &Shared, hello: &Hello) -> Result<(), Refusal> {
    let is_pinned = |it: &mut Neighbours| it.pin_of(&hello.instance_id).is_some();
    if hello.kind != LinkKind::Replica || shared.instance.neighbours.with(is_pinned) {
        return Ok(());
    }
    let receivers = shared.receivers.lock();
    let twin = receivers.iter().find(|it| {
        it.receiver.kind == LinkKind::Replica
            && it.receiver.instance_id == hello.instance_id
            && !is_same_process(it.run, hello.run)
            && it.receiver.idle_ms(now()) < ALIVE_MS
    });
    let Some(twin) = twin.map(|it| &it.receiver) else {
        return Ok(());
    };
    Err(refuse(format!(
        "another process with the instance id {} replicates from {}:{}; if one directory is a copy, empty it",
        twin.instance_id, twin.host, twin.port
    )))
}

fn refuse(reason: String) -> Refusal {
    if let Some(omitted) = WARNINGS.admit() {
        tracing::warn!(reason, omitted, "refusing a process that may be a copy");
    }
    Refusal::new(RefuseCode::Busy, reason)
}
