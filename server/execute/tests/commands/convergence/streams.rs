//! Streams converge, a group skips no entry, and all views of the pending entries agree (merge-model.md, rule 17).

mod unnumbered;

use crate::world::{SITES, Topology, World, list, shown};
use std::collections::{BTreeMap, BTreeSet};
use tandem_merge::Kind;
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
    "XNACK s g SILENT IDS 2 # #",
    "XNACK s g FAIL IDS 1 # FORCE",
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
const READ: &str = "XREADGROUP GROUP g ann NOACK STREAMS s >";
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
    let mut world = World::of_any_topology(seed);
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
    check_existence(&mut world, at);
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
    // A rewind also overrules a concurrent read.
    world.converge();
    world.now_ms += 100;
    world.run((at + 1) % SITES, "XADD s * f last");
    world.run((at + 1) % SITES, READ);
    world.run(at, "XGROUP SETID s g 0");
    world.converge();
    let again = delivered_by(&world.run(at, "XREADGROUP GROUP g ann STREAMS s >"));
    assert_eq!(
        again,
        values(&world.run(at, "XRANGE s - +")),
        "{}",
        world.story
    );
}

/// `XINFO` describes exactly the streams that `TYPE` shows, and lists only groups that exist.
fn check_existence(world: &mut World, at: usize) {
    let is_stream = text(&world.run(at, "TYPE s")) == "stream";
    let groups = world.run(at, "XINFO GROUPS s");
    let is_described = !matches!(groups, Value::Error(_));
    assert_eq!(is_described, is_stream, "{groups:?}{}", world.story);
    let has_group = !matches!(world.run(at, "XPENDING s g"), Value::Error(_));
    assert_eq!(!list(&groups).is_empty(), has_group, "{}", world.story);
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
    (0..tandem_support::tier::size(WORLDS / 25, WORLDS)).for_each(run);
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
    for seed in 0..tandem_support::tier::seeds(WORLDS / 10) {
        let mut world = World::of_any_topology(seed);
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
fn claim_delivers_what_another_master_has_released_or_left_idle() {
    let mut world = World::new(0);
    // A released entry counts as delivered at the time 0.
    world.now_ms += 60_000;
    world.run(0, CREATE);
    for value in ["a", "b", "c"] {
        world.run(0, &format!("XADD s * f {value}"));
    }
    let read = world.run(0, "XREADGROUP GROUP g ann STREAMS s >");
    let entries = list(&list(&list(&read)[0])[1]);
    world.run(
        0,
        &format!("XNACK s g FAIL IDS 1 {}", text(&list(&entries[2])[0])),
    );
    world.converge();
    world.now_ms += 1000;
    let claim = "XREADGROUP GROUP g bob CLAIM 60000 STREAMS s >";
    assert_eq!(delivered_by(&world.run(1, claim)), ["c"]);
    world.converge();
    assert_eq!(world.run(0, claim), Value::Null);
    world.now_ms += 60_000;
    // Both masters deliver the idle entries, which then belong to the later consumer.
    for (at, line) in [(1, claim.to_owned()), (0, claim.replace("bob", "ann"))] {
        world.now_ms += 1000;
        assert_eq!(delivered_by(&world.run(at, &line)), ["a", "b", "c"]);
    }
    world.converge();
    for at in 0..SITES {
        check_pending(&mut world, at);
        assert_eq!(list(&world.run(at, "XPENDING s g - + 9 ann")).len(), 3);
    }
}

#[test]
fn every_master_recognizes_a_message_that_any_has_added() {
    for seed in 0..WORLDS / 20 {
        let mut world = World::of_any_topology(seed);
        world.run(0, CREATE);
        world.converge();
        let mut ids = BTreeMap::<_, BTreeSet<_>>::new();
        for _ in 0..STEPS {
            let at = world.disturb();
            let option = world.pick(&["IDMP p a", "IDMP p b", "IDMP q a", "IDMPAUTO p"]);
            let line = format!("XADD s {option} * f v");
            let id = text(&world.run(at, &line));
            ids.entry(line).or_default().insert(id);
        }
        world.converge();
        for (line, ids) in &ids {
            assert!(ids.len() <= SITES, "{line}{}", world.story);
            let replies: BTreeSet<_> = (0..SITES).map(|at| text(&world.run(at, line))).collect();
            assert_eq!(replies.len(), 1, "{line}{}", world.story);
            assert!(replies.is_subset(ids), "{line}{}", world.story);
        }
        let added: usize = ids.values().map(BTreeSet::len).sum();
        assert_eq!(world.run(0, "XLEN s"), Value::Integer(added as i64));
    }
}

#[test]
fn masters_change_different_limits_and_count_messages_together() {
    let mut world = World::new(0);
    world.run(0, CREATE);
    world.converge();
    for (at, limit) in ["IDMP-DURATION 500", "IDMP-MAXSIZE 1"].iter().enumerate() {
        world.run(at, &format!("XCFGSET s {limit}"));
        world.run(at, &format!("XADD s IDMP p {at} * f v"));
        world.run(at, &format!("XADD s IDMP p {at} * f v"));
    }
    world.converge();
    world.run(2, "XADD s IDMP p 2 * f v");
    world.converge();
    let info = world.run(0, "XINFO STREAM s");
    // Duration, size, producers, receipts, added messages and duplicates.
    let numbers: Vec<_> = list(&info)[15..26].iter().step_by(2).cloned().collect();
    assert_eq!(numbers, [500, 1, 1, 1, 3, 2].map(Value::Integer));
}

#[test]
#[ignore = "long"]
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

#[test]
fn a_group_gets_every_entry_of_streams_that_grew_apart() {
    for seed in 0..200 {
        let mut world = World::of_any_topology(seed);
        for at in 0..SITES {
            world.run(at, CREATE);
        }
        let mut delivered = BTreeSet::new();
        for step in 1..=STEPS {
            world.now_ms += 1;
            let at = world.random.usize(..SITES);
            world.run(at, &format!("XADD s {step} f {step}"));
            if world.random.bool() {
                delivered.extend(delivered_by(&world.run(at, READ)));
            }
        }
        world.converge();
        world.run(0, "XTRIM s MAXLEN 0 ACKED");
        delivered.extend(delivered_by(&world.run(0, READ)));
        assert_eq!(delivered.len(), STEPS, "{}", world.story);
        assert_eq!(world.run(0, READ), Value::Null, "{}", world.story);
    }
}

/// Adds an entry as a new writer of site 0.
fn add_after_restart(world: &mut World) {
    world.now_ms += 100;
    world.restart(0);
    world.run(0, "XADD s * f new");
}

#[test]
fn restarts_do_not_grow_a_stream() {
    let mut world = World::of(Topology::Failover, 0);
    world.run(0, CREATE);
    let mut sizes = Vec::new();
    for _ in 0..2 {
        for _ in 0..15 {
            add_after_restart(&mut world);
            assert_eq!(delivered_by(&world.run(0, READ)), ["new"]);
        }
        assert_eq!(world.run(0, "XTRIM s MAXLEN 0 ACKED"), Value::Integer(15));
        world.write(0, "count", |draft, _| {
            sizes.push(draft.element_count(b"s", Kind::Stream));
        });
    }
    assert_eq!(sizes[0], sizes[1]);
    world.write(0, "count", |draft, _| {
        assert_eq!(tandem_execute::stream_additions(b"s", draft), 30);
    });
}

#[test]
fn a_late_entry_waits_for_its_group_through_many_restarts() {
    let mut world = World::of(Topology::Failover, 0);
    world.run(0, CREATE);
    world.converge();
    world.run(1, "XADD s * f late");
    add_after_restart(&mut world);
    world.run(0, READ);
    world.converge();
    for _ in 0..15 {
        add_after_restart(&mut world);
    }
    let delivered = delivered_by(&world.run(0, READ));
    assert_eq!(delivered[0], "late");
    assert_eq!(delivered.len(), 16);
}

#[test]
fn a_sole_primary_keeps_and_lowers_the_ids_of_its_predecessor() {
    let mut world = World::of(Topology::Failover, 0);
    for line in [
        CREATE,
        "XADD s 1 f a",
        "XADD s 2 f b",
        "XDEL s 2",
        READ,
        "XSETID s 9",
    ] {
        world.run(0, line);
    }
    world.converge();
    world.run(1, "XSETID s 3");
    let info = shown(&world.run(1, "XINFO STREAM s"));
    for field in [
        "last-generated-id 3-0",
        "max-deleted-entry-id 2-0",
        "entries-added 2",
    ] {
        assert!(info.contains(field), "{info}");
    }
    assert_eq!(text(&world.run(1, "XADD s 4 f c")), "4-0");
    assert_eq!(delivered_by(&world.run(1, READ)), ["c"]);
}
