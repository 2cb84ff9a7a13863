//! A disk that is slow to read. strace delays each read of one process.

use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Server, Story, wait_until_equal};
use tandem_proto::Value;
use tandem_proto::status::{LinkKind, LinkState};

use super::cold_collections;

const TIMEOUT: Duration = Duration::from_mins(1);
/// A delay that outlasts the test.
const HELD: &str = "600s";
const SLOW: &str = "2ms";
const FIELDS: usize = 2000;

/// Starts a server with one I/O thread, whose keys and large hash are only on its disk.
fn cold_server() -> Result<(Server, Load)> {
    let mut server = Server::start(&[("io-threads", "1")])?;
    let load = Load::new("k", 0..2000).with_value_bytes(5000);
    load.write(server.instance(), 4)?;
    let mut client = Client::connect(server.instance().address())?;
    for index in 0..FIELDS {
        client.ask(["HSET", "hash", &load.key(index), &load.value(index)[..500]])?;
    }
    empty_caches(&mut server)?;
    Ok((server, load))
}

fn empty_caches(server: &mut Server) -> Result<()> {
    server.instance().ask::<()>(&["SAVE"])?;
    server.restart()
}

/// Delays all reads until the result is dropped. The log is named after the delay.
fn delay_reads(server: &Server, delay: &str) -> Result<ServerProcess> {
    let inject = format!("--inject=pread64:delay_enter={delay}");
    let log = server.directory().join(delay);
    ServerProcess::trace(server.id(), &["--trace=pread64", &inject], &log)
}

/// Lets the server notice a slow disk by reading a key, and then holds all reads until the result is dropped.
fn hold_reads(server: &Server, key: &str) -> Result<ServerProcess> {
    let slow = delay_reads(server, "50ms")?;
    server.instance().ask::<String>(&["GET", key])?;
    drop(slow);
    delay_reads(server, HELD)
}

/// Makes all reads slow, and lets the server notice that by reading a key.
fn slow_down(server: &Server) -> Result<ServerProcess> {
    let slow = delay_reads(server, SLOW)?;
    server.instance().ask::<usize>(&["EXISTS", "0"])?;
    Ok(slow)
}

/// Runs `command` after [`slow_down`]. Fails if the thread that serves the clients reads anything meanwhile.
fn run_without_holding_others(server: &Server, command: &[&str]) -> Result<Value> {
    let log = || std::fs::read_to_string(server.directory().join(SLOW));
    let earlier = log()?.len();
    let reply = send(server, &[command])?.read()?;
    let log = log()?;
    let reads = log[earlier..]
        .lines()
        .filter(|line| line.contains("pread64("));
    let mut count = 0;
    for read in reads {
        let thread = read.split_whitespace().next().unwrap_or_default();
        let name = std::fs::read_to_string(format!("/proc/{}/task/{thread}/comm", server.id()));
        ensure!(
            !name.is_ok_and(|it| it.starts_with("tandem-io")),
            "{command:?}: {read}"
        );
        count += 1;
    }
    ensure!(count > 0, "{command:?} has read nothing");
    Ok(reply)
}

/// Waits until this many reads are held at the same time.
fn wait_for_reads(server: &Server, count: usize) -> Result<()> {
    wait_for(&format!("{count} parallel reads"), TIMEOUT, || {
        let calls = std::fs::read_to_string(server.directory().join(HELD))?;
        Ok((calls.matches("pread64(").count() >= count).then_some(()))
    })
}

fn send(server: &Server, commands: &[&[&str]]) -> Result<Client> {
    let mut client = Client::connect(server.instance().address())?;
    for command in commands {
        client.queue(command);
    }
    client.flush()?;
    Ok(client)
}

fn bulk(text: &str) -> Value {
    Value::Bulk(text.as_bytes().to_vec())
}

#[test]
#[ignore = "needs strace"]
fn commands_that_wait_for_the_disk_delay_no_other_client_and_keep_their_order() -> Result<()> {
    let _story = Story::begin();
    let (server, load) = cold_server()?;
    let instance = server.instance();
    instance.ask::<usize>(&["HLEN", "hash"])?;
    let key: Vec<String> = (0..8).map(|index| load.key(index * 100)).collect();
    let held = hold_reads(&server, &key[0])?;
    let mut pipeline = send(
        &server,
        &[
            &["GET", &key[1]],
            &["SET", &key[1], "new"],
            &["GET", &key[1]],
            &["GET", &key[2]],
        ],
    )?;
    let mut several = send(&server, &[&["MGET", &key[3], &key[4]]])?;
    let script = "return redis.call('GET', KEYS[1])";
    let mut script = send(&server, &[&["EVAL", script, "1", &key[5]]])?;
    let mut field = send(&server, &[&["HGET", "hash", &key[6]]])?;
    wait_for_reads(&server, 6)?;
    assert_eq!(instance.ask::<String>(&["GET", &key[0]])?, load.value(0));
    drop(held);

    let value = |index: usize| bulk(&load.value(index * 100));
    let replies = [(); 4].map(|()| pipeline.read().unwrap());
    assert_eq!(
        replies,
        [value(1), Value::Simple("OK".into()), bulk("new"), value(2)]
    );
    assert_eq!(several.read()?, Value::Array(vec![value(3), value(4)]));
    assert_eq!(script.read()?, value(5));
    assert_eq!(field.read()?, bulk(&load.value(600)[..500]));
    Ok(())
}

#[test]
#[ignore = "needs strace"]
fn the_writes_of_a_client_that_has_left_wait_for_the_disk() -> Result<()> {
    let _story = Story::begin();
    let (server, load) = cold_server()?;
    let instance = server.instance();
    let _slow = delay_reads(&server, "50ms")?;
    instance.ask::<String>(&["GET", &load.key(1000)])?;
    let keys: Vec<String> = (0..100).map(|index| load.key(index)).collect();
    let commands: Vec<[&str; 2]> = keys.iter().map(|key| ["DEL", key]).collect();
    let commands: Vec<&[&str]> = commands.iter().map(|words| &words[..]).collect();
    let client = send(&server, &commands)?;
    // Any reply that has arrived by then stays unread, so that the close resets the connection.
    wait_for("the first removals", TIMEOUT, || {
        Ok((instance.keys()? < 1980).then_some(()))
    })?;
    drop(client);
    wait_for("all removals", TIMEOUT, || {
        Ok((instance.keys()? == 1901).then_some(()))
    })
}

#[test]
#[ignore = "needs strace"]
fn a_replica_reads_the_keys_of_its_records_in_parallel() -> Result<()> {
    let _story = Story::begin();
    let (primary, load) = cold_server()?;
    let mut replica = Server::start(&[("replicaof", &format!("127.0.0.1 {}", primary.port()))])?;
    let both = [primary.instance(), replica.instance()];
    wait_until_equal(&both, TIMEOUT)?;
    empty_caches(&mut replica)?;
    both[1].wait_for_links(LinkKind::Replica, LinkState::Streaming, 1)?;
    let held = hold_reads(&replica, &load.key(0))?;
    let keys: Vec<String> = (1..9).map(|index| load.key(index * 100)).collect();
    let words = ["DEL"].into_iter().chain(keys.iter().map(String::as_str));
    ensure!(both[0].ask::<usize>(&words.collect::<Vec<_>>())? == 8);
    wait_for_reads(&replica, 8)?;
    drop(held);
    wait_until_equal(&both, TIMEOUT).map(drop)
}

#[test]
#[ignore = "needs strace"]
fn the_whole_path_to_an_element_is_read_ahead() -> Result<()> {
    let _story = Story::begin();
    let hashes = cold_collections::cold_server("HSET", 20, 600)?;
    let _slow = slow_down(&hashes)?;
    let reply = run_without_holding_others(&hashes, &["HSTRLEN", "1", "7"])?;
    assert_eq!(reply, Value::Integer(110));
    let reply = run_without_holding_others(&hashes, &["HVALS", "2"])?;
    assert!(matches!(reply, Value::Array(values) if values.len() == 600));

    let sets = cold_collections::cold_server("ZADD", 20, 600)?;
    let _slow = slow_down(&sets)?;
    for (command, count) in [
        (["ZADD", "1", "300", "new"], 1),
        (["ZCOUNT", "2", "100", "(400"], 300),
        (["ZREMRANGEBYRANK", "3", "0", "9"], 10),
    ] {
        assert_eq!(
            run_without_holding_others(&sets, &command)?,
            Value::Integer(count)
        );
    }
    Ok(())
}

#[test]
#[ignore = "needs strace"]
fn a_long_trim_reads_its_members_on_another_thread() -> Result<()> {
    let _story = Story::begin();
    let server = cold_collections::cold_server("ZADD", 1, 30_000)?;
    let _slow = slow_down(&server)?;
    let reply = run_without_holding_others(&server, &["ZREMRANGEBYSCORE", "0", "-inf", "(1000"])?;
    assert_eq!(reply, Value::Integer(1_000));
    assert_eq!(server.instance().ask::<usize>(&["ZCARD", "0"])?, 29_000);
    Ok(())
}

#[test]
#[ignore = "needs strace"]
fn a_long_trim_does_not_read_again_after_a_write_to_its_key() -> Result<()> {
    let _story = Story::begin();
    let server = cold_collections::cold_server("ZADD", 1, 30_000)?;
    let instance = server.instance();
    let _slow = slow_down(&server)?;
    let reads = || -> Result<usize> {
        let log = std::fs::read_to_string(server.directory().join(SLOW))?;
        Ok(log.matches("pread64(").count())
    };
    let mut trim = send(&server, &[&["ZREMRANGEBYSCORE", "0", "-inf", "(1000"]])?;
    let mut added = 0;
    wait_for("the end of the trim", TIMEOUT, || {
        added += instance.ask::<usize>(&["ZADD", "0", "99999", &added.to_string()])?;
        Ok((instance.ask::<usize>(&["ZCARD", "0"])? < 30_000).then_some(()))
    })?;
    assert_eq!(trim.read()?, Value::Integer(1_000));
    let count = reads()?;
    ensure!(
        count < 1_400 + 3 * added,
        "{count} reads, with {added} writes"
    );
    Ok(())
}
