//! Replays golden vectors step by step: once through drafts, and once with the recorded effects. After each step, the
//! visible keys and the version vector must match the recorded ones.
//!
//! `golden.jsonl` and `lists.jsonl` are a frozen record. An executable model of the rules generated them, and that
//! model is not part of the repository, so they cannot be regenerated. Do not edit them: a mismatch means that the
//! behaviour of the merge has changed.

use serde_json::Value;
use std::collections::BTreeMap;
use tandem_merge::{
    CellId, Draft, Effect, EffectWriter, Kind, NEVER, Number, Object, Origin, Row, Side, Watermark,
    Watermarks,
};
use tandem_model::{Record, Shown, Site};
use tandem_proto::{Epoch, ServerId};

const MODEL_NEVER: u64 = 1 << 50;
const MODEL_SKEW: u64 = 30;

fn kind(name: &str) -> Kind {
    match name {
        "str" => Kind::String,
        "hash" => Kind::Hash,
        "set" => Kind::Set,
        "zset" => Kind::Zset,
        "list" => Kind::List,
        other => panic!("unknown kind {other}"),
    }
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn number(value: &Value) -> Number {
    value
        .as_i64()
        .map_or_else(|| Number::Float(value.as_f64().unwrap()), Number::Int)
}

fn deadline(value: u64) -> u64 {
    if value == MODEL_NEVER { NEVER } else { value }
}

/// Encodes an element's value.
fn bytes(kind: Kind, value: &Value) -> Vec<u8> {
    match (kind, value) {
        (Kind::Set, _) => Vec::new(),
        (Kind::Zset, value) => value.as_f64().unwrap().to_le_bytes().to_vec(),
        (_, Value::String(value)) => value.clone().into_bytes(),
        (_, value) => value.to_string().into_bytes(),
    }
}

fn origin(value: &Value) -> Origin {
    Origin {
        server_id: ServerId(value[0].as_u64().unwrap() as u32),
        epoch: Epoch(value[1].as_u64().unwrap()),
        incarnation: value[2].as_u64().unwrap(),
    }
}

fn rows(value: &Value) -> BTreeMap<Origin, Row> {
    let row = |one: &Value| {
        let mut row = Row {
            high: one[1].as_u64().unwrap(),
            holes: Vec::new(),
        };
        for missing in one[2].as_array().unwrap() {
            let missing = missing.as_u64().unwrap();
            row.holes.push((missing, missing));
        }
        (origin(&one[0]), row)
    };
    value.as_array().unwrap().iter().map(row).collect()
}

fn cell(value: &Value) -> CellId<'_> {
    match text(&value[1]) {
        "type" => CellId::Type(kind(text(&value[2]))),
        "ttl" => CellId::Ttl,
        name => CellId::Element(kind(name), text(&value[2]).as_bytes()),
    }
}

/// Encodes the recorded watermarks of an effect.
fn watermarks(value: &Value, with_key: bool) -> Vec<u8> {
    let mut out = Vec::new();
    for one in value.as_array().unwrap() {
        let key = if with_key {
            text(&one[0][0]).as_bytes()
        } else {
            &[]
        };
        let list: Vec<Watermark> = one[1]
            .as_array()
            .unwrap()
            .iter()
            .map(|watermark| Watermark {
                origin: origin(&watermark[0]),
                start: watermark[1].as_u64().unwrap(),
                sequence: watermark[2].as_u64().unwrap(),
                sum: number(&watermark[3]),
            })
            .collect();
        Watermarks::encode_cell(key, &cell(&one[0]), &list, &mut out);
    }
    out
}

fn push_recorded_effect(effect: &Value, out: &mut EffectWriter) {
    let op = text(&effect[0]);
    let last = effect.as_array().unwrap().last().unwrap();
    let watermarks = if op == "inc" {
        Vec::new()
    } else {
        watermarks(last, op == "flush")
    };
    let watermarks = Watermarks(&watermarks);
    let key = match &effect[1] {
        Value::String(key) => key.as_bytes(),
        cell => cell[0].as_str().unwrap_or_default().as_bytes(),
    };
    match op {
        "flush" => out.push(&Effect::Flush { watermarks }),
        "clear" => out.push(&Effect::Clear { key, watermarks }),
        "expire" => {
            out.push(&Effect::Expire {
                key,
                end: effect[2].as_u64().unwrap(),
                watermarks,
            });
        }
        "others" => out.push(&Effect::Others {
            key,
            kind: kind(text(&effect[2])),
            watermarks,
        }),
        "rem" => out.push(&Effect::Remove {
            key,
            cell: cell(&effect[1]),
            watermarks,
        }),
        "put" => {
            let cell = cell(&effect[1]);
            let value = match cell {
                CellId::Type(_) | CellId::Absence => Vec::new(),
                CellId::Ttl => deadline(effect[2].as_u64().unwrap()).to_le_bytes().to_vec(),
                CellId::Element(kind, _) => bytes(kind, &effect[2]),
            };
            out.push(&Effect::Put {
                key,
                cell,
                value: &value,
                watermarks,
            });
        }
        "inc" => {
            let CellId::Element(kind, element) = cell(&effect[1]) else {
                panic!("an increment of an element")
            };
            let (start, sum) = (effect[2].as_u64().unwrap(), number(&effect[3]));
            out.push(&Effect::Add {
                key,
                kind,
                element,
                start,
                sum,
            });
        }
        other => panic!("unknown effect {other}"),
    }
}

/// A command on a list. Ranges are half open; ends are 0 for the left one and 1 for the right one.
fn run_list_command(draft: &mut Draft<'_>, name: &str, command: &Value) {
    let word = |at: usize| text(&command[at]).as_bytes();
    let number = |at: usize| command[at].as_i64().unwrap();
    let key = word(1);
    let length = draft.element_count(key, Kind::List);
    let side = |end: i64| if end == 0 { Side::Left } else { Side::Right };
    let found = |draft: &Draft<'_>, value: &[u8]| -> Vec<usize> {
        let list = draft.by_position(key);
        let same = list
            .range(0..length)
            .enumerate()
            .filter(|(_, (_, one))| *one == value);
        same.map(|(index, _)| index).collect()
    };
    match name {
        "rpush" | "lpush" => {
            for value in command[2].as_array().unwrap() {
                let side = if name == "lpush" {
                    Side::Left
                } else {
                    Side::Right
                };
                draft.push(key, side, text(value).as_bytes());
            }
        }
        "lpop" => drop(draft.cut(key, 0..number(2) as usize)),
        "rpop" => drop(draft.cut(key, length.saturating_sub(number(2) as usize)..length)),
        "ltrim" => {
            let (start, end) = (
                length.min(number(2) as usize),
                length.min(number(3) as usize),
            );
            draft.cut(key, end.max(start)..length);
            draft.cut(key, 0..start);
        }
        "linsert" => {
            if let Some(pivot) = found(draft, word(3)).first() {
                draft
                    .insert(key, pivot + number(2) as usize, word(4))
                    .unwrap();
            }
        }
        "lset" => drop(draft.set_at(key, number(2) as usize, word(3))),
        "lrem" => {
            let (count, mut found) = (number(2), found(draft, word(3)));
            let wanted = count.unsigned_abs() as usize;
            if count < 0 {
                found.drain(..found.len().saturating_sub(wanted));
            } else if count > 0 {
                found.truncate(wanted);
            }
            for index in found.into_iter().rev() {
                draft.cut(key, index..index + 1);
            }
        }
        "lmove" => {
            let target = word(2);
            let index = if number(3) == 0 {
                0
            } else {
                length.wrapping_sub(1)
            };
            let value = draft
                .by_position(key)
                .at(index)
                .map(|(_, value)| value.to_vec());
            if let Some(value) = value
                && draft.kind(target).is_none_or(|kind| kind == Kind::List)
            {
                draft.cut(key, index..index + 1);
                draft.push(target, side(number(4)), &value);
            }
        }
        other => panic!("unknown command {other}"),
    }
}

fn run_command(draft: &mut Draft<'_>, objects: &BTreeMap<Vec<u8>, Object>, command: &Value) {
    let word = |at: usize| text(&command[at]).as_bytes();
    let now = draft.now();
    match text(&command[0]) {
        "set" => {
            let deadline = command[3].as_u64().map_or(NEVER, |ttl| now + ttl);
            draft.set(word(1), &bytes(Kind::String, &command[2]), deadline);
        }
        "add" => {
            let kind = kind(text(&command[1]));
            let _refused = draft
                .add(word(2), kind, word(3), number(&command[4]))
                .is_err();
        }
        "put" => {
            let kind = kind(text(&command[1]));
            draft.put(word(2), kind, word(3), &bytes(kind, &command[4]));
        }
        "remove" => {
            draft.remove(word(2), kind(text(&command[1])), word(3));
        }
        "delete" => {
            draft.delete(word(1));
        }
        "expire" => {
            draft.expire(word(1), now + command[2].as_u64().unwrap());
        }
        "persist" => {
            draft.persist(word(1));
        }
        "rename" => {
            draft.rename(word(1), word(2));
        }
        "flush" => draft.flush(objects.values()),
        "sweep" => {
            for key in command[1].as_array().unwrap() {
                draft.sweep(text(key).as_bytes());
            }
        }
        name => run_list_command(draft, name, command),
    }
}

fn shown(value: &Value) -> BTreeMap<Vec<u8>, Shown> {
    let show = |(key, value): (&String, &Value)| {
        let kind = kind(text(&value[0]));
        let elements = match &value[1] {
            Value::Array(list) => {
                let indexed = list.iter().enumerate();
                let key = |index: usize| index.to_be_bytes().to_vec();
                indexed
                    .map(|(at, value)| (key(at), bytes(kind, value)))
                    .collect()
            }
            elements => {
                let named = elements.as_object().unwrap().iter();
                named
                    .map(|(name, value)| (name.clone().into_bytes(), bytes(kind, value)))
                    .collect()
            }
        };
        (
            key.clone().into_bytes(),
            Shown {
                kind,
                elements,
                deadline: value[2].as_u64(),
            },
        )
    };
    value.as_object().unwrap().iter().map(show).collect()
}

/// Issues the next stamp by the model's clock. Unlike ours, it follows the stamps that it has observed.
fn tick(site: &mut Site, wall: u64) -> u64 {
    let observed = site.data.history.seen.min(wall + MODEL_SKEW);
    site.clock.last = (site.clock.last + 1).max(wall).max(observed);
    site.clock.last
}

/// How the scenario's writes are made.
#[derive(Clone, Copy, PartialEq)]
enum Writes {
    Drafted,
    Recorded,
}

struct Scene {
    sites: BTreeMap<u64, Site>,
    drawn: u64,
    writes: Writes,
}

impl Scene {
    fn new(count: u64, writes: Writes) -> Self {
        let members: Vec<u32> = (1..=count as u32).collect();
        let sites = (1..=count).map(|id| (id, Site::new(id as u32, &members)));
        Self {
            sites: sites.collect(),
            drawn: 1000,
            writes,
        }
    }

    fn write(&mut self, site: u64, wall: u64, step: &Value) {
        let commands = step["commands"].as_array().unwrap();
        let settled = step["record"]["settled"].as_bool().unwrap_or_default();
        let drawn = &mut self.drawn;
        let mut draw = || {
            *drawn += 1;
            *drawn
        };
        let site = self.sites.get_mut(&site).unwrap();
        let writer = site.next_origin(&mut draw);
        let stamp = tick(site, wall);
        let mut out = EffectWriter::default();
        let effects = step["record"]["effects"].as_array();
        if self.writes == Writes::Drafted && !commands.is_empty() {
            let own = site.data.history.origins.intern(writer);
            let history = &site.data.history;
            let own = Some(own);
            let mut draft = Draft::new(&site.data.objects, &history.origins, own, stamp);
            for command in commands {
                run_command(&mut draft, &site.data.objects, command);
            }
            draft.finish(&mut out);
            if let (true, Some(effects)) = (out.is_empty(), effects) {
                // The model removes even what only this record has written, and remembers what it
                // removed of its own contributions.
                let removes = |effect: &Value| effect[0] == "clear" || effect[0] == "others";
                assert!(effects.iter().all(removes), "{effects:?}");
            } else {
                assert_eq!(
                    out.is_empty(),
                    effects.is_none(),
                    "whether there is a record"
                );
            }
        } else {
            for effect in effects.into_iter().flatten() {
                push_recorded_effect(effect, &mut out);
            }
        }
        if effects.is_some() {
            let record = site.commit(writer, stamp, out.bytes(), settled, &[]);
            same_header(&record, &step["record"]);
        }
    }

    fn step(&mut self, step: &Value) {
        let (site, wall) = (
            step["site"].as_u64().unwrap(),
            step["wall"].as_u64().unwrap(),
        );
        let from = step["from"].as_u64().unwrap_or_default();
        match text(&step["op"]) {
            "write" => self.write(site, wall, step),
            "apply" => {
                let held = self.sites[&site].data.held();
                let records = self.sites[&from].serve(&held).unwrap();
                let count = step["count"].as_u64().unwrap() as usize;
                for record in &records[..count] {
                    self.sites.get_mut(&site).unwrap().apply(record).unwrap();
                }
            }
            "merge" => {
                let source = self.sites[&from].clone();
                let target = self.sites.get_mut(&site).unwrap();
                let side = target.side_tree(&source);
                target.switch(side).unwrap();
            }
            "drop" => self.sites.get_mut(&site).unwrap().drop_dead(),
            "sync" => self.sites.get_mut(&site).unwrap().sync(),
            "crash" => self.sites.get_mut(&site).unwrap().crash(),
            other => panic!("unknown step {other}"),
        }
        let site = &self.sites[&site];
        let now = site.clock.last.max(wall);
        assert_eq!(site.visible(now), shown(&step["visible"]));
        assert_eq!(site.data.held(), rows(&step["vv"]));
    }
}

fn same_header(record: &Record, expected: &Value) {
    assert_eq!(record.origin, origin(&expected["origin"]));
    assert_eq!(record.sequence, expected["seq"].as_u64().unwrap());
    assert_eq!(record.stamp, expected["stamp"].as_u64().unwrap());
    let gains: BTreeMap<Origin, Row> = record.gains.iter().cloned().collect();
    assert_eq!(gains, rows(&expected["gains"]));
}

fn run_all(vectors: &str, writes: Writes) {
    let mut count = 0;
    for line in vectors.lines() {
        let scenario: Value = serde_json::from_str(line).unwrap();
        let mut scene = Scene::new(scenario["sites"].as_u64().unwrap(), writes);
        for (at, step) in scenario["steps"].as_array().unwrap().iter().enumerate() {
            println!("{}: step {at}: {step}", scenario["name"]);
            scene.step(step);
        }
        count += 1;
    }
    assert!(count >= 240, "all scenarios were there");
}

#[test]
fn drafts_reproduce_the_golden_vectors() {
    run_all(include_str!("golden.jsonl"), Writes::Drafted);
}

#[test]
fn list_commands_reproduce_the_golden_vectors() {
    run_all(include_str!("lists.jsonl"), Writes::Drafted);
}

#[test]
fn recorded_effects_reproduce_the_golden_vectors() {
    run_all(include_str!("golden.jsonl"), Writes::Recorded);
}
