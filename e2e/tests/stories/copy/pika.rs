//! Copies from and to Pika, which is not packaged, and so is imitated.

mod imitation;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Server, Story};

use super::{CAUGHT_UP, Copying, compare, run_all};
use crate::duplication::site::ask;
use crate::stage::{TIMEOUT, tool, wait_for_value};
use imitation::Pika;

const READS: [&str; 6] = [
    "GET text",
    "HGET hash b",
    "LRANGE list 0 -1",
    "SCARD set",
    "ZCARD scores",
    "XRANGE orders - +",
];

/// Writes a value of each type, and more than a page of strings.
fn fill(at: Instance) -> Result<()> {
    let mut pipeline = redis::pipe();
    for number in 0..300 {
        pipeline.set(format!("key\n{number}"), number);
    }
    pipeline.exec(&mut at.connect()?)?;
    run_all(
        at,
        &[
            "SET text v EX 1000",
            "HMSET hash a 1 b 2",
            "RPUSH list a b",
            "SADD set a b",
            "ZADD scores 1 a",
            "XADD orders 1-0 item a",
            "XADD orders 2-0 item b",
        ],
    )
}

fn ensure_same_values(source: Instance, target: Instance) -> Result<()> {
    for command in READS {
        let replies: [redis::Value; 2] = [ask(source, command)?, ask(target, command)?];
        ensure!(replies[0] == replies[1], "`{command}` differs: {replies:?}");
    }
    let (ttl,): (i64,) = redis::pipe()
        .atomic()
        .ttl("text")
        .query(&mut target.connect()?)?;
    ensure!((900..=1002).contains(&ttl), "the TTL is {ttl}");
    Ok(())
}

fn in_database(at: Instance, database: u32, command: &[&str]) -> Result<Option<String>> {
    let mut pipeline = redis::pipe();
    pipeline.cmd("SELECT").arg(database).ignore();
    pipeline.cmd(command[0]).arg(&command[1..]);
    let (reply,) = pipeline.query(&mut at.connect()?)?;
    Ok(reply)
}

#[test]
fn all_types_and_databases_arrive_and_go_back() -> Result<()> {
    let _story = Story::begin();
    for version in ["3.5.5", "4.0.1"] {
        let pika = Pika::start(version)?;
        let server = Server::start(&[])?;
        fill(pika.instance)?;
        in_database(pika.instance, 2, &["SET", "far", "two"])?;
        Copying::start(pika.instance, &server, &["--check"])?
            .ends_with(0, &["1 keys in database 2"])?;
        let verified = ["verified: all 307 keys are equal. Clients can move now."];
        Copying::start(pika.instance, &server, &["--all-databases"])?.ends_with(0, &verified)?;
        ensure_same_values(pika.instance, server.instance())?;

        let back = Pika::start(version)?;
        let options = ["--all-databases", "--no-follow"];
        Copying::start_in(
            server.directory(),
            server.instance(),
            back.instance,
            &options,
        )?
        .ends_with(0, &["verified: all 307"])?;
        ensure_same_values(pika.instance, back.instance)?;
        ensure!(in_database(back.instance, 2, &["GET", "far"])?.as_deref() == Some("two"));
    }
    Ok(())
}

#[test]
fn hashes_are_copied_from_an_old_pika() -> Result<()> {
    let _story = Story::begin();
    let pika = Pika::start("3.0.16")?;
    let target = Server::start(&[])?;
    run_all(pika.instance, &["HSET hash f v", "SET key v"])?;
    Copying::start(pika.instance, &target, &["--database", "1"])?
        .ends_with(1, &["ignores SELECT"])?;
    Copying::start(pika.instance, &target, &["--all-databases"])?
        .ends_with(0, &["all 2 keys are equal"])?;
    ensure!(ask::<String>(target.instance(), "HGET hash f")? == "v");
    Ok(())
}

#[test]
fn a_name_with_several_types_needs_a_rule() -> Result<()> {
    let _story = Story::begin();
    for version in ["3.0.16", "3.5.5"] {
        let pika = Pika::start(version)?;
        let source = pika.instance;
        run_all(source, &["SET user on", "HMSET user city c"])?;
        let server = Server::start(&[])?;
        let target = server.instance();
        let refusal = ["user: the name has several types (string, hash)"];
        Copying::start(source, &server, &["--check"])?.ends_with(3, &refusal)?;
        Copying::start(source, &server, &[])?.ends_with(3, &refusal)?;
        Copying::start(source, &server, &["--several-types", "keep-first"])?
            .ends_with(0, &["the hash at user in database 0 is left out"])?;
        ensure!(ask::<Vec<String>>(target, "KEYS *")? == ["user"]);
        ensure!(compare(source, target)?.0 == 3);

        ask::<()>(target, "FLUSHALL")?;
        let copying = Copying::start(source, &server, &["--several-types", "rename", "--follow"])?;
        copying.wait_for(CAUGHT_UP)?;
        ensure!(ask::<String>(target, "HGET user:hash city")? == "c");
        run_all(
            source,
            &["DEL user", "HMSET user city d", "RPUSH user item"],
        )?;
        copying.process.signal(Signal::INT)?;
        copying.ends_with(0, &["verifying the last changes", "becomes user:list"])?;
        ensure!(ask::<String>(target, "HGET user city")? == "d");
        ensure!(ask::<String>(target, "LINDEX user:list 0")? == "item");
        ensure!(target.keys()? == 2);
    }
    Ok(())
}

#[test]
fn a_value_takes_the_place_of_one_that_expires_before_the_cut_over() -> Result<()> {
    let _story = Story::begin();
    let pika = Pika::start("3.5.5")?;
    let server = Server::start(&[])?;
    run_all(pika.instance, &["SET user on EX 4", "HMSET user city c"])?;
    let copying = Copying::start(
        pika.instance,
        &server,
        &["--several-types", "rename", "--follow"],
    )?;
    copying.wait_for(CAUGHT_UP)?;
    wait_for("the expiry", TIMEOUT, || {
        Ok((ask::<String>(pika.instance, "TYPE user")? == "hash").then_some(()))
    })?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &["all 1 keys"])?;
    ensure!(ask::<String>(server.instance(), "HGET user city")? == "c");
    Ok(())
}

#[test]
fn a_key_that_cannot_arrive_is_named_by_all_three_commands() -> Result<()> {
    let _story = Story::begin();
    let registers = "\0".repeat(1 << 17);
    for (version, key, value, problem) in [
        (
            "3.5.5",
            "ghost",
            "v",
            "ghost: the server lists it, but reads it as missing",
        ),
        (
            "3.5.5",
            "visitors",
            &registers,
            "visitors: it looks like a HyperLogLog",
        ),
        ("4.0.1", "cut\0", "v", r"cut\x00: Pika 4.0 damages names"),
    ] {
        let pika = Pika::start(version)?;
        let target = Server::start(&[])?;
        pika.instance.ask::<()>(&["SET", key, value])?;
        Copying::start(pika.instance, &target, &["--check"])?.ends_with(3, &[problem])?;
        Copying::start(pika.instance, &target, &[])?.ends_with(3, &[problem])?;
        let (code, text) = compare(pika.instance, target.instance())?;
        ensure!(code == 3 && text.contains(problem), text);
    }
    Ok(())
}

#[test]
fn a_key_that_is_counted_but_not_listed_prevents_the_verification() -> Result<()> {
    let _story = Story::begin();
    let pika = Pika::start("3.5.5")?;
    let target = Server::start(&[])?;
    run_all(pika.instance, &["SET listed 1", "SET unlisted 1"])?;
    Copying::start(pika.instance, &target, &[])?
        .ends_with(3, &["counts 2 keys without an expiry time"])?;
    let (code, text) = compare(pika.instance, target.instance())?;
    ensure!(code == 3 && text.contains("counts 2 keys"), text);
    Ok(())
}

#[test]
fn a_write_that_runs_long_after_the_monitor_shows_it_arrives() -> Result<()> {
    let _story = Story::begin();
    let pika = Pika::start("4.0.1")?;
    let server = Server::start(&[])?;
    let options = ["--assume-notifications"];
    Copying::start(pika.instance, &server, &options)?.ends_with(1, &["use --follow"])?;
    let copying = Copying::start(pika.instance, &server, &["--follow"])?;
    copying.wait_for(CAUGHT_UP)?;
    let mut client = pika.instance.connect()?;
    redis::Cmd::set("first", "slow").exec(&mut client)?;
    redis::Cmd::set("last", "slow").exec(&mut client)?;
    wait_for_value(server.instance(), "first", "slow")?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(
        0,
        &["with MONITOR", "verifying the last changes", "all 2 keys"],
    )?;
    ensure!(ask::<String>(server.instance(), "GET last")? == "slow");
    Ok(())
}

#[test]
fn a_transaction_makes_the_cut_over_compare_all_keys() -> Result<()> {
    let _story = Story::begin();
    let pika = Pika::start("3.5.5")?;
    let server = Server::start(&[])?;
    let copying = Copying::start(pika.instance, &server, &["--follow"])?;
    copying.wait_for(CAUGHT_UP)?;
    redis::pipe()
        .atomic()
        .set("k", 1)
        .exec(&mut pika.instance.connect()?)?;
    copying.wait_for("does not show the keys of transactions")?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &["verifying all keys", "all 1 keys"])?;
    ensure!(ask::<u8>(server.instance(), "GET k")? == 1);
    Ok(())
}

#[test]
fn several_sources_go_into_one_target_unless_they_share_a_key() -> Result<()> {
    let _story = Story::begin();
    let shards = [Pika::start("3.5.5")?, Pika::start("4.0.1")?];
    let [first, second] = shards.each_ref().map(|it| it.instance);
    let server = Server::start(&[])?;
    let target = server.instance();
    run_all(first, &["SET a 1", "SET moving 1", "SET both 1"])?;
    run_all(second, &["XADD b 1-0 f v", "SET both 2"])?;
    let address = second.address().to_string();
    let copying = Copying::start(first, &server, &[&address, "--follow"])?;
    copying.wait_for("not copied: both: several sources have it")?;
    copying.wait_for(CAUGHT_UP)?;
    run_all(second, &["SET moving 2"])?;
    run_all(first, &["DEL moving", "DEL both"])?;
    wait_for("the keys of the second source", TIMEOUT, || {
        let values: Vec<Option<u8>> = ask(target, "MGET moving both")?;
        Ok((values == [Some(2); 2]).then_some(()))
    })?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &["all 4 keys"])?;
    let (code, text) = tool(target, &format!("compare {} {address}", first.address()))?;
    ensure!(code == 0, text);
    Ok(())
}

#[test]
fn the_way_back_names_what_pika_cannot_hold() -> Result<()> {
    let _story = Story::begin();
    let server = Server::start(&[])?;
    let pika = Pika::start("3.5.5")?;
    run_all(
        server.instance(),
        &[
            "PFADD visitors a",
            "JSON.SET document $ 1",
            "XADD trimmed 1-0 f v",
            "XADD trimmed MAXLEN 1 2-0 f v",
            "XADD expiring 1-0 f v",
            "EXPIRE expiring 1000",
            "SET distant v EXAT 9999999999",
        ],
    )?;
    let problems = [
        "not converted: visitors",
        "not copied: document",
        "not copied: expiring: Pika cannot expire a stream",
        "not copied: distant: Pika 3 has no expiry times after",
        "3 keys cannot be copied",
    ];
    Copying::start_in(
        server.directory(),
        server.instance(),
        pika.instance,
        &["--no-follow"],
    )?
    .ends_with(3, &problems)?;
    ensure!(ask::<u8>(pika.instance, "XLEN trimmed")? == 1);
    Ok(())
}
