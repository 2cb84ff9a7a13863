//! Removes remotes that are no longer declared. A member first hands over the writes that it has.

use std::collections::BTreeMap;

use tandem_proto::StoredDatabase;
use tandem_proto::status::duplication::{Direction, DuplicationStatus, Phase};

use super::gateway::RemoteView;
use super::step::Command;
use super::wanted::Wanted;
use crate::fleet::Fleet;

/// Time in which an object can be created again, as by `kubectl replace --force`, and in which a
/// member reports its latest writes.
const GRACE_MS: u64 = 2000;
/// Time after which a disconnected member is not waited for.
const UNREACHABLE_MS: u64 = 7000;

/// Progress of one removal. It starts again with each gateway, because it refers to its counters.
#[derive(Debug)]
pub(super) struct Removal {
    began_ms: u64,
    connected_ms: u64,
    disconnected_ms: u64,
    /// By database, the number of received records at which the handover is complete. The member may keep writing, so
    /// the lag need not ever reach zero.
    goals: BTreeMap<StoredDatabase, u64>,
}

/// Whether a remote is defined like an external member. Its declaration is gone by now.
pub(super) fn was_member(fleet: &Fleet, found: &RemoteView<'_>) -> bool {
    let is_both = |one: &&DuplicationStatus| one.terms.direction == Direction::Both;
    fleet.hub().is_some()
        && found
            .remote
            .is_some_and(|remote| remote.addresses.is_empty())
        && found.duplications.iter().all(is_both)
}

/// Whether a remote is the writer of a database that is exchanged with a remaining one. The servers
/// would keep that database closed after the removal.
pub(super) fn writes_for_others(found: &RemoteView<'_>, remaining: &[Wanted<'_>]) -> bool {
    found.duplications.iter().any(|one| {
        let mut others = remaining.iter().flat_map(|other| &other.terms).flatten();
        one.writer.cluster.as_ref() == Some(&one.terms.remote)
            && others.any(|other| {
                other.database == one.terms.database && other.direction == Direction::Both
            })
    })
}

impl Removal {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            began_ms: now_ms,
            connected_ms: now_ms,
            disconnected_ms: now_ms,
            goals: BTreeMap::new(),
        }
    }

    /// Returns the commands that remove the remote, once it is time.
    pub(super) fn commands(
        &mut self,
        found: &RemoteView<'_>,
        is_member: bool,
        now_ms: u64,
    ) -> Vec<Command> {
        let is_due = if !is_member {
            now_ms >= self.began_ms + GRACE_MS
        } else if found.is_connected() {
            self.connected_ms = now_ms;
            now_ms >= self.disconnected_ms + GRACE_MS && self.has_received(found)
        } else {
            self.disconnected_ms = now_ms;
            self.goals.clear();
            now_ms >= self.connected_ms + UNREACHABLE_MS
        };
        if !is_due {
            return Vec::new();
        }
        let all = found.duplications.iter();
        let all = all.map(|one| Command::Remove(one.terms.database, one.id));
        all.chain([Command::Forget]).collect()
    }

    fn has_received(&mut self, found: &RemoteView<'_>) -> bool {
        let mut is_complete = true;
        for one in &found.duplications {
            let received = one.traffic.received_records;
            let goal = self.goals.entry(one.terms.database);
            let goal = *goal.or_insert(received + one.incoming);
            let has_started = matches!(one.phase, Phase::Copy | Phase::Log);
            is_complete &= !has_started || one.incoming == 0 || received >= goal;
        }
        is_complete
    }
}
