//! Clusters that join or return, and the `rw-port` of one that is not the writer.

use std::io::ErrorKind;
use std::net::TcpStream;

use anyhow::{Context as _, Result, ensure};
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::story::{Instance, Story};

use super::site::{Site, ask};
use super::writer::{CLOSED, insist};
use crate::stage::{TIMEOUT, fails, succeeds, wait_for_value};

/// Removes the duplication of the standby, and waits until the writer knows.
fn detach(writer: &Site, standby: &Site) -> Result<()> {
    standby.run(&format!("DUP REMOVE 0 {}", standby.status()?.id))?;
    writer.wait_for_reason("no matching duplication").map(drop)
}

#[test]
fn a_standby_refuses_writes_before_it_has_connected() -> Result<()> {
    let _story = Story::begin();
    // Otherwise it would answer `LOADING` after its restart.
    let [east, mut west] = Site::two(&[("return-timeout", "0")])?;
    west.line.cut();
    west.refuses(
        "DUP ADD 0 east DIRECTION in WRITER east",
        "leave out WRITER",
    )?;
    west.run("DUP ADD 0 east WRITER east")?;
    west.refuses("SET balance 0 NX", CLOSED)?;
    west.master.restart()?;
    west.refuses("SET balance 0 NX", CLOSED)?;
    west.refuses("DUP WRITER 0 west", "nothing was changed")?;
    east.run("SET balance 500")?;
    west.line.heal();
    east.duplicate(&west, "WRITER east")?;
    wait_for_value(west.at(), "balance", "500")?;
    insist(&west, "DUP WRITER 0 west")?;
    insist(&west, "INCR balance")?;
    east.refuses("INCR balance", CLOSED)
}

#[test]
fn a_standby_that_is_added_again_reconnects_unless_it_was_flushed() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.run("MSET kept 1 gone 1")?;
    east.lead(&west)?;
    east.run("SET brief 1 PX 1500")?;
    east.equals(&west)?;
    detach(&east, &west)?;
    east.run("DEL gone")?;
    wait_for("an expiry", TIMEOUT, || {
        Ok((west.at().info("stats")?["expired_keys"] != "0").then_some(()))
    })?;
    west.run("DUP ADD 0 east WRITER east")?;
    west.wait_for_log()?;
    east.equals(&west)?;
    ensure!(ask::<Vec<String>>(west.at(), "KEYS *")? == ["kept"]);
    west.refuses("SET k 1", CLOSED)?;

    detach(&east, &west)?;
    west.run("FLUSHDB")?;
    west.run("DUP ADD 0 east WRITER east")?;
    west.wait_for_reason("both have data")?;
    // Another database reconnects meanwhile, so the comparisons have run.
    east.run("DUP ADD 1 west")?;
    west.run("DUP ADD 1 east")?;
    east.run("SET moved 1")?;
    east.run("MOVE moved 1")?;
    wait_for("a key in database 1", TIMEOUT, || {
        Ok(west.at().info("keyspace")?.get("db1").map(drop))
    })?;
    west.run(&format!("DUP REMOVE 1 {}", west.status()?.id))?;
    west.run("DUP ADD 1 east")?;
    west.wait_for_log()?;
    ensure!(ask::<Vec<String>>(east.at(), "KEYS *")? == ["kept"]);
    let list: Vec<String> = ask(west.at(), "DUP LIST")?;
    ensure!(list[0].contains("both have data"), "{list:?}");
    Ok(())
}

#[test]
fn a_writer_that_is_restored_after_a_forced_switchover_becomes_the_standby() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let store = west.master.directory().join("backups");
    east.run("MSET balance 100 gone 1")?;
    east.lead(&west)?;
    east.equals(&west)?;
    succeeds(east.at(), &format!("backup {}", store.display()))?;
    east.run("SET balance 400")?;
    east.equals(&west)?;
    drop(east);
    west.run("DUP WRITER 0 west FORCE")?;
    west.run("INCRBY balance 100")?;
    west.run("DEL gone")?;

    let east = Site::start("east", 3, &[])?;
    succeeds(east.at(), &format!("restore {}", store.display()))?;
    east.dial(&west)?;
    east.duplicate(&west, "WRITER east")?;
    east.equals(&west)?;
    ensure!(ask::<u32>(east.at(), "GET balance")? == 500 && east.at().keys()? == 1);
    east.refuses("INCR balance", CLOSED)?;
    west.run("INCR balance")
}

#[test]
fn a_merge_waits_while_it_would_repeat_a_flush() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.run("SET kept 1")?;
    east.duplicate(&west, "")?;
    east.equals(&west)?;
    detach(&east, &west)?;
    west.run("FLUSHDB")?;
    west.run("SET west 1")?;
    west.run("DUP ADD 0 east MERGE")?;
    west.wait_for_reason("was emptied here")?;
    ensure!(ask::<Vec<String>>(east.at(), "KEYS *")? == ["kept"]);

    east.run("FLUSHDB")?;
    west.wait_for_log()?;
    wait_for_value(east.at(), "west", "1")
}

#[test]
fn an_unrelated_backup_is_not_restored_into_a_duplicated_database() -> Result<()> {
    let _story = Story::begin();
    let stranger = Site::start("north", 7, &[])?;
    let store = stranger.master.directory().join("backups");
    stranger.run("SET foreign 1")?;
    succeeds(stranger.at(), &format!("backup {}", store.display()))?;
    let [east, west] = Site::two(&[])?;
    east.run("SET own 1")?;
    east.add(&west, "FREEZED")?;
    west.wait_for_reason("has paused")?;

    let restore = format!("restore {}", store.display());
    fails(west.at(), &restore, "unrelated to this backup")?;
    ensure!(west.at().keys()? == 0);
    Ok(())
}

/// Makes the primary the holder of its `rw-port`, and returns that port.
fn open_rw_port(site: &Site) -> Result<Instance> {
    let status = site.at().status()?;
    let port = status.rw.context("no rw-port")?.port;
    let id = status.instance_id;
    site.run(&format!("TANDEM RW SET 1 {id} 127.0.0.1 {port}"))?;
    site.run("TANDEM RW OPEN 1")?;
    Ok(Instance::at(port))
}

fn wait_for_refusal(port: Instance) -> Result<()> {
    wait_for("a refused connection", TIMEOUT, || {
        let failure = TcpStream::connect(port.address()).err();
        Ok(failure
            .filter(|it| it.kind() == ErrorKind::ConnectionRefused)
            .map(drop))
    })
}

fn wait_for_write(port: Instance) -> Result<()> {
    wait_for("a write", TIMEOUT, || ask::<()>(port, "INCR n").map(Some))
}

#[test]
fn only_the_rw_port_of_the_writer_accepts_connections() -> Result<()> {
    let _story = Story::begin();
    let [east, mut west] = Site::two(&[("rw-port", "auto"), ("rw-port-writer-only", "yes")])?;
    east.lead(&west)?;
    west.master.restart()?;
    let (at_east, at_west) = (open_rw_port(&east)?, open_rw_port(&west)?);
    wait_for_refusal(at_west)?;
    wait_for_write(at_east)?;
    wait_for_value(west.at(), "n", "1")?;

    let mut subscriber = Client::connect(at_east.address())?;
    subscriber.queue(["SUBSCRIBE", "news"]);
    subscriber.flush()?;
    subscriber.read()?;
    insist(&east, "DUP WRITER 0 west")?;
    wait_for_refusal(at_east)?;
    wait_for("the end of the subscription", TIMEOUT, || {
        Ok((east.at().info("clients")?["pubsub_clients"] == "0").then_some(()))
    })?;
    wait_for_write(at_west)?;

    east.run("CONFIG SET rw-port-writer-only no")?;
    wait_for_value(at_east, "n", "2")
}
