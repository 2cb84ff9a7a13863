//! A single master hands its keys and its clients over to a cluster.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::ports::LINK_OFFSET;
use tandem_e2e::story::{Instance, Proxy, Server, Story};
use tandem_proto::ShardId;

use super::writers::{Numbers, Routed};
use super::{Cluster, PARTITIONS, load_library};
use crate::copy::Copying;
use crate::duplication::site::ask;
use crate::stage::{TIMEOUT, fails, replica_of, streams_from_primary, succeeds};

#[test]
fn a_single_master_grows_into_three_shards_under_load() -> Result<()> {
    let story = Story::begin();
    let (mut old, cluster) = (
        Server::start(&[])?,
        Cluster::start(&["11", "12", "13"], PARTITIONS)?,
    );
    let (from, to, numbers) = (old.instance(), cluster.at(ShardId(0)), Numbers::default());
    let replica = replica_of(old.port(), &[])?;
    streams_from_primary(&replica)?;
    load_library(from, "library")?;
    ask::<()>(from, "ACL SETUSER app on >secret ~* +@all (~other:* +get)")?;
    from.ask::<()>(&[
        "CONFIG",
        "SET",
        "cluster-emulation",
        &format!("127.0.0.1 {}", from.port),
    ])?;
    let nodes = |at| ask::<String>(at, "CLUSTER NODES");
    ensure!(nodes(from)?.trim_end().ends_with("connected 0-16383"));

    ask::<()>(to, "ACL SETUSER deleted")?;
    let (mut worker, mut subscriber) = (from.connect()?, from.connect()?);
    worker.send_packed_command(b"BLPOP jobs 0\r\n")?;
    redis::cmd("SUBSCRIBE").arg("news").exec(&mut subscriber)?;
    let command = format!("copy {} --hand-over", from.address());
    let text = numbers.write_during(from, || {
        let killed = Copying::start_in(old.directory(), from, to, &["--hand-over"])?;
        killed.wait_for("scanned")?;
        drop(killed);
        succeeds(to, &command)
    })?;
    let longest_ms = numbers.longest_wait_ms.load(Ordering::Relaxed);
    story.says(format_args!("{text}longest wait: {longest_ms} ms"));
    numbers.check(to)?;
    ensure!(format!("{:?}", worker.recv_response()?).contains("MOVED"));
    ensure!(subscriber.recv_response().is_err_and(|it| !it.is_timeout()));
    from.refuses(&["PUBLISH", "news", "x"], "127.0.0.1")?;
    ensure!(ask::<Vec<String>>(to, "ACL USERS")? == ["app", "default"]);
    for server in &cluster.servers {
        ask::<()>(server.instance(), "FCALL library 0")?;
        ask::<()>(server.instance(), "AUTH app secret")?;
    }
    ensure!(
        nodes(from)?.lines().count() == 3,
        "the old address is a seed"
    );

    // Nothing overwrites what clients have written since.
    Routed::new(from).ask(&["SET", "later", "1"])?;
    ensure!(succeeds(to, &command)?.contains("has taken over already"));
    old.restart()?;
    for at in [from, replica.instance()] {
        wait_for("the redirection", TIMEOUT, || {
            at.refuses(&["GET", "later"], "127.0.0.1").map(Some)
        })?;
    }
    from.refuses(
        &["EVAL", "return redis.call('SET', 'later', 2)", "0"],
        "127.0.0.1",
    )?;
    ask::<()>(from, "TANDEM HANDOVER UNDO")?;
    ensure!(ask::<Option<u64>>(from, "GET number:1")? == Some(1));
    // A source can also lose only the last step.
    from.ask::<()>(&["TANDEM", "HANDOVER", "BEGIN", &cluster.map.id])?;
    fails(to, &format!("{command} --allow-deletions"), "is not empty")?;
    ensure!(Routed::new(to).ask(&["GET", "later"])?.as_str() == Some("1"));
    Ok(())
}

#[test]
fn a_cut_over_brings_scripts_and_the_settings_that_the_cluster_has_not_chosen() -> Result<()> {
    let _story = Story::begin();
    let old = Server::start(&[])?;
    let cluster = Cluster::start(&["11", "12"], PARTITIONS)?;
    let from = old.instance();
    let digest: String = from.ask(&["SCRIPT", "LOAD", "return 7"])?;
    ask::<()>(
        from,
        "CONFIG SET appendfsync always slowlog-max-len 5 lua-time-limit 9000",
    )?;
    for server in &cluster.servers {
        ask::<()>(server.instance(), "CONFIG SET slowlog-max-len 6")?;
    }
    let second = cluster.at(ShardId(1)).address();
    let options = format!("--hand-over --keep-settings lua-time-limit --redirect-to {second}");
    succeeds(
        cluster.at(ShardId(0)),
        &format!("copy {} {options}", from.address()),
    )?;
    from.refuses(&["GET", "k"], &format!(":{}", cluster.at(ShardId(1)).port))?;
    for server in &cluster.servers {
        let at = server.instance();
        ensure!(at.ask::<u64>(&["EVALSHA", &digest, "0"])? == 7);
        for pair in [
            ["appendfsync", "always"],
            ["slowlog-max-len", "6"],
            ["busy-reply-threshold", "5000"],
        ] {
            ensure!(at.ask::<Vec<String>>(&["CONFIG", "GET", pair[0]])? == pair);
        }
    }
    Ok(())
}

#[test]
fn a_cut_over_needs_an_unbroken_pause_and_one_database() -> Result<()> {
    let _story = Story::begin();
    let (old, cluster) = (Server::start(&[])?, Cluster::start(&["11"], PARTITIONS)?);
    let (from, mut tool) = (old.instance(), old.instance().connect()?);
    ask::<()>(from, "SET other 1")?;
    ask::<()>(from, "MOVE other 3")?;
    fails(
        cluster.at(ShardId(0)),
        &format!("copy {} --hand-over", from.address()),
        "only database 0",
    )?;

    ask::<()>(from, "TANDEM HANDOVER BEGIN cluster")?;
    redis::cmd("TANDEM")
        .arg(("HANDOVER", "PAUSE"))
        .exec(&mut tool)?;
    from.refuses(
        &["TANDEM", "HANDOVER", "TO", "127.0.0.1", "1"],
        "the pause has ended",
    )?;
    // This waits for the end of the pause.
    ask::<()>(from, "SET k v")?;
    let late = redis::cmd("TANDEM")
        .arg(("HANDOVER", "TO", "127.0.0.1", 1))
        .exec(&mut tool);
    ensure!(late.is_err_and(|error| error.to_string().contains("the pause has ended")));
    ask(from, "SET k w")
}

/// Changes a key of each type. `ARGV` has the first and the last number to add.
const CHANGE_ALL_TYPES: &str = "
    for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do
        local text = string.rep('x', 500) .. i
        redis.call('ZADD', 'zset', i, text)
        redis.call('HSET', 'hash', i, text)
        redis.call('SADD', 'set', text)
        redis.call('LPUSH', 'list', text, i)
        redis.call('RPOP', 'list')
        redis.call('XADD', 'stream', i .. '-1', 'f', text)
        redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', '>')
        redis.call('APPEND', 'string', text)
        redis.call('JSON.ARRAPPEND', 'json', '$', cjson.encode(text))
        redis.call('BF.ADD', 'bloom', i)
        redis.call('PEXPIREAT', 'zset', '9000000' .. (100000 + i))
    end";

#[test]
fn large_keys_of_all_types_are_handed_over_while_they_change() -> Result<()> {
    let _story = Story::begin();
    let old = Server::start(&[])?;
    let cluster = Cluster::start(&["11"], PARTITIONS)?;
    let from = old.instance();
    let to = cluster.at(ShardId(0));
    ask::<()>(from, "JSON.SET json $ []")?;
    ask::<()>(from, "BF.RESERVE bloom 0.01 100000")?;
    ask::<()>(from, "XGROUP CREATE stream g 0 MKSTREAM")?;
    let change =
        |first: &str, last: &str| from.ask::<()>(&["EVAL", CHANGE_ALL_TYPES, "0", first, last]);
    change("1", "400")?;
    let has_ended = AtomicBool::new(false);
    let sent_bytes =
        || -> Result<u64> { Ok(from.info("stats")?["total_net_output_bytes"].parse()?) };
    let proxy = Proxy::to_port(old.port())?;
    let source = Instance::at(proxy.port() + LINK_OFFSET);
    // Returns what the source has sent since the comparison, by which time each key has changed.
    let cut_over = || -> Result<u64> {
        // The scan must not end before the first change that the tool can see.
        proxy.throttle(100_000);
        let copying = Copying::start_in(old.directory(), source, to, &["--hand-over"])?;
        copying.wait_for("following changes")?;
        let length = ask::<u64>(from, "HLEN hash")?;
        wait_for("a change during the scan", TIMEOUT, || {
            Ok((ask::<u64>(from, "HLEN hash")? > length).then_some(()))
        })?;
        proxy.throttle(0);
        copying.wait_for("keys, and copied")?;
        let before = sent_bytes()?;
        copying.ends_with(0, &["handed over:"])?;
        Ok(sent_bytes()? - before)
    };
    let late_bytes = std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in (401..1000).map(|it: u32| it.to_string()) {
                if has_ended.load(Ordering::Relaxed) || change(&number, &number).is_err() {
                    break;
                }
                std::thread::sleep(std::time::Duration::from_millis(20));
            }
        });
        let copied = cut_over();
        has_ended.store(true, Ordering::Relaxed);
        copied
    })?;
    // Each change takes about 5 kB, and a copy of all keys 1.6 MB.
    let change_count = ask::<u64>(to, "HLEN hash")? - 400;
    ensure!(
        late_bytes < 100_000 + 10_000 * change_count,
        "{late_bytes} bytes for {change_count} changes"
    );
    ask::<()>(from, "TANDEM HANDOVER UNDO")?;
    succeeds(to, &format!("compare {}", from.address()))?;
    ensure!(ask::<u64>(to, "BF.CARD bloom")? == ask::<u64>(from, "BF.CARD bloom")?);
    Ok(())
}

#[test]
fn a_followed_key_has_only_the_changes_since_the_state_that_was_read() -> Result<()> {
    type Entries = Vec<(String, Option<String>, Option<u64>)>;
    let _story = Story::begin();
    let server = Server::start(&[])?;
    let at = server.instance();
    let mut tool = at.connect()?;
    let command = |line: &str| {
        let mut command = redis::cmd("TANDEM");
        command
            .arg("HANDOVER")
            .arg(line.split(' ').collect::<Vec<_>>());
        command
    };
    ask::<()>(at, "CONFIG SET repl-backlog-size 1mb")?;
    let overflow = format!("RPUSH k {}", "x".repeat(2 << 20));
    for ending in ["DEL k", "FLUSHDB", "SWAPDB 0 1", &overflow] {
        ask::<()>(at, "RPUSH k a b")?;
        command("FOLLOW k").exec(&mut tool)?;
        ask::<()>(at, "LPUSH k c")?;
        ensure!(command("READ LRANGE k 0 -1").query::<Vec<String>>(&mut tool)? == ["a", "b"]);
        let push = "*3\r\n$5\r\nLPUSH\r\n$1\r\nk\r\n$1\r\nc\r\n".to_owned();
        let entries: Entries = command("CHANGES").query(&mut tool)?;
        ensure!(
            entries == [("k".to_owned(), Some(push), None)],
            "{entries:?}"
        );
        ask::<()>(at, ending)?;
        let entries: Entries = command("CHANGES").query(&mut tool)?;
        ensure!(entries == [("k".to_owned(), None, None)]);
    }
    ensure!(command("READ DEL k").exec(&mut tool).is_err());
    Ok(())
}
