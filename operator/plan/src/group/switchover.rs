//! Plans a switchover. A replica gets the claim, and collects the writes of the healthy primary during its promotion.
//! The old primary is fenced afterwards, and hands over the writes that it accepted in between. In quorum mode, the
//! promotion stops it first.

use tandem_api::InstanceName;

use super::decision::{Clock, Decision, Group, Vacancy};
use super::failover::{claim_history, failover_start, open_epoch};
use crate::claim::Claim;
use crate::detection::Cause;
use crate::election::{Candidate, ElectionInput, elect};
use crate::failover_start::{FailoverKind, Loss};
use crate::observed::Observed;

/// Parameters of a switchover.
///
/// Invariant: the holder of the claim is not among the candidates.
#[derive(Debug, Clone)]
pub struct Switchover {
    /// Why the primary is replaced.
    pub cause: Cause,
    /// Whether the user requested a failover, which does not wait for the old primary.
    pub is_forced: bool,
    /// The eligible instances.
    pub candidates: Vec<InstanceName>,
    /// The other instances, with reasons.
    pub refused: Vec<Candidate>,
}

/// Plans a switchover, or explains why no instance is eligible.
pub fn switch_over(
    group: Group<'_>,
    claim: &Claim,
    wanted: Switchover,
    observed: &Observed,
    clock: Clock<'_>,
) -> Result<Decision, String> {
    let passed = claim.recent_failed_promotions(clock.now_ms, clock.timing);
    let electorate = claim.electorate.as_ref().filter(|_| group.is_quorum);
    let input = ElectionInput {
        candidates: &wanted.candidates,
        group: group.instances,
        server_id: group.server_id,
        holder: None,
        passed: &passed,
        electorate,
    };
    let mut election = elect(input, observed, clock.timing);
    election.candidates.extend(wanted.refused);
    let Some(chosen) = election.chosen else {
        let others: Vec<String> = election
            .candidates
            .iter()
            .map(|candidate| format!("{} {}", candidate.instance, candidate.refused))
            .collect();
        return Err(if others.is_empty() {
            format!("{} has no replica to switch over to", claim.instance)
        } else {
            format!(
                "no replica can replace {}: {}",
                claim.instance,
                others.join("; ")
            )
        });
    };
    debug_assert_ne!(chosen, claim.instance, "a primary switches over to itself");
    let new = claim_history(group, Some(claim), electorate, observed).next_claim(
        chosen,
        clock.now_ms,
        clock.timing,
    );
    let kind = if wanted.is_forced {
        FailoverKind::Failover
    } else {
        FailoverKind::Switchover
    };
    let vacancy = Vacancy {
        cause: Some(wanted.cause),
        witnesses: Vec::new(),
        old: Some(claim.instance.clone()),
    };
    let mut start = failover_start(
        group,
        Some(claim),
        &new,
        vacancy,
        election.candidates,
        observed,
    );
    start.kind = kind;
    if kind == FailoverKind::Switchover {
        // No write is lost: the old primary hands over everything that it accepts until it is fenced.
        start.loss = Loss::default();
        start.lost_ms_ago = 0;
    }
    Ok(open_epoch(group, Some(claim), new, start, observed, clock))
}
