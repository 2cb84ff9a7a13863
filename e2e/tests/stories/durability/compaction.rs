//! Compaction on a volume without room for a second copy of the data.

use std::fs::File;
use std::io::Write as _;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Server, Story, http, ports};

use super::disk::{ballast, on_small_disk};
use crate::stage::{TIMEOUT, noise};

const KEYS: usize = 600;
const VALUE_BYTES: usize = 64 << 10;

fn metric(port: u16, name: &str) -> Result<u64> {
    let text = http::get(port, "/metrics")?;
    let lines = text.lines().filter(|line| line.starts_with(name));
    let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
    Ok(values.max().unwrap_or(0))
}

fn checkpoints(instance: Instance, count: usize) -> Result<()> {
    for round in 0..count {
        instance.ask::<()>(&["SET", &format!("small:{round}"), "v"])?;
        instance.ask::<()>(&["SAVE"])?;
    }
    Ok(())
}

/// Leaves less than a compaction leaves to the log, but enough for small checkpoints.
fn take_free_space(ballast: &mut File) -> Result<()> {
    let volume = rustix::fs::fstatvfs(&*ballast)?;
    let excess = (volume.f_bavail * volume.f_frsize).saturating_sub(400 << 10);
    Ok(ballast.write_all(&vec![7; excess as usize])?)
}

#[test]
#[ignore = "needs a mount namespace"]
fn runs_merge_on_a_tight_volume_and_a_stall_is_reported() -> Result<()> {
    let _story = Story::begin();
    let metrics = ports::free()?;
    let metrics_text = metrics.to_string();
    let options = [
        ("binlog-file-size", "1mb"),
        ("metrics-port", metrics_text.as_str()),
    ];
    let mut server = Server::prepare(ports::free()?, &options)?;
    on_small_disk(&mut server)?;
    server.start_again()?;
    let instance = server.instance();
    for key in 0..KEYS {
        let value = noise(VALUE_BYTES);
        wait_for("room for a key", TIMEOUT, || {
            let words = ["SET", &format!("large:{key}"), &value];
            instance.ask::<()>(&words).map(Some)
        })?;
    }
    let has_few_runs = || Ok((metric(metrics, "tandem_runs")? <= 16).then_some(()));
    checkpoints(instance, 270)?;
    wait_for("few runs", TIMEOUT, has_few_runs)?;
    ensure!(instance.status()?.compaction_stall.is_none());

    // Purges of the log return space, so it is taken again before each checkpoint.
    let mut file = File::create(ballast(&server))?;
    let mut deleted = 0;
    let stall = wait_for("a stall", TIMEOUT, || {
        take_free_space(&mut file)?;
        if instance.ask::<bool>(&["DEL", &format!("small:{deleted}")])? {
            deleted += 1;
        }
        instance.ask::<()>(&["SAVE"])?;
        let is_shown = metric(metrics, "tandem_compaction_stalled")? == 1;
        let stall = instance.status()?.compaction_stall;
        Ok(if is_shown { stall } else { None })
    })?;
    ensure!(stall == "the volume has too little free space", stall);
    wait_for("the log line", TIMEOUT, || {
        Ok(server
            .output()
            .contains("compaction is stalled")
            .then_some(()))
    })?;

    file.set_len(0)?;
    wait_for("few runs again", TIMEOUT, has_few_runs)?;
    wait_for("the end of the stall", TIMEOUT, || {
        Ok(instance.status()?.compaction_stall.is_none().then_some(()))
    })?;
    ensure!(instance.keys()? == KEYS as u64 + 270 - deleted);
    Ok(())
}

#[test]
#[ignore = "needs a mount namespace"]
fn deletes_free_a_volume_on_which_only_the_reserve_has_room_for_a_step() -> Result<()> {
    let _story = Story::begin();
    let mut server = Server::prepare(ports::free()?, &[("binlog-file-size", "1mb")])?;
    on_small_disk(&mut server)?;
    server.start_again()?;
    let instance = server.instance();
    let keys: Vec<String> = (0..300).map(|key| format!("large:{key}")).collect();
    for key in &keys {
        instance.ask::<()>(&["SET", key, &noise(VALUE_BYTES)])?;
    }
    instance.ask::<()>(&["SAVE"])?;
    let mut file = File::create(ballast(&server))?;
    let log = ballast(&server).with_file_name("db0").join("log");
    wait_for("a full volume without old log", TIMEOUT, || {
        let mut log_bytes = 0;
        for segment in std::fs::read_dir(&log)? {
            log_bytes += segment?.metadata()?.len();
        }
        let is_purged = log_bytes < 300 << 10;
        take_free_space(&mut file)?;
        let is_full = instance.ask::<()>(&["SET", "small", "v"]).is_err();
        Ok((is_purged && is_full).then_some(()))
    })?;
    for key in &keys[100..] {
        instance.ask::<()>(&["DEL", key])?;
    }
    wait_for("room for a write", TIMEOUT, || {
        instance.ask::<()>(&["SET", "small", "v"]).map(Some)
    })?;
    ensure!(instance.keys()? == 101);
    Ok(())
}
