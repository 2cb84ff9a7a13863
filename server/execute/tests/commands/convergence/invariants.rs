//! The invariants of `docs/concepts/consistency.md`, checked against the replies that clients have received.

use crate::world::{SITES, Topology, World, shown};
use std::collections::BTreeSet;

/// Number of worlds for each topology and type.
const WORLDS: u64 = 30;
const STEPS: usize = 24;

/// The commands of one type. `@` stands for an element.
struct Commands {
    add: &'static str,
    remove: &'static str,
    count: &'static str,
}

const COLLECTIONS: [Commands; 4] = [
    Commands {
        add: "HSET k @ v",
        remove: "HDEL k @",
        count: "HLEN k",
    },
    Commands {
        add: "SADD k @",
        remove: "SREM k @",
        count: "SCARD k",
    },
    Commands {
        add: "ZINCRBY k 1 @",
        remove: "ZREM k @",
        count: "ZCARD k",
    },
    Commands {
        add: "RPUSH k @",
        remove: "LREM k 0 @",
        count: "LLEN k",
    },
];
const COUNTER: Commands = Commands {
    add: "INCR k",
    remove: "GETDEL k",
    count: "GET k",
};
const TEXT: Commands = Commands {
    add: "APPEND k @",
    remove: "GETDEL k",
    count: "STRLEN k",
};
const STREAM: Commands = Commands {
    add: "XADD k * f @",
    remove: "UNLINK k",
    count: "XLEN k",
};

fn ask(world: &mut World, at: usize, line: &str, element: usize) -> String {
    shown(&world.run(at, &line.replace('@', &element.to_string())))
}

fn ttl(world: &mut World, at: usize) -> i64 {
    world.run(at, "TTL k").as_integer().expect("a number")
}

/// Runs a check in worlds whose sites all have the key, with the element 0 and a TTL of 1000 seconds.
fn in_all_worlds(types: &[Commands], check: fn(&mut World, &Commands)) {
    for topology in Topology::ALL {
        for commands in types {
            for seed in 0..tandem_support::tier::seeds(WORLDS) {
                let mut world = World::of(topology, seed);
                ask(&mut world, 0, commands.add, 0);
                world.run(0, "EXPIRE k 1000");
                world.converge();
                check(&mut world, commands);
            }
        }
    }
}

fn check_ttl_stays(world: &mut World, commands: &Commands) {
    for step in 1..=STEPS {
        let at = world.disturb();
        let line = if world.random.bool() {
            commands.add
        } else {
            world.pick(&[commands.remove, "DEL k", "RENAME k other"])
        };
        ask(world, at, line, step % 2);
        world.run(at, "EXPIRE k 1000 NX");
        if step.is_multiple_of(4) {
            world.converge();
            assert_ne!(ttl(world, at), -1, "{}", world.story);
        }
    }
}

#[test]
fn a_key_that_had_a_ttl_on_every_master_keeps_one() {
    in_all_worlds(&COLLECTIONS, check_ttl_stays);
    in_all_worlds(&[COUNTER, TEXT, STREAM], check_ttl_stays);
}

/// Changes the TTL once, among additions. Neither may undo the other.
fn check_independence(world: &mut World, commands: &Commands) {
    let (change, expected) = world.pick(&[
        ("EXPIRE k 100", 100),
        ("EXPIRE k 5000", 5000),
        ("PERSIST k", -1),
    ]);
    let moment = world.random.usize(1..STEPS);
    for step in 1..STEPS {
        let at = world.disturb();
        if step == moment {
            assert_eq!(shown(&world.run(at, change)), "1", "{}", world.story);
        }
        ask(world, at, commands.add, step);
    }
    world.converge();
    for at in 0..SITES {
        assert_eq!(ttl(world, at), expected, "{}", world.story);
        let count = shown(&world.run(at, commands.count));
        assert_eq!(count, STEPS.to_string(), "{}", world.story);
    }
}

#[test]
fn a_command_changes_only_what_it_names() {
    in_all_worlds(&COLLECTIONS, check_independence);
    in_all_worlds(&[COUNTER], check_independence);
}

/// Adds each element once. Exactly those stay whose removal no client was told of.
fn check_removals(world: &mut World, commands: &Commands) {
    let mut removed = BTreeSet::new();
    for step in 1..STEPS {
        let at = world.disturb();
        ask(world, at, commands.add, step);
        let other = world.pick(&["EXPIRE k 100", "EXPIRE k 1000", "PERSIST k"]);
        world.run(at, other);
        let at = world.disturb();
        let element = world.random.usize(..=step);
        if ask(world, at, commands.remove, element) == "1" {
            removed.insert(element);
        }
    }
    world.converge();
    for element in 0..STEPS {
        let is_gone = ask(world, 0, commands.remove, element) == "0";
        assert_eq!(is_gone, removed.contains(&element), "{}", world.story);
    }
}

#[test]
fn an_element_that_was_removed_and_not_written_again_stays_removed() {
    in_all_worlds(&COLLECTIONS, check_removals);
}
