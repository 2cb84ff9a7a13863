//! Three writers in memory, with clocks that differ.

use std::fmt::Write as _;
use tandem_execute::{Env, execute};
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Concurrency, Draft};
use tandem_model::Site;
use tandem_proto::value::{Value, decode};
use tandem_proto::{Epoch, Protocol, Reply, ServerId, command};

pub(crate) const SITES: usize = 3;

/// A way in which writes come to be concurrent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topology {
    Masters,
    /// The primaries of one group in Async mode.
    Failover,
    /// Servers that are alone until they first exchange data.
    FirstMerge,
    /// Primaries of separate groups in Async mode, until they first exchange data.
    Duplication,
}

impl Topology {
    pub(crate) const ALL: [Self; 4] = [
        Self::Masters,
        Self::Failover,
        Self::FirstMerge,
        Self::Duplication,
    ];

    /// Returns what a site expects, before or after its first exchange.
    pub(crate) fn concurrency(self, has_met: bool) -> Concurrency {
        match (self, has_met) {
            (Self::Failover, _) | (Self::Duplication, false) => Concurrency::AfterFailover,
            (Self::FirstMerge, false) => Concurrency::Excluded,
            _ => Concurrency::Always,
        }
    }

    /// Creates a site for each of the numbers, which are epochs in a failover, and otherwise server ids.
    pub(crate) fn sites<const COUNT: usize>(self, numbers: [u32; COUNT]) -> [Site; COUNT] {
        numbers.map(|number| {
            if self != Self::Failover {
                return Site::new(number, &numbers).with_generations();
            }
            let mut site = Site::new(1, &[1]).with_generations();
            site.epoch = Epoch(number.into());
            site
        })
    }
}

pub(crate) struct World {
    pub(crate) random: fastrand::Rng,
    pub(crate) sites: [Site; SITES],
    pub(crate) now_ms: u64,
    skews_ms: [u64; SITES],
    lives: [u32; SITES],
    topology: Topology,
    /// Whether each site has exchanged data with another.
    has_met: [bool; SITES],
    /// A trace of all events, for failure messages.
    pub(crate) story: String,
}

/// Returns the elements of an array; none for other replies.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_elements().unwrap_or_default()
}

/// Returns a reply as text, with the elements of all arrays in one row.
pub(crate) fn shown(value: &Value) -> String {
    match value {
        Value::Null => "(nil)".to_owned(),
        Value::Integer(number) => number.to_string(),
        Value::Array(values) => values.iter().map(shown).collect::<Vec<_>>().join(" "),
        Value::Error(text) => format!("-{text}"),
        other => other.as_str().expect("text").to_owned(),
    }
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self::of(Topology::Masters, seed)
    }

    /// Returns a world whose topology follows from the seed. Each gets both even and odd seeds.
    pub(crate) fn of_any_topology(seed: u64) -> Self {
        Self::of(Topology::ALL[seed as usize / 2 % Topology::ALL.len()], seed)
    }

    pub(crate) fn of(topology: Topology, seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        Self {
            sites: topology.sites([1, 2, 3]),
            now_ms: 1000,
            skews_ms: [(); SITES].map(|()| random.u64(..20)),
            lives: [1, 2, 3],
            topology,
            has_met: [false; SITES],
            story: format!("\n{topology:?}, seed {seed}\n"),
            random,
        }
    }

    /// Returns masters with these server ids and epochs, each of which believes that it is the only one. Their
    /// clocks agree.
    pub(crate) fn unaware(masters: [(u32, u64); SITES]) -> Self {
        let mut world = Self::new(0);
        for (site, master) in world.sites.iter_mut().zip(masters) {
            site.server_id = ServerId(master.0);
            site.epoch = Epoch(master.1);
        }
        world.topology = Topology::Failover;
        world.skews_ms = [0; SITES];
        world
    }

    pub(crate) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.random.usize(..choices.len())].clone()
    }

    fn note(&mut self, at: usize, event: &str) {
        let time = self.now_ms + self.skews_ms[at];
        writeln!(self.story, "site {at} at {time}: {event}").expect("a string takes it");
    }

    pub(crate) fn write(
        &mut self,
        at: usize,
        event: &str,
        mut change: impl FnMut(&mut Draft<'_>, &mut Env<'_>),
    ) {
        self.note(at, event);
        let (wall_ms, life) = (self.now_ms + self.skews_ms[at], self.lives[at]);
        let incarnation = (at as u64) << 32 | u64::from(life);
        let concurrency = self.topology.concurrency(self.has_met[at]);
        let writer = if concurrency.is_possible() { life } else { 0 };
        let mut commands = |draft: &mut Draft<'_>, _: &_| {
            let (now, random) = (draft.now(), &mut || 0);
            change(
                draft,
                &mut Env {
                    now,
                    wall_ms,
                    concurrency,
                    writer,
                    style: tandem_execute::Style::USUAL,
                    random,
                },
            );
        };
        let now = stamp_of_ms(wall_ms);
        self.sites[at].write(now, &mut || incarnation, Some(&mut commands), false, &[]);
    }

    pub(crate) fn run(&mut self, at: usize, line: &str) -> Value {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let spec = command::lookup(args[0]).expect(line);
        let mut out = Vec::new();
        self.write(at, line, |draft, env| {
            execute(
                spec,
                &args,
                draft,
                env,
                &mut Reply::new(&mut out, Protocol::Resp2),
            );
        });
        decode(&out).expect("a reply").expect("all of it").0
    }

    /// Lets time pass, and perhaps replicates or restarts a site. Returns a site for the next command.
    pub(crate) fn disturb(&mut self) -> usize {
        self.now_ms += self.random.u64(..3);
        let to = self.random.usize(..SITES);
        let from = (to + self.random.usize(1..SITES)) % SITES;
        match self.random.usize(..20) {
            0 => self.merge(to, from),
            1 => self.restart(to),
            count @ 2..6 => self.pull(to, from, count - 1),
            6..12 => self.pull(to, from, usize::MAX),
            _ => {}
        }
        self.random.usize(..SITES)
    }

    pub(crate) fn restart(&mut self, at: usize) {
        self.note(at, "restart");
        self.sites[at].own = None;
        self.lives[at] += SITES as u32;
    }

    fn meet(&mut self, one: usize, other: usize) {
        self.has_met[one] = true;
        self.has_met[other] = true;
    }

    fn pull(&mut self, to: usize, from: usize, count: usize) {
        self.meet(to, from);
        let Some(mut records) = self.sites[from].serve(&self.sites[to].data.held()) else {
            return self.merge(to, from);
        };
        records.truncate(count);
        self.note(to, &format!("{} records from {from}", records.len()));
        for record in &records {
            self.sites[to].apply(record).expect("records in order");
        }
    }

    fn merge(&mut self, to: usize, from: usize) {
        self.meet(to, from);
        self.note(to, &format!("state from {from}"));
        let [to, from] = self.sites.get_disjoint_mut([to, from]).expect("two sites");
        let merged = to.side_tree(from);
        to.switch(merged).expect("states merge");
    }

    /// Replicates everything, and checks that all sites show the same.
    pub(crate) fn converge(&mut self) {
        for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
            self.pull(to, from, usize::MAX);
        }
        let shown = self
            .sites
            .each_ref()
            .map(|site| site.visible(stamp_of_ms(self.now_ms)));
        assert!(
            shown.iter().all(|one| *one == shown[0]),
            "diverged{}",
            self.story
        );
    }
}
