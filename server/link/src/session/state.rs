//! The state of a link, which is the most severe state of any of its databases.

use crate::message::{RefuseCode, Verdict};
use tandem_proto::status::LinkState;

/// Returns the state of a database after this decision.
pub fn state_of(verdict: &Verdict) -> LinkState {
    match verdict {
        Verdict::Partial => LinkState::Streaming,
        Verdict::Full(_) => LinkState::FullResync,
        Verdict::Refused(refusal) if refusal.code == RefuseCode::LostPlace => LinkState::LostPlace,
        Verdict::Refused(_) => LinkState::Refused,
    }
}

/// Returns the priority of a state. The state with the highest priority is shown.
pub(crate) fn state_weight(state: LinkState) -> u8 {
    match state {
        LinkState::Streaming => 0,
        LinkState::Connecting => 1,
        LinkState::FullResync => 2,
        LinkState::LostPlace => 3,
        LinkState::Refused => 4,
    }
}
