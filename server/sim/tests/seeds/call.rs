//! Commands of the operator and of the hub, on their way to an instance and back.

use std::collections::{BTreeMap, VecDeque};
use tandem_link::FullMode;
use tandem_link::election::Notice;
use tandem_link::neighbours::Card;
use tandem_proto::shards::{Assignment, ShardStatus};
use tandem_proto::status::quorum::{Ballot, CharterStamp, Preferences, Term, Voters};
use tandem_proto::status::{InstanceStatus, Route};
use tandem_proto::{Epoch, InstanceId, ServerId};

/// The operator, as an end of a call or of a cut. All other ends are instances.
pub(crate) const OPERATOR: usize = usize::MAX;

/// The error of a call to a process that does not run.
pub(crate) const REFUSED: &str = "connection refused";

/// The arguments of a promotion in quorum mode.
pub(crate) type Nomination = tandem_link::quorum::Nomination<usize>;

/// A `TANDEM` command, or a request on the link port. Instances are named by their index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Command {
    Status,
    /// `Status` from the operator, with its hang timeout.
    Probe(u64),
    Promote {
        epoch: Epoch,
        from: Vec<usize>,
    },
    Lead(Nomination),
    /// Asks for a ballot for the candidate with this id.
    Seal(Term, InstanceId),
    /// Changes the voters of the leader of this epoch.
    Voters(Epoch, Voters),
    /// Gives preferences to the leader of this epoch, if its charter has this stamp.
    Prefer(Epoch, CharterStamp, Preferences),
    /// Begins a call on the link port. If `to` is set, any other instance refuses it.
    Greet {
        to: Option<InstanceId>,
        card: Box<Card>,
    },
    Notice(Box<Notice>),
    Meet(Vec<usize>),
    Demote {
        epoch: Epoch,
    },
    Follow {
        epoch: Epoch,
        primary: usize,
    },
    Peers(BTreeMap<usize, ServerId>),
    Members(Vec<ServerId>),
    Instances(Vec<InstanceId>),
    LateWrites(bool),
    Remove {
        id: ServerId,
        is_forced: bool,
    },
    Resync {
        source: usize,
        mode: FullMode,
    },
    /// `RESYNC` of all links whose log position is lost.
    Mend,
    /// `SHARDS STATUS`, after `SHARDS SET` if the shard has an older map, or has none and is new.
    Shards {
        map: Option<Assignment>,
        is_newcomer: bool,
    },
    Disconnect,
    SetRw(Route),
    ReleaseRw(Route),
    OpenRw(u64),
}

impl Command {
    pub(crate) fn is_question(&self) -> bool {
        matches!(
            self,
            Self::Status
                | Self::Probe(_)
                | Self::Shards { .. }
                | Self::Greet { .. }
                | Self::Notice(_)
        )
    }

    /// Whether its reply waits for the disk.
    pub(crate) fn stores(&self) -> bool {
        let is_rw = matches!(self, Self::SetRw(_) | Self::ReleaseRw(_) | Self::OpenRw(_));
        let is_call = matches!(self, Self::Greet { .. } | Self::Notice(_) | Self::Meet(_));
        !is_rw && !is_call && !matches!(self, Self::Status | Self::Probe(_) | Self::Disconnect)
    }
}

/// The reply to a command that has succeeded.
#[derive(Debug)]
pub(crate) enum Reply {
    Done,
    Status(Box<InstanceStatus>),
    Ballot(Ballot),
    Shard(ShardStatus),
    Card(Box<Card>),
    Notice(Box<Notice>),
}

/// The reply to the last command of a call, or the first error.
pub(crate) type Outcome = Result<Reply, String>;

#[derive(Debug)]
pub(crate) enum Stage {
    /// The next command reaches the instance at this time.
    Sent(u64),
    /// The next command has been waiting for records since this time.
    Running(u64),
    /// The reply reaches the caller at this time.
    Answered(u64, Box<Outcome>),
}

/// Commands on one connection. They can still run after the caller has given up.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) commands: VecDeque<Command>,
    pub(crate) stage: Stage,
    pub(crate) deadline_ms: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId(u64);

/// All calls that are in progress.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    pub(crate) open: BTreeMap<CallId, Call>,
    last: CallId,
}

impl Calls {
    pub(crate) fn send(&mut self, call: Call) -> CallId {
        self.last.0 += 1;
        self.open.insert(self.last, call);
        self.last
    }

    /// Returns the reply if it has arrived, or an error after the deadline.
    pub(crate) fn poll(&mut self, id: CallId, now_ms: u64) -> Option<Outcome> {
        let timeout = || Err("no answer in time".to_owned());
        let Some(call) = self.open.get(&id) else {
            return Some(timeout());
        };
        match call.stage {
            Stage::Answered(due_ms, _) if due_ms <= now_ms => match self.open.remove(&id)?.stage {
                Stage::Answered(_, outcome) => Some(*outcome),
                Stage::Sent(_) | Stage::Running(_) => None,
            },
            _ => (now_ms >= call.deadline_ms).then(timeout),
        }
    }

    /// Ends the calls to a process that has ended. A machine without power sends no reset.
    pub(crate) fn end(&mut self, to: usize, reset_ms: Option<u64>) {
        self.open.retain(|_, call| {
            if call.to != to || matches!(call.stage, Stage::Answered(..)) {
                return true;
            }
            let reset = Box::new(Err("connection reset".to_owned()));
            call.stage = Stage::Answered(reset_ms.unwrap_or(u64::MAX), reset);
            true
        });
    }
}
