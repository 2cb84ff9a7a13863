//! Two masters write: to one side, to both, to the same keys, with delay, with replicas.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Instance, Local, Story, full_size, scaled, wait_until_equal};

use crate::stage::{EQUAL_TIMEOUT, Pair, replica_of, wait_for_value};

const NO_REPLICAS: &str = "double-master-no-replicas.yaml";
const ONE_REPLICA: &str = "double-master.yaml";
/// Long timeouts, because these stories do not test failure detection.
const TIMEOUT_FACTOR: u64 = 10;
const CLIENTS: usize = 12;
const CLIENTS_MANY: usize = 64;
const DELAY: Duration = Duration::from_millis(25);

fn masters_of(local: &Local) -> Result<[Instance; 2]> {
    let report = local.report()?;
    let a = report.master("a")?.instance()?;
    Ok([a, report.master("b")?.instance()?])
}

/// Writes two loads concurrently, one to each master, and returns the writes per second.
fn write_both(loads: [&Load; 2], masters: [Instance; 2], clients: usize) -> Result<f64> {
    let begun = Instant::now();
    std::thread::scope(|scope| {
        let one = scope.spawn(|| loads[0].write(masters[0], clients));
        let other = loads[1].write(masters[1], clients);
        one.join().map_err(|_| anyhow!("a load panicked"))??;
        other
    })?;
    let writes = loads[0].keys.len() + loads[1].keys.len();
    Ok(writes as f64 / begun.elapsed().as_secs_f64())
}

/// Writes `keys` keys on each master, either distinct or the same, in each of `runs`. Checks that all instances
/// converge, and that every key has a value that was written to it.
fn both_write(
    story: &Story,
    masters: [Instance; 2],
    all: &[Instance],
    runs: usize,
    keys: usize,
    is_shared: bool,
) -> Result<()> {
    let at = if is_shared { 0 } else { keys };
    for run in 0..runs {
        let prefix = format!("run{run}");
        let one = Load::new(&prefix, 0..keys).tagged("one");
        let other = Load::new(&prefix, at..at + keys).tagged("other");
        let before = masters[0].keys()?;
        let rate = write_both([&one, &other], masters, CLIENTS)?;
        let lag = wait_until_equal(all, EQUAL_TIMEOUT)?;
        let others: &[&str] = if is_shared { &["other"] } else { &[] };
        for instance in all {
            one.check(*instance, others)?;
            let others: &[&str] = if is_shared { &["one"] } else { &[] };
            other.check(*instance, others)?;
        }
        let count = masters[1].keys()? - before;
        ensure!(count == (at + keys) as u64, "{count} keys of {}", at + keys);
        story.says(format_args!(
            "run {run}: {rate:.0} writes/s, {count} keys, equal {} ms later",
            lag.as_millis()
        ));
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn writes_to_one_master_are_all_on_both() -> Result<()> {
    let story = Story::begin();
    let local = Local::start(NO_REPLICAS, TIMEOUT_FACTOR)?;
    let [a, b] = masters_of(&local)?;
    for (run, clients) in [CLIENTS, CLIENTS_MANY].into_iter().enumerate() {
        let load = Load::new(&format!("run{run}"), 0..scaled(650_000));
        let took = load.write(a, clients)?;
        let lag = wait_until_equal(&[a, b], EQUAL_TIMEOUT)?;
        load.check(b, &[])?;
        let rate = load.keys.len() as f64 / took.as_secs_f64();
        story.says(format_args!(
            "{clients} clients, {rate:.0} writes/s, equal {} ms later",
            lag.as_millis()
        ));
    }
    ensure!(b.keys()? == 2 * scaled(650_000) as u64, "keys were lost");
    Ok(())
}

#[test]
#[ignore = "long"]
fn writes_of_different_keys_on_both_masters_are_all_on_both() -> Result<()> {
    let story = Story::begin();
    let local = Local::start(NO_REPLICAS, TIMEOUT_FACTOR)?;
    let masters = masters_of(&local)?;
    both_write(&story, masters, &masters, 3, scaled(300_000), false)
}

#[test]
#[ignore = "long"]
fn writes_of_the_same_keys_on_both_masters_end_equal() -> Result<()> {
    let story = Story::begin();
    let local = Local::start(NO_REPLICAS, TIMEOUT_FACTOR)?;
    let masters = masters_of(&local)?;
    both_write(&story, masters, &masters, 2, scaled(200_000), true)
}

#[test]
#[ignore = "long"]
fn delayed_writes_of_different_keys_are_all_on_both() -> Result<()> {
    let story = Story::begin();
    let pair = Pair::start(&[])?;
    pair.delay(DELAY);
    let masters = pair.instances();
    both_write(&story, masters, &masters, 3, scaled(300_000), false)
}

#[test]
#[ignore = "long"]
fn delayed_writes_of_the_same_keys_end_equal_and_the_later_one_wins() -> Result<()> {
    let story = Story::begin();
    let pair = Pair::start(&[])?;
    pair.delay(DELAY);
    let masters = pair.instances();
    both_write(&story, masters, &masters, 2, scaled(200_000), true)?;
    // The writes are concurrent, so the later timestamp wins.
    pair.cut();
    for index in 0..20 {
        let key = format!("late:{index}");
        let (first, second) = (masters[index % 2], masters[1 - index % 2]);
        first.ask::<String>(&["SET", &key, "earlier"])?;
        std::thread::sleep(Duration::from_millis(5));
        let unseen: Option<String> = second.ask(&["GET", &key])?;
        ensure!(unseen.is_none(), "the writes are not concurrent");
        second.ask::<String>(&["SET", &key, "later"])?;
    }
    pair.heal();
    wait_until_equal(&masters, EQUAL_TIMEOUT)?;
    for index in 0..20 {
        wait_for_value(masters[0], &format!("late:{index}"), "later")?;
    }
    story.says("20 concurrent pairs of writes: the later one won each time, on both");
    Ok(())
}

#[test]
fn writes_of_the_same_keys_on_both_masters_are_equal_on_all_four() -> Result<()> {
    let story = Story::begin();
    let local = Local::start(ONE_REPLICA, TIMEOUT_FACTOR)?;
    let masters = masters_of(&local)?;
    let all = local.instances()?;
    ensure!(all.len() == 4, "two masters and two replicas");
    both_write(&story, masters, &all, 1, scaled(100_000), true)
}

#[test]
#[ignore = "long"]
fn each_write_is_sent_once_and_an_idle_pair_sends_no_records() -> Result<()> {
    let story = Story::begin();
    let pair = Pair::start(&[])?;
    let [a, b] = pair.instances();
    let chained = replica_of(a.port, &[])?;
    let all = [a, b, chained.instance()];
    let load = Load::new("once", 0..scaled(100_000)).with_value_bytes(200);
    let before = [pair.proxies[0].bytes(), pair.proxies[1].bytes()];
    load.write(a, CLIENTS)?;
    wait_until_equal(&all, EQUAL_TIMEOUT)?;
    let there = pair.proxies[0].bytes() - before[0];
    let back = pair.proxies[1].bytes() - before[1];
    let data = (load.keys.len() * load.value_bytes) as u64;
    story.says(format_args!(
        "{data} bytes of values: {there} bytes to the peer, {back} bytes on the way back"
    ));
    ensure!(there >= data, "the values did not pass the proxy");
    ensure!(there < 2 * data, "records travelled more than once");
    ensure!(back < data / 4, "records came back");

    let idle = Duration::from_secs(if full_size() { 600 } else { 5 });
    let before = pair.proxies[0].bytes() + pair.proxies[1].bytes();
    std::thread::sleep(idle);
    let rate = (pair.proxies[0].bytes() + pair.proxies[1].bytes() - before) / idle.as_secs();
    story.says(format_args!("idle: {rate} bytes/s over both peer links"));
    ensure!(
        rate < 4096,
        "{rate} bytes per second are too many for keepalives"
    );
    for instance in all {
        ensure!(instance.echoes()? == 0, "records were sent back");
    }
    Ok(())
}
