//! Duplications are added, copy existing data, and merge writes.

use std::time::Instant;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::instance::command;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Story, Writers, scaled};
use tandem_proto::status::duplication::Phase;

use super::site::{Site, ask};
use crate::stage::{TIMEOUT, wait_for_value};

#[test]
fn commands_can_be_repeated_and_refuse_what_cannot_work() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let id: u64 = ask(east.at(), "DUP ADD 0 west")?;
    east.wait_for_reason("DUP ADD 0 east")?;
    let begun = Instant::now();
    ensure!(east.duplicate(&west, "")? == id);
    story.says(format_args!("DS_LOG after {:?}", begun.elapsed()));
    for (command, expected) in [
        ("DUP ADD 0 north", "north is unknown; there are: west"),
        ("DUP ADD 0 east", "this data set itself"),
        ("DUP ADD 1 west TARGET 0", "target of east:0 already"),
        ("DUP ADD 256 west", "does not exist in east"),
        ("DUP ADD 0 west TARGET 1", "remove it first"),
        ("DUP PAUSE 0 7", "duplication 7 is not found in database 0"),
        ("DUP PAUSE 0", "use DUP PAUSE db id"),
        ("DUP REMOTE north KEY secret", "64 random hex digits"),
        ("DUP CLUSTER south", "keep that name"),
        ("DUP FORGET west", "is in use"),
        ("DUP WRITER 0 north", "does not exchange database 0"),
    ] {
        east.refuses(command, expected)?;
    }
    for (change, status) in [
        ("PAUSE", "DS_PAUSE"),
        ("PAUSE", "DS_PAUSE"),
        ("START", "DS_LOG"),
    ] {
        east.run(&format!("DUP {change} 0 {id}"))?;
        let detail: String = ask(east.at(), &format!("DUP DETAIL 0 {id}"))?;
        let list: Vec<String> = ask(east.at(), "DUP LIST")?;
        ensure!(
            detail.contains(status) && list.len() == 1 && list[0].contains(status),
            "{list:?}"
        );
    }
    east.run(&format!("DUP REMOVE 0 {id}"))?;
    east.refuses(
        &format!("DUP START 0 {id}"),
        "DS_REMOVED does not change to DS_LOG",
    )?;
    west.wait_for_reason("no matching duplication")?;
    east.run("DUP FORGET west")
}

#[test]
#[ignore = "long"]
fn existing_data_is_copied_under_load_although_the_target_is_killed() -> Result<()> {
    let story = Story::begin();
    let [east, mut west] = Site::two(&[])?;
    let load = Load::new("old", 0..scaled(400_000)).with_value_bytes(1000);
    load.write(east.at(), 2)?;
    let writers = Writers::start("live", &[east.at()], 2, Pace::default());
    west.line.throttle(200_000);
    east.add(&west, "")?;
    west.wait_for("a copy", |one| {
        one.phase == Phase::Copy && one.traffic.copies == 1
    })?;
    west.master.kill();
    west.line.throttle(0);
    west.master.start_again()?;
    let begun = Instant::now();
    west.wait_for_log()?;
    story.says(format_args!(
        "{} kB copied in {:?}",
        load.keys.len(),
        begun.elapsed()
    ));
    load.check(west.at(), &[])?;
    writers.wait_for_more(200)?;
    let ledger = writers.finish()?;
    east.equals(&west)?;
    ledger.check(west.at())?;
    let traffic = east.status()?.traffic;
    ensure!(traffic.copies == 2, "{traffic:?}");
    Ok(())
}

#[test]
fn clusters_that_were_cut_off_agree_on_every_type() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.run("MSET gone 1 n 10 extended 1")?;
    west.run("RPUSH list first")?;
    east.add(&west, "")?;
    east.wait_for_reason("both have data")?;
    ensure!(west.at().keys()? == 1);
    east.duplicate(&west, "MERGE")?;
    east.equals(&west)?;
    west.line.cut();
    east.wait_for_reason("not connected")?;
    east.run("DEL gone n")?;
    for site in [&east, &west] {
        for write in [
            "RPUSH list",
            "SADD set",
            "ZADD zset 1",
            "PFADD hll",
            "XADD stream * f",
            "HSET hash f",
        ] {
            site.run(&format!("{write} {}", site.name))?;
        }
        site.run("INCRBY n 2")?;
    }
    west.run("EXPIRE extended 1000")?;
    east.run("PEXPIRE extended 1")?;
    // Once this key is removed, the sweeper has seen the other one and has kept it for `west`.
    east.run("SET witness 1 PX 50")?;
    wait_for("an expiry", TIMEOUT, || {
        Ok((east.at().info("stats")?["expired_keys"] != "0").then_some(()))
    })?;
    west.line.heal();
    story.says(format_args!("equal after {} ms", east.equals(&west)?));
    for (read, expected) in [
        ("EXISTS gone", 0),
        ("GET n", 4),
        ("GET extended", 1),
        ("LLEN list", 3),
        ("SCARD set", 2),
        ("ZCARD zset", 2),
        ("PFCOUNT hll", 2),
        ("XLEN stream", 2),
    ] {
        ensure!(ask::<i64>(east.at(), read)? == expected, "{read}");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_large_record_does_not_hold_back_the_last_write() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.duplicate(&west, "")?;
    east.run("SET first 1")?;
    wait_for_value(west.at(), "first", "1")?;
    east.at()
        .ask::<String>(&["SET", "large", &"x".repeat(60 << 20)])?;
    east.run("SET last 1")?;
    let begun = Instant::now();
    wait_for_value(west.at(), "last", "1")?;
    story.says(format_args!(
        "there after {:?}, {} bytes on the line",
        begun.elapsed(),
        west.line.bytes()
    ));
    ensure!(ask::<usize>(west.at(), "STRLEN large")? == 60 << 20);
    ensure!(west.line.bytes() < 1 << 20, "nothing was compressed");
    Ok(())
}

#[test]
fn a_triangle_loses_nothing_when_one_line_is_cut() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let north = Site::start("north", 3, &[])?;
    east.duplicate(&west, "")?;
    for (one, other) in [(&west, &north), (&north, &east)] {
        one.dial(other)?;
        one.duplicate(other, "")?;
    }
    let all = [east.at(), west.at(), north.at()];
    let writers = Writers::start("all", &all, 3, Pace::default());
    writers.wait_for_more(500)?;
    west.line.cut();
    writers.wait_for_more(500)?;
    let ledger = writers.finish()?;
    story.says(format_args!(
        "equal after {} ms",
        east.equals(&west)? + east.equals(&north)?
    ));
    ledger.check_all(&all).map(drop)
}

#[test]
fn only_the_chosen_database_arrives_renumbered_and_read_only() -> Result<()> {
    let _story = Story::begin();
    let (east, west) = (
        Site::start("east", 1, &[])?,
        Site::start("west", 2, &[("databases", "4")])?,
    );
    east.dial(&west)?;
    west.refuses("DUP ADD 9 east", "database 9 does not exist in west")?;
    east.run("DUP ADD 0 west TARGET 3 DIRECTION out")?;
    west.run("DUP ADD 3 east TARGET 0 DIRECTION in")?;
    west.run("SET own 1")?;
    west.refuses("MOVE own 3", "written in another cluster")?;
    west.refuses("FLUSHALL", "written in another cluster")?;
    east.run("MSET private 1 shared 1")?;
    east.run("MOVE private 1")?;
    east.run("SET brief 1 PX 200")?;
    east.run("SET shared 2")?;
    let mut client = west.at().connect()?;
    command(&["SELECT", "3"]).exec(&mut client)?;
    wait_for("one key in database 3", TIMEOUT, || {
        let count: u64 = command(&["DBSIZE"]).query(&mut client)?;
        Ok((count == 1 && west.at().digest(3)? == east.at().digest(0)?).then_some(()))
    })?;
    let used: Vec<String> = west.at().info("keyspace")?.into_keys().collect();
    ensure!(used == ["db0", "db3"] && west.at().keys()? == 1, "{used:?}");
    Ok(())
}

#[test]
fn clusters_with_the_same_server_id_are_refused_until_it_is_changed() -> Result<()> {
    let _story = Story::begin();
    let (east, west) = (Site::start("east", 1, &[])?, Site::start("west", 1, &[])?);
    east.run("SET k 1")?;
    east.dial(&west)?;
    east.add(&west, "")?;
    east.wait_for_reason("CONFIG SET server-id")?;
    ensure!(west.at().keys()? == 0);
    west.run("CONFIG SET server-id 2")?;
    west.run("DUP CLUSTER west")?;
    wait_for_value(west.at(), "k", "1")
}
