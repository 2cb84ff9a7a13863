//! The receiver's side of links: which sources to dial, and reconnecting.

use super::receive;
use super::receive::LinkEnd;
use crate::state::shared::{REDIAL, Shared};
use crate::state::upstream::{LinkSpec, Upstream};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tandem_instance::base::background::Task;
use tandem_instance::base::machine::now;
use tandem_instance::base::random::random_u64;
use tandem_instance::base::tasks::boxed;
use tandem_instance::identity::{Peer, StoredRole};
use tandem_proto::ServerId;
use tandem_proto::status::{LinkKind, LinkState};

/// Returns the links that the instance should have.
fn wanted(shared: &Shared) -> Vec<LinkSpec> {
    let meta = shared.instance.meta();
    // An origin begun since the last handshake may have records that the source lacks.
    let (incarnation, run) = (meta.incarnation, shared.endpoint.run());
    let primary = |target| LinkSpec {
        kind: LinkKind::Replica,
        target,
        expected: None,
        incarnation,
        run,
    };
    let peer = |peer: Peer| LinkSpec {
        kind: LinkKind::Peer,
        target: peer.target,
        expected: (peer.server_id != ServerId::NONE).then_some(peer.server_id),
        incarnation,
        run,
    };
    match meta.role {
        StoredRole::Replica => meta.follow.into_iter().map(primary).collect(),
        // A former master that lacks data cannot be promoted before it has merged the data of a peer.
        StoredRole::Waiting if !shared.instance.fills_from_peers() => Vec::new(),
        StoredRole::Writer | StoredRole::Waiting => meta.peers.into_iter().map(peer).collect(),
    }
}

/// Starts and ends links whenever the role changes.
pub(crate) async fn supervise(shared: Arc<Shared>) {
    loop {
        let generation = shared.instance.generation();
        adjust(&shared);
        shared.instance.changed(generation).await;
    }
}

/// Interval at which paused full resyncs are reviewed.
const REVIEW_PERIOD: Duration = Duration::from_millis(500);

/// Gives up the paused full resyncs that no link will continue.
pub(crate) async fn review_paused(shared: Arc<Shared>) {
    let endpoint = &shared.endpoint;
    loop {
        tokio::time::sleep(REVIEW_PERIOD).await;
        for paused in endpoint.paused.take_outdated(endpoint.run(), now()) {
            shared.runtime.spawn_blocking(move || drop(paused));
        }
    }
}

/// Starts and ends links. Returns the current ones.
pub(crate) fn adjust(shared: &Arc<Shared>) -> Vec<Arc<Upstream>> {
    let mut dials = shared.dials.lock();
    // Under the lock, or an outdated list could replace a newer one.
    let wanted = wanted(shared);
    let mut ended = Vec::new();
    dials.retain(|upstream| {
        let keep = wanted.contains(&upstream.wanted);
        if !keep {
            upstream.stop();
            ended.push(Arc::clone(upstream));
        }
        keep
    });
    for one in wanted {
        if !dials.iter().any(|upstream| upstream.wanted == one) {
            let mut ended = ended.iter();
            let older = ended.find(|older| older.has_same_source(&one));
            let upstream = Upstream::new(one, older.map(|older| &**older));
            shared
                .requested
                .lock()
                .take_if(|request| request.apply(&upstream));
            begin(&upstream, shared);
            dials.push(upstream);
        }
    }
    dials.clone()
}

/// Duration of a link after which the next attempt follows at once.
const STEADY: Duration = Duration::from_secs(1);
/// Delay after a refusal.
const REFUSED_WAIT: Duration = Duration::from_secs(2);
/// Interval at which a link checks whether it is still held.
const HELD_WAIT: Duration = Duration::from_millis(10);

/// Dials repeatedly until stopped.
pub(crate) fn begin(upstream: &Arc<Upstream>, shared: &Arc<Shared>) {
    // The previous task must not overwrite the status of this one.
    upstream.stop();
    let turn = upstream.next_turn();
    let task = keep_dialling(Arc::clone(shared), Arc::downgrade(upstream), turn);
    upstream.run_by(shared.runtime.spawn(boxed(task)).abort_handle());
}

async fn keep_dialling(shared: Arc<Shared>, upstream: Weak<Upstream>, turn: u64) {
    let mut backoff = REDIAL;
    loop {
        while shared.instance.work(Task::Dial).begin().is_none() {
            tokio::time::sleep(HELD_WAIT).await;
        }
        let Some(upstream) = upstream.upgrade() else {
            return;
        };
        let begun = Instant::now();
        let LinkEnd {
            state,
            reason,
            worked,
            is_gone,
        } = receive::run(&shared, &upstream).await;
        if !upstream.is_turn(turn) {
            return;
        }
        upstream.is_source_gone.store(is_gone, Ordering::Relaxed);
        shared.instance.elections.news.notify_one();
        let was_steady = worked && begun.elapsed() >= STEADY;
        if was_steady {
            backoff.reset();
        }
        upstream.tell(state, &reason);
        upstream.show(state, &reason);
        let wait = match state {
            LinkState::LostPlace | LinkState::Refused => backoff
                .fail_with_jitter(random_u64())
                .max(Duration::from_millis(200))
                .min(REFUSED_WAIT),
            // The next attempt shows whether the source has ended, which a failover waits for.
            _ if was_steady => Duration::ZERO,
            _ => backoff.fail_with_jitter(random_u64()),
        };
        let retry_wanted = Arc::clone(&upstream.retry_wanted);
        drop(upstream);
        _ = tokio::time::timeout(wait, retry_wanted.notified()).await;
    }
}
