//! A long life on a nearly full volume, at a small scale. `TANDEM_AGEING_SEED` repeats the commands of a run, but not
//! their timing.

mod collections;
mod model;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::Mount;
use tandem_e2e::story::{Instance, Server, Story, ports};
use tandem_support::child;

use crate::stage::TIMEOUT;
use model::Model;

const VOLUME_BYTES: u64 = 64 << 20;
/// Size of the keys and values. As tables without garbage, they take 85 % of the volume.
const LIVE_BYTES: u64 = VOLUME_BYTES * 80 / 100;
const CHECKPOINTS: usize = 10_000;
const CHECKPOINTS_PER_SAMPLE: usize = 10;
const CHECKPOINTS_PER_KILL: usize = 250;
const CHECKPOINTS_PER_FULL_CHECK: usize = 2_500;
/// Time to live of the keys that fill the volume.
const BALLAST_SECONDS: i64 = 20;
const RUNS_MAX: u64 = 64;

#[test]
#[ignore = "slow, and needs a mount namespace"]
fn a_nearly_full_volume_lasts_for_ten_thousand_checkpoints() -> Result<()> {
    let story = Story::begin();
    if !child::is_child() {
        child::pass_with_own_mounts();
        return Ok(());
    }
    let seed = tandem_support::tier::seed("TANDEM_AGEING_SEED")?;
    story.says(format_args!("seed {seed}"));
    let options = [("binlog-file-size", "1mb"), ("maxmemory", "16mb")];
    let mut server = Server::prepare(ports::free()?, &options)?;
    let _volume = Mount::in_memory(VOLUME_BYTES, &server.data())?;
    server.start_again()?;
    play(&story, &mut server, seed).with_context(|| {
        let usage = Usage::of(server.instance());
        let output = server.output();
        let lines: Vec<&str> = output.lines().collect();
        let last = lines[lines.len().saturating_sub(15)..].join("\n");
        format!("repeat with TANDEM_AGEING_SEED={seed}; {usage:?}\n{last}")
    })
}

fn play(story: &Story, server: &mut Server, seed: u64) -> Result<()> {
    let instance = server.instance();
    let mut random = Rng::with_seed(seed);
    let mut connection = instance.connect()?;
    let mut model = Model::load(&mut connection, LIVE_BYTES, random.fork()).context("the load")?;
    story.says(format_args!("loaded: {:?}", Usage::of(instance)?));
    for number in 1..=CHECKPOINTS {
        let place = || format!("checkpoint {number}");
        model
            .changes_around_a_checkpoint()
            .exec(&mut connection)
            .with_context(place)?;
        if number % CHECKPOINTS_PER_SAMPLE == 0 {
            let usage = Usage::of(instance)?;
            usage.check(LIVE_BYTES).with_context(place)?;
            ensure!(usage.volume_percent >= 85, "the volume is not nearly full");
        }
        if number % CHECKPOINTS_PER_KILL == 0 {
            kill_near_a_checkpoint(server, &mut random).with_context(place)?;
            connection = instance.connect()?;
            model.check_changed(&mut connection).with_context(place)?;
        }
        if number % CHECKPOINTS_PER_FULL_CHECK == 0 {
            let usage = Usage::of(instance)?;
            story.says(format_args!(
                "{} after {:.0?}: {usage:?}",
                place(),
                story.elapsed()
            ));
            fill_and_expire(server, &mut random).with_context(place)?;
            connection = instance.connect()?;
            model.check_all(&mut connection).with_context(place)?;
        }
    }

    // So far, the volume itself has limited the garbage.
    model.remove_most(&mut connection).context("the removal")?;
    kill_near_a_checkpoint(server, &mut random)?;
    let live_bytes = model.live_bytes();
    wait_for("the return of the space", 4 * TIMEOUT, || {
        instance.ask::<()>(&["SAVE"])?;
        Usage::of(instance)?.check(live_bytes).map(Some)
    })?;
    model.check_all(&mut instance.connect()?)
}

/// Fills the volume with hashes that then expire together, around a kill. Returns when their space is back.
fn fill_and_expire(server: &mut Server, random: &mut Rng) -> Result<()> {
    let instance = server.instance();
    let keys = instance.keys()?;
    let former_percent = Usage::of(instance)?.volume_percent;
    let mut connection = instance.connect()?;
    let mut value = [0; 200];
    let refusal = (0..10_000).find_map(|number| {
        let key = format!("ballast:{number}");
        let mut commands = redis::pipe();
        commands.atomic().cmd("HSET").arg(&key);
        for field in 0..100 {
            random.fill(&mut value);
            commands.arg(field).arg(&value[..]);
        }
        commands
            .expire(&key, BALLAST_SECONDS)
            .exec(&mut connection)
            .err()
    });
    let refusal = refusal.context("the volume does not fill")?;
    ensure!(refusal.to_string().contains("space"), refusal);
    server.kill();
    server.start_again()?;
    wait_for("room after the expiry", 6 * TIMEOUT, || {
        ensure!(instance.keys()? <= keys, "the hashes are still there");
        instance.ask::<()>(&["SET", "probe", "", "PX", "1"])?;
        let usage = Usage::of(instance)?;
        ensure!(usage.volume_percent <= former_percent + 1, "{usage:?}");
        Ok(Some(()))
    })
}

/// Kills the server before, during or just after a checkpoint, and starts it again.
fn kill_near_a_checkpoint(server: &mut Server, random: &mut Rng) -> Result<()> {
    server.instance().ask::<()>(&["BGSAVE"])?;
    std::thread::sleep(Duration::from_micros(random.u64(..3_000)));
    server.kill();
    server.start_again()
}

/// The server's use of its volume.
#[derive(Debug)]
struct Usage {
    runs: u64,
    table_bytes: u64,
    volume_percent: u64,
}

impl Usage {
    fn of(instance: Instance) -> Result<Self> {
        let info = instance.info("default")?;
        let number = |name: &str| -> Result<u64> {
            let text = info
                .get(name)
                .with_context(|| format!("INFO has no `{name}`"))?;
            Ok(text.parse()?)
        };
        let volume = instance
            .status()?
            .volume
            .context("the status has no volume")?;
        Ok(Self {
            runs: number("table_runs")?,
            table_bytes: number("table_bytes")?,
            volume_percent: 100 - volume.free_bytes * 100 / volume.total_bytes,
        })
    }

    fn check(&self, live_bytes: u64) -> Result<()> {
        ensure!(self.runs <= RUNS_MAX, "too many runs: {self:?}");
        ensure!(
            self.table_bytes <= live_bytes * 3 / 2,
            "too much garbage for {live_bytes} live bytes: {self:?}"
        );
        Ok(())
    }
}
