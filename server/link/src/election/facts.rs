//! The state of an instance at one moment, as the input of its elector.

use crate::Rule;
use crate::clock::Now;
use crate::quorum::LEASE_MS;
use crate::role::{Role, RoleHost, RoleMachine};
use crate::session::endpoint::Endpoint;
use crate::session::hearing::{Hearing, LeaderLink};
use crate::session::milestone::Extent;
use std::sync::Arc;
use tandem_proto::status::quorum::{Ballot, Charter, CharterStamp, ElectionTiming, Term};
use tandem_proto::{Epoch, InstanceId, StoredDatabase};
use tandem_store::{Lsn, Store};

/// Longest interval between two steps of an elector.
pub const TICK_MS: u64 = 50;
/// Largest election timeout, so that its multiples cannot overflow.
const TIMEOUT_MS_MAX: u64 = 86_400_000;

/// The rules that concern an elector.
const RULES: [Rule; 7] = [
    Rule::PreVote,
    Rule::Hearing,
    Rule::Fitness,
    Rule::Pause,
    Rule::StandAgain,
    Rule::Restored,
    Rule::Majority,
];

/// The readings that only the process can supply. The elector applies the timeouts.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Vitals {
    /// Whether a log has failed for good.
    pub is_disk_failed: bool,
    /// Time for which a write has waited for its sync.
    pub unsynced_ms: u64,
    /// Time for which the workers have hung.
    pub stalled_ms: u64,
    /// Whether the volume is full or a file is damaged. Such a voter stands last.
    pub is_impaired: bool,
    /// Whether the volume is full, and no operator will react. As the leader, the instance names a successor.
    pub must_yield: bool,
    /// Whether any candidacy runs here, or the instance steps down for that of another one.
    pub is_promoting: bool,
    /// Whether the process is about to end. It does not stand, and as the leader it names a successor.
    pub is_leaving: bool,
    /// Whether the instance must neither stand nor follow. It still votes.
    pub is_held: bool,
    /// Whether the instance must not stand, but may follow.
    pub only_follows: bool,
}

/// The term that an instance leads.
#[derive(Debug, Clone, Default)]
pub(super) struct Office {
    pub(super) term: Term,
    /// Whether it accepts writes.
    pub(super) is_open: bool,
    /// When a majority last voted or made progress, or else when the term began.
    pub(super) majority_ms: u64,
    /// Length of the log that no majority has yet, in all databases.
    pub(super) uncommitted_bytes: u64,
    pub(super) in_sync: Vec<InstanceId>,
    /// The instances that have to confirm its charter.
    pub(super) unaware: Vec<InstanceId>,
}

/// The end of the log of one database.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogEnd {
    pub(super) extent: Extent,
    pub(super) head: Lsn,
    pub(super) durable: Lsn,
}

/// The state of an instance at one moment.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    pub(super) now: Now,
    pub(super) vitals: Vitals,
    /// The ballot that it would cast, without its lease.
    pub(super) ballot: Ballot,
    pub(super) promised: Term,
    pub(super) promised_to: InstanceId,
    /// Highest epoch that it has seen or promised.
    pub(super) epoch: Epoch,
    /// Last epoch that it has led.
    pub(super) led_epoch: Epoch,
    pub(super) office: Option<Office>,
    /// Its link to the leader of the promised term.
    pub(super) link: Option<LeaderLink>,
    pub(super) logs: Vec<LogEnd>,
    /// The databases that are missing from `logs`, because a write holds their lock.
    pub(super) busy: Vec<StoredDatabase>,
    /// Number of records in all databases, when none was last busy.
    pub(super) records: u64,
    pub(super) is_partitioned: bool,
    /// Whether it has started from a copy of its files.
    pub(super) is_copy: bool,
    pub(super) others: Vec<InstanceId>,
    pub(super) hearing: Arc<Hearing>,
    pub(super) omitted: Option<Rule>,
}

impl Facts {
    /// Reads the state of an instance. `others` are the other instances of its group, whether they vote or not.
    pub fn gather(
        role: &RoleMachine,
        host: &impl RoleHost,
        endpoint: &Endpoint,
        mut vitals: Vitals,
        others: Vec<InstanceId>,
        now: Now,
    ) -> Self {
        let quorum = &endpoint.quorum;
        let store = host.data();
        let appointment = host.appointment();
        let role = role.role();
        // Only a command demotes a primary in Async mode.
        vitals.is_held |= role == Role::Writing;
        let office = quorum.leading().map(|term| {
            let leader = quorum.status(now.uptime_ms, 0).leader;
            let uncommitted = store
                .opened()
                .map(|it| it.log.written().bytes_since(it.committed_log()));
            Office {
                term,
                is_open: role == Role::Leading(term),
                majority_ms: quorum.heard_ms().max(quorum.progress_ms()),
                uncommitted_bytes: uncommitted.sum(),
                in_sync: leader.map_or_default(|it| it.in_sync),
                unaware: quorum.unaware(),
            }
        });

        let standing = quorum.standing();
        let promised = standing.promised;
        let has_promised = promised > Term::default();
        let mut facts = Self {
            now,
            vitals,
            ballot: Ballot {
                id: quorum.id().clone(),
                run: endpoint.run(),
                synced: standing.synced,
                is_doubtful: standing.is_doubtful,
                is_complete: has_promised && host.missing_data().is_none(),
                charter: standing.charter.map(Box::new),
                ..Ballot::default()
            },
            promised,
            promised_to: standing.promised_to,
            epoch: appointment.epoch.max(promised.epoch),
            led_epoch: appointment.writer_epoch,
            office,
            link: endpoint.hearing.link().filter(|it| it.term == promised),
            logs: Vec::new(),
            busy: Vec::new(),
            records: 0,
            is_partitioned: store.is_partitioned(),
            is_copy: standing.is_copy,
            others,
            hearing: Arc::clone(&endpoint.hearing),
            omitted: RULES.into_iter().find(|rule| quorum.omits(*rule)),
        };
        if has_promised {
            facts.read_logs(store);
        }
        facts
    }

    /// Waits for no lock: a large write also delays the beacons, and only notices then show that the leader runs.
    fn read_logs(&mut self, store: &Store) {
        for database in store.opened() {
            let Some(commit) = database.try_commit() else {
                self.busy.push(database.number);
                continue;
            };
            if let Some(extent) = Extent::of(database, &commit.history.vv) {
                self.logs.push(LogEnd {
                    extent,
                    head: commit.head(),
                    durable: database.log.durable(),
                });
            }
        }
        let counts = self.logs.iter().map(|it| it.extent.records);
        let records = counts.fold(0, u64::saturating_add);
        self.records = self
            .hearing
            .last_records(self.busy.is_empty().then_some(records));
    }

    pub(super) fn id(&self) -> &InstanceId {
        &self.ballot.id
    }

    pub(super) fn has_promised(&self) -> bool {
        self.promised > Term::default()
    }

    pub(super) fn charter(&self) -> Option<&Charter> {
        self.ballot.charter.as_deref()
    }

    pub(super) fn binding_charter(&self) -> Option<&Charter> {
        self.charter().filter(|it| it.is_binding())
    }

    pub(super) fn stamp(&self) -> CharterStamp {
        CharterStamp::of(self.charter())
    }

    pub(super) fn timing(&self) -> ElectionTiming {
        self.charter().map_or_default(|it| it.timing)
    }

    /// Returns the election timeout. One below the lease would gain nothing, because the winner waits for that.
    pub(super) fn timeout_ms(&self) -> u64 {
        self.timing()
            .election_timeout_ms
            .clamp(LEASE_MS, TIMEOUT_MS_MAX)
    }

    /// Returns the silence after which an instance asks the others. Candidates are also this far apart.
    pub(super) fn suspicion_ms(&self) -> u64 {
        (self.timeout_ms() / 4).clamp(2 * TICK_MS, 10 * TICK_MS)
    }

    pub(super) fn omits(&self, rule: Rule) -> bool {
        self.omitted == Some(rule)
    }
}
