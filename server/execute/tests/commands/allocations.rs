//! Heap allocation as a measure of work. Simple commands allocate nothing on a warm connection, and stream commands
//! allocate no more with a larger backlog.

use crate::site::{Site, split};
use crate::world::{World, list};
use tandem_execute::fast;
use tandem_merge::{EffectWriter, Objects};
use tandem_proto::{Protocol, Reply, command};

/// Returns the bytes that this thread allocates during `run`.
fn allocated_by(run: impl FnOnce()) -> usize {
    allocation_counter::measure(run).bytes_total as usize
}

/// Returns the bytes that the hot path allocates when a command runs for the second time.
fn taken(site: &Site, line: &str) -> usize {
    let args = split(line);
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let spec = command::lookup(args[0]).expect("a command of the table");
    let object = site.table.object(args[1]);
    let mut random = || 0;
    let mut env = site.env(site.clock.last, &mut random);
    let (mut out, mut effects) = (Vec::with_capacity(1024), EffectWriter::default());
    let mut run = || {
        let mut reply = Reply::new(&mut out, Protocol::Resp2);
        let own = Some(site.own);
        let origins = &site.origins;
        assert!(
            fast(
                spec,
                &args,
                object,
                own,
                origins,
                &mut env,
                &mut effects,
                &mut reply
            ),
            "{line} took the hot path"
        );
        effects.clear();
    };
    run();
    allocated_by(run)
}

#[test]
fn simple_commands_do_not_allocate() {
    let mut site = Site::new();
    site.run_all(&[
        "SET s value",
        "SET t value EX 100",
        "INCR n",
        "INCR n",
        "SET i 5",
        "INCR i",
        "HSET h f value",
        "HSET h g other",
        "HINCRBY h n 2",
        "SADD m a",
    ]);
    for line in [
        "GET s",
        "GET t",
        "GET nothing",
        "STRLEN s",
        "EXISTS s",
        "TTL t",
        "PTTL s",
        "INCR n",
        "INCR i",
        "DECRBY n 2",
        "INCR new",
        "SET s other",
        "SET s other EX 10",
        "SET new value",
        "SETEX s 10 other",
        "DEL s",
        "EXPIRE s 10",
        "HGET h f",
        "HGET h x",
        "HEXISTS h f",
        "HLEN h",
        "HSET h f changed",
        "HSET h new value",
        "HSET new f v",
        "SISMEMBER m a",
        "SADD m a",
        "SADD m new",
    ] {
        assert_eq!(taken(&site, line), 0, "{line}");
    }
}

/// Returns a stream with `backlog` late entries for group `late`, and as many pending ones in group `busy`. Two
/// masters have given the first of those to two consumers.
fn stream_with(backlog: usize) -> World {
    let mut world = World::new(0);
    world.run(0, "XGROUP CREATE s late 0 MKSTREAM");
    world.run(0, "XGROUP CREATE s busy 0");
    world.converge();
    for ms in 1..=backlog {
        world.run(1, &format!("XADD s {ms}-1 f v"));
    }
    world.run(0, "XADD s 999999-1 f v");
    world.run(0, "XREADGROUP GROUP late ann STREAMS s >");
    world.converge();
    world.run(1, "XREADGROUP GROUP busy bob COUNT 1 STREAMS s >");
    world.now_ms += 100;
    world.run(0, "XREADGROUP GROUP busy ann STREAMS s >");
    world.converge();
    world
}

#[test]
fn stream_commands_take_no_more_memory_with_a_larger_backlog() {
    let mut worlds = [200, 10_000].map(stream_with);
    for line in [
        "XINFO GROUPS s",
        "XINFO STREAM s FULL",
        "XINFO CONSUMERS s busy",
        "XPENDING s busy",
        "XPENDING s busy - + 10 ann",
        "XRANGE s - + COUNT 10",
        "XREAD COUNT 10 STREAMS s 0",
        "XREADGROUP GROUP late ann COUNT 10 STREAMS s >",
        "XREADGROUP GROUP busy ann COUNT 10 STREAMS s 0",
        "XAUTOCLAIM s busy ann 0 - COUNT 10",
        "XACK s busy 2-1 3-1",
        "XDEL s 4-1 5-1",
        "XTRIM s MINID 10",
        "XREAD STREAMS s +",
        "XDELEX s DELREF IDS 2 11-1 12-1",
        "XACKDEL s busy ACKED IDS 2 13-1 14-1",
        "XTRIM s MINID 20 DELREF",
    ] {
        let [small, large] = worlds.each_mut().map(|world| {
            allocated_by(|| {
                assert_eq!(world.run(0, line).as_error(), None, "{line}");
            })
        });
        assert!(large < 3 * small, "{line}: {small} and {large} bytes");
    }
}

#[test]
fn an_entry_that_two_consumers_got_is_counted_once_in_a_long_list() {
    let mut world = stream_with(1000);
    world.run(0, "XCLAIM s busy bob 0 500-1 1000-1");
    let summary = world.run(0, "XPENDING s busy");
    let counts = list(&list(&summary)[3]).iter().flat_map(list);
    let counts: Vec<_> = counts.filter_map(|word| word.as_str()).collect();
    assert_eq!(counts, ["ann", "999", "bob", "2"]);
}
