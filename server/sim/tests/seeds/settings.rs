//! Random settings of a run: the number of instances, their topology, and the rates of faults.

use tandem_link::reservations::Bounds;
use tandem_link::source::BatchSizes;
use tandem_proto::ShardId;
use tandem_sim::random::Random;

use crate::run::{FIRST_ELECTING, FIRST_SHARDED};
use crate::scenarios::script_of;
use crate::script::draw_groups;

/// Topology of the links between writers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Mesh,
    Line,
    Star,
}

impl Shape {
    pub(crate) fn has(self, a: usize, b: usize) -> bool {
        match self {
            Self::Mesh => a != b,
            Self::Line => a.abs_diff(b) == 1,
            Self::Star => a != b && (a == 0 || b == 0),
        }
    }
}

/// The settings of a world whose groups, except a hub, are quorums. Chances are per step, in a thousand.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct QuorumSettings {
    /// Whether a restarted instance keeps its role, as on Kubernetes.
    pub(crate) resumes: bool,
    /// Whether an instance without a majority or a role puts its checkpoints off.
    pub(crate) spares_tails: bool,
    /// Whether instances get only reads at times and while they are cut off, so that their replies depend on the
    /// lease alone.
    pub(crate) has_lulls: bool,
    /// Cuts between an instance and the rest of its group.
    pub(crate) isolate: usize,
    pub(crate) wipe: usize,
    pub(crate) scale: usize,
    pub(crate) change_mode: usize,
}

/// The settings of a world that puts elections to the test. Chances are per step, in a thousand.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ElectionSettings {
    /// Whether a rolling update begins once the world has formed.
    pub(crate) is_updated: bool,
    /// Periods without an operator.
    pub(crate) absence: usize,
    pub(crate) bad_link: usize,
    /// Processes that get SIGTERM.
    pub(crate) terminate: usize,
    pub(crate) pause_failover: usize,
}

/// One run's settings. Chances are per step, in a thousand.
#[expect(clippy::struct_excessive_bools, reason = "each is drawn by itself")]
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// Number of instances in each group.
    pub(crate) groups: Vec<usize>,
    pub(crate) shape: Shape,
    /// Set if the world is the shard with this number.
    pub(crate) shard: Option<ShardId>,
    pub(crate) quorum: Option<QuorumSettings>,
    pub(crate) elections: Option<ElectionSettings>,
    /// Set if the faults follow a script.
    pub(crate) script: Option<&'static str>,
    /// Whether the first group, in the centre of a star, is a hub: clients write nothing there.
    pub(crate) has_hub: bool,
    /// Whether that hub runs without Kubernetes. Otherwise the operator runs the world.
    pub(crate) has_relay: bool,
    /// Whether the instances get their roles before anything goes wrong.
    pub(crate) forms_first: bool,
    pub(crate) steps: u32,
    pub(crate) step_ms_max: usize,
    pub(crate) databases: u32,
    pub(crate) segment_bytes: u64,
    /// Minimum size of a collection that is stored leaf by leaf.
    pub(crate) large_bytes: usize,
    /// Sizes of the batches that a source sends.
    pub(crate) sizes: BatchSizes,
    /// Exclusive upper bound of the batches that a link sends per step.
    pub(crate) batches_max: usize,
    /// Full resyncs that an instance serves at a time.
    pub(crate) full_resyncs_max: usize,
    pub(crate) window_bytes: u64,
    /// Whether a writer starts a merging full resync by itself when the log that it needs is purged.
    pub(crate) merges_lost_place: bool,
    /// Limits on the time and log size for which another group may be absent.
    pub(crate) bounds: Bounds,
    /// Whether clients wait for durability.
    pub(crate) always: bool,
    /// Time that a round of syncs takes.
    pub(crate) sync_ms: u64,
    /// Whether clients run `FLUSHDB`, which disables the checks of single keys.
    pub(crate) flushes: bool,
    /// Whether logs are purged although a receiver needs them.
    pub(crate) purges_hard: bool,
    /// Whether expired keys and dead contributions to counters are removed.
    pub(crate) sweeps: bool,
    /// Whether the world is about the application, with few other writes and checkpoints.
    pub(crate) is_for_application: bool,
    /// Whether nothing goes wrong, so that every move is a planned one.
    pub(crate) is_calm: bool,
    /// Whether a test drives the world. It then has no random writes, checkpoints, sweeps or purges.
    pub(crate) is_staged: bool,
    /// Number of clients of the application.
    pub(crate) clients: usize,
    pub(crate) delay_ms_max: u64,
    pub(crate) crash: usize,
    /// Crashes between two writes to the disk.
    pub(crate) death: usize,
    pub(crate) cut: usize,
    pub(crate) fail_over: usize,
    pub(crate) pause: usize,
    /// Switchovers, cordons and updates.
    pub(crate) planned: usize,
    pub(crate) new_operator: usize,
    pub(crate) disk_fault: usize,
    pub(crate) damage: usize,
    pub(crate) jump: usize,
    pub(crate) remove: usize,
    /// `SLAVEOF host port FORCE` in the last group.
    pub(crate) overwrite: usize,
}

impl Settings {
    /// Most worlds are about storage and replication. The others are about what an application sees, or about quorums.
    pub(crate) fn draw(seed: u64, random: &mut Random) -> Self {
        if let Some(script) = script_of(seed) {
            return Self::for_script(script, random);
        }
        if seed >= FIRST_ELECTING {
            return Self::for_elections(seed, random);
        }
        if seed >= FIRST_SHARDED {
            return Self::for_shards(random);
        }
        let rough = Self::rough(random);
        if seed % 4 == 3 {
            let quorum = rough.for_quorum(random);
            return if seed % 64 == 7 {
                quorum.for_switchovers()
            } else {
                quorum
            };
        }
        let is_supported = rough.has_hub || rough.groups.len() == 2;
        match random.below(5) {
            0 if is_supported && !rough.has_relay => rough.for_application().calm(),
            1 | 2 if is_supported => rough.for_application(),
            _ => rough,
        }
    }

    /// Mostly quorums whose operator is often absent. Shards, planned moves and Async groups keep theirs.
    fn for_elections(seed: u64, random: &mut Random) -> Self {
        let rough = Self {
            has_relay: false,
            ..Self::rough(random)
        };
        let mut settings = match seed % 32 {
            0 | 16 => Self::for_shards(random),
            1 => rough.for_quorum(random).for_switchovers(),
            2 => Self {
                has_hub: false,
                groups: vec![3, 3],
                ..rough.for_quorum(random).for_application().calm()
            },
            3 | 19 if rough.has_hub || rough.groups.len() == 2 => rough.for_application(),
            4 | 20 => rough
                .for_quorum(random)
                .for_application()
                .unattended(random),
            _ => rough.for_quorum(random).unattended(random),
        };
        settings.elections.get_or_insert_default();
        settings
    }

    /// Adds the faults that concern elections, in runs that are long enough for several.
    fn unattended(mut self, random: &mut Random) -> Self {
        if self.groups == [2] {
            self.groups = vec![4];
        }
        if random.below(4) > 0 {
            self = self.with_fast_links();
        }
        let elections = ElectionSettings {
            is_updated: random.below(6) == 0,
            absence: random.pick(&[0, 4, 4, 30]),
            bad_link: random.pick(&[0, 5, 10]),
            terminate: random.pick(&[0, 5]),
            pause_failover: random.pick(&[0, 0, 0, 15]),
        };
        Self {
            elections: Some(elections),
            step_ms_max: 60,
            delay_ms_max: self.delay_ms_max.min(100),
            ..self
        }
    }

    fn for_script(script: &'static str, random: &mut Random) -> Self {
        let quorum = Self::rough(random).for_quorum(random);
        let groups = draw_groups(script, random);
        Self {
            has_hub: groups.len() == 3,
            groups,
            shape: Shape::Star,
            quorum: quorum.quorum.map(|it| QuorumSettings {
                change_mode: 0,
                ..it
            }),
            elections: Some(ElectionSettings::default()),
            script: Some(script),
            sync_ms: quorum.sync_ms.min(5),
            steps: 0,
            step_ms_max: 40,
            clients: random.pick(&[0, 2]),
            sweeps: false,
            ..quorum.for_application().with_fast_links()
        }
    }

    /// Returns the settings of a [stage](crate::stage) in Async mode. The first of three groups is a hub.
    pub(crate) fn for_stage(groups: &[usize]) -> Self {
        Self {
            groups: groups.to_vec(),
            shape: Shape::Star,
            has_hub: groups.len() == 3,
            has_relay: false,
            is_staged: true,
            step_ms_max: 20,
            delay_ms_max: 5,
            databases: 1,
            segment_bytes: 300,
            always: true,
            sync_ms: 1,
            clients: 0,
            death: 0,
            ..Self::rough(&mut Random::new(0)).with_fast_links()
        }
    }

    fn with_fast_links(self) -> Self {
        Self {
            delay_ms_max: self.delay_ms_max.min(20),
            window_bytes: 64 << 10,
            batches_max: 400,
            ..self
        }
    }

    /// Whether the world has so few instances that its run is quick.
    pub(crate) fn is_small(&self) -> bool {
        self.groups.iter().sum::<usize>() <= 4
    }

    pub(crate) fn has_fast_links(&self) -> bool {
        self.delay_ms_max <= 20 && self.window_bytes >= 64 << 10 && self.batches_max >= 400
    }

    /// Draws the settings that all shards of a cluster have: a quorum, a master with replicas, or two masters.
    fn for_shards(random: &mut Random) -> Self {
        let quorum = Self::rough(random).for_quorum(random);
        let (groups, is_quorum) = match random.below(8) {
            0 => (vec![1 + random.below(2); 2], false),
            1 => (vec![2, 2], random.below(2) == 0),
            2 | 3 => (vec![2 + random.below(2)], false),
            _ => (vec![random.pick(&[3, 3, 3, 3, 3, 4])], true),
        };
        Self {
            groups,
            shape: Shape::Mesh,
            shard: Some(ShardId(0)),
            quorum: quorum.quorum.filter(|_| is_quorum),
            has_hub: false,
            forms_first: true,
            steps: 120,
            step_ms_max: 60,
            databases: random.pick(&[2, 2, 2, 3]),
            delay_ms_max: random.pick(&[1, 20, 60]),
            batches_max: random.pick(&[40, 400]),
            flushes: false,
            clients: 0,
            ..quorum
        }
    }

    /// Whether `INCR` must never return a value twice.
    pub(crate) fn has_unique_ids(&self) -> bool {
        self.groups.len() == 1 && !self.flushes && self.quorum.is_some_and(|it| it.change_mode == 0)
    }

    /// Selects a single group, a pair or a hub, with more failovers and without the faults that destroy data at will.
    fn for_quorum(self, random: &mut Random) -> Self {
        let groups = match random.below(8) {
            0 => vec![1 + random.below(2), 3, 2 + random.below(2)],
            1 | 2 => vec![3, 2 + random.below(2)],
            _ => vec![random.pick(&[2, 3, 3, 3, 4, 5, 5])],
        };
        let has_hub = groups.len() == 3;
        let quorum = QuorumSettings {
            resumes: random.below(4) > 0,
            spares_tails: random.below(4) > 0,
            has_lulls: random.below(2) == 0,
            isolate: random.pick(&[0, 4, 8]),
            wipe: random.pick(&[0, 5, 15]),
            scale: random.pick(&[0, 0, 15]),
            change_mode: random.pick(&[0, 0, 0, 15]),
        };
        Self {
            groups,
            shape: if has_hub { Shape::Star } else { Shape::Mesh },
            quorum: Some(quorum),
            has_hub,
            has_relay: false,
            steps: random.pick(&[150, 300]),
            databases: random.pick(&[1, 1, 1, 1, 2]),
            fail_over: self.fail_over + 6,
            damage: 0,
            remove: 0,
            overwrite: 0,
            ..self
        }
    }

    /// Only planned moves of one quorum, whose links are fast enough for a leader to step down in time.
    fn for_switchovers(self) -> Self {
        Self {
            groups: vec![3],
            has_hub: false,
            forms_first: true,
            steps: 600,
            step_ms_max: 10,
            delay_ms_max: 1,
            window_bytes: 64 << 10,
            batches_max: 400,
            purges_hard: false,
            clients: 0,
            ..self.calm()
        }
    }

    /// Selects many failovers and pauses, and no storage faults.
    fn for_application(mut self) -> Self {
        self.groups.truncate(3);
        if self.groups.iter().all(|count| *count == 1) {
            self.groups[1] = 2;
        }
        Self {
            is_for_application: true,
            clients: 5,
            forms_first: true,
            steps: 400,
            step_ms_max: 60,
            databases: 1,
            sweeps: true,
            flushes: false,
            purges_hard: false,
            window_bytes: 64 << 10,
            batches_max: 400,
            segment_bytes: 100_000,
            fail_over: 8,
            pause: 8,
            crash: 0,
            death: 0,
            disk_fault: 0,
            damage: 0,
            remove: 0,
            overwrite: 0,
            ..self
        }
    }

    /// Only planned moves, over links that keep up with the writes.
    fn calm(self) -> Self {
        Self {
            is_calm: true,
            planned: 10,
            delay_ms_max: 20,
            ..self
        }
    }

    fn rough(random: &mut Random) -> Self {
        let count = random.pick(&[2, 2, 2, 3, 3, 4, 5]);
        let with_replicas = random.below(3) > 0;
        let groups = (0..count)
            .map(|_| {
                if with_replicas {
                    1 + random.below(3)
                } else {
                    1
                }
            })
            .collect();
        let mut chance = |most: usize| {
            if random.below(3) == 0 {
                0
            } else {
                1 + random.below(most)
            }
        };
        let (crash, cut, fail_over, death) = (chance(12), chance(12), chance(8), chance(8));
        let (disk_fault, damage, jump) = (chance(6), chance(6), chance(5));
        let (pause, planned, new_operator) = (chance(10), chance(6), chance(2));
        let shape = random.pick(&[Shape::Mesh, Shape::Line, Shape::Star]);
        let has_hub = shape == Shape::Star && random.below(3) > 0;
        Self {
            groups,
            shape,
            shard: None,
            quorum: None,
            elections: None,
            script: None,
            has_hub,
            has_relay: has_hub && random.below(2) == 0,
            forms_first: random.below(8) > 0,
            step_ms_max: random.pick(&[20, 60, 60]),
            steps: random.pick(&[100, 200, 400]),
            databases: random.pick(&[1, 1, 2, 3]),
            segment_bytes: random.pick(&[300, 1_000, 4_000, 100_000]),
            window_bytes: random.pick(&[1, 300, 64 << 10]),
            merges_lost_place: random.below(2) == 0,
            bounds: Bounds {
                absence_max_ms: u64::MAX,
                peer_absence_max_ms: random.pick(&[u64::MAX, u64::MAX, 400]),
                peer_log_bytes_max: random.pick(&[u64::MAX, u64::MAX, 1_500]),
            },
            sizes: BatchSizes {
                records: random.pick(&[7, 50]),
                bytes: random.pick(&[1_000, 100_000]),
                read_bytes: random.pick(&[200, 100_000]),
                chunk_bytes: random.pick(&[100, 10_000]),
                part_bytes: random.pick(&[50, 1_000, 100_000]),
            },
            batches_max: random.pick(&[4, 40, 400]),
            full_resyncs_max: random.pick(&[1, 1, 3]),
            always: random.below(2) == 0,
            flushes: random.below(4) == 0,
            purges_hard: random.below(3) == 0,
            delay_ms_max: random.pick(&[1, 20, 200]),
            crash,
            death,
            cut,
            fail_over,
            pause,
            planned,
            new_operator,
            disk_fault,
            damage,
            jump,
            remove: if has_hub {
                random.pick(&[0, 10, 30])
            } else {
                0
            },
            large_bytes: random.pick(&[300, 64 << 10]),
            // A damaged instance relies on records that an overwrite may discard.
            overwrite: if damage == 0 {
                random.pick(&[0, 10])
            } else {
                0
            },
            sweeps: random.below(4) > 0,
            is_for_application: false,
            is_calm: false,
            is_staged: false,
            clients: random.pick(&[0, 0, 3]),
            sync_ms: random.pick(&[1, 1, 5, 25, 100, 400]),
        }
    }
}
