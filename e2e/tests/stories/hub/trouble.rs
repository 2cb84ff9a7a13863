//! The network, disk or volume of one instance fails. The others are unaffected, and the instance recovers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::local::copy_directory;
use tandem_e2e::story::{Server, Story, ports, scaled, wait_until_equal};
use tandem_proto::ServerId;
use tandem_support::tier::assert_within;

use super::star::{HUB_ID, Star};
use crate::durability::{ballast, fill, flip, on_small_disk};
use crate::stage::{EQUAL_TIMEOUT, TIMEOUT, wait_for_value};

#[test]
#[ignore = "slow"]
fn a_slow_line_of_one_member_slows_no_other() -> Result<()> {
    let story = Story::alone();
    let star = Star::start(4, &[])?;
    let load = Load::new("k", 0..20_000).with_value_bytes(500);
    // Warm up the caches before measuring.
    for round in 0..5 {
        load.tagged(&format!("warm{round}"))
            .write(star.member(0), 2)?;
    }
    star.wait_until_equal()?;
    star.throttle(3, 1 << 20);
    let before = star.hub.resident_bytes()?;
    let (mut lags, mut behind) = (Vec::new(), 0);
    for round in 0..scaled(200) {
        let value = round.to_string();
        load.tagged(&value).write(star.member(0), 2)?;
        let begun = Instant::now();
        star.member(0).ask::<String>(&["SET", "last", &value])?;
        wait_for_value(star.member(1), "last", &value)?;
        lags.push(begun.elapsed());
        let receivers = star.hub.instance().status()?.receivers;
        let slow = receivers.iter().find(|one| one.server_id == ServerId(4));
        behind = behind.max(slow.map_or(0, |one| one.lag_records));
    }
    lags.sort_unstable();
    let grown = star.hub.resident_bytes()?.saturating_sub(before) >> 20;
    star.throttle(3, 0);
    star.wait_until_equal()?;
    let p99 = lags[lags.len() * 99 / 100];
    story.says(format_args!(
        "lag of another member: median {} ms, p99 {} ms; the hub's memory grew by {grown} MiB; the slow \
         member was {behind} records behind",
        lags[lags.len() / 2].as_millis(),
        p99.as_millis()
    ));
    assert_within(p99, Duration::from_secs(2), "the 99th percentile");
    ensure!(behind > 10_000, "the line was not slow: {behind}");
    ensure!(grown <= 128, "{grown} MiB");
    Ok(())
}

#[test]
#[ignore = "needs a mount namespace"]
fn members_keep_writing_while_the_disk_of_the_hub_is_full() -> Result<()> {
    let story = Story::begin();
    let mut hub = Star::hub(&[])?;
    on_small_disk(&mut hub)?;
    let star = Star::around(hub, 2, &[])?;
    Load::new("before", 0..1_000).write(star.member(0), 1)?;
    star.wait_until_equal()?;
    fill(&ballast(&star.hub))?;
    let loads = [0, 1].map(|at| Load::new(&format!("during{at}"), 0..10_000).with_value_bytes(500));
    for (at, load) in loads.iter().enumerate() {
        load.write(star.member(at), 2)?;
    }
    let keys = star.member(0).keys()?;
    ensure!(
        star.hub.instance().keys()? < keys,
        "the hub cannot have all"
    );
    std::fs::remove_file(ballast(&star.hub))?;
    let lag = star.wait_until_equal()?;
    loads
        .iter()
        .try_for_each(|load| load.check(star.member(0), &[]))?;
    story.says(format_args!(
        "members wrote on; equal {} ms after the hub had room",
        lag.as_millis()
    ));
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_damaged_log_of_the_hub_is_reported_and_the_state_is_merged() -> Result<()> {
    let story = Story::begin();
    let star = Star::start(3, &[("on-lost-place", "merge")])?;
    Load::new("before", 0..1_000).write(star.member(0), 1)?;
    star.wait_until_equal()?;
    star.cut(2);
    let unread = Load::new("unread", 0..20_000);
    unread.write(star.member(0), 2)?;
    let others = [star.hub.instance(), star.member(0), star.member(1)];
    wait_until_equal(&others, EQUAL_TIMEOUT)?;
    flip(&star.hub)?;
    star.heal(2);
    let lag = star.wait_until_equal()?;
    unread.check(star.member(2), &[])?;
    star.wait_for_full_resync(2)?;
    let output = star.hub.output();
    let told = output.lines().find(|line| line.contains("log damaged"));
    let told = told.context("the damage is not reported")?;
    ensure!(told.contains("offset"), "no position: {told}");
    story.says(format_args!(
        "merged and equal {} ms later",
        lag.as_millis()
    ));
    Ok(())
}

#[test]
#[ignore = "long"]
fn the_clone_of_a_member_stops() -> Result<()> {
    let story = Story::begin();
    let mut star = Star::start(3, &[])?;
    Load::new("before", 0..1_000).write(star.member(2), 1)?;
    star.wait_until_equal()?;
    star.members[2].stop()?;
    let mut clone = Server::prepare(ports::free()?, &[("server-id", "3")])?;
    copy_directory(&star.members[2].data(), &clone.data())?;
    star.members[2].start_again()?;
    star.wait_until_streaming()?;
    clone.start_again()?;
    let both = [star.member(2), clone.instance()];
    // It has forgotten the hub, so it takes a mistaken command to connect it.
    ensure!(both[1].status()?.links.is_empty(), "the clone has a link");
    let port = star.hub.port().to_string();
    let id = HUB_ID.to_string();
    both[1].ask::<String>(&["TANDEM", "PEERS", "127.0.0.1", &port, &id])?;
    wait_for("one of the two to stop", TIMEOUT, || {
        let writable = [both[0].status()?.writable, both[1].status()?.writable];
        Ok((writable == [true, false]).then_some(()))
    })?;
    ensure!(clone.output().contains("clone"), "no reason is reported");
    Load::new("after", 0..1_000).write(star.member(2), 1)?;
    star.wait_until_equal()?;
    story.says("the clone stopped, the others are equal");
    Ok(())
}
