//! A site that has just started serves no client until it is current, or has waited long enough.

use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Server, Story, ports};

use crate::duplication::site::{Site, ask};
use crate::stage::{Pair, TIMEOUT, noise, wait_for_value};

const FOREVER: (&str, &str) = ("return-timeout", "forever");

fn wait_until_loading(at: Instance, reason: &str) -> Result<()> {
    wait_for("LOADING", TIMEOUT, || {
        at.refuses(&["PING"], reason).map(Some)
    })?;
    at.refuses(&["GET", "k"], "not current")?;
    at.refuses(&["SET", "k", "v"], "not current")?;
    ensure!(at.info("persistence")?["loading"] == "1");
    Ok(())
}

#[test]
fn a_returning_master_never_shows_a_session_that_the_other_has_revoked() -> Result<()> {
    let _story = Story::begin();
    let mut pair = Pair::start(&[])?;
    let [live, lost] = pair.instances();
    ask::<()>(live, "SET session alice")?;
    wait_for_value(lost, "session", "alice")?;
    pair.masters[1].stop()?;
    for at in 0..100 {
        live.ask::<()>(&["SET", &format!("filler:{at}"), &noise(10_000)])?;
    }
    ask::<()>(live, "DEL session")?;

    pair.proxies[0].throttle(20_000);
    pair.masters[1].spawn()?;
    wait_until_loading(lost, "receiving the writes that it has missed")?;
    pair.proxies[0].throttle(0);
    let first: Option<String> =
        wait_for("an answer", TIMEOUT, || ask(lost, "GET session").map(Some))?;
    assert_eq!(first, None);
    Ok(())
}

#[test]
fn a_master_that_reaches_no_other_serves_when_its_wait_is_over() -> Result<()> {
    let _story = Story::begin();
    let mut pair = Pair::start(&[])?;
    let [at, other] = pair.instances();
    ask::<()>(other, "SET k v")?;
    wait_for_value(at, "k", "v")?;
    pair.masters[1].kill();
    pair.masters[0].stop()?;

    pair.masters[0].set_option(FOREVER.0, FOREVER.1);
    pair.masters[0].spawn()?;
    wait_until_loading(at, "lower `return-timeout`")?;
    let lags = at.status()?.sites.groups;
    ensure!(lags.len() == 1 && lags[0].lag_ms >= Some(1_000), "{lags:?}");
    ask::<()>(at, "CONFIG SET return-timeout 1")?;
    wait_for_value(at, "k", "v")
}

#[test]
fn masters_that_start_together_come_up_by_themselves() -> Result<()> {
    let _story = Story::begin();
    let mut pair = Pair::start(&[])?;
    ask::<()>(pair.instances()[0], "SET k v")?;
    for master in &mut pair.masters {
        master.stop()?;
        master.set_option(FOREVER.0, FOREVER.1);
    }
    for master in &mut pair.masters {
        master.spawn()?;
    }
    pair.instances()
        .into_iter()
        .try_for_each(|at| wait_for_value(at, "k", "v"))
}

#[test]
fn a_new_master_can_be_told_to_serve_before_the_other_one_exists() -> Result<()> {
    let _story = Story::begin();
    let absent = ports::free()?.to_string();
    let first = Server::start(&[
        ("server-id", "1"),
        ("double-master-ip", "127.0.0.1"),
        ("double-master-port", &absent),
        ("double-master-server-id", "2"),
        ("return-timeout", "0"),
    ])?;
    ask(first.instance(), "SET k v")
}

#[test]
fn a_replaced_writer_hands_out_no_id_again() -> Result<()> {
    let _story = Story::begin();
    let [mut east, west] = Site::two(&[FOREVER])?;
    east.duplicate(&west, "")?;
    wait_for("a writer", TIMEOUT, || {
        east.run("DUP WRITER 0 east").map(Some)
    })?;
    wait_for("the first id", TIMEOUT, || east.run("INCR id").map(Some))?;
    wait_for_value(west.at(), "id", "1")?;
    east.master.stop()?;
    west.run("DUP WRITER 0 west FORCE")?;
    wait_for("the second id", TIMEOUT, || west.run("INCR id").map(Some))?;

    west.line.delay(Duration::from_millis(100));
    east.master.spawn()?;
    wait_for("a standby", TIMEOUT, || {
        let reply = ask::<u64>(east.at(), "INCR id");
        assert!(reply.is_err(), "{reply:?}");
        east.refuses("DEL other", "written in another cluster")
            .map(Some)
    })?;
    assert_eq!(ask::<u64>(east.at(), "GET id")?, 2);
    Ok(())
}
