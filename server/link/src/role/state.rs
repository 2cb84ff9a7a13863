//! The states of the role, what follows from each, and the transitions between them.

use super::appointment::StoredRole;
use tandem_proto::status::quorum::Term;

/// The role of a running instance in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Waits until a role is assigned.
    Waiting,
    /// Follows the primary of its group.
    Replica,
    /// A primary that neither writes nor leads: after a restart, or during a `FAILOVER` or a full resync.
    Suspended,
    /// A primary that accepts writes in Async mode.
    Writing,
    /// Leads a term, and waits until a majority follows.
    Elected(Term),
    /// Leads a term, and accepts writes.
    Leading(Term),
    /// Leads a term until its last writes are committed, and accepts no more.
    Committing(Term),
    /// A primary that has stopped, and is storing its next role.
    Yielding,
}

impl Role {
    /// Returns the state of an instance that neither writes nor leads. Every process starts in such a state.
    pub(super) fn idle(stored: StoredRole) -> Self {
        match stored {
            StoredRole::Waiting => Self::Waiting,
            StoredRole::Replica => Self::Replica,
            StoredRole::Writer => Self::Suspended,
        }
    }

    pub(super) fn is_idle(self) -> bool {
        self == Self::idle(self.stored())
    }

    /// Returns the role that is on disk when the instance enters this state.
    pub fn stored(self) -> StoredRole {
        match self {
            Self::Waiting => StoredRole::Waiting,
            Self::Replica => StoredRole::Replica,
            Self::Suspended
            | Self::Writing
            | Self::Elected(_)
            | Self::Leading(_)
            | Self::Committing(_)
            | Self::Yielding => StoredRole::Writer,
        }
    }

    /// Whether the instance regards itself as the primary, even if it cannot write now.
    pub fn is_primary(self) -> bool {
        self.stored() == StoredRole::Writer
    }

    /// Whether the instance has an origin to write under.
    pub fn is_writable(self) -> bool {
        matches!(self, Self::Writing | Self::Leading(_))
    }

    /// Whether the instance serves the `rw-port` if it is the holder. Otherwise its clients would only get errors.
    pub fn may_serve(self) -> bool {
        self.is_primary() && self != Self::Yielding
    }

    /// Returns the term in which the instance counts votes.
    pub fn term(self) -> Option<Term> {
        match self {
            Self::Elected(term) | Self::Leading(term) | Self::Committing(term) => Some(term),
            Self::Waiting | Self::Replica | Self::Suspended | Self::Writing | Self::Yielding => {
                None
            }
        }
    }

    /// Whether there is a transition from this state to `next`.
    pub(super) fn may_become(self, next: Self) -> bool {
        match next {
            Self::Waiting | Self::Replica => !self.is_primary() || self == Self::Yielding,
            Self::Suspended => true,
            // A primary in Async mode takes a later epoch without a pause.
            Self::Writing => self.is_idle() || self == Self::Writing,
            Self::Elected(_) => self.is_idle(),
            Self::Leading(term) => self == Self::Elected(term),
            Self::Committing(term) => self == Self::Leading(term),
            Self::Yielding => self.may_serve(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::Epoch;

    const TERM: Term = Term {
        epoch: Epoch(2),
        round: 0,
    };
    const LATER: Term = Term {
        epoch: Epoch(2),
        round: 1,
    };

    fn states_before(next: Role) -> Vec<Role> {
        let mut states = vec![
            Role::Waiting,
            Role::Replica,
            Role::Suspended,
            Role::Writing,
            Role::Yielding,
        ];
        for term in [TERM, LATER] {
            states.extend([
                Role::Elected(term),
                Role::Leading(term),
                Role::Committing(term),
            ]);
        }
        states.retain(|state| state.may_become(next));
        states
    }

    #[test]
    fn a_leader_writes_only_in_the_term_of_its_election() {
        assert_eq!(states_before(Role::Leading(TERM)), [Role::Elected(TERM)]);
    }

    #[test]
    fn writing_and_leading_end_before_another_role_or_term_begins() {
        for next in [Role::Waiting, Role::Replica, Role::Elected(LATER)] {
            for before in states_before(next) {
                assert!(!before.is_writable(), "{before:?} to {next:?}");
                assert_eq!(before.term(), None, "{before:?} to {next:?}");
            }
        }
    }
}
