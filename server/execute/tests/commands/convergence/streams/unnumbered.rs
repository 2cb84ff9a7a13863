//! Groups get the entries that they cannot track by number: those of lone servers and of retired writers.

use super::{CREATE, READ, STEPS, add_after_restart, delivered_by};
use crate::world::{SITES, Topology, World, shown};
use std::collections::BTreeSet;
use tandem_merge::Kind;
use tandem_proto::ServerId;
use tandem_proto::value::Value;

const READ_ONE: &str = "XREADGROUP GROUP g ann COUNT 1 NOACK STREAMS s >";

/// Reads one entry at a time on any site, and trims what has been read, until the group has no more.
fn drain(world: &mut World) -> Vec<String> {
    let mut delivered = Vec::new();
    loop {
        world.converge();
        let at = world.random.usize(..SITES);
        if world.random.bool() {
            world.run(at, "XTRIM s MAXLEN 0 ACKED");
        }
        let Some(value) = delivered_by(&world.run(at, READ_ONE)).pop() else {
            return delivered;
        };
        assert!(!delivered.contains(&value), "{value}{}", world.story);
        delivered.push(value);
    }
}

/// Fills the stream on servers that are alone, some of which have the group. Returns the unread values.
fn grow_apart(world: &mut World) -> BTreeSet<String> {
    for at in 0..world.random.usize(1..=SITES) {
        world.run(at, CREATE);
    }
    let mut unread = BTreeSet::new();
    for step in 1..=STEPS {
        world.now_ms += 1;
        let at = world.random.usize(..SITES);
        world.run(at, &format!("XADD s {step} f {step}"));
        unread.insert(step.to_string());
        if world.random.usize(..4) == 0 {
            world.restart(at);
        }
        if world.random.bool() {
            for value in delivered_by(&world.run(at, READ)) {
                unread.remove(&value);
            }
        }
    }
    unread
}

#[test]
fn a_group_gets_each_entry_once_after_a_first_merge() {
    for seed in 0..300 {
        let mut world = World::of(Topology::FirstMerge, seed);
        let unread = grow_apart(&mut world);
        world.converge();
        let info = shown(&world.run(0, "XINFO GROUPS s"));
        assert!(info.ends_with(&format!("lag {}", unread.len())), "{info}");
        let delivered = BTreeSet::from_iter(drain(&mut world));
        assert_eq!(delivered, unread, "{}", world.story);
    }
}

#[test]
fn a_group_that_reads_during_a_first_merge_skips_nothing() {
    for seed in 0..tandem_support::tier::seeds(2000) {
        let mut world = World::of(Topology::FirstMerge, seed);
        if seed % 2 == 1 {
            // Servers need no id while they are alone.
            for site in &mut world.sites {
                site.server_id = ServerId::NONE;
            }
        }
        let mut unread = grow_apart(&mut world);
        let mut delivered = Vec::new();
        for _ in 0..STEPS {
            let at = world.disturb();
            let line = world.pick(&[READ, READ_ONE]);
            delivered.extend(delivered_by(&world.run(at, line)));
        }
        delivered.extend(drain(&mut world));
        unread.retain(|value| !delivered.contains(value));
        assert!(unread.is_empty(), "skipped {unread:?}{}", world.story);
    }
}

#[test]
fn a_group_of_masters_gets_the_entries_of_a_server_that_joins() {
    let mut world = World::of(Topology::FirstMerge, 0);
    world.run(2, "XADD s 1 f lone");
    world.write(0, "as a master", |draft, env| {
        env.concurrency = tandem_merge::Concurrency::Always;
        env.writer = 1;
        for line in [CREATE, "XADD s 2 f read", READ] {
            let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
            let spec = tandem_proto::command::lookup(args[0]).expect(line);
            let mut out = Vec::new();
            let mut reply = tandem_proto::Reply::new(&mut out, tandem_proto::Protocol::Resp2);
            tandem_execute::execute(spec, &args, draft, env, &mut reply);
        }
    });
    assert_eq!(drain(&mut world), ["lone"]);
}

#[test]
fn renaming_a_merged_stream_delivers_nothing_again() {
    for seed in 0..30 {
        let mut world = World::of(Topology::FirstMerge, seed);
        grow_apart(&mut world);
        world.converge();
        world.run(0, READ);
        world.converge();
        let at = world.random.usize(..SITES);
        world.run(at, "RENAME s t");
        world.run(at, "RENAME t s");
        assert_eq!(world.run(at, READ), Value::Null, "{}", world.story);
    }
}

#[test]
fn a_group_gets_the_entries_of_writers_that_were_retired_unseen() {
    let mut world = World::new(0);
    world.run(0, CREATE);
    world.converge();
    let values: Vec<_> = (0..20).map(|value| value.to_string()).collect();
    for value in &values {
        world.now_ms += 100;
        world.restart(0);
        world.run(0, &format!("XADD s * f {value}"));
    }
    world.now_ms += 100;
    world.run(1, "XADD s * f read");
    world.run(1, READ);
    assert_eq!(drain(&mut world), values);
}

#[test]
fn restarts_of_several_masters_do_not_grow_a_stream() {
    let mut world = World::new(0);
    world.run(2, CREATE);
    world.run(2, "XADD s * f idle");
    assert_eq!(drain(&mut world), ["idle"]);
    let mut sizes = Vec::new();
    for _ in 0..2 {
        for _ in 0..15 {
            add_after_restart(&mut world);
            world.restart(1);
            world.run(1, "XADD s * f other");
            assert_eq!(delivered_by(&world.run(1, READ)), ["other"]);
            assert_eq!(drain(&mut world), ["new"]);
        }
        world.run(0, "XTRIM s MAXLEN 0");
        world.write(0, "count", |draft, _| {
            sizes.push(draft.element_count(b"s", Kind::Stream));
        });
    }
    assert_eq!(sizes[0], sizes[1]);
    let info = shown(&world.run(0, "XINFO STREAM s"));
    assert!(info.contains("entries-added 61"), "{info}");
}

#[test]
fn a_group_reads_the_ranges_that_are_marked_as_unread() {
    for topology in Topology::ALL {
        let mut world = World::of(topology, 0);
        world.run(0, CREATE);
        for id in 1..=7 {
            world.run(0, &format!("XADD s {id} f {id}"));
        }
        for ranges in ["3 2", "2 7", "4 5 UNREAD 1 2", "1 2 UNREAD 2 3", "1"] {
            let reply = world.run(0, &format!("XGROUP SETID s g 6 UNREAD {ranges}"));
            assert!(reply.as_error().is_some(), "{ranges}");
        }
        world.run(0, "XGROUP SETID s g 6 UNREAD 1 2 UNREAD 4 5");
        assert_eq!(delivered_by(&world.run(0, READ_ONE)), ["1"]);
        let ranges = shown(&world.run(0, "XPENDING s g UNREAD"));
        assert_eq!(ranges, "6-0 2-0 2-0 4-0 5-0");
        assert_eq!(drain(&mut world), ["2", "4", "5", "7"]);
        assert_eq!(shown(&world.run(0, "XPENDING s g UNREAD")), "");
    }
}
