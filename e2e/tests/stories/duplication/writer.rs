//! The writer role moves between clusters.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_e2e::client::{Client, wait_for, watch_for};
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Story, wait_until_equal};
use tandem_proto::value::Value;

use super::site::{Site, ask};
use crate::stage::{TIMEOUT, replica_of, replica_with_id, wait_for_value};

pub(super) const CLOSED: &str = "written in another cluster";

/// Repeats a command until it is accepted.
pub(super) fn insist(site: &Site, command: &str) -> Result<()> {
    wait_for(command, TIMEOUT, || site.run(command).map(Some))
}

/// Duplicates database 0 and makes `east` its only writer.
fn begin(east: &Site, west: &Site) -> Result<()> {
    east.duplicate(west, "")?;
    insist(east, "DUP WRITER 0 east")?;
    west.wait_for("a writer", |one| one.writer.epoch == 1)?;
    west.refuses("SET k 1", CLOSED)
}

#[test]
fn a_counter_never_repeats_a_value_while_the_writer_moves() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let _replicas = [
        replica_of(east.master.port(), &[])?,
        replica_with_id(west.master.port(), 2, &[])?,
    ];
    begin(&east, &west)?;
    west.line.delay(Duration::from_millis(25));
    let mut expected = 0;
    for (asked, old, new) in [
        (&east, &east, &west),
        (&east, &west, &east),
        (&west, &east, &west),
    ] {
        let command = format!("DUP WRITER 0 {}", new.name);
        let (mut last, mut is_asked) = (Instant::now(), false);
        watch_for("the new writer", TIMEOUT, || {
            for site in [old, new] {
                let Ok(value) = ask::<u64>(site.at(), "INCR n") else {
                    continue;
                };
                expected += 1;
                assert_eq!(value, expected, "in {}", site.name);
                if site.name == new.name {
                    return Ok(Some(()));
                }
                last = Instant::now();
            }
            is_asked = is_asked || asked.run(&command).is_ok();
            Ok(None)
        })?;
        story.says(format_args!(
            "no writer for {:?} at a round trip of 50 ms",
            last.elapsed()
        ));
        old.refuses("INCR n", CLOSED)?;
    }
    ensure!(east.status()?.traffic.copies == 0);
    Ok(())
}

#[test]
fn a_forced_writer_opens_at_once_and_the_tail_is_merged_later() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    begin(&east, &west)?;
    west.line.cut();
    west.wait_for_reason("not connected")?;
    west.refuses(
        "DUP WRITER 0 west",
        "east is not connected; nothing was changed",
    )?;
    east.run("INCR n")?;
    west.run("DUP WRITER 0 west FORCE")?;
    west.run("INCRBY n 2")?;
    let mut blocked = Client::connect(east.at().address())?;
    blocked.queue(["BLPOP", "queue", "0"]);
    blocked.flush()?;
    west.line.heal();
    ensure!(
        matches!(blocked.read()?, Value::Error(_)),
        "a consumer stays blocked"
    );
    east.refuses("DEL missing", CLOSED)?;
    east.equals(&west)?;
    east.wait_for("the new writer", |one| one.writer.epoch == 2)?;
    east.refuses("INCR n", CLOSED)?;
    ensure!(ask::<u8>(west.at(), "GET n")? == 3);

    west.line.cut();
    east.run("DUP WRITER 0 east FORCE")?;
    west.run("DUP WRITER 0 any FORCE")?;
    west.line.heal();
    wait_for("one appointment", TIMEOUT, || {
        Ok((east.status()?.writer == west.status()?.writer).then_some(()))
    })
}

#[test]
fn a_switchover_waits_for_every_instance_of_the_old_writer() -> Result<()> {
    let _story = Story::begin();
    let [mut east, mut west] = Site::two(&[])?;
    let mut replica = replica_of(east.master.port(), &[])?;
    begin(&east, &west)?;
    east.run("INCR n")?;
    // The replica still counts as present, but never confirms the appointment.
    replica.pause()?;
    east.run("DUP WRITER 0 west")?;
    east.refuses("INCR n", CLOSED)?;
    let name = format!("replica 127.0.0.1:{}", replica.port());
    west.wait_for("the replica's name", |one| {
        one.writer.waits_for.contains(&name)
    })?;
    west.master.kill();
    west.master.start_again()?;
    west.refuses("INCR n", CLOSED)?;

    east.master.kill();
    replica.resume()?;
    east.fail_over(&mut replica)?;
    replica.start_again()?;
    insist(&west, "INCR n")?;
    east.refuses("INCR n", CLOSED)?;
    ensure!(ask::<u8>(west.at(), "GET n")? == 2);

    east.run(&format!("DUP REMOVE 0 {}", east.status()?.id))?;
    east.run("INCR n")
}

#[test]
fn a_switchover_that_waits_for_a_replica_can_be_cancelled_and_does_not_begin_again() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let replica = replica_of(east.master.port(), &[])?;
    begin(&east, &west)?;
    replica.pause()?;
    east.run("DUP WRITER 0 west")?;
    let name = format!("replica 127.0.0.1:{}", replica.port());
    west.wait_for("the replica's name", |one| {
        one.writer.waits_for.contains(&name)
    })?;
    east.run("DUP WRITER 0 east")?;
    insist(&east, "INCR n")?;
    east.refuses("DUP WRITER 0 west", &name)?;
    east.run("INCR n")
}

#[test]
fn only_one_of_two_concurrent_appointments_wins() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.duplicate(&west, "")?;
    west.line.delay(Duration::from_millis(200));
    insist(&east, "DUP WRITER 0 east")?;
    insist(&west, "DUP WRITER 0 west")?;
    wait_for("one writer", TIMEOUT, || {
        ensure!(east.status()?.writer == west.status()?.writer);
        Ok((east.run("INCR n").is_ok() != west.run("INCR n").is_ok()).then_some(()))
    })
}

#[test]
fn a_switchover_waits_for_a_former_master_that_clients_still_reach() -> Result<()> {
    let _story = Story::begin();
    let [mut east, west] = Site::two(&[])?;
    let mut other = replica_of(east.master.port(), &[])?;
    begin(&east, &west)?;
    wait_until_equal(&[east.at(), other.instance()], TIMEOUT)?;
    east.run("CONFIG SET duplication-enabled no")?;
    west.wait_for_reason("not connected")?;
    std::mem::swap(&mut east.master, &mut other);
    east.run("REPLICAOF NO ONE")?;
    let name = format!("127.0.0.1:{} is not connected", other.port());
    east.wait_for_log()?;
    wait_for("the name of the former master", TIMEOUT, || {
        east.refuses("DUP WRITER 0 west", &name).map(Some)
    })?;
    ask::<()>(other.instance(), "INCR n")?;
    west.refuses("INCR n", CLOSED)?;
    ask::<()>(
        other.instance(),
        &format!("REPLICAOF 127.0.0.1 {}", east.master.port()),
    )?;
    insist(&east, "DUP WRITER 0 west")?;
    insist(&west, "INCR n")?;
    ensure!(ask::<u8>(west.at(), "GET n")? == 2);
    Ok(())
}

#[test]
fn no_switchover_begins_while_the_new_writer_is_far_behind() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    begin(&east, &west)?;
    west.run("CONFIG SET write-throttling 100*delay*10")?;
    // The limit is two seconds. The rest is time for `west` to hear that it was exceeded.
    wait_for("a backlog", TIMEOUT, || {
        Load::new("k", 0..100).write(east.at(), 1)?;
        Ok((east.status()?.lag_ms > 6_000).then_some(()))
    })?;
    for site in [&east, &west] {
        site.refuses("DUP WRITER 0 west", "west is behind")?;
    }
    east.run("SET k 1")
}

#[test]
fn a_second_cluster_with_the_same_name_does_not_displace_the_first() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    begin(&east, &west)?;
    let namesake = Site::start("east", 3, &[])?;
    namesake.dial(&west)?;
    namesake.add(&west, "")?;
    namesake.wait_for_reason("another connected cluster is called east")?;

    // The second cluster counts as a replacement while the first is absent. The first can return once the second is
    // gone.
    east.run("CONFIG SET duplication-enabled no")?;
    namesake.wait_for_log()?;
    drop(namesake);
    east.run("CONFIG SET duplication-enabled yes")?;
    east.wait_for_log()?;
    insist(&east, "SET back 1")?;
    wait_for_value(west.at(), "back", "1")
}
