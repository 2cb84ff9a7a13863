//! A duplication is interrupted. It continues from the log, or with a copy beyond the limit.

use std::time::Instant;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Story, wait_until_equal};

use super::site::{KEY, Site, ask, dial};
use crate::stage::{TIMEOUT, replica_of, shrink_log, wait_for_value};

const SHORT_LOG: [(&str, &str); 2] = [("binlog-file-size", "1mb"), ("expire-logs-nums", "1")];

/// Writes about eight segments of log.
fn fill(site: &Site, prefix: &str) -> Result<()> {
    Load::new(prefix, 0..8_000)
        .with_value_bytes(1000)
        .write(site.at(), 2)
        .map(drop)
}

#[test]
#[ignore = "long"]
fn a_paused_duplication_continues_from_the_log_of_a_promoted_replica() -> Result<()> {
    let story = Story::begin();
    let [mut east, west] = Site::two(&SHORT_LOG)?;
    let mut replica = replica_of(east.master.port(), &SHORT_LOG)?;
    let id = east.duplicate(&west, "")?;
    fill(&east, "sent")?;
    let before = east.wait_for("confirmations", |one| one.confirmed >= Some(8_000))?;
    east.run(&format!("DUP PAUSE 0 {id}"))?;
    west.wait_for_reason("has paused")?;
    fill(&east, "kept")?;
    wait_until_equal(&[east.at(), replica.instance()], TIMEOUT)?;
    shrink_log(&replica, 12)?;
    east.fail_over(&mut replica)?;
    let paused = east.wait_for("lag", |one| one.lag_ms > 1_000 && one.pending >= 8_000)?;
    ensure!(
        paused.confirmed >= before.confirmed && west.at().keys()? == 8_000,
        "{paused:?}"
    );
    replica.start_again()?;
    east.run(&format!("DUP START 0 {id}"))?;
    let (equal_ms, begun) = (east.equals(&west)?, Instant::now());
    shrink_log(&east.master, 3)?;
    story.says(format_args!(
        "equal after {equal_ms} ms, log purged {:?} later",
        begun.elapsed()
    ));
    let after = east.wait_for("no lag", |one| one.lag_ms == 0)?;
    ensure!(after.traffic.copies == 0, "{after:?}");
    Ok(())
}

#[test]
fn info_does_not_offer_log_for_purging_that_a_duplication_needs() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&SHORT_LOG)?;
    east.duplicate(&west, "")?;
    west.line.cut();
    fill(&east, "k")?;
    east.run("SAVE")?;
    let info: String = ask(east.at(), "INFO replication")?;
    let log = info.lines().find(|line| line.starts_with("db0:"));
    ensure!(
        log.is_some_and(|line| line.ends_with("safety_purge=none")),
        "{info}"
    );
    Ok(())
}

#[test]
#[ignore = "long"]
fn beyond_the_limit_the_log_is_purged_and_the_data_is_merged() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&SHORT_LOG)?;
    east.run("SET gone 1")?;
    east.duplicate(&west, "KEEPBYTES 2000000")?;
    west.line.cut();
    east.run("DEL gone")?;
    west.run("SET theirs 1")?;
    fill(&east, "k")?;
    shrink_log(&east.master, 3)?;
    east.wait_for("the need of a copy", |one| one.needs_copy)?;
    west.line.heal();
    story.says(format_args!("equal after {} ms", east.equals(&west)?));
    ensure!(ask::<Vec<Option<u8>>>(east.at(), "MGET gone theirs")? == [None, Some(1)]);
    east.wait_for("one copy", |one| !one.needs_copy && one.traffic.copies == 1)
        .map(drop)
}

#[test]
fn the_switch_and_the_keys_decide_whether_anything_is_sent() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.duplicate(&west, "")?;
    let (new, dial) = ("f".repeat(64), dial(&west.line));
    let interruptions = [
        (
            "CONFIG SET duplication-enabled no".to_owned(),
            "duplication-enabled",
            &east,
            "CONFIG SET duplication-enabled yes".to_owned(),
        ),
        (
            format!("DUP REMOTE west KEY {new} {dial}"),
            "the same key",
            &west,
            format!("DUP REMOTE east KEY {KEY} KEY {new}"),
        ),
    ];
    for (count, (change, reason, site, remedy)) in (0..).zip(interruptions) {
        east.run(&change)?;
        east.wait_for_reason(reason)?;
        east.run(&format!("SET k{count} 1"))?;
        east.wait_for("lag", |one| one.lag_ms > 500)?;
        ensure!(west.at().keys()? == count, "after {change}");
        site.run(&remedy)?;
        story.says(format_args!("equal after {} ms", east.equals(&west)?));
    }
    west.run(&format!("DUP REMOTE east KEY {new}"))?;
    west.run("SET back 1")?;
    wait_for_value(east.at(), "back", "1")?;
    ensure!(east.status()?.traffic.copies == 0);
    ensure!(!(east.master.output() + &west.master.output()).contains(KEY));
    Ok(())
}

#[test]
fn a_second_gateway_that_connects_for_a_moment_does_not_hide_the_first() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let mut second = replica_of(east.master.port(), &[])?;
    east.duplicate(&west, "")?;
    east.run("SET first 1")?;
    wait_until_equal(&[east.at(), second.instance(), west.at()], TIMEOUT)?;
    ask::<()>(second.instance(), "REPLICAOF NO ONE")?;
    ask::<()>(second.instance(), "SET second 1")?;
    wait_for_value(west.at(), "second", "1")?;
    // Each gateway keeps correcting its cluster's summary, but at a limited rate.
    let (begun, bytes) = (Instant::now(), west.line.bytes());
    wait_for("traffic", TIMEOUT, || {
        Ok((west.line.bytes() > bytes + 20_000).then_some(()))
    })?;
    ensure!(begun.elapsed().as_millis() > 300, "{:?}", begun.elapsed());
    let before = west.status()?.traffic.failures;
    second.kill();
    west.wait_for("ended sessions", |one| one.traffic.failures > before)?;
    west.wait_for_log().map(drop)
}

#[test]
fn a_copy_with_writes_that_its_source_has_lost_is_reported_and_can_return_them() -> Result<()> {
    let _story = Story::begin();
    let [mut east, west] = Site::two(&[])?;
    let mut replica = replica_of(east.master.port(), &[])?;
    let ids: [u64; 2] = [
        ask(east.at(), "DUP ADD 0 west DIRECTION out")?,
        ask(west.at(), "DUP ADD 0 east DIRECTION in")?,
    ];
    east.run("SET n 1")?;
    wait_until_equal(&[east.at(), replica.instance(), west.at()], TIMEOUT)?;
    east.wait_for_log()?;
    replica.stop()?;
    east.run("INCR n")?;
    wait_for_value(west.at(), "n", "2")?;
    east.master.kill();
    replica.start_again()?;
    east.fail_over(&mut replica)?;
    east.wait_for_reason("west has writes that this cluster has lost")?;

    ask::<()>(
        east.at(),
        &format!("TANDEM INSTANCES {}", east.at().status()?.instance_id),
    )?;
    for (site, id) in [&east, &west].into_iter().zip(ids) {
        site.run(&format!("DUP REMOVE 0 {id}"))?;
    }
    east.duplicate(&west, "MERGE")?;
    wait_for_value(east.at(), "n", "2")
}
