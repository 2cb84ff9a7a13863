//! A copy that verifies while clients write, and compares only the last changes at the cut-over.

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Server, Story, ports};
use tandem_support::reference::Redis;

use super::{CAUGHT_UP, Copying, run_all, under_writes};
use crate::duplication::site::ask;
use crate::stage::{TIMEOUT, wait_for_value};

const LAST_CHANGES: [&str; 2] = ["verifying the last changes", "verified"];

fn statistic(at: Instance, section: &str, name: &str) -> Result<u64> {
    Ok(at
        .info(section)?
        .get(name)
        .context("no such field")?
        .parse()?)
}

/// Returns a source with one key, a target, and a copy that has caught up.
fn follow(options: &[(&str, &str)]) -> Result<(Server, Server, Copying)> {
    let source = Server::start(options)?;
    let target = Server::start(options)?;
    ask::<()>(source.instance(), "SET k 1")?;
    let copying = Copying::start(source.instance(), &target, &["--follow"])?;
    copying.wait_for(CAUGHT_UP)?;
    Ok((source, target, copying))
}

#[test]
fn the_cut_over_reads_only_what_has_changed() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    let pairs: Vec<_> = (0..20_000).map(|it| (format!("cold:{it}"), it)).collect();
    redis::Cmd::mset(&pairs).exec(&mut source.connect()?)?;
    let copying = under_writes(source, || {
        let copying = Copying::start(source, &servers[1], &["--follow"])?;
        copying.wait_for(CAUGHT_UP)?;
        Ok(copying)
    })?;
    ask::<()>(source, "SET cold:7 last")?;
    let before = statistic(source, "stats", "total_commands_processed")?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &LAST_CHANGES)?;
    let commands = statistic(source, "stats", "total_commands_processed")? - before;
    ensure!(
        commands < 10_000,
        "{commands} commands ran during the outage"
    );
    ensure!(ask::<String>(target, "GET cold:7")? == "last");
    ensure!(ask::<u64>(target, "GET counter")? == ask::<u64>(source, "GET counter")?);
    Ok(())
}

#[test]
fn changes_to_the_target_after_its_comparison_are_undone() -> Result<()> {
    let _story = Story::begin();
    for change in [
        "SET k 2",
        "DEL k",
        "EXPIRE k 1000",
        "SET extra 1",
        "FLUSHDB",
        "SWAPDB 0 1",
    ] {
        let (_source, server, copying) = follow(&[])?;
        let target = server.instance();
        ask::<()>(target, change)?;
        copying.process.signal(Signal::INT)?;
        copying.ends_with(0, &["all 1 keys"])?;
        let found: (u8, i64) = (ask(target, "GET k")?, ask(target, "TTL k")?);
        ensure!(
            found == (1, -1) && target.keys()? == 1,
            "`{change}` remains"
        );
    }
    Ok(())
}

#[test]
fn idle_timeouts_do_not_end_a_copy() -> Result<()> {
    let _story = Story::begin();
    let (source, target, copying) = follow(&[("timeout", "1")])?;
    copying.process.signal(Signal::STOP)?;
    for server in [&source, &target] {
        wait_for("the timeout", TIMEOUT, || {
            let clients: String = ask(server.instance(), "CLIENT LIST TYPE normal")?;
            Ok((clients.lines().count() == 1).then_some(()))
        })?;
    }
    copying.process.signal(Signal::CONT)?;
    ask::<()>(source.instance(), "SET k 2")?;
    wait_for_value(target.instance(), "k", "2")?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &["verified"])
}

#[test]
fn a_database_that_gets_keys_during_a_copy_of_all_is_not_forgotten() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    let options = ["--all-databases", "--follow"];
    for (code, text) in [(3, "database 4 has keys too"), (0, "all 1 keys")] {
        let copying = Copying::start(source, &servers[1], &options)?;
        copying.wait_for(CAUGHT_UP)?;
        run_all(source, &["SET k 1", "COPY k k DB 4 REPLACE", "DEL k"])?;
        if code != 0 {
            copying.wait_for("database 4 has got its first keys")?;
        }
        copying.process.signal(Signal::INT)?;
        copying.ends_with(code, &[text])?;
    }
    ensure!(target.info("keyspace")?.contains_key("db4"));
    Ok(())
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn changes_that_tracking_does_not_report_arrive() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start_current(&[]);
    let source = Instance::at(redis.port);
    run_all(
        source,
        &[
            "XADD s 1-1 f v",
            "XGROUP CREATE s g 0",
            "HSET h f v",
            "HEXPIRE h 1000 FIELDS 1 f",
        ],
    )?;
    for (change, read) in [
        ("XREADGROUP GROUP g c STREAMS s >", "XPENDING s g"),
        ("SWAPDB 0 1", "DBSIZE"),
    ] {
        let target = Server::start(&[])?;
        let copying = Copying::start(source, &target, &["--follow", "--database", "0"])?;
        copying.wait_for(CAUGHT_UP)?;
        ask::<()>(source, change)?;
        copying.process.signal(Signal::INT)?;
        copying.ends_with(0, &LAST_CHANGES)?;
        ensure!(ask::<redis::Value>(target.instance(), read)? == ask(source, read)?);
    }
    Ok(())
}

#[test]
#[ignore = "needs redis-server"]
fn assumed_notifications_count_only_once_one_has_arrived() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start();
    let source = Instance::at(redis.port);
    let target = Server::start(&[])?;
    let copying = Copying::start(source, &target, &["--assume-notifications"])?;
    copying.wait_for("may lack changes")?;
    run_all(
        source,
        &[
            "SET unseen 1",
            "CONFIG SET notify-keyspace-events KA",
            "SET seen 1",
        ],
    )?;
    copying.wait_for(CAUGHT_UP)?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &["verifying all keys", "all 2 keys"])
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn changes_that_notifications_do_not_report_arrive() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start_current(&["--notify-keyspace-events", "KA"]);
    let source = Instance::at(redis.port);
    let empty = Redis::start_current(&["--repl-diskless-sync-delay", "0"]);
    let target = Server::start(&[])?;
    run_all(source, &["SET k 1 EX 1000"])?;
    let copying = Copying::start(source, &target, &[])?;
    copying.wait_for(CAUGHT_UP)?;
    ask::<()>(source, &format!("REPLICAOF 127.0.0.1 {}", empty.port))?;
    wait_for("the full resync", TIMEOUT, || {
        Ok((source.keys()? == 0).then_some(()))
    })?;
    ask::<()>(source, "REPLICAOF NO ONE")?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &["all 0 keys"])
}

#[test]
#[ignore = "needs redis-server"]
fn a_replica_without_a_link_has_not_caught_up() -> Result<()> {
    let _story = Story::begin();
    let nowhere = ports::free()?.to_string();
    let redis = Redis::start_with(&["--replicaof", "127.0.0.1", &nowhere]);
    let target = Server::start(&[])?;
    let copying = Copying::start(Instance::at(redis.port), &target, &["--follow"])?;
    copying.wait_for("warning: the source is a replica without a link")?;
    copying.wait_for("may lack changes")
}

#[test]
#[ignore = "needs redis-server"]
fn a_group_that_keeps_reading_prevents_the_verification() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start();
    let source = Instance::at(redis.port);
    run_all(
        source,
        &[
            "XADD s 1-1 f v",
            "XGROUP CREATE s g 0",
            "XREADGROUP GROUP g c STREAMS s >",
        ],
    )?;
    let target = Server::start(&[])?;
    let mut copying = Copying::start(source, &target, &["--follow"])?;
    copying.wait_for(CAUGHT_UP)?;
    copying.process.signal(Signal::INT)?;
    // The first change comes after the first comparison.
    copying.wait_for(LAST_CHANGES[0])?;
    wait_for("the end of the copy", TIMEOUT, || {
        ask::<()>(source, "XCLAIM s g c 0 1-1")?;
        Ok(copying.process.ended())
    })?;
    copying.ends_with(3, &["changing: s"])
}
