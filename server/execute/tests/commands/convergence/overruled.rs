//! The journal of conflicts lists the writes of clients, but not the cells that commands and sweeps write beside them.

use crate::world::World;
use std::collections::BTreeSet;
use tandem_merge::draft::Removal;
use tandem_proto::ServerId;
use tandem_proto::conflict::Rule;
use tandem_proto::value::Value;

const STREAM: &str = "XADD k 1-1 f a; XGROUP CREATE k g 0";
const READ: &str = "XREADGROUP GROUP g c STREAMS k >";
const DOCUMENT: &str = r#"JSON.SET k $ {"n":1,"list":[0]}"#;
const EXPIRING: &str = "SET k 1 EX 500";
const EXPIRED_FIELD: &str = "HSET k b 1; HSETEX k PX 50 FIELDS 1 a 1";
/// Stands for the removal of expired fields.
const SWEEP: &str = "sweep";

/// Runs commands, and lets more time pass than the clocks differ.
fn run(world: &mut World, at: usize, lines: &str) {
    if lines == SWEEP {
        world.write(at, SWEEP, |draft, _| {
            assert!(draft.sweep_fields(b"k", &|_| Removal::Forced).has_removed);
        });
    } else {
        for line in lines.split("; ") {
            let reply = world.run(at, line);
            assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
        }
    }
    world.now_ms += 100;
}

/// Checks the rule by which the earlier of two concurrent commands loses, in exchanges of logs and of states.
fn check(start: &str, earlier: &str, later: &str, rule: Option<Rule>) {
    for by_state in [false, true] {
        let mut world = World::new(0);
        run(&mut world, 0, start);
        world.converge();
        run(&mut world, 0, earlier);
        run(&mut world, 1, later);
        if by_state {
            let [site, source, _] = &mut world.sites;
            let merged = site.side_tree(source);
            site.switch(merged).expect("states merge");
        }
        world.converge();
        let losers: BTreeSet<(Rule, ServerId)> = world
            .sites
            .iter()
            .flat_map(|site| &site.overruled.conflicts)
            .map(|one| (one.rule, one.loser.server_id))
            .collect();
        let expected: BTreeSet<(Rule, ServerId)> =
            rule.into_iter().map(|rule| (rule, ServerId(1))).collect();
        assert_eq!(losers, expected, "by state: {by_state}{}", world.story);
    }
}

#[test]
fn writes_that_both_survive_are_not_listed() {
    for (start, one, other) in [
        (STREAM, "XADD k 2-1 f b", "XADD k 3-1 f c"),
        (STREAM, "XTRIM k MAXLEN 0", "XADD k 3-1 f c"),
        (STREAM, "XDEL k 1-1", READ),
        (STREAM, READ, READ),
        (DOCUMENT, "JSON.SET k $.a 1", "JSON.SET k $.b 2"),
        (DOCUMENT, "JSON.DEL k $.n", "JSON.SET k $.b 2"),
        (DOCUMENT, "JSON.NUMINCRBY k $.n 2", "JSON.NUMINCRBY k $.n 3"),
        (
            DOCUMENT,
            "JSON.ARRAPPEND k $.list 1",
            "JSON.ARRAPPEND k $.list 2",
        ),
        ("PFADD k a", "PFADD k b", "PFADD k c"),
        ("BF.ADD k a", "BF.ADD k b", "BF.ADD k c"),
        ("SETBIT k 0 1", "SETBIT k 1 1", "SETBIT k 2 1"),
        (EXPIRING, "INCR k", "INCR k"),
        ("DEL k", "INCR k; EXPIRE k 60", "INCR k; EXPIRE k 60"),
        (EXPIRING, "INCR k; EXPIRE k 60", "INCR k; EXPIRE k 60"),
        (EXPIRING, "INCR k", "EXPIRE k 10"),
        (EXPIRING, "INCR k", "EXPIRE k 1000"),
        (EXPIRING, "INCR k", "PERSIST k"),
        (EXPIRED_FIELD, SWEEP, "HSET k a 2"),
        (EXPIRED_FIELD, SWEEP, SWEEP),
    ] {
        check(start, one, other, None);
        check(start, other, one, None);
    }
}

#[test]
fn writes_that_lose_are_listed() {
    for (start, earlier, later, rule) in [
        (STREAM, "XADD k 2-1 f b", "XADD k 2-1 f c", Rule::LaterValue),
        (
            DOCUMENT,
            "JSON.SET k $.n 2",
            "JSON.SET k $.n 3",
            Rule::LaterValue,
        ),
        ("PFADD k a", "PFADD k b", "SET k x", Rule::LaterValue),
        (EXPIRING, "EXPIRE k 10", "EXPIRE k 20", Rule::LongerExpiry),
    ] {
        check(start, earlier, later, Some(rule));
    }
}
