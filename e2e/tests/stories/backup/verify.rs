//! `tandem backup --verify`.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, ensure};
use data_encoding::HEXLOWER;
use jiff::Timestamp;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Instance, Server, Story};
use tandem_support::stop::Stop;

use super::store::{LIBRARY, Store, has_needle, wait_for_archive};
use crate::duplication::site::ask;

const VERIFY: &str = "backup --verify";

/// Changes keys of all kinds, and lets some expire.
fn churn(at: Instance, is_over: &AtomicBool) -> Result<()> {
    let (mut connection, mut round) = (at.connect()?, 0);
    while !is_over.load(Ordering::SeqCst) {
        let (key, mut all) = (|kind| format!("{kind}:{}", round % 500), redis::pipe());
        all.incr(key("n"), 1)
            .pset_ex(key("brief"), round, 30)
            .rpush(key("list"), round);
        all.hset("busy", round % 9000, round)
            .del(format!("n:{}", (round + 250) % 500));
        all.exec(&mut connection)?;
        round += 1;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn backups_and_the_log_are_verified_while_clients_write() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[("maxmemory", "8mb")])?, Store::new()?);
    let (at, is_over) = (server.instance(), AtomicBool::new(false));
    at.ask::<()>(&["FUNCTION", "LOAD", LIBRARY])?;
    Load::new("k", 0..20_000)
        .with_value_bytes(300)
        .write(at, 1)?;
    for command in [
        "FCALL fill 1 large",
        "FCALL fill 1 busy",
        "XADD x * f v",
        "COPY x x DB 3",
        "SWAPDB 3 4",
        "SAVE",
    ] {
        ask::<()>(at, command)?;
    }
    let text = std::thread::scope(|scope| {
        let _stop = Stop(&is_over);
        scope.spawn(|| churn(at, &is_over).unwrap());
        let _archiver = store.archive_and_wait(at)?;
        store.run(at, VERIFY)
    })?;
    let counts = text.lines().filter_map(|line| {
        line.split_once(" keys are equal")?
            .0
            .rsplit(' ')
            .next()?
            .parse()
            .ok()
    });
    let counts: Vec<u64> = counts.collect();
    ensure!(
        counts.len() == 2 && counts.iter().all(|count| *count >= 20_003),
        text
    );
    ensure!(
        text.contains("were changing") && text.ends_with("verified\n"),
        text
    );
    Ok(())
}

#[test]
#[ignore = "long"]
fn damage_to_any_object_fails_the_verification() -> Result<()> {
    let _story = Story::begin();
    let (mut server, store) = (Server::start(&[])?, Store::new()?);
    let at = server.instance();
    ask::<()>(at, "SET saved 1")?;
    let archiver = store.archive_and_wait(at)?;
    ask::<()>(at, "SET logged needle")?;
    at.ask::<()>(&["FUNCTION", "LOAD", LIBRARY])?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    store.run(at, "backup")?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    drop(archiver);
    store.run(at, VERIFY)?;
    let chunks = store.chunks()?;
    // The first chunk ended before the first backup began.
    for path in store
        .files()?
        .iter()
        .filter(|path| !path.ends_with("id") && **path != chunks[0])
    {
        let bytes = fs::read(path)?;
        fs::write(path, &bytes[1..])?;
        store
            .fails(at, VERIFY, "not verified")
            .with_context(|| path.display().to_string())?;
        fs::write(path, bytes)?;
    }
    fs::remove_file(
        chunks
            .iter()
            .find(|path| has_needle(path))
            .context("no chunk")?,
    )?;
    store.fails(at, VERIFY, "has a gap")?;
    store.run(at, "backup --verify --last 1")?;
    let log = chunks[0].ancestors().nth(2).context("no folder")?;
    let away = log.with_file_name("away");
    fs::rename(log, &away)?;
    store.fails(at, VERIFY, "the store has no log")?;
    fs::rename(away, log)?;
    server.kill();
    store.fails(at, "backup --verify --last 1", "add --offline")?;
    ensure!(
        store
            .run(at, "backup --verify --last 1 --offline")?
            .contains("not compared")
    );
    Ok(())
}

#[test]
fn keys_that_differ_from_the_source_fail_the_verification() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[])?, Store::new()?);
    let at = server.instance();
    ask::<()>(at, "SET k v")?;
    store.run(at, "backup")?;
    ask::<()>(at, "SET k later")?;
    ensure!(store.run(at, VERIFY)?.contains("1 keys are equal"));
    store.fails(
        Server::start(&[])?.instance(),
        VERIFY,
        "no backup of this server",
    )?;

    // All checksums are right, but the source had other data.
    let path = store
        .files()?
        .into_iter()
        .find(|path| path.ends_with("manifest.json"))
        .context("no manifest")?;
    let mut manifest: Value = serde_json::from_slice(&fs::read(&path)?)?;
    let part = |checksum: &Value| {
        path.with_file_name(format!("{}.lz4", checksum.as_str().unwrap_or_default()))
    };
    let text =
        lz4_flex::block::decompress_size_prepended(&fs::read(part(&manifest["digests"]["0"]))?)?;
    let mut digest: Value = serde_json::from_slice(&text)?;
    digest["ranges"][0]["sum"] = "1".into();
    let packed = lz4_flex::block::compress_prepend_size(&serde_json::to_vec(&digest)?);
    manifest["digests"]["0"] = HEXLOWER.encode(&Sha256::digest(&packed)).into();
    fs::write(part(&manifest["digests"]["0"]), packed)?;
    manifest
        .as_object_mut()
        .context("no fields")?
        .remove("checksum");
    fs::write(&path, manifest.to_string())?;
    store.fails(at, VERIFY, "differ from those of the source")?;

    manifest
        .as_object_mut()
        .context("no fields")?
        .remove("digests");
    fs::write(&path, manifest.to_string())?;
    store.fails(at, VERIFY, "has no digest")
}
