//! Fields that expire converge, all commands agree on which exist, and sweeps free them (merge-model.md, rule 20).

use crate::world::{SITES, World, list, shown};
use std::collections::BTreeSet;
use tandem_merge::draft::{DueField, Removal};
use tandem_merge::history::Sweep;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Draft, Kind, Object};
use tandem_proto::value::Value;

const WORLDS: u64 = 2_000;
const STEPS: usize = 30;

/// `@` stands for a field, and `%` for a small number.
const COMMANDS: &[&str] = &[
    "HSET h @ %",
    "HINCRBY h @ %",
    "HINCRBY h @ %",
    "HSETEX h PX % FIELDS 1 @ %",
    "HSETEX h KEEPTTL FIELDS 1 @ %",
    "HPEXPIRE h % FIELDS 1 @",
    "HPEXPIRE h % FIELDS 3 a b c",
    "HPERSIST h FIELDS 1 @",
    "HDEL h @",
    "HGETEX h PX % FIELDS 1 @",
    "HGETDEL h FIELDS 1 @",
];
const RARE_COMMANDS: &[&str] = &["DEL h", "PEXPIRE h %", "COPY h g REPLACE", "RENAME g h"];

/// Returns values and expiries, and checks other commands against them.
fn observe(world: &mut World, at: usize) -> [Value; 2] {
    let story = world.story.len();
    let mut ask = |line| world.run(at, line);
    let (values, times) = (ask("HMGET h a b c"), ask("HPEXPIRETIME h FIELDS 3 a b c"));
    let count = list(&values).iter().filter_map(Value::as_bytes).count();
    let counts = [
        ask("HLEN h").as_integer().expect("a number") as usize,
        list(&ask("HKEYS h")).len(),
        list(&ask("HRANDFIELD h 9")).len(),
        list(&list(&ask("HSCAN h 0"))[1]).len() / 2,
    ];
    let exists = ask("EXISTS h") == Value::Integer(1);
    assert_eq!((counts, exists), ([count; 4], count > 0), "{}", world.story);
    world.story.truncate(story);
    [values, times]
}

/// Removes the expired fields that the other masters have confirmed.
fn sweep_confirmed(world: &mut World, at: usize) {
    let site = &world.sites[at];
    let history = &site.data.history;
    let confirmations =
        Sweep::new(history, site.own, site.server_id, &site.members, &|_| true).confirmations();
    let decide = |due: &DueField| {
        if confirmations.cover(&due.expired()) {
            Removal::Confirmed
        } else {
            Removal::Postponed
        }
    };
    sweep(world, at, &decide);
}

fn sweep(world: &mut World, at: usize, decide: &dyn Fn(&DueField) -> Removal) {
    let before = observe(world, at);
    world.write(at, "sweep", |draft, _| {
        drop(draft.sweep_fields(b"h", decide));
    });
    assert_eq!(observe(world, at), before, "{}", world.story);
}

/// Checks that sites with the same records return the fields in the same order.
fn check_order(world: &World) {
    let now = stamp_of_ms(world.now_ms);
    let drafts = world.sites.each_ref().map(|site| {
        let data = &site.data;
        Draft::new(&data.objects, &data.history.origins, None, now)
    });
    let orders = drafts
        .each_ref()
        .map(|draft| draft.by_insertion(b"h", Kind::Hash).collect::<Vec<_>>());
    assert!(
        orders.iter().all(|one| *one == orders[0]),
        "{orders:?}{}",
        world.story
    );
}

fn run(seed: u64) {
    let mut world = World::of_any_topology(seed);
    for _ in 0..STEPS {
        let at = world.disturb();
        let commands = match world.random.usize(..12) {
            0..2 => {
                sweep(&mut world, at, &|_| Removal::Forced);
                continue;
            }
            2 => RARE_COMMANDS,
            _ => COMMANDS,
        };
        let line = world
            .pick(commands)
            .replace('@', world.pick(&["a", "b", "c"]));
        let line = line.replace('%', &world.random.u8(1..25).to_string());
        world.run(at, &line);
    }
    world.converge();
    check_order(&world);
    world.now_ms += 100;
    let at = world.random.usize(..SITES);
    sweep(&mut world, at, &|_| Removal::Forced);
    world.converge();
    for site in &world.sites {
        // A key that has expired as a whole is left to rule 11.
        let hash = site.data.objects.get(&b"h"[..]);
        let hash = hash.filter(|hash| hash.hidden(stamp_of_ms(world.now_ms)).is_nothing());
        assert!(
            !hash.is_some_and(Object::has_field_expiry),
            "{}",
            world.story
        );
    }
}

#[test]
fn fields_expire_alike_everywhere() {
    (0..tandem_support::tier::seeds(WORLDS)).for_each(run);
}

/// Returns three masters that have all received these commands.
fn world_after(lines: &[&str]) -> World {
    let mut world = World::new(0);
    for line in lines {
        world.run(0, line);
    }
    world.converge();
    world.now_ms += 100;
    world
}

/// Lets every master write and receive a record, which confirms the expiries that have passed.
fn confirm(world: &mut World) {
    for _ in 0..2 {
        for at in 0..SITES {
            world.run(at, "SET other v");
        }
        world.converge();
    }
}

#[track_caller]
fn check(world: &mut World, line: &str, expected: &str) {
    world.converge();
    for at in 0..SITES {
        let reply = shown(&world.run(at, line));
        assert_eq!(reply, expected, "{}", world.story);
    }
}

const EXTENSIONS: [&str; 4] = [
    "HPEXPIREAT h 9000 FIELDS 1 a",
    "HPERSIST h FIELDS 1 a",
    "HGETEX h PXAT 9000 FIELDS 1 a",
    "HGETEX h PERSIST FIELDS 1 a",
];

#[test]
fn a_change_of_the_expiry_undoes_no_concurrent_write() {
    for extension in EXTENSIONS {
        for (write, value, expiry) in [
            ("HSET h a new", "new", "-1"),
            ("HSETEX h KEEPTTL FIELDS 1 a new", "new", "2000"),
            ("HDEL h a", "(nil)", "-2"),
            ("DEL h", "(nil)", "-2"),
        ] {
            let world = &mut world_after(&["HSETEX h PXAT 2000 FIELDS 2 a old b old"]);
            world.run(0, write);
            world.now_ms += 100;
            world.run(1, extension);
            check(world, "HGET h a", value);
            check(world, "HPEXPIRETIME h FIELDS 1 a", expiry);
        }
    }
}

#[test]
fn the_expiry_of_a_deleted_field_does_not_apply_to_its_next_value() {
    for write in [
        "HSET h a 1",
        "HINCRBY h a 1",
        "HSETEX h KEEPTTL FIELDS 1 a 1",
    ] {
        let world = &mut world_after(&["HSET h a old b old"]);
        world.run(0, "HDEL h a");
        world.run(1, "HPEXPIREAT h 9000 FIELDS 1 a");
        world.converge();
        world.run(2, write);
        check(world, "HPEXPIRETIME h FIELDS 1 a", "-1");
    }
}

#[test]
fn an_extension_survives_sweeps_and_writes_to_other_fields() {
    for extension in EXTENSIONS {
        let world = &mut world_after(&["HSETEX h PXAT 2000 FIELDS 1 a old"]);
        confirm(world);
        world.run(0, extension);
        world.now_ms = 3000;
        for write in ["HSET h b 1", "HDEL h b", "HINCRBY h c 1", "HDEL h c"] {
            sweep_confirmed(world, 1);
            assert_eq!(shown(&world.run(1, write)), "1");
        }
        assert_eq!(shown(&world.run(1, "EXISTS h")), "0");
        check(world, "HGETALL h", "a old");
    }
}

#[test]
fn a_hash_whose_fields_have_all_expired_begins_again_without_a_ttl() {
    let world = &mut world_after(&["HSETEX h PXAT 2000 FIELDS 1 a 5", "EXPIRE h 100"]);
    world.now_ms = 3000;
    world.run(1, "HINCRBY h a 1");
    check(world, "HGETALL h", "a 1");
    check(world, "TTL h", "-1");
}

#[test]
fn expired_fields_are_removed_once_every_master_has_confirmed_them() {
    let world = &mut world_after(&["HSETEX h PXAT 2000 FIELDS 2 a 1 b 2"]);
    confirm(world);
    world.now_ms = 3000;
    sweep_confirmed(world, 1);
    assert!(world.sites[1].data.objects.contains_key(&b"h"[..]));
    confirm(world);
    sweep_confirmed(world, 1);
    assert!(!world.sites[1].data.objects.contains_key(&b"h"[..]));
}

#[test]
fn the_sweep_of_a_losing_expiry_does_not_undo_hpersist() {
    let world = &mut world_after(&["HSET h a 1"]);
    world.run(0, "HPEXPIREAT h 9000 FIELDS 1 a");
    world.run(1, "HPEXPIREAT h 2000 FIELDS 1 a");
    world.now_ms = 3000;
    confirm(world);
    check(world, "HPEXPIRETIME h FIELDS 1 a", "9000");
    world.run(0, "HPERSIST h FIELDS 1 a");
    sweep_confirmed(world, 1);
    check(world, "HPEXPIRETIME h FIELDS 1 a", "-1");
}

#[test]
fn concurrent_changes_of_an_expiry_end_with_the_longest_that_was_requested() {
    const ADD: &str = "HINCRBY h a 1";
    const SHORTEN: &str = "HPEXPIREAT h 4000 FIELDS 1 a";
    const RESTORE: &str = "HPEXPIREAT h 8000 FIELDS 1 a";
    const EXTEND: &str = "HPEXPIREAT h 9000 FIELDS 1 a";
    const PERSIST: &str = "HPERSIST h FIELDS 1 a";
    let cases: [([&[&str]; 3], &str); 11] = [
        ([&[SHORTEN], &[ADD], &[ADD, ADD]], "4000"),
        ([&[ADD, SHORTEN, ADD], &[ADD], &[]], "4000"),
        ([&[EXTEND, SHORTEN], &[ADD], &[]], "4000"),
        ([&[PERSIST, SHORTEN], &[ADD], &[]], "4000"),
        ([&[SHORTEN], &[RESTORE, ADD], &[]], "8000"),
        ([&[SHORTEN], &[ADD], &[EXTEND, ADD]], "9000"),
        ([&["HDEL h a"], &[ADD], &[]], "8000"),
        ([&[PERSIST], &[ADD], &[]], "-1"),
        ([&[PERSIST], &[SHORTEN], &[EXTEND]], "-1"),
        ([&[PERSIST, ADD], &[EXTEND, ADD], &[]], "-1"),
        ([&[PERSIST], &[SHORTEN], &["HDEL h a"]], "-2"),
    ];
    for creation in ["HSET h a 1", ADD] {
        for (sites, expected) in cases {
            let world = &mut world_after(&[creation, RESTORE]);
            for (at, lines) in sites.into_iter().enumerate() {
                for line in lines {
                    world.run(at, line);
                }
                world.now_ms += 10;
                sweep_confirmed(world, at);
            }
            check(world, "HPEXPIRETIME h FIELDS 1 a", expected);
            confirm(world);
            sweep_confirmed(world, 1);
            check(world, "HPEXPIRETIME h FIELDS 1 a", expected);
            let hash = world.sites[0].data.objects.get(&b"h"[..]);
            let has_expiry = hash.is_some_and(Object::has_field_expiry);
            assert_eq!(has_expiry, !expected.starts_with('-'), "{}", world.story);
        }
    }
}

#[test]
fn an_increment_from_after_a_shortened_expiry_keeps_the_field() {
    let world = &mut world_after(&["HSETEX h PXAT 8000 FIELDS 1 a 1"]);
    world.run(0, "HPEXPIREAT h 2000 FIELDS 1 a");
    world.now_ms = 3000;
    world.run(1, "HINCRBY h a 1");
    check(world, "HPEXPIRETIME h FIELDS 1 a", "8000");
}

#[test]
fn a_waiting_field_does_not_hold_up_the_newest_ones() {
    let world = &mut world_after(&[
        "HSETEX h PXAT 2000 FIELDS 1 a 1",
        "HSETEX h PXAT 2500 FIELDS 2 b 2 c 3",
    ]);
    world.now_ms = 3000;
    sweep(world, 0, &|due| {
        if due.end < stamp_of_ms(2500) {
            Removal::Postponed
        } else {
            Removal::Confirmed
        }
    });
    let data = &world.sites[0].data;
    let stored = data.objects[&b"h"[..]].elements(Kind::Hash, 0, &data.history.origins);
    assert_eq!(stored.map(|(name, _)| name).collect::<Vec<_>>(), [b"a"]);
}

/// Checks the commands that count, list or choose fields against a lookup of each name.
fn check_listings(world: &mut World, at: usize, names: &[String]) {
    let story = world.story.len();
    let mut ask = |line: &str| world.run(at, line);
    let values = ask(&format!("HMGET h {}", names.join(" ")));
    let fields = names.iter().zip(list(&values));
    let live: BTreeSet<String> = fields
        .filter(|(_, value)| value.as_bytes().is_some())
        .map(|(name, _)| name.clone())
        .collect();
    let set_of = |reply: &Value| list(reply).iter().map(shown).collect::<BTreeSet<_>>();
    assert_eq!(shown(&ask("HLEN h")), live.len().to_string());
    assert_eq!(set_of(&ask("HKEYS h")), live);
    assert_eq!(set_of(&list(&ask("HSCAN h 0 COUNT 999 NOVALUES"))[1]), live);
    assert_eq!(set_of(&ask("HRANDFIELD h 999")), live);
    let chosen = set_of(&ask("HRANDFIELD h 3"));
    assert_eq!(chosen.intersection(&live).count(), live.len().min(3));
    world.story.truncate(story);
}

#[test]
fn commands_agree_while_many_fields_wait() {
    let names: Vec<String> = (0..120).map(|number| format!("f{number}")).collect();
    for seed in (0..10).step_by(tandem_support::tier::stride()) {
        let mut world = World::new(seed);
        // With long values, `HSCAN` uses its cursor.
        let value = "v".repeat(if seed < 5 { 1 } else { 70 });
        for (index, name) in names.iter().enumerate() {
            world.run(
                0,
                &format!("HSETEX h PX {} FIELDS 1 {name} {value}", 1 + 2 * index),
            );
        }
        world.converge();
        for _ in 0..200 {
            let at = world.disturb();
            world.now_ms += 1;
            let name = &names[world.random.usize(..names.len())];
            let line = world.pick(COMMANDS).replace('@', name).replace('%', "20");
            world.run(at, &line);
            check_listings(&mut world, at, &names);
        }
    }
}
