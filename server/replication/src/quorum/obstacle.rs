//! Explains why a voter in `sync-voters` has no primary that accepts writes.

use crate::links::Links;
use tandem_link::election::Report;
use tandem_link::quorum::Gate;

/// Describes the loss when a promotion goes ahead with voters that may lack acknowledged writes.
pub const WAIVED_WRITES: &str = "acknowledged writes that only the other voters had are lost, normally those of the \
                                 last second before the failure";

/// Returns the causes of a wait: that of the elector or the founding, and the addresses that do not answer.
pub(super) fn explain(links: &Links, report: &Report, is_canvassing: bool) -> Option<String> {
    let instance = &links.shared.instance;
    let wait = instance.elections.wait.lock().clone();
    let is_waiting = match instance.quorum.leading() {
        Some(_) => instance.gate() != Gate::Open,
        None => is_canvassing || wait.is_some(),
    };
    let mut parts = Vec::from_iter(report.obstacle.clone().or(wait));
    parts.extend(instance.lack_of_room_for_role().map(str::to_owned));
    let errors: Vec<String> = links.peers().errors_of_voters().into_iter().collect();
    if report.is_in_doubt {
        let remedy = if errors.is_empty() {
            "send REPLICAOF NO ONE"
        } else {
            "start the others, or send REPLICAOF NO ONE FORCE"
        };
        parts.push(format!("{remedy} to accept that {WAIVED_WRITES}"));
    } else if report.lacks_majority && errors.is_empty() {
        let remedy = "if most disks are lost, send REPLICAOF NO ONE to an instance with data";
        parts.push(remedy.to_owned());
    }
    if let Some(twin) = instance.neighbours.with(|it| it.twin().cloned()) {
        parts.push(format!(
            "another process at {twin} has the id of this instance; empty the directory that is a copy"
        ));
    }
    if is_waiting {
        parts.extend(errors);
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}
