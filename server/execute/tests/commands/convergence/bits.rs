//! Concurrent changes to different parts of a string all survive (merge-model.md, rule 18).

use crate::world::{SITES, Topology, World, shown};

/// Sets or clears the lowest bit of a byte, with any of the commands that can.
fn change(world: &mut World, at: usize, byte: usize, bit: u8) {
    let line = world.pick(&[
        format!("SETBIT k {} {bit}", 8 * byte + 7),
        format!("BITFIELD k SET u8 #{byte} {bit}"),
        format!("SETRANGE k {byte} {}", char::from(bit)),
    ]);
    world.run(at, &line);
}

fn assert_string(world: &mut World, expected: &[u8]) {
    world.converge();
    let string = world.run(0, "GET k");
    assert_eq!(
        string.as_str().map(str::as_bytes),
        Some(expected),
        "{}",
        world.story
    );
}

#[test]
fn each_byte_ends_as_its_only_writer_left_it() {
    for topology in Topology::ALL {
        for seed in 0..30 {
            let world = &mut World::of(topology, seed);
            let mut expected = vec![b'x'; world.pick(&[0, 4, 9_000])];
            if !expected.is_empty() {
                world.run(0, &format!("SET k {}", "x".repeat(expected.len())));
            }
            // A server that is still alone writes whole values.
            world.converge();
            let start = expected.len();
            for _ in 0..150 {
                let at = world.disturb();
                let byte = start + SITES * world.random.usize(..20) + at;
                let bit = world.random.u8(..2);
                change(world, at, byte, bit);
                expected.resize(expected.len().max(byte + 1), 0);
                expected[byte] = bit;
            }
            assert_string(world, &expected);
        }
    }
}

#[test]
fn thousands_of_changes_on_each_side_of_a_cut_survive() {
    for start in ["DEL k", "SET k \0"] {
        let world = &mut World::new(0);
        world.run(0, start);
        world.converge();
        for byte in 0..2_500 * SITES {
            change(world, byte % SITES, byte, 1);
        }
        assert_string(world, &[1; 2_500 * SITES]);
    }
}

#[test]
fn a_write_that_changes_nothing_survives_a_concurrent_removal() {
    let dense = "PFADD k a b; PFDEBUG TODENSE k";
    let layered = "BF.RESERVE k 0.001 2; BF.MADD k a b c d e";
    for (start, removal, repeat, question, expected) in [
        ("PFADD k a", "DEL k", "PFADD k a", "PFCOUNT k", "1"),
        (dense, "DEL k", "PFADD k a", "PFCOUNT k", "1"),
        (layered, "DEL k", "BF.ADD k a", "BF.EXISTS k a", "1"),
        (layered, "BF.ADD k a", "BF.ADD k a", "BF.CARD k", "5"),
        ("SET k a", "EXPIRE k 100", "PERSIST k", "TTL k", "-1"),
        ("SET k a", "DEL k", "PERSIST k", "EXISTS k", "0"),
    ] {
        let world = &mut World::new(0);
        for line in start.split("; ") {
            world.run(0, line);
        }
        world.converge();
        world.run(0, removal);
        assert_eq!(shown(&world.run(1, repeat)), "0", "{repeat}");
        world.converge();
        assert_eq!(shown(&world.run(0, question)), expected, "{}", world.story);
    }
}
