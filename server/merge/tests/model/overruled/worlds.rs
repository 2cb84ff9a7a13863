//! Random commands on three masters, compared with a model that knows only commands and what they had observed.

use super::{masters, run, text, value_of};
use crate::exchange::take;
use fastrand::Rng;
use std::collections::BTreeSet;
use tandem_merge::stamp::deadline_of_ms;
use tandem_merge::{Draft, Kind, NEVER, Number, Patch};
use tandem_proto::conflict::Conflict;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Value(&'static str),
    Remove,
    Increment,
    /// Sets the deadline of the key or field, in Unix milliseconds.
    Expire(u64),
    /// Overwrites a string from an offset.
    Overwrite(usize, &'static str),
    /// Replaces the key with one of this type.
    Create(Kind),
}

use Action::{Create, Expire, Increment, Overwrite, Remove, Value};

const VALUES: &[Action] = &[Value("0"), Value("1"), Value("2"), Remove];
const COUNTS: &[Action] = &[Value("1"), Value("text"), Increment, Increment, Remove];
const EXPIRIES: &[Action] = &[Expire(10_000), Expire(20_000), Expire(30_000)];
const FIELDS: &[Action] = &[Expire(10_000), Expire(20_000), Value("1"), Value("2")];
const PATCHES: &[Action] = &[Overwrite(0, "ab"), Overwrite(1, "bc"), Overwrite(2, "x")];
const TYPES: &[Action] = &[Create(Kind::String), Create(Kind::Hash), Create(Kind::Set)];

/// Key, type and name of the elements that the worlds write, and the commands for each.
const CELLS: [(&str, Kind, &str, &[Action]); 11] = [
    ("string", Kind::String, "", VALUES),
    ("counter", Kind::String, "", COUNTS),
    ("hash", Kind::Hash, "f", VALUES),
    ("hash", Kind::Hash, "g", VALUES),
    ("counters", Kind::Hash, "n", COUNTS),
    ("set", Kind::Set, "m", &[Value(""), Remove]),
    ("scores", Kind::Zset, "m", VALUES),
    ("expiring", Kind::String, "", EXPIRIES),
    ("fields", Kind::Hash, "f", FIELDS),
    ("long", Kind::String, "", PATCHES),
    ("typed", Kind::String, "", TYPES),
];

/// A command of the model. Its time identifies it.
#[derive(Clone)]
struct Command {
    ms: u64,
    site: usize,
    cell: usize,
    action: Action,
    observed: BTreeSet<u64>,
    /// Time of the value that its master showed; 0 for the initial one.
    shown_ms: u64,
}

impl Command {
    fn write(&self, draft: &mut Draft<'_>) {
        let (key, kind, name, _) = CELLS[self.cell];
        let key = key.as_bytes();
        let name = name.as_bytes();
        match (self.action, kind) {
            (Value(value), Kind::String) => draft.set(key, value.as_bytes(), NEVER),
            (Value(score), Kind::Zset) => {
                draft.put(
                    key,
                    kind,
                    name,
                    &score.parse::<f64>().unwrap().to_le_bytes(),
                );
            }
            (Value(value), _) => {
                draft.put(key, kind, name, value.as_bytes());
            }
            (Remove, Kind::String) => {
                draft.delete(key);
            }
            (Remove, _) => {
                draft.remove(key, kind, name);
            }
            (Increment, _) => {
                draft.add(key, kind, name, Number::Int(1)).ok();
            }
            (Expire(ms), Kind::String) => assert!(draft.expire(key, deadline_of_ms(ms))),
            (Expire(ms), _) => draft.expire_field(key, name, deadline_of_ms(ms)),
            (Overwrite(offset, part), _) => {
                let bytes = part.as_bytes();
                draft.patch(key, Patch::Write { offset, bytes }).unwrap();
            }
            (Create(Kind::String), _) => draft.set(key, b"string", NEVER),
            (Create(kind), _) => {
                draft.delete(key);
                draft.put(key, kind, b"m", &[]);
            }
        }
    }

    fn replaces(&self, other: &Self) -> bool {
        self.observed.contains(&other.ms)
            && match (self.action, other.action) {
                (Value(_) | Remove | Create(_), _) | (Expire(_), Expire(_)) => true,
                (Increment, Increment) => self.site == other.site,
                _ => false,
            }
    }

    /// Returns its entry in the journal. `held` has the commands on its cell at the site where it loses.
    fn line(&self, held: &[&Self]) -> String {
        let value = match self.action {
            Value(value) => value.to_owned(),
            Remove => "-".to_owned(),
            Increment => {
                let is_taken = |one: &Self| {
                    held.iter()
                        .any(|it| it.action != Increment && it.replaces(one))
                };
                let own = held
                    .iter()
                    .filter(|it| it.action == Increment && it.site == self.site);
                format!("+{}", own.filter(|it| !is_taken(it)).count())
            }
            Expire(ms) => ms.to_string(),
            Overwrite(offset, part) => format!("byte {offset}: {part}"),
            Create(kind) => kind.name().to_owned(),
        };
        let (key, _, name, _) = CELLS[self.cell];
        format!("{key} {name} {} {} {value}", self.site + 1, self.ms)
    }
}

fn on_cell(held: &[Command], cell: usize) -> Vec<&Command> {
    held.iter().filter(|one| one.cell == cell).collect()
}

/// Returns the commands on one cell that no other has replaced.
fn live<'c>(held: &[&'c Command]) -> Vec<&'c Command> {
    let mut live = held.to_vec();
    live.retain(|one| !held.iter().any(|other| other.replaces(one)));
    live
}

fn shown_ms(live: &[&Command]) -> u64 {
    let values = live.iter().filter(|one| matches!(one.action, Value(_)));
    values.map(|one| one.ms).max().unwrap_or(0)
}

/// Returns the longest expiry that was set for the shown value of a field, or for a later one.
fn field_deadline(live: &[&Command]) -> Option<u64> {
    let deadlines = live.iter().filter_map(|one| match one.action {
        Expire(ms) if one.shown_ms >= shown_ms(live) => Some(ms),
        _ => None,
    });
    deadlines.max()
}

/// The way in which two commands come to meet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    LoserArrives,
    WinnerArrives,
    States,
}

/// Whether the journal lists a command because of a concurrent one.
fn loses(loser: &Command, winner: &Command, live: &[&Command], route: Route) -> bool {
    let is_earlier = loser.ms < winner.ms;
    let is_shown = winner.ms == shown_ms(live);
    let is_field = CELLS[loser.cell].1 == Kind::Hash;
    match (loser.action, winner.action) {
        (Value(lost), Value(kept)) => is_earlier && lost != kept,
        (Remove, Value(_)) => route == Route::LoserArrives,
        (Increment, Value("text")) => is_shown,
        (Expire(lost), Expire(kept)) if is_field => {
            lost != kept && field_deadline(live) == Some(kept)
        }
        (Expire(lost), Expire(kept)) => lost < kept,
        (Expire(lost), Value(_)) => {
            route != Route::WinnerArrives && is_shown && field_deadline(live) != Some(lost)
        }
        (Overwrite(1, _), Overwrite(2, _)) | (Overwrite(2, _), Overwrite(1, _)) => {
            route != Route::WinnerArrives && is_earlier
        }
        (Create(lost), Create(kept)) if is_earlier && lost != kept => {
            let mut later = live.iter().filter(|one| one.ms > winner.ms);
            match route {
                Route::WinnerArrives => true,
                Route::LoserArrives => later.all(|one| one.action != loser.action),
                Route::States => later.next().is_none(),
            }
        }
        _ => false,
    }
}

#[derive(Default)]
struct Model {
    /// The commands that each site has, in their order of arrival.
    held: [Vec<Command>; 3],
    overruled: BTreeSet<String>,
    /// The cells and actions that have lost.
    kinds: BTreeSet<String>,
}

impl Model {
    fn times(&self, site: usize) -> BTreeSet<u64> {
        self.held[site].iter().map(|one| one.ms).collect()
    }

    /// Compares the live commands at a site that have `arrived` with those that their sender had not `seen`.
    fn meet(&mut self, site: usize, arrived: &Command, seen: &BTreeSet<u64>, routes: [Route; 2]) {
        let held = on_cell(&self.held[site], arrived.cell);
        let live = live(&held);
        if live.iter().all(|one| one.ms != arrived.ms) {
            return;
        }
        for &stored in live.iter().filter(|one| !seen.contains(&one.ms)) {
            for (loser, winner, route) in
                [(arrived, stored, routes[0]), (stored, arrived, routes[1])]
            {
                if loses(loser, winner, &live, route) {
                    self.overruled.insert(loser.line(&held));
                    self.kinds
                        .insert(format!("{} {:?}", CELLS[loser.cell].0, loser.action));
                }
            }
        }
    }

    fn take(&mut self, to: usize, from: usize, by_state: bool) {
        let known = self.times(to);
        let mut news = self.held[from].clone();
        news.retain(|one| !known.contains(&one.ms));
        if by_state {
            let seen = self.times(from);
            self.held[to].extend_from_slice(&news);
            for one in &news {
                self.meet(to, one, &seen, [Route::States; 2]);
            }
            return;
        }
        for one in &news {
            self.held[to].push(one.clone());
            self.meet(
                to,
                one,
                &one.observed,
                [Route::LoserArrives, Route::WinnerArrives],
            );
        }
    }

    /// Whether a removal was concurrent with the winner of an entry, or with a value that the winner has replaced.
    fn has_removal(&self, entry: &Conflict) -> bool {
        let all = || self.held.iter().flatten();
        let winner = all().find(|one| one.ms == entry.winner.time_ms).unwrap();
        let mut values = all().filter(|one| {
            one.cell == winner.cell
                && matches!(one.action, Value(_))
                && (one.ms == winner.ms || winner.replaces(one))
        });
        values.any(|value| {
            all().any(|one| {
                one.action == Remove
                    && one.cell == value.cell
                    && !one.observed.contains(&value.ms)
                    && !value.observed.contains(&one.ms)
            })
        })
    }
}

/// Runs a random world, and returns the kinds of its overruled writes.
fn compare_with_model(seed: u64, state_percent: u8) -> BTreeSet<String> {
    let mut random = Rng::with_seed(seed);
    // Some elements stay, so that no removal empties a collection.
    let mut sites = masters(&|draft| {
        for number in 0..=seed % 2 * 200 {
            draft.put(b"hash", Kind::Hash, number.to_string().as_bytes(), b"x");
        }
        draft.put(b"counters", Kind::Hash, b"stays", b"x");
        draft.put(b"set", Kind::Set, b"stays", &[]);
        draft.put(b"scores", Kind::Zset, b"stays", &[0; 8]);
        draft.put(b"fields", Kind::Hash, b"f", b"x");
        draft.set(b"expiring", b"x", NEVER);
        draft.set(b"long", &vec![0; 64 << 10], NEVER);
    });
    let mut model = Model::default();
    for ms in 10..210 {
        let site = random.usize(..3);
        if random.u8(..6) == 0 {
            let from = (site + random.usize(1..3)) % 3;
            let lacks_log = sites[from].serve(&sites[site].data.held()).is_none();
            let by_state = lacks_log || random.u8(..100) < state_percent;
            take(&mut sites, site, from, by_state);
            model.take(site, from, by_state);
            continue;
        }
        let cell = random.usize(..CELLS.len());
        let actions = CELLS[cell].3;
        let command = Command {
            ms,
            site,
            cell,
            action: actions[random.usize(..actions.len())],
            observed: model.times(site),
            shown_ms: shown_ms(&live(&on_cell(&model.held[site], cell))),
        };
        if run(&mut sites[site], ms, &|draft| command.write(draft)) {
            model.held[site].push(command);
        }
    }
    let mut listed = BTreeSet::new();
    for one in sites.iter().flat_map(|site| &site.overruled.conflicts) {
        let loser = &one.loser;
        // A merge of states has inferred this removal.
        if loser.incarnation == 0 {
            assert!(model.has_removal(one), "seed {seed}: {one:?}");
            continue;
        }
        let key = text(&one.key);
        let name = text(one.field.as_deref().unwrap_or_default());
        listed.insert(format!(
            "{key} {name} {} {} {}",
            loser.server_id,
            loser.time_ms,
            value_of(loser)
        ));
    }
    let missing = &model.overruled - &listed;
    let surplus = &listed - &model.overruled;
    assert!(
        missing.is_empty() && surplus.is_empty(),
        "seed {seed}, {state_percent} % by state: missing {missing:?}, surplus {surplus:?}"
    );
    model.kinds
}

#[test]
fn the_journals_together_list_the_overruled_writes_of_the_model() {
    for state_percent in [0, 30, 100] {
        let kinds: BTreeSet<String> = (0..40)
            .flat_map(|seed| compare_with_model(seed, state_percent))
            .collect();
        for kind in [
            "hash Value",
            "counter Increment",
            "counters Increment",
            "expiring Expire",
            "fields Expire",
            "long Overwrite",
            "typed Create",
        ] {
            assert!(
                kinds.iter().any(|one| one.starts_with(kind)),
                "no {kind} has lost"
            );
        }
    }
}
