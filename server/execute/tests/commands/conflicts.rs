//! The cases of `docs/concepts/consistency.md`, run on two sites that exchange their logs or their states.

use std::collections::BTreeSet;

use crate::site::split;
use crate::world::{Topology, shown};
use tandem_execute::{Env, execute};
use tandem_merge::stamp::stamp_of_ms;
use tandem_model::Site;
use tandem_proto::value::{Value, decode};
use tandem_proto::{Protocol, Reply, command};

/// The initial wall clock. All commands run in the following milliseconds.
const START_MS: u64 = 1_700_000_000_000;

/// Parts of the cases that end differently if servers write them while they are alone.
const NEEDS_CONCURRENCY: &[&str] = &[
    // Such a server neither repeats nor marks an expiry.
    "| HEXPIRE h 100 FIELDS 1 f | HPERSIST h",
    "| HEXPIRE h 100 FIELDS 1 f | HINCRBY h",
    "EX 500 | DEL k | INCR k |",
    "EXPIRE k 500 | SREM k a |",
    "| EXPIRE k 10 | JSON.SET k",
    // It names no generations, and leaves no absence.
    "| GETDEL k | APPEND k",
    "| APPEND k b | APPEND k c",
    "| SET k cc | SETRANGE k",
    "| SETRANGE k 3 b | DEL k",
    "| SET k b | DEL k |",
    "| SET k a | DEL k |",
    "| SET k a | DELEX k",
    "| SET k a EX 900 | SET k b",
    "RENAME m l | RPUSH n",
    "| SUNIONSTORE d s | SUNIONSTORE",
    "| MSET a 2 b 2 | DEL a",
    "| RENAME k j | SET k 2 KEEPTTL",
    // It does not record a write that changes nothing.
    "| SREM s a | SADD s a |",
    "| SPOP s | SADD s a b |",
    "| ZREM z x | ZADD z 1 x |",
    "| DEL h | PFADD h a |",
    // It writes a short string whole.
    "| SETRANGE k 0 b | SETRANGE k",
    "| SETBIT k 1 1 | SETBIT k",
    "| BITFIELD k SET u8 0 97 | BITFIELD k",
    // It keeps the ids of a stream and the position of a group as Redis does.
    "| DEL s | XDEL s",
    "| XGROUP DESTROY s g | XREADGROUP",
    "| DEL s; XADD s 2-1 f b | XGROUP CREATE",
];

/// The moment at which separate data sets are joined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Joined {
    AfterStart,
    /// After all writes. Both sites have the first column, as after a restore from a backup.
    AtEnd,
}

/// Returns the circumstances under which the result of a case holds.
fn circumstances(case: &str) -> Vec<(Topology, Joined)> {
    let words = case.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut all = Topology::ALL.map(|it| (it, Joined::AfterStart)).to_vec();
    all.push((Topology::Duplication, Joined::AtEnd));
    if !NEEDS_CONCURRENCY.iter().any(|part| words.contains(part)) {
        all.push((Topology::FirstMerge, Joined::AtEnd));
    }
    all
}

struct World {
    sites: [Site; 2],
    topology: Topology,
    /// Whether the sites know that they share their data.
    has_met: bool,
    /// See [`Env::writer`].
    writers: [u32; 2],
    wall_ms: u64,
    drawn: u64,
}

impl World {
    fn new(topology: Topology, writers: [u32; 2]) -> Self {
        Self {
            sites: topology.sites([1, 2]),
            topology,
            has_met: false,
            writers,
            wall_ms: START_MS,
            drawn: 0,
        }
    }

    /// Runs one line at one site, and returns the reply as text.
    fn run(&mut self, at: usize, line: &str) -> String {
        let args = split(line);
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        let spec = command::lookup(args[0]).expect(line);
        self.wall_ms += 1;
        let wall_ms = self.wall_ms;
        self.drawn += 1;
        let life = self.drawn;
        let concurrency = self.topology.concurrency(self.has_met);
        let writer = self.writers[at];
        let mut out = Vec::new();
        let mut commands = |draft: &mut tandem_merge::Draft<'_>, _: &_| {
            let mut random = || 4;
            let mut env = Env {
                now: stamp_of_ms(wall_ms),
                wall_ms,
                concurrency,
                writer,
                style: tandem_execute::Style::USUAL,
                random: &mut random,
            };
            let mut reply = Reply::new(&mut out, Protocol::Resp2);
            execute(spec, &args, draft, &mut env, &mut reply);
        };
        self.sites[at].write(
            stamp_of_ms(wall_ms),
            &mut || life,
            Some(&mut commands),
            false,
            &[],
        );
        let (value, _) = decode(&out).expect("a reply").expect("the whole of it");
        assert!(
            !matches!(value, Value::Error(_)),
            "{line:?} returns {value:?}"
        );
        shown(&value)
    }

    fn run_all(&mut self, at: usize, lines: &str) {
        for line in lines.split(';').map(str::trim) {
            if !line.is_empty() {
                self.run(at, line);
            }
        }
    }

    /// Replicates the missing records from the other site's log.
    fn pull(&mut self, to: usize) {
        let held = self.sites[to].data.held();
        let records = self.sites[1 - to].serve(&held).expect("nothing was purged");
        for record in &records {
            self.sites[to].apply(record).expect("records in order");
        }
    }

    /// Merges the other site's state into that of one site, as a full resync does.
    fn merge(&mut self, to: usize) {
        let [site, source] = self
            .sites
            .get_disjoint_mut([to, 1 - to])
            .expect("two sites");
        let side = site.side_tree(source);
        site.switch(side).expect("a state without holes");
    }
}

#[test]
fn conflicts_end_as_documented_on_both_sites() {
    let page = include_str!("../../../../docs/concepts/consistency.md");
    let (_, rest) = page.split_once("```cases\n").expect("the page has cases");
    let (cases, _) = rest.split_once("```").expect("they end");
    let mut count = 0;
    let mut wrong = Vec::new();
    for case in cases.lines().filter(|line| !line.starts_with('#')) {
        let columns: Vec<&str> = case.split('|').map(str::trim).collect();
        let [start, one, other, question, answer] = columns[..] else {
            panic!("five columns in {case:?}");
        };
        // The result must not depend on the order of the exchange, or on whether it uses the log or the state.
        let exchanges = [(0, false), (1, false), (0, true), (1, true)];
        let answers: BTreeSet<_> = answer.split(" or ").map(str::to_owned).collect();
        let mut seen = BTreeSet::new();
        // A server draws its writer's number at random, so either master can have the lower one.
        let worlds = circumstances(case).into_iter();
        for ((topology, joined), writers) in worlds.flat_map(|it| [(it, [1, 2]), (it, [2, 1])]) {
            let mut replies = BTreeSet::new();
            for (first, by_state) in exchanges {
                let exchange = if by_state { World::merge } else { World::pull };
                let mut sites = World::new(topology, writers);
                sites.run_all(0, start);
                sites.pull(1);
                sites.has_met = joined == Joined::AfterStart;
                sites.run_all(0, one);
                sites.run_all(1, other);
                sites.has_met = true;
                exchange(&mut sites, first);
                exchange(&mut sites, 1 - first);
                replies.extend([0, 1].map(|at| sites.run(at, question)));
            }
            if replies.len() > 1 || !replies.is_subset(&answers) {
                wrong.push(format!(
                    "{case}\n  {topology:?}, joined {joined:?}, with writers {writers:?}: {replies:?}"
                ));
            }
            seen.append(&mut replies);
        }
        if seen != answers {
            wrong.push(format!("{case}\n  gives {seen:?}"));
        }
        count += 1;
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(count > 20, "only {count} cases");
}
