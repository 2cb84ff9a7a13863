//! The task that founds a group with `sync-voters`, and that makes a primary the leader again after a restart. Under a
//! binding charter, the elector does the latter.

use super::founding::check_founder;
use super::listed::{Attendance, Initiative};
use super::promotion::{COLLECT_TIMEOUT, PromotionError, Voter, promote};
use crate::links::Links;
use crate::node::Node;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tandem_config::BootRole;
use tandem_instance::Instance;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_link::quorum::Nomination;
use tandem_link::role::{Resumption, RoleError};
use tandem_proto::status::quorum::{Authority, Term};
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Pause between two rounds.
const PAUSE: Duration = Duration::from_millis(200);
/// Time for which an instance that has had a role must be the founder before it stands. A promotion by command passes
/// through the same state.
const DELAY: Duration = Duration::from_secs(3);

/// Reason why an instance neither leads nor follows.
#[derive(Debug, thiserror::Error)]
enum Wait {
    #[error("{0}")]
    Others(String),
    #[error(transparent)]
    Promotion(#[from] PromotionError),
}

/// Runs until the server stops.
pub async fn run(node: Arc<dyn Node>, links: Arc<Links>) {
    let instance = node.instance();
    let warnings = LogLimiter::new();
    let mut founder_since = None;
    loop {
        let mut wait = None;
        if instance.quorum.leading().is_none() && !instance.quorum.is_bound() {
            let outcome = review(&node, &links, &mut founder_since).await;
            wait = outcome.err().map(|it| it.to_string());
        }
        let before = std::mem::replace(&mut *instance.elections.wait.lock(), wait.clone());
        if let Some(cause) = wait.filter(|it| Some(it) != before.as_ref()) {
            // Each start passes through a few causes, and the last one must not be left out.
            if let Some(omitted) = warnings.admit() {
                tracing::warn!(cause, omitted, "no primary with a majority yet");
            } else {
                tracing::info!(cause, "no primary with a majority yet");
            }
        }
        sleep(PAUSE).await;
    }
}

async fn review(
    node: &Arc<dyn Node>,
    links: &Arc<Links>,
    founder_since: &mut Option<Instant>,
) -> Result<(), Wait> {
    let instance = &**node.instance();
    let may_found = {
        let config = instance.config.read();
        config.replicaof.is_none() && config.boot_role == BootRole::Auto
    };
    let since = founder_since.take().unwrap_or_else(Instant::now);
    let is_new = match instance.role.resumption(instance, may_found) {
        Resumption::Found => true,
        Resumption::Stay if is_idle_voter(links) => false,
        Resumption::Stay => return Ok(()),
        Resumption::Stand { .. } | Resumption::GiveUp => return Ok(resume(node, links).await?),
    };

    let meta = instance.meta();
    let roll = Attendance::call(links).await;
    let has_promised = instance.quorum.has_promised();
    let is_superseded =
        roll.synced() > Term::default() || roll.has_epoch_above(&meta.cluster_id, meta.epoch);
    let turn = instance.promoting.lock().await;
    if instance.quorum.leading().is_some() || instance.quorum.has_promised() != has_promised {
        return Ok(());
    }
    if is_new && is_superseded {
        give_up(&**node)?;
    }
    check_founder(&roll, &meta.instance_id).map_err(Wait::Others)?;
    if !is_new || is_superseded {
        if !may_found || !may_stand_again(instance) {
            let text = "this instance is the best candidate; send it REPLICAOF NO ONE";
            return Err(Wait::Others(text.to_owned()));
        }
        if since.elapsed() < DELAY {
            *founder_since = Some(since);
            return Ok(());
        }
    }
    let promoted = roll.promote(node, links, &turn, roll.next_epoch(), Initiative::Server);
    Ok(give_up_if_superseded(&**node, promoted.await.map(drop))?)
}

/// Whether this instance is listed, and neither a primary nor linked to one.
fn is_idle_voter(links: &Links) -> bool {
    let instance = &links.shared.instance;
    let is_linked = || links.status().0.iter().any(|it| it.state.is_up());
    instance.has_listed_voters() && !instance.role.is_primary() && !is_linked()
}

/// Whether an instance that has had a role may stand without a command.
fn may_stand_again(instance: &Instance) -> bool {
    let follow = instance.meta().follow;
    let config = instance.config.read();
    config.election_timeout.is_some()
        && follow.is_none_or(|it| config.sync_voters.contains(&it))
        && !instance.elections.is_barred.load(Ordering::SeqCst)
}

/// Promotes an instance that was the primary before a restart.
async fn resume(node: &Arc<dyn Node>, links: &Arc<Links>) -> Result<(), PromotionError> {
    let instance = &**node.instance();
    let turn = &instance.promoting.lock().await;
    let meta = instance.meta();
    let outcome = match instance.role.resumption(instance, false) {
        Resumption::Stay | Resumption::Found => return Ok(()),
        Resumption::Stand { epoch, .. } if instance.has_listed_voters() => {
            let roll = Attendance::call(links).await;
            if roll.synced().epoch > epoch {
                return give_up(&**node);
            }
            let promoted = roll.promote(node, links, turn, epoch, Initiative::Server);
            promoted.await.map(drop)
        }
        Resumption::Stand { epoch, voters } => {
            let from = meta
                .siblings
                .into_iter()
                .filter_map(|it| Some(Voter::Remembered(it.instance_id, it.target?)))
                .collect();
            let nomination = Nomination {
                epoch,
                voters,
                authority: Authority::Appointment,
                first: None,
                from,
                ballot_timeout_ms: instance.call_timeout_ms(),
            };
            promote(node, links, turn, nomination, COLLECT_TIMEOUT)
                .await
                .map(drop)
        }
        Resumption::GiveUp => return give_up(&**node),
    };
    give_up_if_superseded(&**node, outcome)
}

fn give_up_if_superseded(
    node: &dyn Node,
    outcome: Result<(), PromotionError>,
) -> Result<(), PromotionError> {
    match outcome {
        Err(error) if error.is_superseded() => give_up(node),
        outcome => outcome,
    }
}

/// Gives up the stored role of primary, so that the instance waits to be assigned a role.
fn give_up(node: &dyn Node) -> Result<(), PromotionError> {
    let instance = &**node.instance();
    if instance.role.is_primary() {
        tracing::warn!("another instance was promoted meanwhile, giving up the role of primary");
        let stored = block_in_place(|| instance.role.give_up(instance));
        stored.map_err(RoleError::Persist)?;
    }
    Ok(())
}
