//! Streams converge, a group skips no entry, and all views of the pending entries agree (merge-model.md, rule 17).

use crate::world::{SITES, World, list};
use std::collections::BTreeSet;
use tandem_merge::rules::{Rule, without};
use tandem_proto::value::Value;

const WORLDS: u64 = 20_000;
const STEPS: usize = 24;
const CONSUMERS: [&str; 2] = ["ann", "bob"];

/// `@` stands for a consumer, `#` for the id of an entry, and `%` for a unique value.
const COMMANDS: &[&str] = &[
    "XADD s * f %",
    "XADD s * f %",
    "XADD s * f %",
    "XADD s MAXLEN 4 * f %",
    "XREADGROUP GROUP g @ STREAMS s >",
    "XREADGROUP GROUP g @ COUNT 1 STREAMS s >",
    "XREADGROUP GROUP g @ COUNT 2 NOACK STREAMS s >",
    "XREADGROUP GROUP g @ STREAMS s 0",
    "XACK s g #",
    "XCLAIM s g @ 0 #",
    "XCLAIM s g @ 0 # FORCE JUSTID",
    "XAUTOCLAIM s g @ 0 - COUNT 2",
    "XDEL s #",
    "XDELEX s DELREF IDS 1 #",
    "XACKDEL s g ACKED IDS 2 # #",
    "XTRIM s MAXLEN 3 DELREF",
    "XGROUP DELCONSUMER s g @",
];
/// Commands after which a site may deliver an entry again. Half of the worlds have them.
const RESETS: &[&str] = &[
    CREATE,
    CREATE,
    "XGROUP SETID s g 0",
    "XGROUP DESTROY s g",
    "DEL s",
];
const CREATE: &str = "XGROUP CREATE s g 0 MKSTREAM";

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

/// Returns the unique values of entries.
fn values(entries: &Value) -> Vec<String> {
    list(entries)
        .iter()
        .map(|entry| text(&list(&list(entry)[1])[1]))
        .collect()
}

/// Returns the unique values in a reply of XREADGROUP.
fn delivered_by(reply: &Value) -> Vec<String> {
    list(reply)
        .iter()
        .flat_map(|stream| values(&list(stream)[1]))
        .collect()
}

fn run(seed: u64) {
    let mut world = World::new(seed);
    let has_resets = seed % 2 == 1;
    let commands = [COMMANDS, if has_resets { RESETS } else { &[] }].concat();
    world.run(0, CREATE);
    let mut ids = vec![text(&world.run(0, "XADD s * f first"))];
    world.converge();
    let mut delivered = BTreeSet::new();
    for step in 0..STEPS {
        let at = world.disturb();
        let line = world.pick(&commands).replace('@', world.pick(&CONSUMERS));
        let line = line
            .replace('#', &world.pick(&ids))
            .replace('%', &step.to_string());
        let reply = world.run(at, &line);
        if line.starts_with("XADD") {
            assert!(
                has_resets || !ids.contains(&text(&reply)),
                "an id is used twice{}",
                world.story
            );
            ids.push(text(&reply));
        } else if line.ends_with('>') {
            for value in delivered_by(&reply) {
                let is_new = delivered.insert((value, at));
                assert!(is_new || has_resets, "delivered twice{}", world.story);
            }
        }
    }
    world.converge();
    let at = world.random.usize(..SITES);
    world.run(at, CREATE);
    let mut delivered: BTreeSet<String> = delivered.into_iter().map(|(value, _)| value).collect();
    for value in delivered_by(&world.run(at, "XREADGROUP GROUP g ann NOACK STREAMS s >")) {
        assert!(
            delivered.insert(value) || has_resets,
            "delivered again{}",
            world.story
        );
    }
    for value in values(&world.run(at, "XRANGE s - +")) {
        assert!(delivered.contains(&value), "skipped {value}{}", world.story);
    }
    check_pending(&mut world, at);
    world.run(at, "XGROUP SETID s g 0");
    let again = delivered_by(&world.run(at, "XREADGROUP GROUP g ann STREAMS s >"));
    assert_eq!(
        again,
        values(&world.run(at, "XRANGE s - +")),
        "{}",
        world.story
    );
}

/// Each consumer finds and counts exactly its share of the group's pending entries.
fn check_pending(world: &mut World, at: usize) {
    let (all, summary) = (
        world.run(at, "XPENDING s g - + 99"),
        world.run(at, "XPENDING s g"),
    );
    for consumer in CONSUMERS {
        let share = list(&all)
            .iter()
            .filter(|row| text(&list(row)[1]) == consumer);
        let found = world.run(at, &format!("XPENDING s g - + 99 {consumer}"));
        assert!(
            share.eq(list(&found)),
            "{consumer} finds {found:?}{}",
            world.story
        );
        let mut counts = list(&list(&summary)[3]).iter().map(list);
        let count = counts
            .find(|row| text(&row[0]) == consumer)
            .map_or("0".to_owned(), |row| text(&row[1]));
        assert_eq!(
            count,
            list(&found).len().to_string(),
            "{consumer}{}",
            world.story
        );
    }
}

#[test]
fn groups_deliver_every_entry() {
    (0..WORLDS).for_each(run);
}

#[test]
fn acked_removes_no_entry_before_it_is_delivered() {
    const COMMANDS: &[&str] = &[
        "XADD s * f %",
        "XADD s ACKED MAXLEN 0 * f %",
        "XREADGROUP GROUP g ann COUNT 1 NOACK STREAMS s >",
        "XREADGROUP GROUP g ann STREAMS s >",
        "XACKDEL s g ACKED IDS 1 #",
        "XDELEX s ACKED IDS 1 #",
        "XTRIM s MAXLEN 0 ACKED",
    ];
    for seed in 0..WORLDS / 10 {
        let mut world = World::new(seed);
        world.run(0, CREATE);
        let mut ids = vec![text(&world.run(0, "XADD s * f first"))];
        world.converge();
        let mut undelivered = BTreeSet::from(["first".to_owned()]);
        for step in 0..STEPS {
            let at = world.disturb();
            let line = world.pick(COMMANDS).replace('#', &world.pick(&ids));
            let reply = world.run(at, &line.replace('%', &step.to_string()));
            if line.starts_with("XADD") {
                ids.push(text(&reply));
                undelivered.insert(step.to_string());
            } else if line.ends_with('>') {
                for value in delivered_by(&reply) {
                    undelivered.remove(&value);
                }
            }
        }
        world.converge();
        let rest = delivered_by(&world.run(0, "XREADGROUP GROUP g ann STREAMS s >"));
        assert_eq!(BTreeSet::from_iter(rest), undelivered, "{}", world.story);
        for id in &ids {
            world.run(0, &format!("XACK s g {id}"));
        }
        world.run(0, "XTRIM s MAXLEN 0 ACKED");
        assert_eq!(world.run(0, "XLEN s"), Value::Integer(0), "{}", world.story);
    }
}

#[test]
fn acked_keeps_a_new_entry_behind_the_position_of_a_group() {
    let mut world = World::new(0);
    world.run(0, "XGROUP CREATE s g 9 MKSTREAM");
    world.run(0, "XADD s ACKED MAXLEN 0 1 f a");
    let reply = world.run(0, "XREADGROUP GROUP g ann STREAMS s >");
    assert_eq!(delivered_by(&reply), ["a"]);
}

#[test]
fn each_rule_is_needed() {
    for rule in [
        Rule::StreamIds,
        Rule::LateEntries,
        Rule::EntryNumbers,
        Rule::Generations,
    ] {
        let _without = without(rule);
        assert!(
            std::panic::catch_unwind(|| (0..WORLDS).for_each(run)).is_err(),
            "no world needs {rule:?}"
        );
    }
}

#[test]
fn a_group_reads_entries_that_survive_a_rename_onto_their_stream() {
    let mut world = World::new(0);
    for line in ["XADD t 1 f a", "XGROUP CREATE t g 0", "XADD s 1 f old"] {
        world.run(0, line);
    }
    world.converge();
    world.run(0, "XADD s 2 f b");
    world.run(0, "XADD s 3 f c");
    world.now_ms += 100;
    world.run(1, "RENAME t s");
    world.converge();
    assert!(world.run(0, "XADD s 3 f again").as_error().is_some());
    world.run(0, "XADD s 4 f d");
    let reply = world.run(0, "XREADGROUP GROUP g ann STREAMS s >");
    assert_eq!(delivered_by(&reply), ["a", "b", "c", "d"]);
}
