//! Masters agree on the order of a small hash, and the order never outlives the fields (merge-model.md, rule 21).

use crate::world::{SITES, World, list};
use tandem_merge::Object;

fn fields(world: &mut World, at: usize) -> String {
    let names = world.run(at, "HKEYS h");
    list(&names)
        .iter()
        .filter_map(|name| name.as_str())
        .collect()
}

/// Runs commands on two masters concurrently, the second one later, and returns the order that all sites then have.
fn order_after(world: &mut World, lines: [&str; 2]) -> String {
    for (at, line) in lines.into_iter().enumerate() {
        world.now_ms += 100;
        world.run(at, line);
    }
    agreed_order(world)
}

fn agreed_order(world: &mut World) -> String {
    world.now_ms += 100;
    world.converge();
    let order = fields(world, 0);
    for at in 1..SITES {
        assert_eq!(fields(world, at), order, "{}", world.story);
    }
    order
}

#[test]
fn fields_that_two_masters_add_stay_together() {
    let world = &mut World::new(0);
    assert_eq!(
        order_after(world, ["HSET h z 1 y 1", "HSET h b 1 a 1"]),
        "zyba"
    );
    assert_eq!(
        order_after(world, ["HSET h x 1 y 2", "HSET h c 1 z 2"]),
        "zybaxc"
    );
    assert_eq!(order_after(world, ["HDEL h b y", "HSET h b 2"]), "zbaxc");
    assert_eq!(
        order_after(world, ["HINCRBY h y 1", "HINCRBY h z 1"]),
        "zbaxcy"
    );
}

#[test]
fn a_hash_that_two_masters_empty_is_left_for_the_sweep() {
    let world = &mut World::new(0);
    assert_eq!(order_after(world, ["HSET h b 1 a 1", "HLEN h"]), "ba");
    assert_eq!(order_after(world, ["HDEL h a", "HDEL h b"]), "");
    assert_eq!(world.run(0, "EXISTS h").as_integer(), Some(0));
    let left = world.sites[0]
        .data
        .objects
        .get(&b"h"[..])
        .map(Object::summary);
    assert!(left.is_some_and(|left| left.has_leftovers && !left.has_content));
    world.write(0, "sweep", |draft, _| draft.sweep(b"h"));
    world.converge();
    assert!(world.sites.iter().all(|site| site.data.objects.is_empty()));
}

#[test]
fn random_writes_end_in_one_order_that_overwrites_keep() {
    const NAMES: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];
    const COMMANDS: &[&str] = &[
        "HSET h @ 1",
        "HSET h @ 1 @ 2 @ 3",
        "HINCRBY h @ 1",
        "HDEL h @ @",
        "HPEXPIRE h 5 FIELDS 1 @",
        "COPY h g REPLACE",
        "RENAME g h",
    ];
    for seed in 0..400 {
        let world = &mut World::of_any_topology(seed);
        for _ in 0..30 {
            let (at, mut line) = (world.disturb(), world.pick(COMMANDS).to_owned());
            while line.contains('@') {
                line = line.replacen('@', world.pick(&NAMES), 1);
            }
            world.run(at, &line);
        }
        let order = agreed_order(world);
        let added = order_after(world, ["HSET h z 1 y 1", "HLEN h"]);
        assert_eq!(added, order + "zy", "{}", world.story);
        let first = format!("HSET h {} 7", &added[..1]);
        assert_eq!(
            order_after(world, [&first, "HSET h z 7"]),
            added,
            "{}",
            world.story
        );
    }
}
