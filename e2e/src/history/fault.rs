//! The kinds of faults.

/// The packets that a cut drops, as seen from the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// Those that it sends.
    Outgoing,
    /// Those that are sent to it.
    Incoming,
    /// All.
    Both,
}

impl Direction {
    /// Returns the sender and the receiver of each flow that is dropped.
    pub(super) fn flows<T: Copy>(self, primary: T, peer: T) -> Vec<(T, T)> {
        match self {
            Self::Outgoing => vec![(primary, peer)],
            Self::Incoming => vec![(peer, primary)],
            Self::Both => vec![(primary, peer), (peer, primary)],
        }
    }
}

/// The fault of one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The primary is killed.
    KillPrimary,
    /// The primary is killed together with one or both replicas.
    KillMajority,
    /// The primary is paused until it has been replaced.
    PausePrimary,
    /// Both replicas are paused, and then the primary loses its disk.
    WipeUnreplicatedPrimary,
    /// One replica lags, and the primary loses its disk. The other replica has priority 0, so the new primary must
    /// collect acknowledged writes from it.
    WipePrimaryAndPromoteLaggard,
    /// One replica lags, the other is paused, and the primary loses its disk: no instance that answers has all writes.
    WipePrimaryAndHideWrites,
    /// One replica lags, the other loses its disk, and the primary is killed: only the primary has all writes.
    WipeReplica,
    /// The primary reaches only its clients, which keep writing, until it has been replaced.
    Isolate(Direction),
    /// The same while its clients only read, so that no uncommitted write holds back their replies.
    IsolateIdle,
    /// The primary is cut off from the operator and one replica while its clients only read, and keeps its majority.
    CutMinority,
    /// The primary is cut off from both replicas, but not from the operator.
    CutReplicas,
    /// The group grows to four replicas and shrinks again, and an instance is killed during each change.
    Scale,
    /// The primary hands over its role.
    Switchover,
    /// The primary is killed, and an operator stops during the failover.
    InterruptOperator,
    /// The machine of the primary loses power while the clients write.
    PowerCutPrimary,
    /// All machines lose power after the clients have only read for a while, and one loses its disk.
    PowerCutAtRest,
    /// All machines lose power while the clients write, and one loses its disk. That needs `appendfsync always`.
    PowerCutAll,
}

impl Fault {
    pub(super) const WITH_OPERATOR: [Self; 16] = [
        Self::KillPrimary,
        Self::KillMajority,
        Self::PausePrimary,
        Self::WipeUnreplicatedPrimary,
        Self::WipePrimaryAndPromoteLaggard,
        Self::WipePrimaryAndHideWrites,
        Self::WipeReplica,
        Self::Isolate(Direction::Both),
        Self::Isolate(Direction::Outgoing),
        Self::Isolate(Direction::Incoming),
        Self::IsolateIdle,
        Self::CutMinority,
        Self::CutReplicas,
        Self::Scale,
        Self::Switchover,
        Self::InterruptOperator,
    ];

    /// Whether the group cannot get over it alone, because a process has to be started or a request carried out.
    pub(super) fn needs_operator(self) -> bool {
        matches!(
            self,
            Self::KillMajority
                | Self::WipeReplica
                | Self::Scale
                | Self::Switchover
                | Self::InterruptOperator
        )
    }
}
