//! Decides from the ballots which voters a candidate needs, and whether it has won.

use std::collections::BTreeSet;

use super::ballot::Ballot;
use super::charter::{Charter, ElectionMode};
use super::voters::{Voters, majority_of, taken};
use crate::ids::InstanceId;

/// The grounds on which an instance stands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Authority {
    /// A command has named it, or it resumes its own epoch. A binding charter replaces the voters that were named.
    #[default]
    Appointment,
    /// It stands by itself, which the latest charter must allow.
    Election,
    /// A command has named it, and the promises of a majority suffice even if those voters may have lost acknowledged
    /// writes.
    Waiver,
    /// A command has named it, and overrides any charter. Acknowledged writes may be lost.
    Force,
}

/// The conditions under which a candidate wins, and then leads.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Mandate {
    /// The grounds on which it stands.
    pub authority: Authority,
    /// The voters of a binding charter, or else those that were named.
    pub voters: Voters,
    /// The charter that the winner stamps with its term.
    pub charter: Option<Box<Charter>>,
}

impl From<Voters> for Mandate {
    fn from(voters: Voters) -> Self {
        Self {
            authority: Authority::Appointment,
            voters,
            charter: None,
        }
    }
}

impl Mandate {
    /// Derives the mandate from the latest charter in the ballots, which include the candidate's own.
    ///
    /// An earlier release drops the charter, and changes the voters without it. So if an instance without a charter has
    /// followed a later primary, the charter may be outdated, and an appointment needs the named voters too.
    pub fn new(authority: Authority, named: &Voters, ballots: &[Ballot]) -> Self {
        let charters = ballots.iter().filter_map(|it| it.charter.as_ref());
        let mut charter = charters.max_by_key(|it| it.stamp).cloned();
        if let Some(charter) = &mut charter {
            let term = charter.stamp.term;
            let casts_doubt = |it: &Ballot| it.charter.is_none() && it.synced > term;
            match authority {
                Authority::Force => {
                    charter.is_transitional = false;
                    charter.mode = ElectionMode::Appointed;
                }
                Authority::Appointment | Authority::Waiver if ballots.iter().any(casts_doubt) => {
                    charter.is_transitional = charter.is_in_force();
                    charter.mode = ElectionMode::Appointed;
                }
                Authority::Appointment | Authority::Election | Authority::Waiver => {}
            }
        }
        let binding = charter.as_ref().filter(|it| it.is_binding());
        Self {
            authority,
            voters: binding.map_or(named, |it| &it.voters).clone(),
            charter,
        }
    }

    /// Whether the mode of the group lets this instance stand.
    pub fn admits(&self, candidate: &InstanceId) -> bool {
        self.authority != Authority::Election
            || self.charter.as_ref().is_some_and(|it| match it.mode {
                ElectionMode::Appointed => false,
                ElectionMode::Paused => it.leader == *candidate,
                ElectionMode::Automatic => true,
            })
    }

    /// Whether the candidate with the ballot `own` has won. `ballots` include that one.
    ///
    /// An instance stores a charter before it gets a seat in a binding one. If it has none, it has run an earlier release
    /// since, and cannot tell whether the group still elects. It then counts only for a command.
    pub fn is_granted(&self, own: &Ballot, ballots: &[Ballot]) -> bool {
        let may_vote = |it: &&Ballot| self.authority != Authority::Election || it.charter.is_some();
        let valid = || ballots.iter().filter(may_vote);
        let promised: BTreeSet<&InstanceId> = valid().map(|it| &it.id).collect();
        if self.authority == Authority::Waiver {
            let in_force = self.charter.iter().filter(|it| it.is_in_force());
            let mut sets = in_force.map(|it| &it.voters).chain([&self.voters]);
            return sets.all(|it| it.has_majorities(|id| promised.contains(id)));
        }
        let counted = valid().filter_map(|it| it.clone().counted_for(own.synced));
        let counted: Vec<Ballot> = counted.collect();
        if !self.admits(&own.id) || !self.voters.are_covered_by(&counted) {
            return false;
        }
        if let Some(charter) = self.charter.as_ref().filter(|it| it.is_in_force()) {
            return charter.voters.has_majorities(|id| promised.contains(id))
                && charter.voters.are_covered_by(&counted);
        }
        // Each half of an even group covers it, so one more promise breaks the tie. That may come from the instance that
        // has replaced a lost voter. With two voters, only the claim can break it.
        let seats = taken(&self.voters.current).count();
        seats <= 2 || promised.len() >= majority_of(seats) || self.authority == Authority::Force
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Authority::{Appointment, Election, Force, Waiver};
    use ElectionMode::{Appointed, Automatic, Paused};

    fn voters(ids: &str) -> Voters {
        Voters {
            current: ids.chars().map(|id| id.to_string().into()).collect(),
            ..Voters::default()
        }
    }

    /// Capital voters lack the charter, which `a` has issued for `abcd`.
    fn ballots(mode: ElectionMode, ids: &str) -> Vec<Ballot> {
        let charter = Box::new(Charter {
            leader: "a".into(),
            voters: voters("abcd"),
            mode,
            ..Charter::default()
        });
        let ballot = |id: char| Ballot {
            id: id.to_lowercase().to_string().into(),
            is_complete: true,
            charter: id.is_lowercase().then(|| charter.clone()),
            ..Ballot::default()
        };
        ids.chars().map(ballot).collect()
    }

    #[test]
    fn the_charter_and_the_authority_decide_which_ballots_suffice() {
        for (authority, mode, named, ids, wins) in [
            (Appointment, Appointed, "ab", "B", true),
            (Appointment, Appointed, "abcd", "AB", false),
            (Appointment, Appointed, "abcd", "ABX", true),
            (Appointment, Automatic, "abx", "Abx", false),
            (Appointment, Paused, "xyz", "bCD", true),
            (Election, Automatic, "abcd", "bcd", true),
            (Election, Automatic, "abcd", "bcx", false),
            (Election, Automatic, "abcd", "bcD", false),
            (Election, Paused, "abcd", "abc", true),
            (Election, Paused, "abcd", "bcd", false),
            (Election, Appointed, "abcd", "abcd", false),
            (Force, Automatic, "axy", "aX", true),
            (Force, Automatic, "axy", "a", false),
        ] {
            let ballots = ballots(mode, ids);
            let mandate = Mandate::new(authority, &voters(named), &ballots);
            let is_granted = mandate.is_granted(&ballots[0], &ballots);
            assert_eq!(is_granted, wins, "{authority:?} {mode} {named} {ids}");
        }
    }

    #[test]
    fn a_waiver_accepts_doubtful_voters_but_no_minority() {
        for (authority, ids, wins) in [
            (Appointment, "abc", false),
            (Waiver, "abc", true),
            (Waiver, "abx", false),
        ] {
            let mut ballots = ballots(Automatic, ids);
            for ballot in &mut ballots {
                ballot.is_doubtful = true;
            }
            let mandate = Mandate::new(authority, &voters("abx"), &ballots);
            let is_granted = mandate.is_granted(&ballots[0], &ballots);
            assert_eq!(is_granted, wins, "{authority:?} {ids}");
        }
    }

    #[test]
    fn a_charter_from_before_a_rollback_does_not_replace_the_named_voters() {
        let mut ballots = ballots(Automatic, "Abc");
        ballots[0].synced.round = 1;
        let mandate = Mandate::new(Appointment, &voters("axy"), &ballots);
        assert_eq!(mandate.voters, voters("axy"));
        assert!(!mandate.is_granted(&ballots[0], &ballots));
    }
}
