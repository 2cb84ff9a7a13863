//! Documents and filters converge, and lose no concurrent addition (merge-model.md, rules 22 and 23).

use crate::modules::{JSON_COMMANDS, draw};
use crate::world::{SITES, World, list, shown};
use tandem_execute::normalized_json;
use tandem_merge::Kind;
use tandem_proto::value::Value;
use tandem_support::tier::seeds;

const STEPS: usize = 40;
const RARE_COMMANDS: &[&str] = &[
    "DEL k",
    "PEXPIRE k 1%",
    "COPY k l REPLACE",
    "RENAME l k",
    "BF.ADD k @",
    "HSET k @ %",
];
/// The primaries before and after two failovers, and three servers that a duplication merges later.
const UNAWARE: [[(u32, u64); SITES]; 2] = [[(1, 1), (1, 2), (1, 3)], [(1, 1), (2, 1), (3, 1)]];

/// Returns the reply that all sites give.
fn agreed(world: &mut World, line: &str) -> Value {
    let replies: Vec<_> = (0..SITES).map(|at| world.run(at, line)).collect();
    assert!(
        replies.iter().all(|reply| *reply == replies[0]),
        "{replies:?}{}",
        world.story
    );
    replies[0].clone()
}

/// Replaces the document of a site, if it has one, with the same one in the form of release 0.1.0.
fn unpack(world: &mut World, at: usize) {
    let text = world.run(at, "JSON.GET k");
    if let Some(document) = text
        .as_bytes()
        .and_then(|it| serde_json::from_slice(it).ok())
    {
        world.run(at, "DEL k");
        world.write(at, "unpack", |draft, _| {
            crate::unpacked_json::store(draft, &document);
        });
    }
}

#[test]
fn random_commands_leave_one_valid_document() {
    for seed in 0..seeds(500) {
        let mut world = World::of_any_topology(seed);
        for step in 0..STEPS {
            let at = world.disturb();
            // Every second world begins with the form of release 0.1.0.
            if seed % 2 == 1 && step < STEPS / 2 && step % 3 == 0 {
                unpack(&mut world, at);
            }
            let commands = if world.random.u8(..12) == 0 {
                RARE_COMMANDS
            } else {
                JSON_COMMANDS
            };
            let line = draw(commands, &mut world.random);
            world.run(at, &line);
            let text = world.run(at, "JSON.GET k");
            assert!(
                text.as_bytes()
                    .is_none_or(|text| normalized_json(text).is_some()),
                "{}",
                world.story
            );
        }
        world.now_ms += 100;
        world.converge();
        let exists = agreed(&mut world, "JSON.GET k").as_bytes().is_some();
        if exists {
            // A save also removes all that conflicts have hidden.
            world.run(0, "JSON.SET k $ 0");
            let mut stored = Vec::new();
            world.write(0, "count", |draft, _| {
                let elements = draft.elements(b"k", Kind::Json);
                stored.extend(elements.map(|(name, value)| {
                    format!("{} {}", name.escape_ascii(), value.escape_ascii())
                }));
            });
            assert_eq!(stored.len(), 1, "{stored:#?}{}", world.story);
        }
    }
}

#[test]
fn concurrent_members_elements_and_increments_all_count() {
    for seed in 0..seeds(100) {
        let mut world = World::of_any_topology(seed);
        world.run(0, r#"JSON.SET k $ {"sum":0,"array":[-1],"object":{}}"#);
        world.converge();
        for step in 0..STEPS {
            let at = world.disturb();
            let length = world
                .run(at, "JSON.ARRLEN k array")
                .as_integer()
                .expect("an array");
            let index = world.random.i64(0..=length);
            world.run(at, &format!("JSON.ARRINSERT k array {index} {step}"));
            assert_eq!(
                shown(&world.run(at, &format!("JSON.GET k array[{index}]"))),
                step.to_string(),
                "{}",
                world.story
            );
            world.run(at, &format!("JSON.SET k object.m{step} 0"));
            let last = list(&world.run(at, "JSON.OBJKEYS k object"))
                .last()
                .map(shown);
            assert_eq!(last, Some(format!("m{step}")), "{}", world.story);
            world.run(at, "JSON.NUMINCRBY k sum 1");
        }
        world.converge();
        let counts = [
            "JSON.GET k sum",
            "JSON.OBJLEN k object",
            "JSON.ARRLEN k array",
        ]
        .map(|line| shown(&agreed(&mut world, line)));
        assert_eq!(
            counts,
            [STEPS, STEPS, STEPS + 1].map(|count| count.to_string()),
            "{}",
            world.story
        );
    }
}

#[test]
fn masters_that_were_alone_can_append_in_the_same_millisecond() {
    for masters in UNAWARE {
        let mut world = World::unaware(masters);
        world.run(0, "JSON.SET k $ []");
        world.converge();
        world.now_ms += 1;
        for at in 0..SITES {
            world.run(at, &format!("JSON.ARRAPPEND k $ {at} {at}"));
        }
        world.converge();
        assert_eq!(shown(&agreed(&mut world, "JSON.GET k")), "[0,0,1,1,2,2]");
    }
}

/// Returns how many of the items a site finds in the filter `f`.
fn found(world: &mut World, at: usize, items: &str) -> usize {
    let replies = world.run(at, &format!("BF.MEXISTS f {items}"));
    list(&replies)
        .iter()
        .filter(|reply| **reply == Value::Integer(1))
        .count()
}

fn items(prefix: &str, count: usize) -> String {
    (0..count)
        .map(|item| format!("{prefix}{item}"))
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn filters_that_grow_apart_have_no_false_negative() {
    for seed in 0..seeds(100) {
        let (mut world, mut all) = (World::of_any_topology(seed), Vec::new());
        for step in 0..STEPS {
            let (at, capacity, expansion) = (
                world.disturb(),
                world.pick(&[1, 2, 50]),
                world.pick(&[1, 2, 3]),
            );
            all.push(items(&format!("{step}-"), 3));
            world.run(
                at,
                &format!(
                    "BF.INSERT f CAPACITY {capacity} EXPANSION {expansion} ITEMS {}",
                    all[step]
                ),
            );
        }
        world.converge();
        for at in 0..SITES {
            assert_eq!(
                found(&mut world, at, &all.join(" ")),
                3 * STEPS,
                "{}",
                world.story
            );
        }
    }
}

#[test]
fn a_late_deletion_leaves_the_items_of_a_master_that_was_alone() {
    for masters in UNAWARE {
        let (mut world, new) = (World::unaware(masters), items("new", 10));
        let old = items("old", 400);
        world.run(0, &format!("BF.INSERT f CAPACITY 1000 ITEMS {old}"));
        world.converge();
        world.run(0, "DEL f");
        world.run(1, &format!("BF.MADD f {new}"));
        world.converge();
        assert_eq!(found(&mut world, 0, &new), 10, "{masters:?}");
    }
}

#[test]
fn the_items_of_masters_that_were_alone_all_count() {
    for masters in UNAWARE {
        let mut world = World::unaware(masters);
        world.run(0, "BF.RESERVE f 0.0001 1000");
        world.converge();
        for at in 0..SITES {
            world.run(at, &format!("BF.MADD f {}", items(&format!("{at}-"), 100)));
        }
        world.converge();
        assert_eq!(shown(&agreed(&mut world, "BF.CARD f")), "300");
    }
}

#[test]
fn false_positives_stay_below_the_configured_rate_after_a_merge() {
    const PROBES: usize = 100_000;
    let mut alone = crate::site::Site::new();
    let mut world = World::new(0);
    // Both masters fill the first three layers without hearing of each other.
    for (at, prefix) in ["a", "b"].into_iter().enumerate() {
        let line = format!(
            "BF.INSERT f CAPACITY 2000 ERROR 0.01 ITEMS {}",
            items(prefix, 7_000)
        );
        alone.run(&line);
        world.run(at, &line);
    }
    world.converge();
    let probes = items("absent", PROBES);
    let replies = alone.value(&format!("BF.MEXISTS f {probes}"));
    let single = list(&replies)
        .iter()
        .filter(|reply| **reply == Value::Integer(1))
        .count();
    let merged = found(&mut world, 0, &probes);
    println!(
        "false positives in {PROBES} lookups: {single} with one master, {merged} after a merge"
    );
    assert!(single.max(merged) <= PROBES / 100, "{single} and {merged}");
}
