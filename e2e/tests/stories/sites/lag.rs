//! The lag that a site reports, the limit on it, and the wait of a client for another site.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::story::{Instance, Story};
use tandem_proto::status::LinkState;
use tandem_proto::value::Value;

use crate::duplication::site::{Site, ask};
use crate::hub::star::Star;
use crate::stage::{Pair, TIMEOUT, noise};

/// Returns the lag of an instance behind a group.
fn lag_ms(at: Instance, server_id: u32) -> Result<Option<u64>> {
    let groups = at.status()?.sites.groups;
    let group = groups.iter().find(|it| it.server_id.0 == server_id);
    Ok(group.and_then(|it| it.lag_ms))
}

fn wait_for_lag(at: Instance, server_id: u32, holds: fn(u64) -> bool) -> Result<()> {
    wait_for("a lag", TIMEOUT, || {
        let lag_ms = lag_ms(at, server_id)?;
        ensure!(lag_ms.is_some_and(holds), "{lag_ms:?}");
        Ok(Some(()))
    })
}

#[test]
fn writes_in_the_buffers_of_the_network_count_as_lag() -> Result<()> {
    let _story = Story::begin();
    let pair = Pair::start(&[])?;
    let [source, receiver] = pair.instances();
    wait_for_lag(receiver, 1, |it| it < 2_000)?;
    pair.proxies[0].throttle(5_000);
    for at in 0..300 {
        source.ask::<()>(&["SET", &format!("k{at}"), &noise(1_000)])?;
    }
    wait_for_lag(receiver, 1, |it| it > 4_000)?;
    let links = receiver.status()?.links;
    ensure!(links[0].lag_ms > 4_000, "{links:?}");

    pair.proxies[0].throttle(0);
    wait_for_lag(receiver, 1, |it| it < 2_000)?;
    assert_eq!(receiver.keys()?, 300);
    Ok(())
}

#[test]
fn a_member_sees_through_the_hub_that_another_one_is_cut_off() -> Result<()> {
    let _story = Story::begin();
    let star = Star::start(3, &[])?;
    let id_of = |at| star.member(at).status().map(|it| it.server_id.0);
    let (present, absent) = (id_of(1)?, id_of(2)?);
    wait_for_lag(star.member(0), absent, |it| it < 3_000)?;
    star.cut(2);
    wait_for_lag(star.member(0), absent, |it| it > 4_000)?;
    wait_for_lag(star.member(0), present, |it| it < 3_000)
}

#[test]
fn a_client_can_wait_for_another_cluster() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.duplicate(&west, "")?;
    let mut client = Client::connect(east.at().address())?;
    client.ask(["SET", "k", "1"])?;
    assert_eq!(client.ask(["WAITSITES", "1", "0"])?, Value::Integer(1));
    assert_eq!(ask::<u8>(west.at(), "GET k")?, 1);

    west.line.cut();
    client.ask(["SET", "k", "2"])?;
    assert_eq!(client.ask(["WAITSITES", "1", "200"])?, Value::Integer(0));
    west.wait_for("a lag", |one| one.incoming_lag_ms > Some(2_000))?;
    west.line.heal();
    assert_eq!(client.ask(["WAITSITES", "1", "0"])?, Value::Integer(1));
    Ok(())
}

#[test]
fn the_lag_of_a_duplication_outlasts_a_restart_of_its_gateway() -> Result<()> {
    let _story = Story::begin();
    let [mut east, west] = Site::two(&[])?;
    east.duplicate(&west, "")?;
    east.line.cut();
    west.line.cut();
    east.run("SET k 1")?;
    east.wait_for("a lag", |one| one.lag_ms > 4_000)?;
    east.master.restart()?;
    let after = east.wait_for("a lag", |one| one.lag_ms > 0)?;
    ensure!(after.lag_ms > 4_000, "{after:?}");
    Ok(())
}

#[test]
fn writers_wait_for_a_slow_site_and_stop_without_it_only_if_told_to() -> Result<()> {
    let _story = Story::begin();
    let pair = Pair::start(&[("max-site-lag", "2"), ("on-absent-site", "stop")])?;
    let [writer, _] = pair.instances();
    pair.proxies[0].throttle(50_000);
    let mut client = Client::connect(writer.address())?;
    let is_held = || {
        writer
            .status()
            .is_ok_and(|it| it.sites.held_writes.is_some())
    };
    wait_for("a slowed writer", TIMEOUT, || {
        client.ask(["SET", "k", &noise(20_000)])?;
        std::thread::sleep(Duration::from_millis(50));
        Ok(is_held().then_some(()))
    })?;

    pair.cut();
    wait_for("a refusal", TIMEOUT, || {
        writer.refuses(&["SET", "k", "v"], "max-site-lag").map(Some)
    })?;
    ask::<()>(writer, "CONFIG SET on-absent-site continue")?;
    wait_for("a write", TIMEOUT, || {
        ask::<()>(writer, "SET k v").map(Some)
    })
}

#[test]
fn a_slow_line_says_why_it_keeps_resyncing_and_the_limit_on_lag_ends_that() -> Result<()> {
    let _story = Story::begin();
    let pair = Pair::start(&[("binlog-file-size", "1mb"), ("binlog-size-max", "4mb")])?;
    let [writer, receiver] = pair.instances();
    pair.proxies[0].throttle(1_000_000);
    let mut client = Client::connect(writer.address())?;
    let value = noise(100_000);
    let mut write = || (0..3).try_for_each(|_| client.ask(["SET", "k", &value]).map(drop));
    wait_for("the cause", 4 * TIMEOUT, || {
        write()?;
        let reason = &receiver.status()?.links[0].reason;
        Ok(reason.contains("set `max-site-lag`").then_some(()))
    })?;

    ask::<()>(writer, "CONFIG SET max-site-lag 2")?;
    // Without the limit, the log lasts for a second or two.
    let mut since = (u64::MAX, Instant::now());
    wait_for("a link that keeps up", 4 * TIMEOUT, || {
        write()?;
        let link = &receiver.status()?.links[0];
        if link.state != LinkState::Streaming || link.full_resyncs != since.0 {
            since = (link.full_resyncs, Instant::now());
        }
        Ok((since.1.elapsed() > Duration::from_secs(10)).then_some(()))
    })
}
