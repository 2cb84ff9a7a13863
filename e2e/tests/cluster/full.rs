//! Full volumes, on a replica and on the master that serves `-rw`. A volume is expanded, or else replaced.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;
use tandem_api::double_master::DoubleMasterStatus;
use tandem_api::instances::MemberStatus;
use tandem_e2e::cluster::pair::{HEAL_LIMIT, member, other};
use tandem_e2e::cluster::{Pair, Stage, wait_until};
use tandem_e2e::story::Instance;

use super::support::{SOME, replicas_of, start_load, with_pair};

/// Megabytes of a volume that fills within seconds.
const SMALL: u32 = 96;
const LARGE: u32 = 1024;
/// How long a volume stays full while clients write.
const FULL_FOR: Duration = Duration::from_secs(10);
const VALUE: usize = 20_000;
const BATCH: usize = 25;

#[test]
#[ignore = "needs a cluster"]
fn a_replica_with_a_full_volume_blocks_no_writes_and_resumes_after_expansion() {
    with_pair("volume full, replica", |stage, _, pair| {
        let slot = pair.writer().unwrap().slot;
        let replica = replicas_of(pair, &slot).unwrap().remove(0);
        stage.shrink_volume(&replica.name, SMALL).unwrap();
        pair.wait_until_ready().unwrap();
        let before = pair.status().unwrap().epochs;
        let clients = start_load(pair, "replica");

        let mut filled = Vec::new();
        let status = fill_until(pair, &replica, &mut filled, || {
            told_full(pair, &replica.name)
        })
        .unwrap();
        let since = Instant::now();
        assert!(status.holds("Writable"), "both masters write");
        std::thread::sleep(FULL_FOR);
        clients.wait_for_more(SOME).unwrap();
        // The replica still serves the data that it has.
        let endpoint = pair.instance(&replica.name).unwrap();
        reads(endpoint, &filled[..1]).unwrap();
        endpoint
            .refuses(&["SET", "full:refused", "x"], "read only replica")
            .unwrap();
        // A replica with a full volume is not promoted, because it would reject every write.
        let found = pair.status().unwrap();
        assert_eq!(found.epochs, before);

        stage.grow_volume(&replica.name, LARGE).unwrap();
        let grown = Instant::now();
        pair.wait_until_ready().unwrap();
        let healed = grown.elapsed();
        clients.wait_for_more(SOME).unwrap();
        let told = clients.finish().unwrap();
        let found = pair.status().unwrap();
        assert_eq!(found.epochs, before, "no failover");
        stage.says(format_args!(
            "{}, a replica, full after {} values of {VALUE} bytes, for {:.1} s: longest time without an answer \
             -rw {} ms, -{slot} {} ms; whole {} ms after it grew",
            replica.name,
            filled.len(),
            grown.duration_since(since).as_secs_f64(),
            told.rw_outage(since).as_millis(),
            told.slot_outage(&slot, since).as_millis(),
            healed.as_millis()
        ));
        pair.nothing_is_lost(&told.ledger()).unwrap();
        all_read(pair, &filled).unwrap();
    });
}

#[test]
#[ignore = "needs a cluster"]
fn a_master_with_a_full_volume_hands_over_and_gets_a_new_volume() {
    with_pair("volume full, master", |stage, _, pair| {
        let master = writer_with_small_volume(stage, pair).unwrap();
        // Its successor needs room, and the disk that the other volumes share may be nearly full.
        let replica = replicas_of(pair, &master.slot).unwrap().remove(0);
        stage.shrink_volume(&replica.name, LARGE).unwrap();
        pair.wait_until_ready().unwrap();
        let clients = start_load(pair, "master");

        let since = Instant::now();
        let mut filled = Vec::new();
        let status = fill_until(pair, &master, &mut filled, || {
            let now = pair.master(&master.slot)?;
            ensure!(now.name != master.name, "it is still the master");
            told_full(pair, &master.name)
        })
        .unwrap();
        let shown = member(&status, &master.name).unwrap();
        assert!(!shown.writable && !shown.eligible, "{shown:?}");
        assert!(status.holds("Writable"), "the others write");
        let cause = &status.last_failover.as_ref().unwrap().cause;
        assert!(cause.contains("full"), "{cause}");
        clients.wait_for_more(SOME).unwrap();
        reads(pair.instance(&master.name).unwrap(), &filled[..1]).unwrap();

        // The data now exceeds the small volume, so purging its log no longer helps.
        let primary = pair.master(&master.slot).unwrap();
        let endpoint = pair.instance(&primary.name).unwrap();
        while filled.len() * VALUE < SMALL as usize * 1_300_000 {
            write_batch(endpoint, &mut filled).unwrap();
        }
        pair.change(&json!({"spec": {"failover": {"replaceLostAfterMs": 3000}}}))
            .unwrap();
        let old = master.volume.as_ref().unwrap();
        pair.wait_until("a new volume", HEAL_LIMIT, |status| {
            status.unused_volumes.contains(old)
        })
        .unwrap();
        let status = pair.wait_until_ready().unwrap();
        assert!(status.unmerged_volumes.is_empty());
        clients.wait_for_more(SOME).unwrap();
        let told = clients.finish().unwrap();
        stage.says(format_args!("a full writer: {}", told.outages(since)));
        pair.nothing_is_lost(&told.ledger()).unwrap();
        all_read(pair, &filled).unwrap();
    });
}

/// Returns a master with a small volume that serves `-rw`. It shrinks a replica's volume, promotes that replica, and
/// moves `-rw` to it with a switchover of the peer.
fn writer_with_small_volume(stage: &Stage, pair: &Pair) -> Result<MemberStatus> {
    let first = pair.writer()?;
    let slot = other(&first.slot);
    let replica = replicas_of(pair, slot)?.remove(0).name;
    stage.shrink_volume(&replica, SMALL)?;
    pair.wait_until_ready()?;
    let before = pair.master(slot)?;
    pair.request("switchover", &format!("{slot}={replica}"))?;
    pair.wait_until_healed(&before)?;
    pair.request("switchover", &first.slot)?;
    pair.wait_until_healed(&first)?;
    let writer = pair.writer()?;
    ensure!(writer.name == replica, "-rw points at {}", writer.name);
    Ok(writer)
}

/// Keeps the volume of an instance full until `look` succeeds. The instance makes room by purging its log.
fn fill_until<T>(
    pair: &Pair,
    instance: &MemberStatus,
    filled: &mut Vec<String>,
    look: impl Fn() -> Result<T>,
) -> Result<T> {
    wait_until("the full volume has its effect", HEAL_LIMIT, || {
        fill(pair, &instance.slot, &instance.name, filled).unwrap();
        look()
    })
}

/// Writes to a slot until an instance reports a full volume, and adds the acknowledged keys to `filled`.
fn fill(pair: &Pair, slot: &str, until_full: &str, filled: &mut Vec<String>) -> Result<()> {
    let endpoint = pair.service(slot)?;
    let watched = pair.instance(until_full)?;
    let limit = usize::try_from(SMALL)? * 1_000_000 * 2 / (VALUE * BATCH);
    for _ in filled.len() / BATCH..limit {
        if watched.status()?.volume_full {
            return Ok(());
        }
        // The primary does not answer the batch that fills its volume, and disconnects its clients for the switchover.
        if let Err(error) = write_batch(endpoint, filled) {
            pair.stage()
                .says(format_args!("the filling ended with: {error}"));
            return Ok(());
        }
    }
    anyhow::bail!("{until_full} took {} values and is not full", filled.len())
}

/// Writes the next keys, and adds them to `filled` if all are acknowledged.
fn write_batch(endpoint: Instance, filled: &mut Vec<String>) -> Result<()> {
    let mut connection = endpoint.connect_with(Duration::from_secs(10))?;
    let keys = (0..BATCH).map(|key| format!("fill:{}", filled.len() + key));
    let keys: Vec<String> = keys.collect();
    let mut pipeline = redis::pipe();
    for key in &keys {
        pipeline.cmd("SET").arg(key).arg(value_of(key)).ignore();
    }
    pipeline.query::<()>(&mut connection)?;
    filled.extend(keys);
    Ok(())
}

/// Bytes that differ from key to key and do not compress.
fn value_of(key: &str) -> String {
    let mut state = key
        .bytes()
        .fold(7_u64, |sum, byte| sum * 31 + u64::from(byte));
    let mut value = String::with_capacity(VALUE);
    while value.len() < VALUE {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        value.push(char::from(b' ' + ((state >> 33) % 90) as u8));
    }
    value
}

/// Checks the first and the last acknowledged value.
fn reads(endpoint: Instance, filled: &[String]) -> Result<()> {
    for key in [filled.first(), filled.last()].into_iter().flatten() {
        let found: Option<String> = endpoint.ask(&["GET", key])?;
        ensure!(
            found == Some(value_of(key)),
            "{key} is another on {endpoint}"
        );
    }
    Ok(())
}

/// Checks all acknowledged values on every instance.
fn all_read(pair: &Pair, filled: &[String]) -> Result<()> {
    for endpoint in pair.instances()? {
        let mut connection = endpoint.connect()?;
        for keys in filled.chunks(BATCH) {
            let found: Vec<Option<String>> = redis::cmd("MGET").arg(keys).query(&mut connection)?;
            for (key, found) in keys.iter().zip(found) {
                ensure!(found == Some(value_of(key)), "{key} is lost on {endpoint}");
            }
        }
    }
    Ok(())
}

/// Returns the status, and fails unless it reports the instance's volume as full.
fn told_full(pair: &Pair, name: &str) -> Result<DoubleMasterStatus> {
    let status = pair.status()?;
    let is_told = status.conditions.iter().any(|one| {
        (one.kind.as_str(), one.reason.as_str()) == ("Ready", "VolumeFull")
            && one.status == tandem_api::ConditionStatus::False
            && one.message.contains(name)
    });
    ensure!(is_told, "the conditions are {:?}", status.conditions);
    Ok(status)
}
