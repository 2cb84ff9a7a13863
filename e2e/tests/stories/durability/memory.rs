//! More data than memory.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Server, Story, full_size};
use tandem_e2e::usage::memory_bytes;
use tandem_support::stop::Stop;

use crate::stage::Pair;

const MEGABYTE: u64 = 1 << 20;
const VALUE_BYTES: usize = 1000;
const CLIENTS: usize = 8;

/// Returns the data size, `maxmemory` and the bound for resident memory, in megabytes. The bound of a small server
/// allows for the fixed overhead that every server has.
fn sizes() -> (u64, u64, u64) {
    if full_size() {
        (4096, 512, 800)
    } else {
        (200, 32, 400)
    }
}

/// Runs `work` and returns its result with the largest resident size of the server meanwhile.
fn with_peak<T>(server: &Server, work: impl FnOnce() -> Result<T>) -> Result<(T, u64)> {
    let is_over = AtomicBool::new(false);
    let peak = AtomicU64::new(0);
    let done = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                let bytes = server.resident_bytes().unwrap_or_default();
                peak.fetch_max(bytes, Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        let _stop = Stop(&is_over);
        work()
    });
    Ok((done?, peak.into_inner()))
}

#[test]
#[ignore = "slow"]
fn more_data_than_memory_stays_within_its_bound_and_survives_restarts() -> Result<()> {
    let story = Story::alone();
    let (data, maxmemory, bound) = sizes();
    let mut server = Server::start(&[("maxmemory", &format!("{maxmemory}mb"))])?;
    let instance = server.instance();
    let keys = (data * MEGABYTE) as usize / VALUE_BYTES;
    let load = Load::new("m", 0..keys).with_value_bytes(VALUE_BYTES);
    let (took, peak) = with_peak(&server, || {
        let took = load.write(instance, CLIENTS)?;
        load.check(instance, &[])?;
        Ok(took)
    })?;
    story.says(format_args!(
        "{data} MB in {} ms under maxmemory {maxmemory}mb",
        took.as_millis()
    ));
    let begun = Instant::now();
    let digest = instance.digest(0)?;
    let after = server.resident_bytes()? / MEGABYTE;
    let peak = peak / MEGABYTE;
    story.says(format_args!(
        "resident: peak {peak} MB while loading and reading, {after} MB after a digest ({} ms)",
        begun.elapsed().as_millis()
    ));
    for end in ["stopped", "killed"] {
        if end == "killed" {
            server.kill();
        } else {
            server.stop()?;
        }
        let begun = Instant::now();
        server.start_again()?;
        let took = begun.elapsed();
        ensure!(
            instance.digest(0)? == digest,
            "other data after it was {end}"
        );
        ensure!(
            instance.keys()? == keys as u64,
            "other keys after it was {end}"
        );
        story.says(format_args!(
            "{end}: back with equal digest after {} ms",
            took.as_millis()
        ));
    }
    let most = peak.max(after).max(server.resident_bytes()? / MEGABYTE);
    ensure!(most < bound, "{most} MB resident, the bound is {bound} MB");
    load.check(instance, &[])
        .map_err(|error| anyhow!("after restarts: {error:#}"))
}

/// The resident code of a master in a release build. A test build has more than twice as much.
const RELEASE_CODE: u64 = 21 * MEGABYTE;

/// Returns a resident size of the server as if it had no more code than a release build.
fn with_release_code(server: &Server, resident: u64) -> Result<u64> {
    let code = memory_bytes(server.id(), "status", "RssFile")?;
    Ok(resident - code.saturating_sub(RELEASE_CODE))
}

/// Bytes of the values, in the order in which they are written.
const VALUE_SIZES: [usize; 4] = [1000, 50_000, 10_000, 300];

/// Memory that was used by values of one size has to be available to those of another one.
#[test]
#[ignore = "long"]
fn resident_memory_stays_within_its_bound_when_values_change_their_size() -> Result<()> {
    let story = Story::alone();
    let maxmemory = 48;
    let server = Server::start(&[("maxmemory", &format!("{maxmemory}mb"))])?;
    let bound = maxmemory * MEGABYTE * 13 / 10 + 32 * MEGABYTE;
    for bytes in VALUE_SIZES {
        let keys = 40 * MEGABYTE as usize / bytes;
        let load = Load::new(&format!("s{bytes}-"), 0..keys).with_value_bytes(bytes);
        let (_, peak) = with_peak(&server, || load.write(server.instance(), CLIENTS))?;
        let peak = with_release_code(&server, peak)?;
        story.says(format_args!("{bytes} B: peak {} MB", peak / MEGABYTE));
        ensure!(
            peak < bound,
            "{peak} bytes resident with values of {bytes} bytes, the bound is {bound}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_master_that_receives_writes_for_many_databases_stays_within_its_bound() -> Result<()> {
    let story = Story::alone();
    let pair = Pair::start(&[("maxmemory", "64mb"), ("databases", "256")])?;
    let bound = 64 * MEGABYTE * 13 / 10 + 32 * MEGABYTE;
    let mut connection = pair.instances()[0].connect()?;
    let value = crate::stage::noise(VALUE_BYTES);
    let ((), peak) = with_peak(&pair.masters[1], || {
        for batch in 0..768 {
            let mut writes = redis::pipe();
            writes.cmd("SELECT").arg(batch % 256);
            for key in 0..200 {
                writes.set(format!("{batch}:{key}"), &value);
            }
            writes.exec(&mut connection)?;
        }
        Ok(())
    })?;
    let peak = with_release_code(&pair.masters[1], peak)?;
    story.says(format_args!("peak {} MB", peak / MEGABYTE));
    ensure!(peak < bound, "{peak} bytes resident, the bound is {bound}");
    Ok(())
}
