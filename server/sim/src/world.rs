//! A run: a drawn number of rough steps, then healing until nothing moves, then the judgement.

use crate::disk::Crash;
use crate::failure::Failure;
use crate::instance::{Held, Instance, Layout, Obstacle};
use crate::leaver::Leaver;
use crate::ledger::Ledger;
use crate::link::{Around, Link, Over};
use crate::random::Random;
use crate::sabotage::Sabotage;
use crate::settings::Settings;
use crate::workload;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use tandem_link::FullMode;
use tandem_link::receiver::Switched;

/// Steps within which a healed world has to converge.
const HEALING_STEPS_MAX: u32 = 20_000;

/// Statistics of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Instances in the world.
    pub instances: usize,
    /// Commands that became records.
    pub records: u64,
    /// Writes that were answered and found again.
    pub answered: usize,
    /// Records applied over links.
    pub applied: u64,
    /// States that were received and put in force.
    pub switched: u64,
    /// Links that found the log purged or damaged below them.
    pub lost_places: u64,
    /// Processes started.
    pub starts: u64,
    /// Starts that found holes.
    pub holes: u64,
    /// Bytes flipped in logs.
    pub damages: u64,
    /// Processes that died between two writes.
    pub deaths: u64,
    /// Groups that were removed.
    pub removals: u64,
    /// Instances that were told to discard their data.
    pub overwrites: u64,
    /// Chunks' parts received.
    pub parts: u64,
    /// Instances promoted.
    pub promotions: u64,
    /// Checkpoints written.
    pub checkpoints: u64,
    /// Segments purged.
    pub purged: u64,
    /// Steps until everything was equal again.
    pub healing_steps: u32,
}

/// The world.
pub struct World {
    pub(crate) random: Random,
    pub(crate) settings: Settings,
    pub(crate) sabotage: Sabotage,
    pub(crate) now_ms: u64,
    pub(crate) instances: Vec<Instance>,
    pub(crate) links: Vec<Link>,
    pub(crate) members: Vec<u32>,
    /// By group: the instance that writes.
    pub(crate) writers: Vec<usize>,
    /// By group: the newest claim.
    pub(crate) epochs: Vec<u64>,
    /// Writers that were not told yet that they are none any more.
    pub(crate) zombies: BTreeSet<usize>,
    /// A group that leaves or has left.
    pub(crate) leaver: Option<Leaver>,
    /// Pairs that cannot reach each other, and until when.
    pub(crate) cuts: BTreeMap<(usize, usize), u64>,
    pub(crate) full_until: BTreeMap<usize, u64>,
    pub(crate) backoff: BTreeMap<(usize, usize), u64>,
    /// By instance: what it must hold and show after its start.
    pub(crate) expected: BTreeMap<usize, (Held, Vec<u128>)>,
    pub(crate) ledger: Ledger,
    pub(crate) report: Report,
    pub(crate) is_healing: bool,
    trace: Option<String>,
}

impl std::fmt::Debug for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("World")
            .field("settings", &self.settings)
            .field("report", &self.report)
            .finish_non_exhaustive()
    }
}

/// Runs a seed.
pub fn run(seed: u64, sabotage: Sabotage) -> Result<Report, Failure> {
    World::new(seed, sabotage).run()
}

/// Runs a seed again and returns what happened, line by line, with how it ended.
pub fn trace(seed: u64, sabotage: Sabotage) -> (String, Result<Report, Failure>) {
    let mut world = World::new(seed, sabotage);
    world.trace = Some(format!("{:?}\n", world.settings));
    let ended = world.run();
    (world.trace.unwrap_or_default(), ended)
}

/// Whether a seed is a world with a hub between the other groups.
pub fn has_hub(seed: u64) -> bool {
    Settings::draw(&mut Random::new(seed)).has_hub
}

impl World {
    fn new(seed: u64, sabotage: Sabotage) -> Self {
        let mut random = Random::new(seed);
        let settings = Settings::draw(&mut random);
        let layout = Layout {
            databases: settings.databases,
            segment_bytes: settings.segment_bytes,
            large_bytes: settings.large_bytes,
            full_resyncs_max: settings.full_resyncs_max,
        };
        let mut instances = Vec::new();
        let mut writers = Vec::new();
        for (group, count) in settings.groups.iter().enumerate() {
            writers.push(instances.len());
            for number in 0..*count {
                let skew_ms = random.below(2_000) as i64 - 1_000;
                let name = format!("{}{}", group + 1, char::from(b'a' + number as u8));
                let instance = Instance::new(name, group, layout, skew_ms);
                instance.disk.lie(sabotage == Sabotage::SyncThatLies);
                instances.push(instance);
            }
        }
        let report = Report {
            instances: instances.len(),
            ..Report::default()
        };
        Self {
            random,
            sabotage,
            now_ms: 1_000_000,
            members: (1..=settings.groups.len() as u32).collect(),
            epochs: vec![1; settings.groups.len()],
            settings,
            instances,
            links: Vec::new(),
            writers,
            zombies: BTreeSet::new(),
            leaver: None,
            cuts: BTreeMap::new(),
            full_until: BTreeMap::new(),
            backoff: BTreeMap::new(),
            expected: BTreeMap::new(),
            ledger: Ledger::default(),
            report,
            is_healing: false,
            trace: None,
        }
    }

    /// Records an event if tracing is enabled.
    pub(crate) fn say(&mut self, text: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            let _written = writeln!(trace, "{} {}", self.now_ms, text());
        }
    }

    pub(crate) fn is_cut(&self, a: usize, b: usize) -> bool {
        self.cuts.contains_key(&(a.min(b), a.max(b)))
    }

    /// The instances, and what a link may look at beside them.
    pub(crate) fn around(&mut self) -> (&mut Vec<Instance>, Around<'_>) {
        let around = Around {
            settings: &self.settings,
            members: &self.members,
            now_ms: self.now_ms,
            sabotage: self.sabotage,
            random: &mut self.random,
        };
        (&mut self.instances, around)
    }

    fn run(&mut self) -> Result<Report, Failure> {
        for _ in 0..self.settings.steps {
            self.fault()?;
            self.step()?;
        }
        self.heal()?;
        self.check()?;
        self.report.answered = self.ledger.answered();
        Ok(self.report.clone())
    }

    fn step(&mut self) -> Result<(), Failure> {
        self.now_ms += 1 + self.random.below(20) as u64;
        self.recover(self.is_healing);
        if !self.is_healing {
            for _ in 0..self.random.below(4) {
                let written = self.client();
                self.unless_dead(written)?;
            }
        }
        for at in 0..self.instances.len() {
            let kept = self.upkeep(at);
            self.unless_dead(kept)?;
        }
        self.end_dead();
        self.operate()?;
        self.move_links()?;
        self.end_dead();
        Ok(())
    }

    /// Ignores failures of a process that has died.
    fn unless_dead(&self, result: Result<(), Failure>) -> Result<(), Failure> {
        if self.instances.iter().any(|one| one.disk.has_died()) {
            Ok(())
        } else {
            result
        }
    }

    fn client(&mut self) -> Result<(), Failure> {
        let at = self.random.below(self.instances.len());
        let group = self.instances[at].group;
        if self.is_leaving(group) {
            return Ok(());
        }
        if self.settings.has_hub && group == 0 {
            return workload::heartbeat(&self.instances[at], self.now_ms);
        }
        let written = workload::act(
            at,
            &self.instances[at],
            &mut self.ledger,
            self.settings.flushes,
            self.now_ms,
            &mut self.random,
        )?;
        self.report.records += u64::from(written);
        if self.sabotage == Sabotage::AnswerBeforeWritten {
            self.observe(at);
        }
        Ok(())
    }

    fn move_links(&mut self) -> Result<(), Failure> {
        let pair = self.instances.len() == 2;
        let mut links = std::mem::take(&mut self.links);
        let mut left = Vec::with_capacity(links.len());
        // They hold less than before, and dial all their sources again at once, as the server does.
        let mut overwritten = BTreeSet::new();
        for mut link in links.drain(..) {
            if overwritten.contains(&link.receiver) {
                link.close();
            }
            let (instances, mut around) = self.around();
            let stepped = link.step(instances, &mut around);
            let brought = std::mem::take(&mut link.brought);
            self.report.applied += brought.applied;
            self.report.parts += brought.parts;
            for Switched { database, mode, .. } in brought.switched {
                self.report.switched += 1;
                if mode == FullMode::Overwrite {
                    overwritten.insert(link.receiver);
                }
                let (to, from) = (self.name(link.receiver), self.name(link.source));
                self.say(|| format!("{to} <- {from} switches database {database}: {mode:?}"));
            }
            if pair && brought.duplicates > 0 {
                let text = format!("{} records that were held", brought.duplicates);
                self.unless_dead(Err(Failure::new("duplicate", text)))?;
            }
            match stepped {
                Ok(()) => left.push(link),
                Err(Over::Passing(_) | Over::Refused(_)) if link.is_closed() => {}
                Err(over) => {
                    let ended = self.link_ended(&link, over);
                    self.unless_dead(ended)?;
                }
            }
        }
        let again = |link: &&mut Link| overwritten.contains(&link.receiver);
        left.iter_mut().filter(again).for_each(Link::close);
        self.links = left;
        Ok(())
    }

    /// Nothing goes wrong any more: everything has to become equal.
    fn heal(&mut self) -> Result<(), Failure> {
        self.say(|| "healing".to_owned());
        self.is_healing = true;
        // Start stopped instances, and restart those that failed to sync.
        for instance in &mut self.instances {
            instance.starts_ms = 0;
            instance.disk.fail_syncs(0);
            instance.disk.die_after(None);
        }
        for at in 0..self.instances.len() {
            if self.instances[at].obstacle() == Some(Obstacle::Poisoned) {
                self.stop(at, Crash::Process);
            }
        }
        for step in 0..HEALING_STEPS_MAX {
            self.step()?;
            if self.has_converged() {
                self.report.healing_steps = step;
                return Ok(());
            }
        }
        let mut text = String::new();
        for instance in &self.instances {
            let _written = write!(
                text,
                "{}: {:?} {:?} {}{:?}; ",
                instance.name,
                instance.obstacle(),
                instance.requested_resync,
                if instance.endpoint.full_resyncs.is_free() {
                    ""
                } else {
                    "sends a full resync "
                },
                instance.held()
            );
        }
        for link in &self.links {
            let status = link.attached().map(|one| {
                one.status(tandem_link::Now {
                    uptime_ms: self.now_ms,
                    wall_ms: self.now_ms,
                })
            });
            let _written = write!(
                text,
                "{:?} {} <- {}: {status:?} {:?}; ",
                link.kind, link.receiver, link.source, link.says
            );
        }
        Err(Failure::new("no convergence", text))
    }
}
