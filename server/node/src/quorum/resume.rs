//! The task that makes a primary the leader again after a restart. Without an operator, it also maintains the voters.

use super::listed::{COLLECT_TIMEOUT, Roll};
use super::promotion::{PromotionError, promote};
use crate::base::log_limiter::LogLimiter;
use crate::instance::RoleError;
use crate::instance::identity::StoredRole;
use crate::replication::Links;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::Duration;
use tandem_config::BootRole;
use tandem_link::quorum::{Defeat, Nomination};
use tandem_proto::status::quorum::Term;
use tokio::sync::MutexGuard;
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Pause between two rounds.
const PAUSE: Duration = Duration::from_millis(200);

/// Runs until the server stops.
pub(crate) async fn run(server: Arc<Server>, links: Arc<Links>) {
    let (instance, warnings) = (&server.instance, LogLimiter::new());
    loop {
        let outcome = match instance.quorum.leading() {
            Some(term) => maintain_voters(&server, term).await,
            None => resume(&server, &links, &instance.promoting.lock().await).await,
        };
        if let Err(error) = outcome
            && let Some(omitted) = warnings.admit()
        {
            tracing::warn!(%error, omitted, "not the primary of a majority yet");
        }
        sleep(PAUSE).await;
    }
}

async fn maintain_voters(server: &Server, term: Term) -> Result<(), PromotionError> {
    let instance = &server.instance;
    block_in_place(|| instance.quorum.forget_earlier_voters())?;
    let leader = instance.quorum_status().and_then(|it| it.leader);
    let leader = leader.filter(|it| it.in_sync.len() < it.voters.current.len());
    if let Some(leader) = leader.filter(|_| instance.has_listed_voters()) {
        let roll = Roll::call(server).await;
        roll.seat_newcomers(server, term, &leader);
        roll.repoint_others(server, term.epoch).await;
    }
    Ok(())
}

/// Promotes an instance that was the primary before a restart, or the first leader of a new group. It needs no
/// operator: it only begins the next round of its own epoch, which any later epoch supersedes.
async fn resume(
    server: &Arc<Server>,
    links: &Links,
    turn: &MutexGuard<'_, ()>,
) -> Result<(), PromotionError> {
    let (instance, quorum) = (&server.instance, &server.instance.quorum);
    let (meta, is_listed) = (instance.meta(), instance.has_listed_voters());
    let is_in_quorum_mode = is_listed || quorum.promised() > Term::default();
    let may_found = is_listed && !quorum.is_member() && {
        let config = instance.config.read();
        config.replicaof.is_none() && config.boot_role == BootRole::Auto
    };
    let is_wanted =
        meta.role == StoredRole::Writer || (meta.role == StoredRole::Waiting && may_found);
    if !is_in_quorum_mode || !is_wanted || quorum.leading().is_some() || instance.is_writable() {
        return Ok(());
    }
    let epoch = meta.writer_epoch;
    let former = quorum
        .former_voters()
        .filter(|_| quorum.promised().epoch == epoch);
    let outcome = match former {
        Some(_) if is_listed => {
            let roll = Roll::call(server).await;
            if roll.synced().epoch > epoch {
                return give_up(server);
            }
            roll.promote(server, links, turn, epoch).await
        }
        Some(voters) => {
            let from = meta
                .siblings
                .into_iter()
                .filter_map(|it| it.target)
                .collect();
            let nomination = Nomination {
                epoch,
                voters,
                first: None,
                from,
            };
            promote(server, links, turn, nomination, COLLECT_TIMEOUT).await
        }
        None if is_listed && !quorum.is_member() => {
            let roll = Roll::call(server).await;
            if roll.synced() > Term::default() || roll.has_epoch_above(meta.epoch) {
                return give_up(server);
            }
            if !roll.is_founder(&meta.instance_id) {
                return Ok(());
            }
            roll.promote(server, links, turn, roll.next_epoch()).await
        }
        None => return give_up(server),
    };
    match outcome {
        Err(
            PromotionError::Defeat(Defeat::Superseded(_))
            | PromotionError::Role(RoleError::Stale { .. }),
        ) => give_up(server),
        outcome => outcome.map(drop),
    }
}

/// Gives up the stored role of primary, so that the instance waits to be assigned a role.
fn give_up(server: &Server) -> Result<(), PromotionError> {
    let instance = &server.instance;
    if instance.meta().role == StoredRole::Writer {
        tracing::warn!("another instance was promoted meanwhile, giving up the role of primary");
        let stored = block_in_place(|| {
            instance.stop_writing(|meta| {
                if meta.role == StoredRole::Writer {
                    meta.role = StoredRole::Waiting;
                }
            })
        });
        stored.map_err(RoleError::Persist)?;
    }
    Ok(())
}
