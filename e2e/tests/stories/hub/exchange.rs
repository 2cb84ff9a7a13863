//! Every write reaches every member, and crosses each connection once.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Instance, Story, full_size, scaled};
use tandem_proto::value::Value;
use tandem_proto::words;

use super::star::{HUB_ID, Star};
use crate::stage::{TIMEOUT, replica_with_id};

/// One-way delay of a long-distance connection.
const DELAY: Duration = Duration::from_millis(25);

/// Runs each load at its member, concurrently.
fn write_all(star: &Star, loads: &[Load]) -> Result<Duration> {
    let begun = Instant::now();
    std::thread::scope(|scope| {
        let running: Vec<_> = loads
            .iter()
            .enumerate()
            .map(|(at, load)| scope.spawn(move || load.write(star.member(at), 2)))
            .collect();
        running.into_iter().try_for_each(|one| {
            one.join()
                .map_err(|_| anyhow!("a load panicked"))?
                .map(drop)
        })
    })?;
    Ok(begun.elapsed())
}

#[test]
#[ignore = "slow"]
fn three_members_and_a_hub_of_three_have_all_writes() -> Result<()> {
    let story = Story::begin();
    let mut star = Star::start(3, &[])?;
    for _ in 0..2 {
        let replica = replica_with_id(star.hub.port(), HUB_ID, &[("hub", "yes")])?;
        star.replicas.push(replica);
    }
    let own = |at| Load::new(&format!("own{at}"), 0..scaled(100_000));
    let own: Vec<Load> = (0..3).map(own).collect();
    let common = |at| Load::new("common", 0..scaled(50_000)).tagged(&format!("m{at}"));
    let common: Vec<Load> = (0..3).map(common).collect();
    let took = write_all(&star, &own)? + write_all(&star, &common)?;
    let lag = star.wait_until_equal()?;
    for instance in star.all() {
        own.iter().try_for_each(|load| load.check(instance, &[]))?;
        common[0].check(instance, &["m1", "m2"])?;
    }
    star.check_that_nothing_travelled_twice()?;
    star.hub.instance().refuses(&["SET", "k", "v"], "hub")?;
    let writes = 3 * (own[0].keys.len() + common[0].keys.len());
    story.says(format_args!(
        "{writes} writes in {} ms, equal on six instances {} ms later",
        took.as_millis(),
        lag.as_millis()
    ));
    Ok(())
}

#[test]
#[ignore = "long"]
fn with_eight_members_a_record_crosses_each_line_once() -> Result<()> {
    let story = Story::begin();
    let star = Star::start(8, &[])?;
    star.delay(DELAY);
    let load = |at| Load::new(&format!("h2-{at}"), 0..scaled(50_000)).with_value_bytes(100);
    let loads: Vec<Load> = (0..8).map(load).collect();
    let before = star.bytes();
    write_all(&star, &loads)?;
    let lag = star.wait_until_equal()?;
    let records = (8 * loads[0].keys.len()) as f64;
    let bytes = (star.bytes() - before) as f64 / records;
    star.check_that_nothing_travelled_twice()?;
    story.says(format_args!(
        "{bytes:.0} bytes a record over all eight lines, equal {} ms after the last write",
        lag.as_millis()
    ));
    ensure!(bytes <= 8.0 * 145.0, "{bytes} bytes a record");
    Ok(())
}

#[test]
fn members_at_one_address_have_a_link_each() -> Result<()> {
    let _story = Story::begin();
    let star = Star::start(2, &[])?;
    let info = star.hub.instance().info("peers")?;
    let lines: Vec<&String> = ["peer0", "peer1"]
        .iter()
        .filter_map(|at| info.get(*at))
        .collect();
    ensure!(lines.len() == 2, "{info:?}");
    for line in lines {
        let is_up = line.contains("ip=127.0.0.1,") && line.contains(",state=streaming,");
        ensure!(is_up, "{line}");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn the_last_of_several_concurrent_writes_wins_everywhere() -> Result<()> {
    let story = Story::begin();
    let star = Star::start(3, &[])?;
    let keys = scaled(1_000);
    for round in 0..10 {
        (0..3).for_each(|at| star.cut(at));
        // The last round is sequential, so that the winner is known.
        let load = |at| Load::new("k", 0..keys).tagged(&format!("r{round}m{at}"));
        let loads: Vec<Load> = (0..3).map(load).collect();
        if round < 9 {
            write_all(&star, &loads)?;
        } else {
            for (at, load) in loads.iter().enumerate() {
                load.write(star.member(at), 1)?;
                std::thread::sleep(Duration::from_millis(2));
            }
        }
        (0..3).for_each(|at| star.heal(at));
        star.wait_until_equal()?;
        let others = [format!("r{round}m0"), format!("r{round}m1")];
        let others: Vec<&str> = others.iter().map(String::as_str).collect();
        loads[2].check(star.member(0), if round < 9 { &others } else { &[] })?;
    }
    story.says(format_args!("ten rounds of {keys} keys, equal after each"));
    Ok(())
}

/// Formats a reply as in docs/concepts/consistency.md.
fn shown(value: &Value) -> String {
    match value {
        Value::Integer(number) => number.to_string(),
        Value::Null => "(nil)".to_owned(),
        Value::Array(values) => {
            let shown: Vec<String> = values.iter().map(shown).collect();
            shown.join(" ")
        }
        other => String::from_utf8_lossy(other.as_bytes().unwrap_or_default()).into_owned(),
    }
}

/// Runs commands, separated by `;`, in a database, and returns the last reply.
fn run(instance: Instance, database: usize, lines: &str) -> Result<String> {
    let mut client = Client::connect(instance.address())?;
    client.ask(["SELECT", &database.to_string()])?;
    let mut last = String::new();
    for line in lines
        .split(';')
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        let mut words: Vec<Vec<u8>> = Vec::new();
        words::split(line.as_bytes(), |word| words.push(word.to_vec()))?;
        last = shown(&client.ask(words).with_context(|| line.to_owned())?);
    }
    Ok(last)
}

#[test]
#[ignore = "long"]
fn conflicts_end_as_documented_with_a_hub_between_the_masters() -> Result<()> {
    let story = Story::begin();
    let page = include_str!("../../../../docs/concepts/consistency.md");
    let cases = page.split("```cases").nth(1).context("no cases")?;
    let cases = cases.split("```").next().context("no end of the cases")?;
    let cases = cases
        .lines()
        .filter(|line| line.contains('|') && !line.starts_with('#'));
    let cases = cases.map(|line| line.split('|').map(str::trim).collect::<Vec<&str>>());
    let cases: Vec<Vec<&str>> = cases.collect();
    let star = Star::start(2, &[("databases", "256")])?;
    let [a, b] = [star.member(0), star.member(1)];
    let in_all = |column: usize, at: Instance| {
        let mut rows = cases.iter().enumerate();
        rows.try_for_each(|(number, row)| run(at, number, row[column]).map(drop))
    };
    let all = [a, b, star.hub.instance()];
    // Equal digests would not show that the writes have arrived: both masters can have made the same change.
    let exchange = |round: &str| {
        for number in 0..cases.len() {
            run(a, number, &format!("SET from-a {round}"))?;
            run(b, number, &format!("SET from-b {round}"))?;
        }
        (0..cases.len()).try_for_each(|number| {
            wait_for("the last write of each master", TIMEOUT, || {
                for at in all {
                    let found = run(at, number, "MGET from-a from-b")?;
                    ensure!(found == [round; 2].join(" "), "`{found}` on {at}");
                }
                let [one, other] = [a, b].map(|at| at.digest(number as u32));
                ensure!(one? == other?, "the digests of database {number} differ");
                Ok(Some(()))
            })
        })
    };
    let begun = Instant::now();
    in_all(0, a)?;
    exchange("start")?;
    (0..2).for_each(|at| star.cut(at));
    in_all(1, a)?;
    std::thread::sleep(Duration::from_millis(2));
    in_all(2, b)?;
    (0..2).for_each(|at| star.heal(at));
    exchange("end")?;
    for (number, row) in cases.iter().enumerate() {
        // A query that writes can run only once. The digests have already shown that the masters agree.
        let writes = row[3].starts_with("XREADGROUP") || row[3].starts_with("XGROUP");
        for &at in &all[..if writes { 1 } else { 3 }] {
            let found = run(at, number, row[3])?;
            // A TTL has decreased by the time since its write, and is rounded.
            let decrease = 0..=begun.elapsed().as_secs() as i64 + 1;
            let is_expected = row[4].split(" or ").any(|answer| answer == found)
                || row[3].contains("TTL ")
                    && row[4] != "-1"
                    && found != "-1"
                    && decrease.contains(&(row[4].parse::<i64>()? - found.parse::<i64>()?));
            ensure!(is_expected, "{row:?} gives `{found}` on {at}");
        }
    }
    story.says(format_args!("{} cases as documented", cases.len()));
    Ok(())
}

#[test]
#[ignore = "slow"]
fn a_long_line_carries_many_small_records() -> Result<()> {
    let story = Story::alone();
    let star = Star::start(1, &[])?;
    // An empty hub would receive a full resync instead of the log.
    Load::new("before", 0..1).write(star.member(0), 1)?;
    star.wait_until_equal()?;
    // Small runs share the machine with other work. A longer line lowers the rate that they must exceed.
    let round_trip = Duration::from_millis(if full_size() { 100 } else { 300 });
    star.delay(round_trip / 2);
    star.cut(0);
    let load = Load::new("k", 0..scaled(5_000_000)).with_value_bytes(100);
    load.write(star.member(0), 4)?;
    let hub = star.hub.instance();
    star.heal(0);
    let first = wait_for("the first record", TIMEOUT, || {
        Ok(Some(hub.keys()?).filter(|keys| *keys > 1))
    })?;
    let begun = Instant::now();
    let count = load.keys.len() as u64 + 1;
    wait_for("all records", TIMEOUT, || {
        Ok((hub.keys()? == count).then_some(()))
    })?;
    let rate = (count - first) as f64 / begun.elapsed().as_secs_f64();
    story.says(format_args!(
        "{rate:.0} records of 100 bytes a second over {round_trip:?}"
    ));
    star.check_that_nothing_travelled_twice()?;
    // The rate must clearly exceed what a window of 9,000 records would allow.
    let least = if full_size() { 500_000.0 } else { 50_000.0 };
    ensure!(rate >= least, "{rate} records a second");
    Ok(())
}
