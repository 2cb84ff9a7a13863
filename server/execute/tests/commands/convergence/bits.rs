//! Concurrent changes to different parts of a string all survive (merge-model.md, rule 18).

use crate::world::{SITES, Topology, World};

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
fn hundreds_of_changes_on_each_side_of_a_cut_survive() {
    for start in ["DEL k", "SET k \0"] {
        let world = &mut World::new(0);
        world.run(0, start);
        world.converge();
        for byte in 0..500 * SITES {
            change(world, byte % SITES, byte, 1);
        }
        assert_string(world, &[1; 500 * SITES]);
    }
}
