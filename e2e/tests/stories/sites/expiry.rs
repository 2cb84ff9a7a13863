//! A removal by expiry takes nothing from a site that has renewed it, however long the absence.

use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Story, wait_until_equal};

use crate::duplication::site::ask;
use crate::hub::star::Star;
use crate::stage::{EQUAL_TIMEOUT, Pair, TIMEOUT};

/// A bound that every absence exceeds, and no wait at a start.
const IMPATIENT: [(&str, &str); 2] = [("member-absence-bound", "1"), ("return-timeout", "0")];
const TTL_MS: u64 = 4_000;

/// Creates a cart, and a field, that expire soon.
fn create(at: Instance) -> Result<()> {
    for command in [
        "HSET cart book 1 lamp 1".to_owned(),
        format!("PEXPIRE cart {TTL_MS}"),
        "HSET sessions alice 1 stays 1".to_owned(),
        format!("HPEXPIRE sessions {TTL_MS} FIELDS 1 alice"),
    ] {
        ask::<()>(at, &command)?;
    }
    Ok(())
}

fn renew(at: Instance) -> Result<()> {
    ensure!(ask::<u8>(at, "EXPIRE cart 3600")? == 1, "too late");
    let renewed: Vec<i64> = ask(at, "HEXPIRE sessions 3600 FIELDS 1 alice")?;
    ensure!(renewed == [1], "too late");
    Ok(())
}

fn is_forgotten(at: Instance, key: &str) -> bool {
    at.refuses(&["DEBUG", "OBJECT", key], "no such key").is_ok()
}

/// Waits until the sweep has removed a key that no other site has, and that expires long after the cart.
fn outlast_the_bound(at: Instance) -> Result<()> {
    wait_for("the expiry of the cart", TIMEOUT, || {
        Ok((ask::<u8>(at, "EXISTS cart")? == 0).then_some(()))
    })?;
    ask::<()>(at, "SET later 1 PX 3000")?;
    wait_for("a sweep", TIMEOUT, || {
        Ok(is_forgotten(at, "later").then_some(()))
    })
}

fn check_renewed(all: &[Instance]) -> Result<()> {
    wait_until_equal(all, EQUAL_TIMEOUT)?;
    for at in all {
        ensure!(ask::<u8>(*at, "HEXISTS cart lamp")? == 1, "on {at}");
        ensure!(ask::<u8>(*at, "HEXISTS sessions alice")? == 1, "on {at}");
    }
    Ok(())
}

#[test]
fn a_master_that_returns_before_its_network_deletes_nothing_that_the_other_has_renewed()
-> Result<()> {
    let _story = Story::begin();
    let mut pair = Pair::start(&IMPATIENT)?;
    let [live, lost] = pair.instances();
    create(lost)?;
    wait_until_equal(&[live, lost], EQUAL_TIMEOUT)?;
    pair.masters[1].stop()?;
    pair.cut();
    renew(live)?;

    pair.masters[1].start_again()?;
    outlast_the_bound(lost)?;
    pair.heal();
    check_renewed(&[live, lost])
}

#[test]
fn a_write_to_a_key_that_has_expired_only_here_adds_to_the_renewed_one() -> Result<()> {
    let _story = Story::begin();
    let pair = Pair::start(&IMPATIENT)?;
    let [live, stale] = pair.instances();
    create(live)?;
    let others = ["RPUSH queue a b", "SET hits 5", "SADD tags x"];
    for (command, key) in others.into_iter().zip(["queue", "hits", "tags"]) {
        ask::<()>(live, command)?;
        ask::<()>(live, &format!("PEXPIRE {key} {TTL_MS}"))?;
    }
    wait_until_equal(&[live, stale], EQUAL_TIMEOUT)?;
    pair.cut();
    renew(live)?;
    for key in ["queue", "hits", "tags"] {
        ensure!(ask::<u8>(live, &format!("EXPIRE {key} 3600"))? == 1);
    }

    outlast_the_bound(stale)?;
    for command in [
        "HSET cart book 2 pen 1",
        "RPUSH queue c",
        "INCR hits",
        "SADD tags y",
    ] {
        ask::<()>(stale, command)?;
    }
    pair.heal();
    check_renewed(&[live, stale])?;
    assert_eq!(
        ask::<Vec<u8>>(stale, "HMGET cart book lamp pen")?,
        [2, 1, 1]
    );
    assert_eq!(ask::<[u8; 1]>(stale, "MGET hits")?, [6]);
    assert_eq!(
        (ask(stale, "LLEN queue")?, ask(stale, "SCARD tags")?),
        (3, 2)
    );
    assert!(ask::<u32>(stale, "TTL cart")? > 3_000);
    Ok(())
}

#[test]
#[ignore = "long"]
fn members_remove_the_keys_that_an_absent_one_has_missed_and_keep_those_that_it_may_renew()
-> Result<()> {
    let _story = Story::begin();
    let star = Star::start(3, &IMPATIENT)?;
    let [one, two, absent] = [0, 1, 2].map(|at| star.member(at));
    create(one)?;
    star.wait_until_equal()?;
    star.cut(2);
    renew(absent)?;

    // The first ones are created within the margin for clocks, and stay.
    let mut written = Vec::new();
    wait_for("the removal of a key and a field", TIMEOUT, || {
        let key = format!("young:{}", written.len());
        ask::<()>(one, &format!("SET {key} 1 PX 200"))?;
        ask::<()>(one, &format!("HSETEX sessions PX 200 FIELDS 1 {key} 1"))?;
        written.push(key);
        std::thread::sleep(Duration::from_millis(200));
        let count =
            |at: Instance| -> Result<u64> { Ok(at.info("stats")?["expired_subkeys"].parse()?) };
        let has_removed_field = count(one)? + count(two)? > 0;
        let is_gone = |key: &String| is_forgotten(one, key) && is_forgotten(two, key);
        Ok((has_removed_field && written.iter().any(is_gone)).then_some(()))
    })?;
    star.heal(2);
    check_renewed(&[one, two, absent])
}
