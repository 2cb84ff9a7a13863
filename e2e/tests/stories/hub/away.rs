//! Members that are cut off for a while. They continue from the log, or merge states if it has been purged.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Instance, Story, scaled};
use tandem_proto::status::{LinkKind, LinkState};
use tandem_support::tier::assert_within;

use super::star::Star;
use crate::stage::TIMEOUT;

/// A short log retention for absent members.
const SHORT_LOG: [(&str, &str); 3] = [
    ("binlog-file-size", "1mb"),
    ("expire-logs-nums", "1"),
    ("peer-log-limit", "2mb"),
];
/// Bytes of capacity that a table retains for each removed key.
const ROOM_BYTES: u64 = 64;
/// Keys of a pipeline.
const BATCH: usize = 500;

/// Runs a command on each key `PREFIX:i`.
fn on_each(instance: Instance, command: &str, load: &Load) -> Result<()> {
    let mut connection = instance.connect()?;
    for from in load.keys.clone().step_by(BATCH) {
        let mut pipeline = redis::pipe();
        for index in from..load.keys.end.min(from + BATCH) {
            pipeline.cmd(command).arg(load.key(index));
        }
        pipeline.query::<Vec<i64>>(&mut connection)?;
    }
    Ok(())
}

/// Cuts the third member off until the hub has purged the log that it needs. Meanwhile, it writes `alone`, and the
/// others delete `old`.
fn outgrow_the_log(star: &Star) -> Result<(Load, Load)> {
    let old = Load::new("old", 0..1_000);
    old.write(star.member(0), 1)?;
    star.wait_until_equal()?;
    star.cut(2);
    let alone = Load::new("alone", 0..1_000);
    alone.write(star.member(2), 1)?;
    on_each(star.member(0), "DEL", &old)?;
    let many = Load::new("many", 0..scaled(300_000)).with_value_bytes(500);
    many.write(star.member(0), 4)?;
    star.wait_for_lost_place(2, 4)?;
    Ok((old, alone))
}

/// Checks that every instance has all written keys and none of the deleted ones.
fn check_merged(star: &Star, old: &Load, alone: &Load) -> Result<()> {
    star.wait_until_equal()?;
    for instance in star.all() {
        alone.check(instance, &[])?;
        let left: u64 = instance.ask(&["EXISTS", &old.key(0), &old.key(500), &old.key(999)])?;
        ensure!(left == 0, "{left} deleted keys are back on {instance}");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_member_beyond_the_log_merges_automatically() -> Result<()> {
    let story = Story::begin();
    let merge = [("on-lost-place", "merge")];
    let star = Star::start(3, &[&SHORT_LOG[..], &merge].concat())?;
    let (old, alone) = outgrow_the_log(&star)?;
    star.heal(2);
    let begun = Instant::now();
    check_merged(&star, &old, &alone)?;
    star.wait_for_full_resync(2)?;
    let others = star.link_of(0)?.full_resyncs + star.link_of(1)?.full_resyncs;
    ensure!(others == 0, "{others} full resyncs of the others");
    story.says(format_args!(
        "merged and equal {} ms after its return",
        begun.elapsed().as_millis()
    ));
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_member_beyond_the_log_can_be_configured_to_wait_for_a_command() -> Result<()> {
    let _story = Story::begin();
    let star = Star::start(3, &[&SHORT_LOG, crate::stage::WAITING].concat())?;
    let (old, alone) = outgrow_the_log(&star)?;
    star.heal(2);
    let member = star.member(2);
    member.wait_for_links(LinkKind::Peer, LinkState::LostPlace, 1)?;
    let reason = star.link_of(2)?.reason;
    ensure!(reason.contains("TANDEM RESYNC"), "it says: {reason}");
    ensure!(
        star.hub.instance().keys()? != member.keys()?,
        "the member merged without a command"
    );
    member.ask::<String>(&["TANDEM", "RESYNC"])?;
    check_merged(&star, &old, &alone)
}

#[test]
#[ignore = "slow"]
fn both_sides_of_a_cut_change_the_same_keys() -> Result<()> {
    let story = Story::alone();
    let star = Star::start(3, &[])?;
    let load = Load::new("k", 0..10_000);
    load.write(star.member(0), 2)?;
    star.wait_until_equal()?;
    star.cut(2);
    load.tagged("here").write(star.member(0), 2)?;
    load.tagged("there").write(star.member(2), 2)?;
    star.heal(2);
    let begun = Instant::now();
    star.wait_until_equal()?;
    let took = begun.elapsed();
    load.tagged("there").check(star.member(1), &["here"])?;
    let link = star.link_of(2)?;
    ensure!(link.full_resyncs == 0, "{link:?}");
    star.check_that_nothing_travelled_twice()?;
    story.says(format_args!("equal {} ms after the cut", took.as_millis()));
    assert_within(took, Duration::from_secs(10), "catching up");
    Ok(())
}

#[test]
#[ignore = "slow"]
fn deleted_counters_take_memory_only_while_a_member_is_away() -> Result<()> {
    let story = Story::alone();
    let star = Star::start(3, &[])?;
    let used = || -> Result<u64> {
        let info = star.member(0).info("memory")?;
        Ok(info.get("used_memory").context("no used_memory")?.parse()?)
    };
    let counters = Load::new("counter", 0..scaled(1_000_000));
    let before = used()?;
    for at in 0..3 {
        on_each(star.member(at), "INCR", &counters)?;
    }
    star.wait_until_equal()?;
    star.cut(2);
    on_each(star.member(0), "DEL", &counters)?;
    let held = used()?.saturating_sub(before);
    let room = counters.keys.len() as u64 * ROOM_BYTES;
    ensure!(held > 2 * room, "{held} bytes are no more than tables keep");
    star.heal(2);
    let begun = Instant::now();
    wait_for("the memory of the counters", 2 * TIMEOUT, || {
        // A counter that a checkpoint has stored keeps its entry until the next one, which can be minutes away.
        star.member(0).ask::<()>(&["SAVE"])?;
        Ok((used()?.saturating_sub(before) < room).then_some(()))
    })?;
    story.says(format_args!(
        "{} bytes a counter while it was away, free {} ms after its return",
        held / counters.keys.len() as u64,
        begun.elapsed().as_millis()
    ));
    Ok(())
}
