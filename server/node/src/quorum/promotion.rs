//! Promotes this instance, and casts its ballots for others.

use super::step_down::{Leaving, step_down};
use crate::base::machine::uptime_ms;
use crate::instance::RoleError;
use crate::instance::caller::call;
use crate::instance::identity::{StoredRole, Target};
use crate::replication::Links;
use crate::state::server::Server;
use std::sync::Arc;
use std::time::Duration;
use tandem_link::quorum::{
    Action, Answer, BALLOT_TIMEOUT_MS, Candidacy, Defeat, Event, Nomination, QuorumError,
};
use tandem_proto::admin::{AdminCommand, QuorumCommand};
use tandem_proto::status::quorum::{Ballot, Term};
use tokio::sync::{MutexGuard, mpsc};
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Reason why a promotion failed or a ballot was refused. The text is the complete error reply.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PromotionError {
    #[error(transparent)]
    Role(#[from] RoleError),
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    #[error(transparent)]
    Defeat(#[from] Defeat),
    #[error("ERR the candidate has server id {theirs}, and this group {own}")]
    OtherGroup { theirs: u32, own: u32 },
}

/// Promises a term to another instance, and gives up the role of primary for it.
pub(crate) async fn cast_ballot(
    server: &Arc<Server>,
    term: Term,
    candidate: &str,
    server_id: u32,
) -> Result<Ballot, PromotionError> {
    let (theirs, own) = (server_id, server.instance.meta().server_id);
    if theirs != own && theirs != 0 && own != 0 {
        return Err(PromotionError::OtherGroup { theirs, own });
    }
    Ok(seal(server, term, candidate).await?.0)
}

async fn seal(
    server: &Arc<Server>,
    term: Term,
    candidate: &str,
) -> Result<(Ballot, Option<Leaving>), PromotionError> {
    let instance = &server.instance;
    let meta = instance.meta();
    if term.epoch < meta.epoch {
        let (asked, seen) = (term.epoch, meta.epoch);
        return Err(RoleError::Stale { asked, seen }.into());
    }
    instance.quorum.check_seal(term, candidate)?;
    let mut leaving = None;
    if meta.role == StoredRole::Writer {
        leaving = Some(step_down(server).await);
    }
    block_in_place(|| {
        if meta.role == StoredRole::Writer && candidate != meta.instance_id {
            let stored = instance.stop_writing(|meta| meta.role = StoredRole::Waiting);
            stored.map_err(RoleError::Persist)?;
        }
        let (store, is_complete) = (&instance.store, instance.not_eligible().is_none());
        let ballot = instance
            .quorum
            .seal(store, (term, candidate), is_complete, uptime_ms())?;
        let run = server
            .links()
            .map_or(0, |links| links.shared.endpoint.run());
        Ok((Ballot { run, ..ballot }, leaving))
    })
}

/// Asks another instance for its ballot.
async fn ask(server: &Server, target: &Target, term: Term) -> Answer {
    let meta = server.instance.meta();
    let command = AdminCommand::Quorum(QuorumCommand::Seal {
        term,
        candidate: meta.instance_id,
        server_id: meta.server_id,
    });
    let reply = call(
        &server.instance,
        target,
        &command,
        Duration::from_millis(BALLOT_TIMEOUT_MS),
    )
    .await;
    let reply = reply.map_err(|error| {
        tracing::info!(error = &error as &dyn std::error::Error, "no ballot");
        error.refusal().map(str::to_owned)
    })?;
    let ballot = reply
        .as_bytes()
        .and_then(|json| serde_json::from_slice(json).ok());
    ballot.ok_or(None)
}

/// Makes this instance the leader. It accepts commands once a majority follows it. Returns the number of records that
/// it has collected, for which it waits up to `timeout`. `_turn` is the instance's `promoting` lock.
pub(crate) async fn promote(
    server: &Arc<Server>,
    links: &Links,
    _turn: &MutexGuard<'_, ()>,
    nomination: Nomination<Target>,
    timeout: Duration,
) -> Result<u64, PromotionError> {
    let (instance, quorum) = (&server.instance, &server.instance.quorum);
    if quorum
        .leading()
        .is_some_and(|term| term.epoch == nomination.epoch)
    {
        return Ok(0);
    }
    instance.check_promotion(nomination.epoch)?;
    let own_id = instance.meta().instance_id;
    let (mut candidacy, mut action) = Candidacy::begin(quorum, &own_id, nomination)?;
    let (term, mut records, mut _leaving) = (candidacy.term(), 0, None);
    let (sender, mut arrived) = mpsc::unbounded_channel();
    let voters = loop {
        let mut answers = Vec::new();
        let event = match action {
            Action::Ask(targets) => {
                for target in targets {
                    let (server, sender) = (Arc::clone(server), sender.clone());
                    tokio::spawn(async move {
                        let answer = ask(&server, &target, term).await;
                        drop(sender.send((target, answer)));
                    });
                }
                None
            }
            Action::Wait(None) => {
                answers.extend(arrived.recv().await);
                None
            }
            Action::Wait(Some(until_ms)) => {
                sleep(Duration::from_millis(until_ms.saturating_sub(uptime_ms()))).await;
                None
            }
            Action::Seal => {
                let own;
                (own, _leaving) = seal(server, term, &own_id).await?;
                Some(Event::Sealed(own))
            }
            Action::Collect(targets) => {
                let collected = links.collect(targets, timeout).await;
                for (target, reason) in &collected.failed {
                    tracing::warn!(%target, reason, "failed to collect from a voter");
                }
                records += collected.records;
                Some(Event::Collected(collected.runs))
            }
            Action::Lead(voters) => break voters,
        };
        let event = event.unwrap_or_else(|| {
            answers.extend(std::iter::from_fn(|| arrived.try_recv().ok()));
            Event::Answers(answers)
        });
        action = candidacy.step(quorum, event, uptime_ms())?;
    };
    block_in_place(|| instance.become_leader(term, voters))?;
    links.close_replicas("the primary has changed");
    tracing::info!(%term, records, "promoted, waiting for a majority");
    server.spawn(open_when_established(Arc::clone(server), term));
    Ok(records)
}

async fn open_when_established(server: Arc<Server>, term: Term) {
    let (instance, quorum) = (&server.instance, &server.instance.quorum);
    let is_decided = || quorum.is_established() || quorum.leading() != Some(term);
    instance.logs.readable.until(is_decided).await;
    // The changes of users that waited in the previous term are committed now.
    if let Err(error) = block_in_place(|| server.frontend.users.load_stored(instance)) {
        let error = &error as &dyn std::error::Error;
        tracing::warn!(error, "failed to load users");
    }
    if block_in_place(|| instance.begin_origin_as_leader(term)) {
        tracing::info!(%term, "a majority follows, accepting writes");
        server.wake_workers();
    }
}
