//! The journal of conflicts lists the writes of clients, but not the cells that commands and sweeps write beside them.

use crate::world::World;
use std::collections::BTreeSet;
use tandem_merge::PartEnd;
use tandem_merge::draft::Removal;
use tandem_merge::overruled::{Comparison, Found};
use tandem_proto::ServerId;
use tandem_proto::conflict::{Conflict, Rule};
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

/// Returns the entries as `rule field loser winner`, with the beginnings of the values.
fn entries(found: &Found) -> Vec<String> {
    let text = |bytes: Option<&Vec<u8>>| {
        bytes.map_or("-".into(), |it| {
            format!("{:.16}", String::from_utf8_lossy(it))
        })
    };
    let line = |one: &Conflict| {
        let values =
            [&one.loser, &one.winner].map(|it| text(it.value.as_ref().map(|value| &value.bytes)));
        format!(
            "{} {} {}",
            one.rule.name(),
            text(one.field.as_ref()),
            values.join(" ")
        )
    };
    found.conflicts.iter().map(line).collect()
}

/// Returns a world in which site 0 and then site 1 have written to a list of records that fills several runs.
fn diverged(earlier: &str, later: &str) -> World {
    let records = [r#"{"sum":0}"#; 600].join(",");
    let mut world = World::new(0);
    run(
        &mut world,
        0,
        &format!(r#"JSON.SET k $ {{"list":[{records}],"n":0}}"#),
    );
    world.converge();
    run(&mut world, 0, &earlier.replace("RECORDS", &records));
    run(&mut world, 1, &later.replace("RECORDS", &records));
    world
}

/// Returns the entries that a site finds in the log of the other.
fn found_in_log(world: &World, at: usize) -> Vec<String> {
    let mut site = world.sites[at].clone();
    for record in &world.sites[1 - at].log {
        site.apply(record).expect("records in order");
    }
    entries(&site.overruled)
}

/// Returns the entries that a site finds in the state of the other, if it compares parts of this size.
fn found_in_state(world: &World, at: usize, part_bytes: usize) -> Vec<String> {
    let [mine, theirs] = [at, 1 - at].map(|it| &world.sites[it].data);
    // Site 0 wrote first, so both number their origins alike.
    let origins = &world.sites[1].data.history.origins;
    let objects = [mine, theirs].map(|it| it.objects.get(&b"k"[..]));
    let guide = &world.sites[0].data.objects[&b"k"[..]];
    let mut comparison = Comparison::default();
    let mut found = Found::default();
    let mut from: Option<PartEnd> = None;
    loop {
        let end = guide.part((from.as_ref(), None), part_bytes, origins).1;
        let range = (from.as_ref(), end.as_ref());
        let [own, other] = objects.map(|it| Some(it?.part(range, usize::MAX, origins).0));
        comparison.next_part(
            own.as_ref(),
            &mine.history.vv,
            other.as_ref(),
            &theirs.history.vv,
            origins,
            &mut found,
        );
        if end.is_none() {
            return entries(&found);
        }
        from = end;
    }
}

#[test]
fn each_site_finds_a_change_to_a_replaced_record_by_itself() {
    for (replacement, winner) in [
        ("JSON.SET k $ [1]", "[1]"),
        ("JSON.SET k $.list [1]", "-"),
        ("JSON.SET k $.list[555] {}", "-"),
        ("JSON.ARRPOP k $.list 555", "-"),
        ("JSON.ARRTRIM k $.list 0 9", "-"),
        ("DEL k", "-"),
    ] {
        let world = diverged("JSON.NUMINCRBY k $.list[555].sum 100", replacement);
        let expected = [format!("replaced-parent sum +100 {winner}")];
        for at in [0, 1] {
            assert_eq!(found_in_log(&world, at), expected, "{replacement} at {at}");
            for part_bytes in [1, usize::MAX] {
                let found = found_in_state(&world, at, part_bytes);
                assert_eq!(
                    found, expected,
                    "{replacement} at {at}, in parts of {part_bytes}"
                );
            }
        }
    }
}

#[test]
fn large_saves_are_listed_as_text_unless_they_are_equal() {
    let save = r#"JSON.SET k $ {"a":[RECORDS]}"#;
    let world = diverged(save, "JSON.SET k $ [RECORDS]");
    assert_eq!(
        found_in_log(&world, 0),
        [r#"later-value - {"a":[{"sum":0}, [{"sum":0},{"sum"#]
    );
    assert_eq!(found_in_log(&diverged(save, save), 0), [""; 0]);
}

#[test]
fn removals_from_a_document_that_are_undone_are_listed() {
    for (write, entry) in [
        ("JSON.SET k $.n 1", "write-over-removal n - 1"),
        (r#"JSON.SET k $ {"n":0}"#, r#"replaced-parent n - {"n":0}"#),
    ] {
        assert_eq!(found_in_log(&diverged("JSON.DEL k $.n", write), 1), [entry]);
    }
}
