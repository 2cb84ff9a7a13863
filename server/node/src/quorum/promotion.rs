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
use tandem_link::quorum::{Campaign, QuorumError, Rule};
use tandem_proto::admin::{AdminCommand, QuorumCommand};
use tandem_proto::status::quorum::{Ballot, Term, Voters};
use tokio::sync::{MutexGuard, mpsc};
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Timeout for a ballot.
const BALLOT_TIMEOUT: Duration = Duration::from_secs(1);

/// Reason why a promotion failed or a ballot was refused. The text is the complete error reply.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PromotionError {
    #[error(transparent)]
    Role(#[from] RoleError),
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    #[error("NOREPLICAS {0}")]
    NoMajority(String),
    /// A voter has promised a later term. Holds its reply.
    #[error("{0}")]
    Superseded(String),
    #[error("ERR the candidate has server id {theirs}, and this group {own}")]
    OtherGroup { theirs: u32, own: u32 },
}

/// Arguments of a promotion; see [`QuorumCommand::Lead`].
#[derive(Debug)]
pub(crate) struct Promotion {
    pub(crate) epoch: u64,
    pub(crate) voters: Voters,
    pub(crate) timeout: Duration,
    pub(crate) first: Option<Target>,
    pub(crate) from: Vec<Target>,
}

/// Promises a term to another instance, and gives up the role of primary for it.
pub(crate) async fn cast_ballot(
    server: &Arc<Server>,
    (term, candidate): (Term, &str),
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

/// Asks another instance for its ballot. The error is its refusal, if it has answered.
async fn ask(server: &Server, target: &Target, term: Term) -> Result<Ballot, Option<String>> {
    let meta = server.instance.meta();
    let command = AdminCommand::Quorum(QuorumCommand::Seal {
        term,
        candidate: meta.instance_id,
        server_id: meta.server_id,
    });
    let reply = call(&server.instance, target, &command, BALLOT_TIMEOUT).await;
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
/// it has collected. `_turn` is the instance's `promoting` lock.
pub(crate) async fn promote(
    server: &Arc<Server>,
    links: &Links,
    _turn: &MutexGuard<'_, ()>,
    mut promotion: Promotion,
) -> Result<u64, PromotionError> {
    let (instance, quorum) = (&server.instance, &server.instance.quorum);
    if quorum
        .leading()
        .is_some_and(|term| term.epoch == promotion.epoch)
    {
        return Ok(0);
    }
    instance.check_promotion(promotion.epoch)?;
    let (term, own_id) = (
        quorum.next_term(promotion.epoch),
        instance.meta().instance_id,
    );
    quorum.check_seal(term, &own_id)?;
    if quorum.omits(Rule::Seal) {
        (promotion.first, promotion.from) = (None, Vec::new());
    }
    let (sender, mut answers) = mpsc::unbounded_channel();
    if let Some(first) = promotion.first {
        let answer = ask(server, &first, term).await;
        drop(sender.send((first, answer)));
    }
    let (own, _leaving) = seal(server, term, &own_id).await?;
    let mut campaign = Campaign::new(quorum, promotion.voters.clone(), own, uptime_ms());
    for target in promotion.from {
        let (server, sender) = (Arc::clone(server), sender.clone());
        tokio::spawn(async move {
            let answer = ask(&server, &target, term).await;
            drop(sender.send((target, answer)));
        });
    }
    drop(sender);
    let (mut records, mut superseded) = (0, None);
    loop {
        // Ballots that have arrived are used even if fewer suffice, because they may end a lease.
        while !campaign.is_won() || !answers.is_empty() {
            match (answers.recv().await, superseded.clone()) {
                (Some((target, Ok(ballot))), _) => campaign.add(target, ballot, uptime_ms()),
                (Some((_, Err(refusal))), _) => {
                    superseded = superseded.or(refusal.filter(|text| text.starts_with("STALE")));
                }
                (None, Some(refusal)) => return Err(PromotionError::Superseded(refusal)),
                (None, None) => return Err(PromotionError::NoMajority(campaign.shortfall())),
            }
        }
        let sources: Vec<_> = campaign.sources(quorum).into_iter().cloned().collect();
        let targets = sources.iter().map(|(target, _)| target.clone()).collect();
        let collected = links.collect(targets, promotion.timeout).await;
        records += collected.records;
        for (target, ballot) in sources {
            if !collected.runs.contains(&(ballot.id, ballot.run)) {
                let failure = collected
                    .failed
                    .iter()
                    .find(|(failed, _)| *failed == target);
                let reason = failure.map_or("it has restarted", |(_, reason)| reason);
                tracing::warn!(%target, reason, "failed to collect from a voter");
                campaign.remove(&target);
            }
        }
        if campaign.is_won() {
            break;
        }
    }
    let lease_ms = campaign.leases_end_ms().saturating_sub(uptime_ms());
    sleep(Duration::from_millis(lease_ms)).await;
    block_in_place(|| instance.become_leader(term, promotion.voters))?;
    links.close_replicas("the primary has changed");
    tracing::info!(%term, records, lease_ms, "promoted, waiting for a majority");
    server.spawn(open_when_established(Arc::clone(server), term));
    Ok(records)
}

async fn open_when_established(server: Arc<Server>, term: Term) {
    let (instance, quorum) = (&server.instance, &server.instance.quorum);
    let is_decided = || quorum.is_established() || quorum.leading() != Some(term);
    instance.logs.readable.until(is_decided).await;
    if block_in_place(|| instance.begin_origin_as_leader(term)) {
        tracing::info!(%term, "a majority follows, accepting writes");
        server.wake_workers();
    }
}
