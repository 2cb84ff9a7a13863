//! Removing data frees a full volume, in any amount and by any means.

use std::ops::Range;

use anyhow::{Context as _, Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Server, Story, ports};

use super::disk::on_small_disk;
use crate::stage::{TIMEOUT, noise};

/// Number of keys in one write.
const BATCH: usize = 500;
/// Number of keys, of 1 MiB each, that must fit after the removals.
const NEW_KEYS: u64 = 8;

/// Long names make removals expensive.
fn names(batches: Range<usize>) -> Vec<String> {
    let numbers = batches.start * BATCH..batches.end * BATCH;
    let name = |number: usize| {
        let mut random = fastrand::Rng::with_seed(number as u64);
        std::iter::repeat_with(|| random.alphanumeric())
            .take(200)
            .collect()
    };
    numbers.map(name).collect()
}

fn start(options: &[(&str, &str)]) -> Result<Server> {
    let mut server = Server::prepare(ports::free()?, options)?;
    on_small_disk(&mut server)?;
    server.start_again()?;
    Ok(server)
}

/// Writes keys with these options of `SET` until the volume is full. Returns the number of batches.
fn fill(instance: Instance, options: &[&str]) -> Result<usize> {
    let mut connection = instance.connect()?;
    let first_refused = (0..1_000).find(|batch| {
        let mut pipeline = redis::pipe();
        for name in names(*batch..batch + 1) {
            pipeline.cmd("SET").arg(name).arg(noise(400)).arg(options);
        }
        pipeline.exec(&mut connection).is_err()
    });
    first_refused.context("the volume does not fill")
}

fn delete(instance: Instance, batches: Range<usize>) -> redis::RedisResult<()> {
    let mut connection = instance.connect().expect("the server runs");
    connection.set_read_timeout(Some(2 * TIMEOUT))?;
    redis::cmd("DEL").arg(names(batches)).exec(&mut connection)
}

/// Waits until a write of some MB is accepted, which only the removals can have made room for.
fn wait_for_room(instance: Instance) -> Result<()> {
    let value = noise(1 << 20);
    for key in 0..NEW_KEYS {
        wait_for("room for a write", 4 * TIMEOUT, || {
            instance
                .ask::<()>(&["SET", &format!("new:{key}"), &value])
                .map(Some)
        })
        .with_context(|| describe_progress(instance))?;
    }
    Ok(())
}

/// Tells a server that is stuck from a slow one.
fn describe_progress(instance: Instance) -> String {
    let keys = instance.keys();
    let persistence = instance.info("persistence");
    format!("{keys:?} keys are left, and the server reports {persistence:?}")
}

/// Waits until expiry has made room, and has removed all earlier keys.
fn wait_for_expiry(instance: Instance) -> Result<()> {
    wait_for_room(instance)?;
    wait_for("the removal of all keys", 4 * TIMEOUT, || {
        Ok((instance.keys()? == NEW_KEYS).then_some(()))
    })
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_burst_of_deletes_frees_a_full_volume() -> Result<()> {
    let _story = Story::begin();
    let server = start(&[])?;
    let instance = server.instance();
    let batches = fill(instance, &[])?;
    // A command whose record would take the room for compaction is refused.
    let mut connection = instance.connect()?;
    redis::cmd("MULTI").exec(&mut connection)?;
    for batch in 0..batches / 2 {
        redis::cmd("DEL")
            .arg(names(batch..batch + 1))
            .exec(&mut connection)?;
    }
    let refused = redis::cmd("EXEC").exec(&mut connection);
    let refusal = refused.err().context("the transaction has run")?;
    ensure!(refusal.to_string().contains("too full"), refusal);
    for large in [0..batches / 2, 0..16, 0..8, 0..4] {
        if let Err(error) = delete(instance, large) {
            ensure!(error.code() == Some("MISCONF"), error);
        }
    }
    for batch in 0..batches / 2 {
        delete(instance, batch..batch + 1)?;
    }
    wait_for_room(instance)
}

#[test]
#[ignore = "needs a mount namespace"]
fn keys_that_expire_together_free_a_full_volume() -> Result<()> {
    let _story = Story::begin();
    let server = start(&[("enable-debug-command", "yes")])?;
    let instance = server.instance();
    let expiry = tandem_support::hold::Hold::begin(instance.address(), "expiry")?;
    fill(instance, &["PX", "2000"])?;
    drop(expiry);
    wait_for_expiry(instance)
}

#[test]
#[ignore = "needs a mount namespace"]
fn hashes_that_expire_together_free_a_full_volume() -> Result<()> {
    let _story = Story::begin();
    let server = start(&[("enable-debug-command", "yes"), ("maxmemory", "16mb")])?;
    let instance = server.instance();
    let expiry = tandem_support::hold::Hold::begin(instance.address(), "expiry")?;
    let mut connection = instance.connect()?;
    let first_refused = (0..10_000).find(|key| {
        let mut pipeline = redis::pipe();
        pipeline.atomic().cmd("HSET").arg(key);
        for field in 0..100 {
            pipeline.arg(field).arg(noise(300));
        }
        pipeline.pexpire(key, 2_000).exec(&mut connection).is_err()
    });
    first_refused.context("the volume does not fill")?;
    drop(expiry);
    wait_for_expiry(instance)
}

#[test]
#[ignore = "needs a mount namespace"]
fn sorted_sets_do_not_take_twice_the_space_on_a_tight_volume() -> Result<()> {
    let _story = Story::begin();
    let server = start(&[("binlog-file-size", "1mb"), ("maxmemory", "16mb")])?;
    let mut connection = server.instance().connect()?;
    // With each member twice, these would not fit.
    for key in 0..1_700 {
        let mut write = redis::cmd("ZADD");
        write.arg(key);
        for score in 0..100 {
            write.arg(score).arg(noise(200));
        }
        wait_for("room for a sorted set", TIMEOUT, || {
            Ok(Some(write.exec(&mut connection)?))
        })?;
    }
    server.instance().ask::<()>(&["SAVE"])
}
