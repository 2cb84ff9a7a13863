//! The receiver's side of links: which sources to dial, and reconnecting.

use super::receive;
use super::receive::Ended;
use super::shared::Shared;
use super::upstream::{Dial, Wanted};
use crate::base::random::random_u64;
use crate::instance::identity::{Peer, StoredRole};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tandem_link::Backoff;
use tandem_proto::status::{LinkKind, LinkState};

/// Returns the links that the instance should have.
fn wanted(shared: &Shared) -> Vec<Wanted> {
    let meta = shared.instance.meta();
    // An origin begun since the last handshake may have records that the source lacks.
    let (incarnation, run) = (meta.incarnation, shared.endpoint.run());
    let primary = |target| Wanted {
        kind: LinkKind::Replica,
        target,
        expected: None,
        incarnation,
        run,
    };
    let peer = |peer: Peer| Wanted {
        kind: LinkKind::Peer,
        target: peer.target,
        expected: (peer.server_id != 0).then_some(peer.server_id),
        incarnation,
        run,
    };
    match meta.role {
        StoredRole::Replica => meta.follow.into_iter().map(primary).collect(),
        StoredRole::Writer => meta.peers.into_iter().map(peer).collect(),
        StoredRole::Waiting => Vec::new(),
    }
}

/// Starts and ends links whenever the role changes.
pub(super) async fn supervise(shared: Arc<Shared>) {
    loop {
        let generation = shared.instance.generation();
        adjust(&shared);
        shared.instance.changed(generation).await;
    }
}

/// Starts and ends links. Returns the current ones.
pub(super) fn adjust(shared: &Arc<Shared>) -> Vec<Arc<Dial>> {
    let wanted = wanted(shared);
    let mut dials = shared.dials.lock();
    let mut ended = Vec::new();
    dials.retain(|dial| {
        let keep = wanted.contains(&dial.wanted);
        if !keep {
            dial.stop();
            ended.push(Arc::clone(dial));
        }
        keep
    });
    for one in wanted {
        if !dials.iter().any(|dial| dial.wanted == one) {
            let mut ended = ended.iter();
            let older = ended.find(|older| older.goes_to_source_of(&one));
            let dial = Dial::new(one, older.map(|older| &**older));
            begin(&dial, shared);
            dials.push(dial);
        }
    }
    dials.clone()
}

/// Duration of a link after which the next attempt follows at once.
const STEADY: Duration = Duration::from_secs(1);
/// Delay after a refusal.
const REFUSED_WAIT: Duration = Duration::from_secs(2);

/// Dials repeatedly until stopped.
pub(super) fn begin(dial: &Arc<Dial>, shared: &Arc<Shared>) {
    // The previous task must not overwrite the status of this one.
    dial.stop();
    let turn = dial.next_turn();
    let task = keep_dialling(Arc::clone(shared), Arc::downgrade(dial), turn);
    dial.run_by(shared.runtime.spawn(task).abort_handle());
}

async fn keep_dialling(shared: Arc<Shared>, dial: Weak<Dial>, turn: u64) {
    let mut backoff = Backoff::default();
    loop {
        let Some(dial) = dial.upgrade() else { return };
        let begun = Instant::now();
        let Ended {
            state,
            reason,
            worked,
            is_gone: _,
        } = receive::run(&shared, &dial).await;
        if !dial.is_turn(turn) {
            return;
        }
        if worked && begun.elapsed() >= STEADY {
            backoff.reset();
        }
        dial.tell(state, &reason);
        dial.show(state, &reason);
        let wait = match state {
            LinkState::LostPlace | LinkState::Refused => REFUSED_WAIT.min(Duration::from_millis(
                backoff.next_ms(random_u64()).max(200),
            )),
            _ => Duration::from_millis(backoff.next_ms(random_u64())),
        };
        drop(dial);
        tokio::time::sleep(wait).await;
    }
}
