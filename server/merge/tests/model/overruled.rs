//! The overruled writes that sites find, compared with a model that knows only commands and what they had observed.

use crate::exchange::take;
use fastrand::Rng;
use std::collections::BTreeSet;
use tandem_merge::overruled::Found;
use tandem_merge::site::Site;
use tandem_merge::stamp::{deadline_of_ms, stamp_of_ms};
use tandem_merge::{Draft, Kind, NEVER, Number, Side};
use tandem_proto::conflict::Write;
use tandem_proto::status::SYSTEM_DATABASE;

/// Key, type and name of the elements that the random worlds write.
const CELLS: [(&str, Kind, &str); 6] = [
    ("a", Kind::String, ""),
    ("b", Kind::String, ""),
    ("h", Kind::Hash, "f"),
    ("h", Kind::Hash, "g"),
    ("s", Kind::Set, "m"),
    ("z", Kind::Zset, "m"),
];

/// Runs commands as one record. Returns whether they have changed anything.
fn run(site: &mut Site, ms: u64, commands: &dyn Fn(&mut Draft<'_>)) -> bool {
    let record = site.write(
        stamp_of_ms(ms),
        &mut || 7,
        Some(&mut |draft, _| commands(draft)),
        false,
        &[],
    );
    record.is_some()
}

/// Returns three masters that have all received the same first record.
fn masters(start: &dyn Fn(&mut Draft<'_>)) -> [Site; 3] {
    let mut sites = [1, 2, 3].map(|id| Site::new(id, &[1, 2, 3]));
    run(&mut sites[0], 1, start);
    take(&mut sites, 1, 0, false);
    take(&mut sites, 2, 0, false);
    sites
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn value_of(write: &Write) -> String {
    write
        .value
        .as_ref()
        .map_or_else(|| "-".to_owned(), |it| text(&it.bytes))
}

/// A command of the model. Its time identifies it.
struct Command {
    ms: u64,
    site: usize,
    cell: usize,
    /// `None` for a removal.
    value: Option<u8>,
    observed: Vec<usize>,
}

impl Command {
    fn write(&self, draft: &mut Draft<'_>) {
        let (key, kind, name) = CELLS[self.cell];
        let key = key.as_bytes();
        let name = name.as_bytes();
        match (kind, self.value) {
            (Kind::String, Some(_)) => draft.set(key, self.text().as_bytes(), NEVER),
            (Kind::String, None) => {
                draft.delete(key);
            }
            (Kind::Zset, Some(score)) => {
                draft.put(key, kind, name, &f64::from(score).to_le_bytes());
            }
            (_, Some(_)) => {
                draft.put(key, kind, name, self.text().as_bytes());
            }
            (_, None) => {
                draft.remove(key, kind, name);
            }
        }
    }

    fn text(&self) -> String {
        match self.value {
            None => "-".to_owned(),
            Some(_) if CELLS[self.cell].1 == Kind::Set => String::new(),
            Some(value) => value.to_string(),
        }
    }
}

#[derive(Default)]
struct Model {
    commands: Vec<Command>,
    /// The commands that each site has, in their order of arrival.
    held: [Vec<usize>; 3],
    overruled: BTreeSet<String>,
}

impl Model {
    /// Returns the values at a site that no command there has replaced or removed.
    fn live(&self, site: usize) -> Vec<usize> {
        let mut live = self.held[site].clone();
        live.retain(|at| {
            let one = &self.commands[*at];
            let mut others = self.held[site].iter().map(|other| &self.commands[*other]);
            one.value.is_some()
                && !others.any(|other| other.cell == one.cell && other.observed.contains(at))
        });
        live
    }

    fn meet(&mut self, arriving: usize, stored: usize) {
        let new = &self.commands[arriving];
        let old = &self.commands[stored];
        if new.cell != old.cell || new.observed.contains(&stored) || new.text() == old.text() {
            return;
        }
        let loser = if new.value.is_none() || new.ms < old.ms {
            new
        } else {
            old
        };
        let (key, _, name) = CELLS[loser.cell];
        let line = format!(
            "{key} {name} {} {} {}",
            loser.site + 1,
            loser.ms,
            loser.text()
        );
        self.overruled.insert(line);
    }

    fn take(&mut self, to: usize, from: usize, by_state: bool) {
        let mut news = self.held[from].clone();
        news.retain(|at| !self.held[to].contains(at));
        if by_state {
            let mut mine = self.live(to);
            mine.retain(|at| !self.held[from].contains(at));
            for arriving in self.live(from).into_iter().filter(|at| news.contains(at)) {
                for stored in &mine {
                    self.meet(arriving, *stored);
                }
            }
            self.held[to].extend(news);
            return;
        }
        for arriving in news {
            for stored in self.live(to) {
                self.meet(arriving, stored);
            }
            self.held[to].push(arriving);
        }
    }
}

/// Runs a random world, and returns the number of overruled writes.
fn compare_with_model(seed: u64, state_percent: u8) -> usize {
    let mut random = Rng::with_seed(seed);
    // These elements stay, so that no removal empties a collection.
    let mut sites = masters(&|draft| {
        for number in 0..=seed % 2 * 200 {
            let name = number.to_string();
            draft.put(b"h", Kind::Hash, name.as_bytes(), b"x");
        }
        draft.put(b"s", Kind::Set, b"stays", &[]);
        draft.put(b"z", Kind::Zset, b"stays", &[0; 8]);
    });
    let mut model = Model::default();
    for ms in 10..110 {
        let site = random.usize(..3);
        if random.u8(..4) == 0 {
            let from = (site + random.usize(1..3)) % 3;
            let lacks_log = sites[from].serve(&sites[site].data.held()).is_none();
            let by_state = lacks_log || random.u8(..100) < state_percent;
            take(&mut sites, site, from, by_state);
            model.take(site, from, by_state);
            continue;
        }
        let command = Command {
            ms,
            site,
            cell: random.usize(..CELLS.len()),
            value: random.u8(..4).checked_sub(1),
            observed: model.held[site].clone(),
        };
        if run(&mut sites[site], ms, &|draft| command.write(draft)) {
            model.held[site].push(model.commands.len());
            model.commands.push(command);
        }
    }
    let all = sites.iter().flat_map(|site| &site.overruled.conflicts);
    let lines = all.map(|one| {
        let key = text(&one.key);
        let name = text(one.field.as_deref().unwrap_or_default());
        let loser = &one.loser;
        format!(
            "{key} {name} {} {} {}",
            loser.server_id,
            loser.time_ms,
            value_of(loser)
        )
    });
    assert_eq!(
        lines.collect::<BTreeSet<_>>(),
        model.overruled,
        "seed {seed}, {state_percent} % by state"
    );
    model.overruled.len()
}

#[test]
fn the_journals_together_list_the_overruled_writes_of_the_model() {
    for state_percent in [0, 30, 100] {
        let count: usize = (0..40)
            .map(|seed| compare_with_model(seed, state_percent))
            .sum();
        assert!(count > 40, "only {count} conflicts");
    }
}

/// Runs a command of the examples on the key `k`.
fn example(command: &str, draft: &mut Draft<'_>) {
    let (verb, word) = command.split_once(' ').unwrap_or((command, ""));
    let bytes = word.as_bytes();
    match verb {
        "SET" => draft.set(b"k", bytes, NEVER),
        "SETEX" => draft.set(b"k", bytes, deadline_of_ms(word.parse().unwrap())),
        "EXPIRE" => assert!(draft.expire(b"k", deadline_of_ms(word.parse().unwrap()))),
        "HEXPIRE" => draft.expire_field(b"k", b"f", deadline_of_ms(word.parse().unwrap())),
        "DEL" => assert!(draft.delete(b"k")),
        "HSET" => assert!(draft.put(b"k", Kind::Hash, bytes, b"v")),
        "HDEL" => assert!(draft.remove(b"k", Kind::Hash, bytes)),
        "INCR" => assert!(draft.add(b"k", Kind::String, &[], Number::Int(1)).is_ok()),
        "RPUSH" => {
            draft.push(b"k", Side::Right, bytes);
        }
        "LSET" => {
            draft.set_at(b"k", 0, bytes);
        }
        _ => assert_eq!(verb, ""),
    }
}

#[test]
fn each_rule_names_its_loser_and_writes_that_both_survive_are_no_conflict() {
    for [start, earlier, later, expected] in [
        ["", "SETEX 900", "SETEX 500", "later-value 900 500"],
        ["", "SET a", "HSET f", "later-type a hash"],
        ["HSET f", "SET a", "HSET g", "later-type hash a"],
        ["SET x", "EXPIRE 900", "EXPIRE 500", "longer-expiry 500 900"],
        ["SET x", "SET a", "EXPIRE 500", "longer-expiry 500 never"],
        [
            "HSET f",
            "HEXPIRE 500",
            "HEXPIRE 900",
            "longer-expiry 500 900",
        ],
        ["HSET f", "HDEL f", "HSET f", "write-over-removal - v"],
        ["RPUSH x", "LSET a", "LSET b", "later-value a b"],
        ["RPUSH x", "RPUSH a", "RPUSH b", ""],
        ["HSET f", "DEL", "HSET g", ""],
        ["", "HSET f", "HSET g", ""],
        ["SET 1", "INCR", "INCR", ""],
        ["SET 1", "DEL", "INCR", ""],
    ] {
        for by_state in [false, true] {
            let mut sites = masters(&|draft| example(start, draft));
            run(&mut sites[0], 10, &|draft| example(earlier, draft));
            run(&mut sites[1], 20, &|draft| example(later, draft));
            take(&mut sites, 0, 1, by_state);
            take(&mut sites, 1, 0, false);
            let all = sites.iter().flat_map(|site| &site.overruled.conflicts);
            let mut lines: Vec<String> = all
                .map(|it| {
                    format!(
                        "{} {} {}",
                        it.rule.name(),
                        value_of(&it.loser),
                        value_of(&it.winner)
                    )
                })
                .collect();
            lines.dedup();
            assert_eq!(
                lines.join(", "),
                expected,
                "{earlier} against {later}, by state: {by_state}"
            );
        }
    }
}

#[test]
fn conflicts_beyond_the_limit_are_counted_and_those_of_the_system_database_are_ignored() {
    let key = vec![b'k'; 1 << 20];
    let mut sites = masters(&|_| {});
    sites[1].overruled = Found::new(SYSTEM_DATABASE);
    for (site, value) in sites.iter_mut().zip([b"a", b"b"]) {
        run(site, 10, &|draft| {
            for field in 0..10 {
                draft.put(&key, Kind::Hash, &[field], value);
            }
        });
    }
    take(&mut sites, 0, 1, false);
    take(&mut sites, 1, 0, false);
    let counts = sites.map(|site| (site.overruled.conflicts.len(), site.overruled.excess));
    assert_eq!(counts, [(7, 3), (0, 0), (0, 0)]);
}
