//! The part of the status that describes quorum mode, and the rules for promotions that servers and the planner share.

mod ballot;
mod charter;
mod mandate;
mod report;
mod voters;

pub use ballot::Ballot;
pub use charter::{
    Charter, CharterStamp, ELECTORS_MAX, ELECTORS_MIN, ElectionMode, ElectionTiming, Preferences,
};
pub use mandate::{Authority, Mandate};
pub use report::{ELECTIONS_MAX, Election, ElectionCause, LeaderStatus, QuorumStatus};
pub use voters::{Seats, Term, VACANT, Voters, are_same_seats, is_majority, majority_of};
