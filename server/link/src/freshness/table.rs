//! What an instance knows of each other group: up to when it holds its writes, and until when it was sent any.

use super::report::{ENTRIES_MAX, Report, Scope, Sent};
use crate::clock::Now;
use std::collections::BTreeMap;
use std::sync::Arc;
use tandem_merge::Origin;
use tandem_proto::{ServerId, StoredDatabase};

/// Marks a group as one that receives writes, until it is dropped.
#[derive(Debug)]
pub struct Sending {
    _token: Arc<()>,
}

/// The members of a database, while some of them are absent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Absence {
    /// The others.
    pub present: Vec<ServerId>,
    /// Unix milliseconds after which no write was sent to a group that is not present.
    pub cut_off_ms: u64,
}

/// The knowledge of one process. No entry ever moves back in time.
#[derive(Debug, Default)]
pub struct Table {
    /// Uptime up to which all writes of a group are held.
    held_ms: BTreeMap<(Scope, ServerId), u64>,
    sent: Sent,
    /// The groups that were receiving at the last review, or have begun since.
    receiving: BTreeMap<ServerId, Arc<()>>,
    /// The local origin at the last review.
    own: Option<Origin>,
}

impl Table {
    /// Notes that a group is about to be sent writes.
    pub fn begin_sending(&mut self, group: ServerId) -> Sending {
        let token = self.receiving.entry(group).or_default();
        Sending {
            _token: Arc::clone(token),
        }
    }

    /// Notes that writes may have been sent to any group until now, by an instance that does not report.
    fn note_unreported(&mut self, now: Now) {
        self.sent.to_any_ms = self.sent.to_any_ms.max(now.wall_ms);
    }

    /// Notes that all writes of a group up to this uptime are held.
    pub fn note_held(&mut self, scope: Scope, group: ServerId, at_ms: u64) {
        raise(&mut self.held_ms, (scope, group), at_ms);
    }

    /// Adds a report from a link with this scope. The records before it must have been applied.
    pub fn merge(&mut self, link: Scope, report: &Report) {
        for ((scope, group), age_ms) in &report.ages_ms {
            let scope = match (link, *scope) {
                (Scope::All, scope) | (scope, Scope::All) => scope,
                // Another cluster speaks only of the database that it shares.
                (Scope::Database(_), Scope::Database(_)) => continue,
            };
            if let Some(at_ms) = report.asked_ms.checked_sub(*age_ms) {
                self.note_held(scope, *group, at_ms);
            }
        }
        self.sent.to_any_ms = self.sent.to_any_ms.max(report.sent.to_any_ms);
        for (group, at_ms) in &report.sent.to_group_ms {
            raise(&mut self.sent.to_group_ms, *group, *at_ms);
        }
    }

    /// Returns the age of the latest moment up to which the writes of a group are held.
    pub fn age_ms(&self, scope: Scope, group: ServerId, now: Now) -> Option<u64> {
        let held_ms = |scope| self.held_ms.get(&(scope, group)).copied();
        let at_ms = held_ms(Scope::All).max(held_ms(scope))?;
        Some(now.since(at_ms))
    }

    /// Returns the report for a link with this scope. `own` is the origin under which this instance writes.
    pub fn report(&mut self, link: Scope, own: Option<Origin>, now: Now) -> Report {
        self.review(own, now);
        let mut report = Report {
            sent: self.sent.clone(),
            ..Report::default()
        };
        for ((scope, group), at_ms) in &self.held_ms {
            let scope = match link {
                Scope::All => *scope,
                _ if scope.includes(link) => Scope::All,
                Scope::Database(_) => continue,
            };
            let age_ms = report.ages_ms.entry((scope, *group)).or_insert(u64::MAX);
            *age_ms = now.since(*at_ms).min(*age_ms);
        }
        report
    }

    /// Returns which members of a database have reported within `presence_ms`; `None` if all have.
    ///
    /// A write reaches an absent group only through one that was sent it. If that one is present, it has reported what it
    /// has passed on. If not, it counts for the cut-off itself, even if it is a hub and no member.
    pub fn absence(
        &mut self,
        (database, members): (StoredDatabase, &[ServerId]),
        own: Origin,
        presence_ms: u64,
        now: Now,
    ) -> Option<Absence> {
        self.review(Some(own), now);
        let is_present = |group: ServerId| {
            let age_ms = self.age_ms(Scope::Database(database), group, now);
            age_ms.is_some_and(|it| it <= presence_ms)
        };
        let mut present = members.to_vec();
        present.retain(|it| is_present(*it));
        let receivers = self.sent.to_group_ms.iter();
        let absent = receivers.filter(|(group, _)| !is_present(**group));
        let cut_off_ms = absent.fold(self.sent.to_any_ms, |all, (_, at_ms)| all.max(*at_ms));
        (present.len() < members.len()).then_some(Absence {
            present,
            cut_off_ms,
        })
    }

    /// Brings the entries about this instance up to date.
    fn review(&mut self, own: Option<Origin>, now: Now) {
        // What an earlier primary of the group has sent is unknown.
        if own.is_none() || own != self.own {
            self.note_unreported(now);
        }
        self.own = own;
        if let Some(own) = own {
            self.note_held(Scope::All, own.server_id, now.uptime_ms);
        }
        for group in self.receiving.keys() {
            raise(&mut self.sent.to_group_ms, *group, now.wall_ms);
        }
        self.receiving.retain(|_, it| Arc::strong_count(it) > 1);
    }
}

fn raise<K: Ord>(times: &mut BTreeMap<K, u64>, key: K, at_ms: u64) {
    if times.len() < ENTRIES_MAX || times.contains_key(&key) {
        let known = times.entry(key).or_default();
        *known = at_ms.max(*known);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::Epoch;

    const A: ServerId = ServerId(1);
    const B: ServerId = ServerId(2);
    const HUB: ServerId = ServerId(9);

    fn at(ms: u64) -> Now {
        Now {
            uptime_ms: ms,
            wall_ms: ms,
        }
    }

    fn origin(server_id: ServerId) -> Origin {
        Origin {
            server_id,
            epoch: Epoch(1),
            incarnation: 1,
        }
    }

    /// Lets a receiver ask the primary of a group at this time.
    fn ask(receiver: &mut Table, (group, source): (ServerId, &mut Table), link: Scope, ms: u64) {
        let report = source.report(link, Some(origin(group)), at(ms));
        let report = Report {
            asked_ms: ms,
            ..report
        };
        receiver.merge(link, &report);
    }

    #[test]
    fn a_hub_passes_on_the_age_of_a_member_and_does_not_renew_it() {
        let [mut a, mut hub, mut b] = std::array::from_fn(|_| Table::default());
        ask(&mut hub, (B, &mut b), Scope::All, 1_000);
        ask(&mut a, (HUB, &mut hub), Scope::All, 9_000);
        assert_eq!(a.age_ms(Scope::All, HUB, at(10_000)), Some(1_000));
        assert_eq!(
            a.age_ms(Scope::Database(StoredDatabase(3)), B, at(10_000)),
            Some(9_000)
        );
    }

    #[test]
    fn a_link_between_clusters_speaks_only_of_its_database() {
        let [mut a, mut b] = std::array::from_fn(|_| Table::default());
        b.note_held(Scope::Database(StoredDatabase(4)), HUB, 900);
        ask(
            &mut a,
            (B, &mut b),
            Scope::Database(StoredDatabase(3)),
            1_000,
        );
        let ages = |group| {
            [3, 4].map(|it| a.age_ms(Scope::Database(StoredDatabase(it)), group, at(1_000)))
        };
        assert_eq!((ages(B), ages(HUB)), ([Some(0), None], [None, None]));
    }

    #[test]
    fn the_cut_off_is_the_last_moment_at_which_anything_was_sent_towards_an_absent_member() {
        let [mut a, mut hub] = std::array::from_fn(|_| Table::default());
        let _to_hub = a.begin_sending(HUB);
        let to_b = hub.begin_sending(B);
        let cut_off_ms = |a: &mut Table, ms| {
            let absence = a
                .absence((StoredDatabase(0), &[A, B]), origin(A), 5_000, at(ms))
                .unwrap();
            assert_eq!(absence.present, [A]);
            absence.cut_off_ms
        };
        assert_eq!(cut_off_ms(&mut a, 1_000), 1_000);
        ask(&mut a, (HUB, &mut hub), Scope::All, 20_000);
        assert_eq!(cut_off_ms(&mut a, 21_000), 20_000, "it still receives");

        drop(to_b);
        ask(&mut a, (HUB, &mut hub), Scope::All, 30_000);
        ask(&mut a, (HUB, &mut hub), Scope::All, 90_000);
        assert_eq!(cut_off_ms(&mut a, 91_000), 30_000);
        assert_eq!(cut_off_ms(&mut a, 99_000), 99_000, "the hub is silent");
    }

    #[test]
    fn a_new_primary_does_not_know_what_its_predecessor_has_sent() {
        let mut a = Table::default();
        a.report(Scope::All, None, at(1_000));
        let absence = a.absence((StoredDatabase(0), &[A, B]), origin(A), 5_000, at(8_000));
        assert_eq!(absence.unwrap().cut_off_ms, 8_000);
    }
}
