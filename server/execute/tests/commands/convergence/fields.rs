//! Fields that expire converge, all commands agree on which exist, and sweeps free them (merge-model.md, rule 20).

use crate::world::{SITES, World, list};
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

fn sweep(world: &mut World, at: usize) {
    let before = observe(world, at);
    world.write(at, "sweep", |draft, _| _ = draft.sweep_fields(b"h"));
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
    let mut world = World::new(seed);
    for _ in 0..STEPS {
        let at = world.disturb();
        let commands = match world.random.usize(..12) {
            0..2 => {
                sweep(&mut world, at);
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
    sweep(&mut world, at);
    world.converge();
    for site in &world.sites {
        // A key that has expired as a whole is left to rule 11.
        let hash = site.data.objects.get(&b"h"[..]);
        let hash = hash.filter(|hash| hash.hidden_upto(stamp_of_ms(world.now_ms)) == 0);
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
