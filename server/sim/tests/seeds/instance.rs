//! One instance: a disk with a real store on it, an identity, and its end of all links.

use crate::book::Book;
use crate::candidacy::Promotion;
use crate::dial::{Dial, Pull};
use crate::electing::Electing;
use crate::failure::Failure;
use crate::front::Front;
use crate::identity::{Identity, server_id};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use tandem_link::election::MemoryFile;
use tandem_link::quorum::{Barrier, Gate, Passage, Quorum, QuorumError, StandingFile, StepDown};
use tandem_link::role::{RoleMachine, StoredRole};
use tandem_link::shards::Shards;
use tandem_link::{Endpoint, Frontier, Host, Now, ReservationTable, Rule};
use tandem_merge::stamp::{ms_of, stamp_of_ms};
use tandem_merge::steady::{Reading, SteadyClock};
use tandem_merge::{Origin, Row, Stamp};
use tandem_proto::status::quorum::QuorumStatus;
use tandem_proto::{InstanceId, ShardId, StoredDatabase};
use tandem_sim::disk::{Crash, SimDisk};
use tandem_sim::random::Random;
use tandem_store::database::{OpenReport, Repair};
use tandem_store::disk::Disk;
use tandem_store::tree::Engine;
use tandem_store::{Database, Options, Store, StoreError};

/// Attempts of a handover in the background.
const PULL_TRIES: u32 = 5;

/// The records held, by database and origin.
pub(crate) type Held = BTreeMap<(StoredDatabase, Origin), Row>;

/// Whether `a` has a record that `b` lacks.
pub(crate) fn holds_more(a: &Held, b: &Held) -> bool {
    a.iter()
        .any(|(origin, row)| row.high > b.get(origin).map_or(0, |held| held.high))
}

/// A way in which an instance stalls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pause {
    /// The process is stopped. Its clocks run, and its kernel receives.
    Process,
    /// The machine is frozen, and its clocks with it.
    Machine,
    /// Writes to the disk block. The process still reports its status.
    Disk,
}

/// Why an instance must not write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The process is not running.
    Down,
    /// A sync has failed.
    Poisoned,
    /// An unfinished full resync has left it with an incomplete state.
    Unfinished,
    /// Its log has lost records.
    Holes,
}

/// Settings that all instances of a world share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) databases: u32,
    pub(crate) segment_bytes: u64,
    pub(crate) large_bytes: usize,
    pub(crate) full_resyncs_max: usize,
    /// Whether `appendfsync` is `always`.
    pub(crate) is_durable: bool,
    /// Number of its shard, if it is in one.
    pub(crate) shard: Option<ShardId>,
    /// A rule that is left out.
    pub(crate) omitted: Option<Rule>,
}

/// A copy of a volume.
struct Snapshot {
    identity: Identity,
    disk: SimDisk,
    engine: Engine,
    saved_reservations: Vec<u8>,
}

#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Instance {
    pub(crate) name: InstanceId,
    pub(crate) group: usize,
    pub(crate) identity: Identity,
    pub(crate) disk: SimDisk,
    engine: Engine,
    layout: Layout,
    /// The running process's databases.
    pub(crate) store: Option<Arc<Store>>,
    /// The running process's end of all its links.
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) shards: Shards,
    pub(crate) front: Front,
    pub(crate) role: RoleMachine,
    /// Injects the bug of `Sabotage::SameOrigin`.
    pub(crate) reuses_origin: bool,
    /// The reservations on disk.
    pub(crate) saved_reservations: Vec<u8>,
    /// How far the wall clock is ahead of the true time.
    pub(crate) skew_ms: i64,
    /// The clock of the current or last process. A power loss clears it.
    clock: Option<SteadyClock>,
    /// Its links to a primary or to peers, by source.
    pub(crate) dials: BTreeMap<usize, Dial>,
    /// Its handovers, by source.
    pub(crate) pulls: BTreeMap<usize, Pull>,
    /// Replicas that were found to be ahead. Their handover begins when no other from them is in progress.
    pub(crate) ahead: BTreeSet<usize>,
    /// Instance id and run of the sources whose handovers have completed.
    pub(crate) collected: BTreeSet<(InstanceId, u64)>,
    /// Its running promotion in quorum mode.
    pub(crate) candidacy: Option<Promotion>,
    /// Its step-downs, by the time at which they began.
    pub(crate) step_downs: BTreeMap<u64, StepDown>,
    /// Time until which it is known to step down for a seal.
    pub(crate) sealing_until_ms: u64,
    /// Set while it runs a release with elections.
    pub(crate) electing: Option<Electing>,
    pub(crate) book: Book,
    /// When the process got SIGTERM.
    pub(crate) terminated_ms: Option<u64>,
    snapshot: Option<Snapshot>,
    /// Whether its volume has gone back to a snapshot.
    pub(crate) is_restored: bool,
    /// Time of its next attempt to resume as a leader.
    pub(crate) resumes_ms: u64,
    /// Number of times that its machine has lost power.
    boots: u32,
    /// Uptime at which its machine was last frozen.
    pub(crate) thawed_ms: u64,
    /// How it stalls, and until when.
    pub(crate) pause: Option<(Pause, u64)>,
    /// Time that its uptime has lost while the machine was frozen.
    pub(crate) frozen_ms: u64,
    /// Uptime at the start of the process.
    pub(crate) started_ms: u64,
    /// Uptime when the logs were last synced.
    pub(crate) synced_ms: u64,
    /// Time at which the next round of syncs ends.
    pub(crate) next_sync_ms: u64,
    /// Whether a round ends in this step.
    pub(crate) may_sync: bool,
    /// Whether bytes of its log were flipped.
    pub(crate) is_damaged: bool,
    /// Whether the running process has not noticed the damage, so that a restart will find a hole.
    pub(crate) has_hidden_damage: bool,
    /// When it starts again, if it is down.
    pub(crate) starts_ms: u64,
    /// The highest positions that receivers ever reported. Only `Sabotage::ViewOutlivesRun` uses them.
    pub(crate) believed: BTreeMap<(InstanceId, StoredDatabase), Frontier>,
}

const ROOT: &str = "data";
/// Exists with a 1 in it while a full resync is unfinished.
const UNFINISHED: &str = "data/unfinished";
/// The default of `quorum-timeout`.
pub(crate) const QUORUM_TIMEOUT_MS: u64 = 3_000;

impl Instance {
    pub(crate) fn new(name: InstanceId, group: usize, layout: Layout, skew_ms: i64) -> Self {
        Self {
            front: Front::new(&name, None, 0),
            role: RoleMachine::new(name.clone(), StoredRole::Waiting, Arc::default()),
            name,
            group,
            identity: Identity::new(server_id(layout.shard, group)),
            disk: SimDisk::default(),
            engine: Engine::memory(),
            layout,
            store: None,
            endpoint: Arc::new(Endpoint::new(0, ReservationTable::default(), 1)),
            reuses_origin: false,
            saved_reservations: Vec::new(),
            skew_ms,
            clock: None,
            dials: BTreeMap::new(),
            pulls: BTreeMap::new(),
            ahead: BTreeSet::new(),
            collected: BTreeSet::new(),
            shards: Shards::default(),
            step_downs: BTreeMap::new(),
            candidacy: None,
            sealing_until_ms: 0,
            electing: None,
            book: Book::default(),
            terminated_ms: None,
            snapshot: None,
            is_restored: false,
            resumes_ms: 0,
            boots: 0,
            thawed_ms: 0,
            pause: None,
            frozen_ms: 0,
            started_ms: 0,
            synced_ms: 0,
            next_sync_ms: 0,
            may_sync: true,
            is_damaged: false,
            has_hidden_damage: false,
            starts_ms: 0,
            believed: BTreeMap::new(),
        }
    }

    /// The machine's clocks at a time of the world.
    fn reading(&self, now_ms: u64) -> Reading {
        let now = self.clocks(now_ms);
        Reading {
            uptime_us: now.uptime_ms as i64 * 1000,
            wall_us: now.wall_ms as i64 * 1000,
        }
    }

    /// Returns the machine's clocks in the form that links use.
    pub(crate) fn clocks(&self, now_ms: u64) -> Now {
        Now {
            uptime_ms: now_ms - self.frozen_ms,
            wall_ms: now_ms.saturating_add_signed(self.skew_ms),
        }
    }

    /// Converts simulated time to the clock of this process.
    pub(crate) fn now(&self, now_ms: u64) -> Stamp {
        let offset_us = self.clock.map_or(0, |clock| clock.offset_us());
        stamp_of_ms(
            self.clocks(now_ms)
                .uptime_ms
                .saturating_add_signed(offset_us / 1000),
        )
    }

    /// Brings the process's clock nearer to the wall clock.
    pub(crate) fn steer_clock(&mut self, now_ms: u64) {
        let reading = self.reading(now_ms);
        if let Some(clock) = &mut self.clock {
            clock.slew(reading);
        }
    }

    /// Starts the process and recovers its databases, without taking a role.
    pub(crate) fn start(
        &mut self,
        now_ms: u64,
        random: &mut Random,
    ) -> Result<Vec<OpenReport>, Failure> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let options = Options {
            segment_bytes: self.layout.segment_bytes,
            large_bytes: self.layout.large_bytes,
            checkpoint_log_bytes: u64::MAX,
            // A volume is replaced only if all that it holds is safe elsewhere.
            repair: if self.has_hidden_damage {
                Repair::Fill
            } else {
                Repair::Refuse
            },
            ..Options::default()
        };
        let (count, engine) = (self.layout.databases, self.engine.clone());
        let mut reports = Vec::new();
        let opened = Store::open(
            Path::new(ROOT),
            count,
            disk,
            engine,
            options,
            |_, report| {
                reports.push(report);
            },
        );
        let failed = |class, error: &dyn std::error::Error| {
            Failure::new(class, format!("{}: {error}", self.name))
        };
        let store = opened.map_err(|error| failed("recovery", &error))?;
        let file = StandingFile::new(Arc::new(self.disk.clone()), Path::new(ROOT));
        let boot_id = self.boots.to_string();
        let uptime_ms = self.clocks(now_ms).uptime_ms;
        let quorum = Quorum::open(file, &store, self.name.clone(), boot_id, uptime_ms);
        let quorum = quorum.map_err(|error| failed("recovery", &error))?;
        let quorum = quorum.without(self.layout.omitted);
        let applied = quorum.set_durable(self.layout.is_durable);
        applied.map_err(|error| failed("recovery", &error))?;
        let own = self.identity.server_id();
        let latest = |database: &Arc<Database>| {
            let commit = database.commit();
            commit.history.latest_stamp(|group| group == own)
        };
        let latest = store.opened().map(latest).max().unwrap_or(0);
        let former = self.clock.map(|clock| clock.offset_us());
        let clock = SteadyClock::begin(self.reading(now_ms), former, ms_of(latest));
        self.clock = Some(clock);
        let reservations = if self.saved_reservations.is_empty() {
            ReservationTable::default()
        } else {
            let (saved, now) = (&self.saved_reservations, self.clocks(now_ms));
            let loaded = ReservationTable::load(saved, &store, &self.name, now);
            loaded.map_err(|error| failed("reservations", &error))?
        };
        let permits = self.layout.full_resyncs_max;
        let run = random.bits();
        self.endpoint =
            Arc::new(Endpoint::new(run, reservations, permits).with_quorum(quorum.into()));
        self.store = Some(Arc::new(store));
        self.boot_as(self.identity.role());
        let partitions = self.layout.shard.map_or(0, |_| count);
        self.shards = Shards::new(partitions, None).without(self.layout.omitted);
        self.refresh()?;
        self.has_hidden_damage = false;
        self.started_ms = self.clocks(now_ms).uptime_ms;
        self.synced_ms = self.started_ms;
        self.front = Front::new(&self.name, self.identity.route.clone(), self.started_ms);
        self.book = Book::resume(self.identity.neighbours.clone(), run);
        Ok(reports)
    }

    /// Forgets all of the role that is not stored, and begins with this one.
    pub(crate) fn boot_as(&mut self, stored: StoredRole) {
        self.identity.appointment.get_mut().role = stored;
        let quorum = Arc::clone(&self.endpoint.quorum);
        self.role = RoleMachine::new(self.name.clone(), stored, quorum);
    }

    /// Ends the process, and the machine with it if power is lost.
    pub(crate) fn stop(&mut self, how: Crash, random: &mut Random) {
        self.endpoint.paused.close();
        self.endpoint.merges.cancel_all();
        self.store = None;
        self.pause = None;
        self.dials.clear();
        self.pulls.clear();
        self.ahead.clear();
        self.step_downs.clear();
        self.candidacy = None;
        self.electing = None;
        self.terminated_ms = None;
        self.role.shut_down();
        self.boot_as(self.identity.role());
        if how != Crash::Process {
            self.boots += 1;
            self.clock = None;
        }
        self.disk.crash(how, &mut |count| random.below(count));
    }

    /// Replaces the volume with an empty one.
    pub(crate) fn replace_volume(&mut self) {
        let name = format!("{}-", self.name);
        *self = Self::new(name.into(), self.group, self.layout, self.skew_ms);
    }

    pub(crate) fn take_snapshot(&mut self) {
        self.snapshot = Some(Snapshot {
            identity: self.identity.clone(),
            disk: self.disk.copy(),
            engine: self.engine.copy().expect("its trees are in memory"),
            saved_reservations: self.saved_reservations.clone(),
        });
    }

    /// Replaces the volume with its snapshot, while the process is down.
    pub(crate) fn restore_snapshot(&mut self) {
        let snapshot = self.snapshot.take().expect("a snapshot was taken");
        self.identity = snapshot.identity;
        self.disk = snapshot.disk;
        self.engine = snapshot.engine;
        self.saved_reservations = snapshot.saved_reservations;
        self.is_restored = true;
    }

    pub(crate) fn is_full(&self) -> bool {
        self.databases().any(|one| one.log.is_full())
    }

    /// The databases that are open; none while it is down.
    pub(crate) fn databases(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.store.iter().flat_map(|store| store.opened())
    }

    /// Returns the reason why the instance must not write, if any.
    pub(crate) fn obstacle(&self) -> Option<Obstacle> {
        let Some(running) = self.running() else {
            return Some(Obstacle::Down);
        };
        let mut all = self.databases().chain(running.store.leftovers());
        if all.any(|one| one.log.is_poisoned()) {
            Some(Obstacle::Poisoned)
        } else if running.has_unfinished_resync() {
            Some(Obstacle::Unfinished)
        } else if self.databases().any(|one| one.has_holes()) {
            Some(Obstacle::Holes)
        } else {
            None
        }
    }

    /// Whether the process runs no code at all.
    pub(crate) fn is_halted(&self) -> bool {
        matches!(self.pause, Some((Pause::Process | Pause::Machine, _)))
    }

    /// Applies the stored map and marks of a shard.
    pub(crate) fn refresh(&self) -> Result<(), StoreError> {
        // The map does not expire, so the time does not matter.
        self.shards
            .refresh(self.store(), self.quorum(), self.identity.server_id(), 0)
    }

    pub(crate) fn quorum(&self) -> &Quorum {
        &self.endpoint.quorum
    }

    pub(crate) fn quorum_status(&self, now_ms: u64) -> QuorumStatus {
        let uptime_ms = self.clocks(now_ms).uptime_ms;
        let mut status = self.quorum().status(uptime_ms, QUORUM_TIMEOUT_MS);
        if let Some(electing) = &self.electing {
            electing.elector.report().describe(&mut status);
        }
        status
    }

    /// Lets a leader take its next step towards the preferences.
    pub(crate) fn steer(&self, now_ms: u64) -> Result<(), QuorumError> {
        let uptime_ms = self.clocks(now_ms).uptime_ms;
        self.quorum().steer(self.store(), uptime_ms).map(drop)
    }

    pub(crate) fn memory_file(&self) -> MemoryFile {
        MemoryFile::new(Arc::new(self.disk.clone()), Path::new(ROOT))
    }

    /// Returns the store of an instance that runs.
    pub(crate) fn store(&self) -> &Store {
        self.store.as_deref().expect("the process runs")
    }

    /// Whether it has promised a term.
    pub(crate) fn is_voter(&self) -> bool {
        self.quorum().has_promised()
    }

    /// Whether it cannot vouch for the writes that it has acknowledged.
    pub(crate) fn is_impaired(&self) -> bool {
        let has_lost_cache = self.clock.is_none() && !self.layout.is_durable;
        let is_unfinished = self.disk.bytes(Path::new(UNFINISHED)) == Some(vec![1]);
        has_lost_cache || is_unfinished || self.quorum().status(0, 0).is_doubtful
    }

    /// Returns whether new commands run.
    pub(crate) fn gate(&self, now_ms: u64) -> Gate {
        self.role
            .gate(self.clocks(now_ms).uptime_ms, QUORUM_TIMEOUT_MS)
    }

    pub(crate) fn passage(&self, barrier: &Barrier) -> Passage {
        barrier.passage(self.quorum(), self.store())
    }

    /// Returns the origin under which the instance currently writes.
    pub(crate) fn own(&self) -> Option<Origin> {
        if self.role.is_writable() {
            self.identity.latest_life()
        } else {
            None
        }
    }

    /// Whether an instance id is that of its volume, or of one that this has replaced.
    pub(crate) fn has_had(&self, instance_id: &InstanceId) -> bool {
        self.name.starts_with(instance_id.as_str())
    }

    /// Whether it refuses another instance for data from before the removal of its group.
    pub(crate) fn refuses(&self, other: &Self) -> bool {
        other.databases().any(|database| {
            let history = database.commit().history.clone();
            let held = [(database.number, &history.origins, &history.vv)];
            let reservations = &self.endpoint.reservations;
            let checked = reservations.check_removed(other.identity.server_id(), held);
            checked.is_err()
        })
    }

    /// Returns the records held, with origins in full.
    pub(crate) fn held(&self) -> Held {
        let mut held = Held::new();
        for database in self.databases() {
            let commit = database.commit();
            let history = &commit.history;
            for (index, row) in history.vv.rows().filter(|(_, row)| row.high > 0) {
                if let Some(origin) = history.origins.origin(index) {
                    held.insert((database.number, origin), row.clone());
                }
            }
        }
        held
    }

    /// Begins the handovers from replicas that are ahead. One that is in progress may end before their records.
    pub(crate) fn begin_handovers(&mut self) {
        self.ahead.retain(|replica| {
            let is_busy = self.pulls.contains_key(replica);
            let pull = Pull::InBackground { tries: PULL_TRIES };
            self.pulls.entry(*replica).or_insert(pull);
            is_busy
        });
    }

    /// The instance as the host of its links, while it runs.
    pub(crate) fn running(&self) -> Option<Running<'_>> {
        let store = self.store.as_deref()?;
        Some(Running {
            instance: self,
            store,
        })
    }
}

/// An instance that runs.
#[derive(Clone, Copy)]
pub(crate) struct Running<'i> {
    instance: &'i Instance,
    pub(crate) store: &'i Store,
}

impl Host for Running<'_> {
    fn store(&self) -> &Store {
        self.store
    }

    fn has_unfinished_resync(&self) -> bool {
        self.instance.disk.bytes(Path::new(UNFINISHED)) == Some(vec![1])
    }

    fn set_unfinished_resync(&self, is_unfinished: bool) -> io::Result<()> {
        let path = Path::new(UNFINISHED);
        self.instance.disk.replace(path, &[u8::from(is_unfinished)])
    }

    fn stop_writing(&self) -> io::Result<()> {
        self.instance.role.reassign(self.instance, |_, ()| {})
    }

    /// `World::supervise` makes it a writer again.
    fn adopt_source(&self) -> Result<(), String> {
        Ok(())
    }
}
