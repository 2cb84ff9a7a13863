//! Promotes this instance, and casts its ballots for others.

use super::request::{Request, SealReply};
use super::step_down::{Leaving, step_down};
use crate::links::Links;
use crate::node::Node;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::random::random_u64;
use tandem_instance::base::tasks::boxed;
use tandem_instance::caller::Caller;
use tandem_instance::identity::Target;
use tandem_link::quorum::{Action, Answer, Event, Nomination};
use tandem_proto::admin::{AdminCommand, QuorumCommand};
use tandem_proto::status::quorum::{Ballot, Term};
use tandem_proto::{InstanceId, Refusal, ServerId};
use tokio::sync::{MutexGuard, mpsc};
use tokio::task::block_in_place;
use tokio::time::sleep;

pub use tandem_link::role::PromotionError;

/// Timeout for the records of the other voters, unless a command names one.
pub(super) const COLLECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The way in which a candidate reaches a voter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Voter {
    /// A command has named its client port, at which earlier releases answer too.
    At(Target),
    /// It had this client port before a restart. The address may belong to another data set by now.
    Remembered(InstanceId, Target),
    /// It has answered at this address in `sync-voters`, and is called there.
    Listed(InstanceId, Target),
    /// The same, but it may accept no calls from this instance, and is then asked by a command.
    Newcomer(InstanceId, Target),
    /// The charter names it, and it is called at its link port.
    Known(InstanceId),
}

impl From<Target> for Voter {
    fn from(target: Target) -> Self {
        Self::At(target)
    }
}

impl From<InstanceId> for Voter {
    fn from(id: InstanceId) -> Self {
        Self::Known(id)
    }
}

impl Voter {
    fn address(self, instance: &Instance) -> Option<Target> {
        match self {
            Self::At(target)
            | Self::Remembered(_, target)
            | Self::Listed(_, target)
            | Self::Newcomer(_, target) => Some(target),
            Self::Known(id) => instance.neighbours.address_of(&id),
        }
    }

    /// Asks the voter for its ballot.
    async fn ask(&self, node: &dyn Node, term: Term, limit: Duration) -> Answer {
        let caller_of = |target: &Target| Caller::new(target.clone(), None);
        match self {
            Self::At(target) => ask_by_command(node, caller_of(target), term, limit).await,
            Self::Remembered(id, target) => {
                let mut caller = caller_of(target);
                match caller.status(node.instance(), limit).await {
                    Ok(Some(status)) if status.instance_id == *id => {
                        ask_by_command(node, caller, term, limit).await
                    }
                    _ => Answer::Silent,
                }
            }
            Self::Listed(id, target) => {
                let reply = ask_listed(node, id, target, term, limit).await;
                reply.map_or(Answer::Silent, |it| answer_of(id, it))
            }
            Self::Newcomer(id, target) => match ask_listed(node, id, target, term, limit).await {
                Some(reply) => answer_of(id, reply),
                None => ask_by_command(node, caller_of(target), term, limit).await,
            },
            Self::Known(id) => ask_by_call(node, id, term, limit).await,
        }
    }
}

/// Promises a term to another instance, and gives up the role of primary for it. `theirs` is its server id.
pub async fn cast_ballot(
    node: &Arc<dyn Node>,
    term: Term,
    candidate: &InstanceId,
    theirs: ServerId,
) -> Result<Ballot, PromotionError> {
    let own = node.instance().meta().server_id;
    if theirs != own && theirs != ServerId::NONE && own != ServerId::NONE {
        return Err(PromotionError::OtherGroup { theirs, own });
    }
    Ok(seal(node, term, candidate).await?.0)
}

fn wait_for_disk<T>(instance: &Instance, store: impl FnOnce() -> T) -> T {
    block_in_place(|| instance.elections.watch_disk(store))
}

async fn seal(
    node: &Arc<dyn Node>,
    term: Term,
    candidate: &InstanceId,
) -> Result<(Ballot, Option<Leaving>), PromotionError> {
    let instance = &**node.instance();
    let promise = instance.role.check_seal(instance, term, candidate)?;
    let _promoting = promise
        .needs_step_down()
        .then(|| instance.elections.begin_promotion());
    let mut leaving = None;
    if promise.needs_step_down() {
        leaving = Some(step_down(node).await);
    }
    let ballot = wait_for_disk(instance, || {
        instance.role.seal(instance, promise, uptime_ms())
    })?;
    let run = node.links().map_or(0, |links| links.shared.endpoint.run());
    Ok((Ballot { run, ..ballot }, leaving))
}

async fn ask_by_call(node: &dyn Node, id: &InstanceId, term: Term, limit: Duration) -> Answer {
    let Some(links) = node.links() else {
        return Answer::Silent;
    };
    let request = Request::Seal(term);
    match links.call::<_, SealReply>(id, &request, limit).await {
        Ok(reply) => answer_of(id, reply),
        Err(error) => {
            tracing::info!(voter = %id, %error, "no ballot");
            Answer::Silent
        }
    }
}

/// Returns `None` if the call fails, as with a new voter of an earlier release.
async fn ask_listed(
    node: &dyn Node,
    id: &InstanceId,
    at: &Target,
    term: Term,
    limit: Duration,
) -> Option<SealReply> {
    node.links()?
        .call_at(at, id, &Request::Seal(term), limit)
        .await
        .ok()
}

fn answer_of(id: &InstanceId, reply: SealReply) -> Answer {
    match reply {
        Ok(ballot) => Answer::Granted(ballot),
        Err(refusal) => {
            tracing::info!(voter = %id, refusal, "no ballot");
            Refusal::parse(&refusal).into()
        }
    }
}

async fn ask_by_command(
    node: &dyn Node,
    mut caller: Caller,
    term: Term,
    limit: Duration,
) -> Answer {
    let meta = node.instance().meta();
    let command = AdminCommand::Quorum(QuorumCommand::Seal {
        term,
        candidate: meta.instance_id,
        server_id: meta.server_id,
    });
    let reply = caller
        .call(node.instance(), &command.to_args(), limit)
        .await;
    let reply = match reply {
        Ok(reply) => reply,
        Err(error) => {
            tracing::info!(error = &error as &dyn std::error::Error, "no ballot");
            return error
                .refusal()
                .cloned()
                .map_or(Answer::Silent, Answer::from);
        }
    };
    let ballot = reply
        .as_bytes()
        .and_then(|json| serde_json::from_slice(json).ok());
    ballot.map_or(Answer::Silent, Answer::Granted)
}

/// Makes this instance the leader. It accepts commands once a majority follows it. Returns the number of records that
/// it has collected, for which it waits up to `timeout`. `_turn` is the instance's `promoting` lock.
///
/// Under a binding charter, it waits at least as long as in an election. The old leader is sealed by then, so giving up
/// sooner would only start an election, which takes another epoch and needs the same records.
pub async fn promote(
    node: &Arc<dyn Node>,
    links: &Links,
    _turn: &MutexGuard<'_, ()>,
    nomination: Nomination<impl Into<Voter>>,
    mut timeout: Duration,
) -> Result<u64, PromotionError> {
    if node.instance().quorum.is_bound() {
        timeout = timeout.max(COLLECT_TIMEOUT);
    }
    let nomination = Nomination {
        epoch: nomination.epoch,
        voters: nomination.voters,
        authority: nomination.authority,
        ballot_timeout_ms: nomination.ballot_timeout_ms,
        first: nomination.first.map(Into::into),
        from: nomination.from.into_iter().map(Into::into).collect(),
    };
    let _promoting = node.instance().elections.begin_promotion();
    Box::pin(stand(node, links, nomination, timeout)).await
}

async fn stand(
    node: &Arc<dyn Node>,
    links: &Links,
    nomination: Nomination<Voter>,
    timeout: Duration,
) -> Result<u64, PromotionError> {
    let instance = &**node.instance();
    let role = &instance.role;
    let ballot_timeout = Duration::from_millis(nomination.ballot_timeout_ms);
    let Some((mut candidacy, mut action)) = role.stand(instance, nomination)? else {
        return Ok(0);
    };
    let own_id = instance.meta().instance_id;
    let term = candidacy.term();
    let mut records = 0;
    // The clients of a primary that stands again wait until the promotion has ended.
    let mut _leaving = None;
    let (sender, mut arrived) = mpsc::unbounded_channel();
    let mandate = loop {
        let mut answers = Vec::new();
        let event = match action {
            Action::Ask(voters) => {
                for voter in voters {
                    let node = Arc::clone(node);
                    let sender = sender.clone();
                    tokio::spawn(boxed(async move {
                        let answer = voter.ask(&*node, term, ballot_timeout).await;
                        drop(sender.send((voter, answer)));
                    }));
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
                (own, _leaving) = seal(node, term, &own_id).await?;
                Some(Event::Sealed(own))
            }
            Action::Collect(voters) => {
                // A database has one full resync at a time, and no primary will continue these.
                let paused = links.shared.endpoint.paused.take_all();
                block_in_place(|| drop(paused));
                let targets = voters
                    .into_iter()
                    .filter_map(|it| it.address(instance))
                    .collect();
                let collected = links.collect(targets, timeout).await;
                for (target, reason) in &collected.failed {
                    tracing::warn!(%target, reason, "failed to collect from a voter");
                }
                records += collected.records;
                Some(Event::Collected(collected.runs))
            }
            Action::Lead(mandate) => break mandate,
        };
        let event = event.unwrap_or_else(|| {
            answers.extend(std::iter::from_fn(|| arrived.try_recv().ok()));
            Event::Answers(answers)
        });
        action = candidacy.step(&instance.quorum, event, uptime_ms())?;
    };
    wait_for_disk(instance, || {
        role.become_leader(instance, term, mandate, random_u64(), uptime_ms())
    })?;
    instance.elections.is_barred.store(false, Ordering::SeqCst);
    links.close_replicas("the primary has changed");
    tracing::info!(%term, records, "promoted, waiting for a majority");
    node.spawn(open_when_established(Arc::clone(node), term));
    Ok(records)
}

async fn open_when_established(node: Arc<dyn Node>, term: Term) {
    let instance = node.instance();
    let quorum = &instance.quorum;
    let is_decided = || quorum.is_established() || quorum.leading() != Some(term);
    instance.logs.readable.until(is_decided).await;
    // The changes of users, scripts and settings that waited in the previous term are committed now.
    if let Err(error) = block_in_place(|| node.load_definitions()) {
        let error = &error as &dyn std::error::Error;
        tracing::warn!(error, "failed to load users");
    }
    if wait_for_disk(instance, || instance.role.open(&**instance, term)) {
        tracing::info!(%term, "a majority follows, accepting writes");
        node.wake_workers();
        instance.elections.news.notify_one();
        // Wakes the tasks that follow the term: routing, cards, Sentinel and the cluster topology.
        instance.bump();
    }
}
