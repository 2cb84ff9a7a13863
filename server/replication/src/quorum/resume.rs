//! The task that founds a group with `sync-voters`, and that makes a primary the leader again after a restart. Under a
//! binding charter, the elector does the latter.

use super::listed::{Initiative, Roll};
use super::promotion::{COLLECT_TIMEOUT, PromotionError, Voter, promote};
use crate::links::Links;
use crate::node::Node;
use std::sync::Arc;
use std::time::Duration;
use tandem_config::BootRole;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_link::quorum::Nomination;
use tandem_link::role::{Resumption, RoleError};
use tandem_proto::status::quorum::{Authority, Term};
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Pause between two rounds.
const PAUSE: Duration = Duration::from_millis(200);

/// Runs until the server stops.
pub async fn run(node: Arc<dyn Node>, links: Arc<Links>) {
    let instance = node.instance();
    let warnings = LogLimiter::new();
    loop {
        if instance.quorum.leading().is_none()
            && !instance.quorum.is_bound()
            && let Err(error) = resume(&node, &links).await
            && let Some(omitted) = warnings.admit()
        {
            tracing::warn!(%error, omitted, "not the primary of a majority yet");
        }
        sleep(PAUSE).await;
    }
}

/// Promotes an instance that was the primary before a restart, or the first leader of a new group.
async fn resume(node: &Arc<dyn Node>, links: &Links) -> Result<(), PromotionError> {
    let instance = &**node.instance();
    let turn = &instance.promoting.lock().await;
    let meta = instance.meta();
    let may_found = {
        let config = instance.config.read();
        config.replicaof.is_none() && config.boot_role == BootRole::Auto
    };
    let outcome = match instance.role.resumption(instance, may_found) {
        Resumption::Stay => return Ok(()),
        Resumption::Stand { epoch, .. } if instance.has_listed_voters() => {
            let roll = Roll::call(links).await;
            if roll.synced().epoch > epoch {
                return give_up(&**node);
            }
            roll.promote(node, links, turn, epoch, Initiative::Server)
                .await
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
            };
            promote(node, links, turn, nomination, COLLECT_TIMEOUT).await
        }
        Resumption::Found => {
            let roll = Roll::call(links).await;
            if roll.synced() > Term::default() || roll.has_epoch_above(meta.epoch) {
                return give_up(&**node);
            }
            if !roll.is_founder(&meta.instance_id) {
                return Ok(());
            }
            roll.promote(node, links, turn, roll.next_epoch(), Initiative::Server)
                .await
        }
        Resumption::GiveUp => return give_up(&**node),
    };
    match outcome {
        Err(error) if error.is_superseded() => give_up(&**node),
        outcome => outcome.map(drop),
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
