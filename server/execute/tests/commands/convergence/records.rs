//! A merge never mixes two records of a JSON array, and loses no write in silence (merge-model.md, rule 22).
//!
//! Each write leaves a mark of its own in the document. A mark must stay in its record until a client that sees it
//! removes it, unless the journal of conflicts lists its write.

use crate::unpacked_json;
use crate::world::{SITES, World};
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use tandem_execute::Env;
use tandem_merge::Draft;
use tandem_proto::value::Value;
use tandem_support::tier::seeds;

/// Each step has a bit of its own in a sum.
const STEPS: u64 = 24;
/// Numbers of records, and the bytes that pad each: in one cell, in several runs, and with runs of their own.
const SIZES: [(u64, usize); 3] = [(3, 0), (8, 200), (3, 1_100)];
/// Least id of a record that was inserted.
const INSERTED_MIN: u64 = 100;

/// Identifies a record. Every save uses the same ids, in another order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    /// The step that saved its array.
    save: u64,
    id: u64,
}

impl Identity {
    fn of(record: &Json) -> Option<Self> {
        Some(Self {
            save: record["save"].as_u64()?,
            id: record["id"].as_u64()?,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    Record(Identity),
    /// The change to a record in this step.
    Change(u64),
}

/// The form in which the first document is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Packed,
    /// That of release 0.1.0.
    Earlier,
}

/// Returns the steps that have incremented a record's sum.
fn increments(record: &Json) -> impl Iterator<Item = u64> {
    let sum = record["sum"].as_u64().unwrap_or(0);
    (0..64).filter(move |step| (sum >> step) & 1 == 1)
}

/// Returns the steps that have changed a record.
fn changes(record: &Json) -> Vec<u64> {
    let names = record.as_object().expect("a record").keys();
    let members = names.filter_map(|name| name.strip_prefix('m')?.parse::<u64>().ok());
    let tags = record["tags"].as_array().into_iter().flatten();
    members
        .chain(tags.filter_map(Json::as_u64))
        .chain(increments(record))
        .collect()
}

fn marks(records: &[Json]) -> BTreeSet<Mark> {
    let whole = records.iter().filter_map(Identity::of).map(Mark::Record);
    whole
        .chain(records.iter().flat_map(changes).map(Mark::Change))
        .collect()
}

struct Trial {
    world: World,
    start: Start,
    record_count: u64,
    padding: String,
    step: u64,
    /// The record that each step has changed.
    targets: BTreeMap<u64, Identity>,
    /// The marks that no client has removed, with their steps.
    expected: BTreeMap<Mark, u64>,
    /// The step of each write, by its incarnation and sequence.
    steps: BTreeMap<(u64, u64), u64>,
}

impl Trial {
    fn new(seed: u64, start: Start) -> Self {
        let mut world = World::of_any_topology(seed);
        let (record_count, padding_bytes) = world.pick(&SIZES);
        let mut trial = Self {
            world,
            start,
            record_count,
            padding: "x".repeat(padding_bytes),
            step: 0,
            targets: BTreeMap::new(),
            expected: BTreeMap::new(),
            steps: BTreeMap::new(),
        };
        match start {
            Start::Packed => trial.save_document(0),
            Start::Earlier => {
                let document = json!({"list": trial.new_array()});
                let store =
                    |draft: &mut Draft<'_>, _: &mut Env<'_>| unpacked_json::store(draft, &document);
                trial.world.write(0, "an unpacked document", store);
                trial.note_record(0);
            }
        }
        trial.world.converge();
        trial
    }

    fn story(&self) -> String {
        self.world.story.replace(
            &format!("\"{}\"", self.padding),
            &format!("({} bytes)", self.padding.len()),
        )
    }

    fn write(&mut self, at: usize, line: &str) {
        let reply = self.world.run(at, line);
        assert!(
            !matches!(reply, Value::Error(_) | Value::Null),
            "{reply:?}{}",
            self.story()
        );
        self.note_record(at);
    }

    fn note_record(&mut self, at: usize) {
        let record = self.world.sites[at].log.last().expect("a record");
        self.steps
            .insert((record.origin.incarnation, record.sequence), self.step);
    }

    /// Returns the records that a site shows. Checks that none is mixed, and that all belong to one save.
    fn read(&mut self, at: usize) -> Vec<Json> {
        let reply = self.world.run(at, "JSON.GET k");
        let text = reply.as_bytes().unwrap_or(b"null");
        let document: Json = serde_json::from_slice(text).expect("valid JSON");
        let records = document["list"].as_array().cloned().unwrap_or_default();
        let mut saves = BTreeSet::new();
        for record in &records {
            let own = Identity::of(record);
            let targets = changes(record).into_iter().map(|step| self.targets[&step]);
            let owners: BTreeSet<Identity> = targets.chain(own).collect();
            assert!(
                owners.len() <= 1,
                "{record} mixes {owners:?}{}",
                self.story()
            );
            // In the earlier form, a change brings back a part of a record that was removed.
            let is_earlier = self.start == Start::Earlier && owners.iter().all(|it| it.save == 0);
            let is_whole = own.is_some() && record["pad"] == self.padding;
            assert!(
                is_whole || is_earlier,
                "{record} is incomplete{}",
                self.story()
            );
            saves.extend(owners.iter().map(|it| it.save));
        }
        assert!(
            saves.len() <= 1,
            "the array mixes {saves:?}{}",
            self.story()
        );
        records
    }

    fn new_record(&mut self, save: u64, id: u64) -> Json {
        self.expected
            .insert(Mark::Record(Identity { save, id }), self.step);
        json!({"id": id, "save": save, "sum": 0, "tags": [], "pad": self.padding})
    }

    fn new_array(&mut self) -> Json {
        let count = self.record_count + self.world.random.u64(..3);
        let mut ids: Vec<u64> = (0..count).collect();
        self.world.random.shuffle(&mut ids);
        ids.into_iter()
            .map(|id| self.new_record(self.step, id))
            .collect()
    }

    fn save_document(&mut self, at: usize) {
        let array = self.new_array();
        self.write(at, &format!(r#"JSON.SET k $ {{"list":{array}}}"#));
    }

    fn forget(&mut self, records: &[Json]) {
        for mark in marks(records) {
            self.expected.remove(&mark);
        }
    }

    /// Runs a random write on a site.
    fn act(&mut self, at: usize) {
        let records = self.read(at);
        let index = self.world.random.usize(..records.len().max(1));
        let Some(target) = records.get(index).and_then(Identity::of) else {
            self.forget(&records);
            return self.save_document(at);
        };
        match self.world.random.u8(..12) {
            0 | 1 => {
                self.forget(&records);
                self.replace_array(at);
            }
            2 => {
                self.forget(&records[index..=index]);
                self.write(at, &format!("JSON.ARRPOP k $.list {index}"));
            }
            3 => {
                self.forget(&records[index..=index]);
                let record = self.new_record(target.save, INSERTED_MIN + self.step);
                self.write(at, &format!("JSON.SET k $.list[{index}] {record}"));
            }
            4 | 5 => {
                let record = self.new_record(target.save, INSERTED_MIN + self.step);
                let place = index + self.world.random.usize(..2);
                self.write(at, &format!("JSON.ARRINSERT k $.list {place} {record}"));
            }
            _ => self.change(at, target, &records[index]),
        }
    }

    fn replace_array(&mut self, at: usize) {
        match self.world.random.u8(..6) {
            0 => self.write(at, "DEL k"),
            1 => self.write(at, "JSON.CLEAR k $.list"),
            2 | 3 => self.save_document(at),
            _ => {
                let array = self.new_array();
                self.write(at, &format!("JSON.SET k $.list {array}"));
            }
        }
    }

    fn change(&mut self, at: usize, target: Identity, record: &Json) {
        let step = self.step;
        let path = format!("$.list[?(@.id=={})]", target.id);
        let line = match self.world.random.u8(..3) {
            0 => format!(r#"JSON.MERGE k {path} {{"m{step}":true}}"#),
            1 => format!("JSON.ARRAPPEND k {path}.tags {step}"),
            _ => format!("JSON.NUMINCRBY k {path}.sum {}", 1_u64 << step),
        };
        self.write(at, &line);
        self.targets.insert(step, target);
        self.expected.insert(Mark::Change(step), step);
        if line.contains("NUMINCRBY") {
            // The journal may list the increments of one origin as one sum, under the last of them.
            let origin = self.world.sites[at].origin().expect("a writer");
            let own = self
                .steps
                .range((origin.incarnation, 0)..(origin.incarnation + 1, 0));
            for (_, earlier) in own.filter(|(_, it)| increments(record).any(|one| one == **it)) {
                self.expected
                    .entry(Mark::Change(*earlier))
                    .and_modify(|it| *it = step);
            }
        }
    }

    /// Returns the steps that the journal of any site lists.
    fn listed(&self) -> BTreeSet<u64> {
        let mut listed = BTreeSet::new();
        for conflict in self
            .world
            .sites
            .iter()
            .flat_map(|site| &site.overruled.conflicts)
        {
            let loser = &conflict.loser;
            let step = self.steps[&(loser.incarnation, loser.sequence)];
            listed.insert(step);
            // In the earlier form, each change repeats the brackets around it, and a state has only the last ones.
            if loser
                .value
                .as_ref()
                .is_some_and(|it| matches!(it.bytes[..], [b'{' | b'[']))
            {
                listed.extend(0..step);
            }
        }
        listed
    }

    /// Checks the final document. Returns the number of marks that only the journal accounts for.
    fn finish(&mut self) -> usize {
        self.world.converge();
        let records = self.read(0);
        for at in 1..SITES {
            assert_eq!(self.read(at), records, "{}", self.story());
        }
        self.forget(&records);
        let listed = self.listed();
        for (mark, step) in &self.expected {
            assert!(
                listed.contains(step),
                "{mark:?} of step {step} is lost in silence{}",
                self.story()
            );
        }
        self.expected.len()
    }
}

fn run_worlds(start: Start) {
    let mut lost = 0;
    for seed in 0..seeds(200) {
        let mut trial = Trial::new(seed, start);
        for step in 1..=STEPS {
            trial.step = step;
            let at = trial.world.disturb();
            trial.act(at);
        }
        lost += trial.finish();
    }
    assert!(lost > 0, "the worlds have no conflicts");
}

#[test]
fn a_change_reaches_its_record_or_the_journal() {
    run_worlds(Start::Packed);
}

#[test]
fn saves_do_not_mix_with_a_document_of_the_earlier_form() {
    run_worlds(Start::Earlier);
}

#[test]
fn changes_to_records_that_stay_all_count_and_are_not_listed() {
    for seed in 0..seeds(60) {
        let mut trial = Trial::new(seed, [Start::Packed, Start::Earlier][seed as usize % 2]);
        for step in 1..=STEPS {
            trial.step = step;
            let at = trial.world.disturb();
            let records = trial.read(at);
            let record = trial.world.pick(&records);
            trial.change(at, Identity::of(&record).expect("a whole record"), &record);
        }
        assert_eq!(trial.finish(), 0, "{}", trial.story());
        assert_eq!(trial.listed(), BTreeSet::new(), "{}", trial.story());
    }
}
