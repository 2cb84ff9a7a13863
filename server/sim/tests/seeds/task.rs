//! The commands of a step of the planner, as `operator/core/src/act` sends them.

use crate::call::{CallId, Command, Nomination};
use std::collections::VecDeque;
use tandem_api::InstanceName;
use tandem_link::FullMode;
use tandem_link::quorum::ORDERED_BALLOT_TIMEOUT_MS;
use tandem_plan::fleet::may_be_unseen_heir;
use tandem_plan::{Resync, Step};
use tandem_proto::status::InstanceStatus;
use tandem_proto::status::quorum::Authority;
use tandem_proto::{Epoch, InstanceId};

/// Commands for one instance. If the last one returns a status, the step waits until its own instance has the writes
/// that this shows.
#[derive(Debug)]
pub(crate) struct Subtask {
    pub(crate) to: usize,
    pub(crate) commands: Vec<Command>,
    /// Whether the step continues after a failure.
    pub(crate) is_optional: bool,
    /// Set for a voter that only learns a route. This follows if its status shows that it was elected meanwhile.
    pub(crate) if_elected: Option<Box<Self>>,
    /// Set for the second attempt to reach a voter, which is made only if it may have been elected.
    pub(crate) retried_voter: Option<InstanceId>,
}

/// A step that is being carried out.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) at: usize,
    pub(crate) step: Step,
    /// The running subtask, and those after it.
    pub(crate) subtasks: VecDeque<Subtask>,
    pub(crate) call: Option<CallId>,
    /// The status whose writes it waits for, and until when.
    pub(crate) awaited: Option<(InstanceStatus, u64)>,
    /// The statuses of the former holders and the voters that have answered.
    pub(crate) informed: Vec<InstanceStatus>,
}

impl Task {
    /// Returns `None` for a step that acts on a pod.
    pub(crate) fn new(step: &Step, index: &dyn Fn(&InstanceName) -> usize) -> Option<Self> {
        let at = index(step.instance());
        let subtask = |to, commands, is_optional| Subtask {
            to,
            commands,
            is_optional,
            if_elected: None,
            retried_voter: None,
        };
        let mut subtasks = VecDeque::from([subtask(at, commands(step, index)?, false)]);
        if let Step::TakeRw {
            route,
            from,
            voters,
            is_planned,
            ..
        } = step
        {
            let release = |to| {
                subtask(
                    to,
                    vec![Command::ReleaseRw(route.clone()), Command::Status],
                    !is_planned,
                )
            };
            for former in from.iter().map(index) {
                if *is_planned {
                    subtasks.push_front(subtask(former, vec![Command::Status], false));
                }
                subtasks.push_back(release(former));
            }
            for is_retry in [false, true] {
                for (name, id) in voters {
                    let commands = vec![Command::SetRw(route.clone()), Command::Status];
                    subtasks.push_back(Subtask {
                        if_elected: Some(release(index(name)).into()),
                        retried_voter: is_retry.then(|| id.clone()),
                        ..subtask(index(name), commands, !(is_retry && *is_planned))
                    });
                }
            }
            subtasks.push_back(subtask(at, vec![Command::OpenRw(route.revision)], false));
        }
        Some(Self {
            at,
            step: step.clone(),
            subtasks,
            call: None,
            awaited: None,
            informed: Vec::new(),
        })
    }

    /// Drops the next attempts to reach voters that have answered, or cannot have been elected.
    pub(crate) fn skip_needless_retries(&mut self) {
        while let Some(next) = self.subtasks.front()
            && let Some(voter) = &next.retried_voter
            && let Step::TakeRw { is_planned, .. } = self.step
            && !may_be_unseen_heir(voter, &self.informed, is_planned)
        {
            self.subtasks.pop_front();
        }
    }
}

/// Returns the first commands of a step for its own instance.
fn commands(step: &Step, index: &dyn Fn(&InstanceName) -> usize) -> Option<Vec<Command>> {
    let follow = |epoch: &Epoch, primary| Command::Follow {
        epoch: *epoch,
        primary: index(primary),
    };
    Some(match step {
        Step::Promote {
            epoch,
            collect_from,
            quorum: Some(quorum),
            ..
        } => vec![Command::Lead(Nomination {
            epoch: *epoch,
            voters: quorum.voters.clone(),
            first: quorum.first.as_ref().map(index),
            ballot_timeout_ms: ORDERED_BALLOT_TIMEOUT_MS,
            from: collect_from.iter().map(index).collect(),
            authority: if quorum.is_forced {
                Authority::Force
            } else {
                Authority::Appointment
            },
        })],
        Step::Prefer {
            epoch,
            seen,
            preferences,
            ..
        } => vec![Command::Prefer(*epoch, *seen, preferences.clone())],
        Step::Meet { others, .. } => vec![Command::Meet(others.iter().map(index).collect())],
        Step::SetVoters { epoch, voters, .. } => vec![Command::Voters(*epoch, voters.clone())],
        Step::Promote {
            epoch,
            collect_from,
            ..
        } => vec![Command::Promote {
            epoch: *epoch,
            from: collect_from.iter().map(index).collect(),
        }],
        Step::Fence { epoch, primary, .. } => vec![follow(epoch, primary), Command::Disconnect],
        Step::Follow { epoch, primary, .. } => vec![follow(epoch, primary)],
        Step::Withdraw { epoch, .. } => vec![Command::Demote { epoch: *epoch }],
        Step::Peer { peers, .. } => {
            let peers = peers
                .iter()
                .map(|one| (index(&one.instance), one.server_id));
            vec![Command::Peers(peers.collect())]
        }
        Step::Remove { server_id, .. } => vec![Command::Remove {
            id: *server_id,
            is_forced: false,
        }],
        Step::Members {
            server_ids,
            instances,
            late_writes,
            ..
        } => {
            let mut commands = vec![Command::Members(server_ids.clone())];
            commands.extend(late_writes.map(Command::LateWrites));
            commands.extend((!instances.is_empty()).then(|| Command::Instances(instances.clone())));
            commands
        }
        Step::FullResync { source, mode, .. } => vec![Command::Resync {
            source: index(source),
            mode: match mode {
                Resync::Mend | Resync::Merge => FullMode::Merge,
                Resync::Replace => FullMode::Overwrite,
            },
        }],
        Step::TakeRw { route, .. } | Step::ForwardRw { route, .. } => {
            vec![Command::SetRw(route.clone())]
        }
        Step::ReleaseRw { route, .. } => vec![Command::ReleaseRw(route.clone())],
        Step::Disconnect { .. } => vec![Command::Disconnect],
        Step::Start { .. }
        | Step::Restart { .. }
        | Step::Stop { .. }
        | Step::Replace { .. }
        | Step::Move { .. }
        | Step::Relocate { .. }
        | Step::Resize { .. }
        | Step::EndArchive { .. }
        | Step::Configure { .. } => return None,
    })
}
