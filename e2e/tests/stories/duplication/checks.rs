//! Rate limits, damage, and the comparison that finds it.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_e2e::client::Client;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Story, Writers, binary, scaled};
use tandem_support::tier::assert_within;

use super::site::{Site, ask};
use crate::durability::flip;
use crate::stage::{fails, noise, tool, wait_for_value};

#[test]
fn a_limit_rejects_clients_and_only_slows_the_link() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    west.run("CONFIG SET write-throttling 1000*delay*10,2000*reject*50")?;
    let records = scaled(50_000);
    let load = Load::new("k", 0..records);
    load.write(east.at(), 2)?;
    let begun = Instant::now();
    east.add(&west, "")?;
    east.equals(&west)?;
    let rate = records as f64 / begun.elapsed().as_secs_f64();
    story.says(format_args!("the link carries {rate:.0} records a second"));
    ensure!(rate < 1_100.0 && west.status()?.traffic.puts == records as u64);

    west.run("CONFIG SET write-throttling 2*delay*10,4*reject*50")?;
    let (mut client, begun) = (Client::connect(west.at().address())?, Instant::now());
    for _ in 0..40 {
        client.queue(["INCR", "n"]);
    }
    client.flush()?;
    let mut accepted = 0;
    for _ in 0..40 {
        match client.read()?.as_error() {
            Some(text) => ensure!(text.starts_with("TRYAGAIN"), "{text}"),
            None => accepted += 1,
        }
    }
    ensure!(
        (4..=4 * (begun.elapsed().as_secs() + 2)).contains(&accepted),
        "{accepted} accepted"
    );
    ensure!(begun.elapsed() >= Duration::from_millis(50 * (40 - accepted)));
    ensure!(ask::<u64>(west.at(), "GET n")? == accepted);
    load.check(west.at(), &[])
}

#[test]
fn the_idle_lag_is_the_network_delay() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.duplicate(&west, "")?;
    west.line.delay(Duration::from_millis(25));
    let mut lags = Vec::new();
    for _ in 0..100 {
        let begun = Instant::now();
        east.run("RPUSH q 1")?;
        west.run("BLPOP q 0")?;
        lags.push(begun.elapsed());
    }
    lags.sort();
    story.says(format_args!(
        "lag p50 {:?}, p99 {:?} with a delay of 25 ms",
        lags[49], lags[98]
    ));
    assert_within(lags[49], Duration::from_secs(1), "the median write");
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_damaged_log_is_replaced_by_a_merge() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let id = east.duplicate(&west, "")?;
    east.run(&format!("DUP PAUSE 0 {id}"))?;
    west.wait_for_reason("has paused")?;
    let load = Load::new("k", 0..20_000);
    load.write(east.at(), 2)?;
    east.run("SAVE")?;
    flip(&east.master)?;
    east.run(&format!("DUP START 0 {id}"))?;
    story.says(format_args!("equal after {} ms", east.equals(&west)?));
    let traffic = east
        .wait_for("skipped records", |one| one.traffic.skipped_records > 0)?
        .traffic;
    ensure!(traffic.copies == 1, "{traffic:?}");
    load.check(west.at(), &[])
}

#[test]
#[ignore = "long"]
fn a_record_that_never_arrives_is_retried_or_skipped() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let id = east.duplicate(&west, "")?;
    east.run("SET gone 1")?;
    east.equals(&west)?;
    west.line.close_after(256 << 10);
    east.run(&format!("SET large {}", noise(1 << 20)))?;
    east.run("DEL large gone")?;
    east.run("INCR later")?;
    let slow = east.wait_for("many failures", |one| one.traffic.failures > 12)?;
    ensure!(
        slow.pending >= 3 && slow.traffic.copies == 0 && !slow.reason.is_empty(),
        "{slow:?}"
    );

    east.refuses(&format!("DUP FAILMODE 0 {id} fast"), "slow|skip")?;
    east.run(&format!("DUP FAILMODE 0 {id} skip"))?;
    story.says(format_args!("equal after {} ms", east.equals(&west)?));
    ensure!(ask::<Vec<String>>(west.at(), "KEYS *")? == ["later"]);
    let traffic = east.wait_for_log()?.traffic;
    ensure!(
        (traffic.copies, traffic.skipped_records) == (1, slow.pending),
        "{traffic:?}"
    );
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_record_may_take_longer_than_the_timeout_while_its_bytes_move() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[("repl-timeout", "3")])?;
    east.duplicate(&west, "")?;
    west.line.throttle(100_000);
    east.run(&format!("SET large {}", noise(1 << 20)))?;
    east.run("SET after 1")?;
    wait_for_value(west.at(), "after", "1")
}

#[test]
#[ignore = "needs TANDEM_PREVIOUS_BINARY"]
fn clusters_are_upgraded_one_after_the_other() -> Result<()> {
    let story = Story::begin();
    let previous = binary::previous()?;
    let start = |name, id| Site::start_binary(Some(previous.clone()), name, id, &[]);
    for order in [[0, 1], [1, 0]] {
        let mut sites = [start("east", 1)?, start("west", 2)?];
        sites[0].dial(&sites[1])?;
        sites[0].duplicate(&sites[1], "")?;
        let all = sites.each_ref().map(Site::at);
        let writers = Writers::start("live", &all, 2, Pace::default());
        for next in order {
            writers.wait_for_more(200)?;
            sites[next].master.set_binary(None);
            sites[next].master.restart()?;
            for (from, to) in [(0, 1), (1, 0)] {
                sites[from].run(&format!("SET from{from} {next}"))?;
                wait_for_value(all[to], &format!("from{from}"), &next.to_string())?;
                ensure!(sites[to].wait_for_log()?.traffic.copies == 0);
            }
        }
        let ledger = writers.finish()?;
        sites[0].equals(&sites[1])?;
        ledger.check_all(&all)?;
        story.says(format_args!("{} writes, none lost", ledger.acknowledged()));
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_log_that_refers_to_a_renamed_collection_is_replaced_by_a_merge() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.at().ask::<()>(&[
        "EVAL",
        "for i = 1, 20000 do redis.call('HSET', KEYS[1], i, i) end",
        "1",
        "old",
    ])?;
    east.run("RENAME old new")?;
    west.run("SET own 1")?;
    east.duplicate(&west, "MERGE")?;
    east.equals(&west).map(drop)
}

#[test]
#[ignore = "long"]
fn a_comparison_under_load_names_exactly_the_keys_that_differ() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    Load::new("k", 0..scaled(1_000_000)).write(east.at(), 2)?;
    east.run("SET removed 1")?;
    // A set keeps both writes. With a string, the winner would depend on the clocks.
    east.run("SADD changed 1")?;
    // A read-only copy sends nothing, so its earlier writes remain as differences.
    west.run("MSET added 2 removed 2")?;
    west.run("SADD changed 2")?;
    east.run("DEL removed")?;
    east.run("SET last 1")?;
    west.run("DUP ADD 0 east DIRECTION in MERGE")?;
    east.run("DUP ADD 0 west DIRECTION out")?;
    wait_for_value(west.at(), "last", "1")?;
    west.line.delay(Duration::from_millis(25));
    let (writers, begun) = (
        Writers::start("live", &[east.at()], 2, Pace::default()),
        Instant::now(),
    );
    let (code, text) = tool(east.at(), &format!("compare {}", west.at().address()))?;
    story.says(format_args!(
        "{:?} with {} writes: {text}",
        begun.elapsed(),
        writers.finish()?.acknowledged()
    ));
    let expected =
        "only there: added\ndifferent: changed\nonly there: removed\ndatabase 0: 3 keys differ";
    ensure!(code == 3 && text.starts_with(expected), "{text}");
    let itself = format!("compare {}", east.at().address());
    fails(east.at(), &itself, "same instance")
}
