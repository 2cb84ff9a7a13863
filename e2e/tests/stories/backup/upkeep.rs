//! An archive whose objects are lost, damaged or expired, and one that has nothing to do.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Server, Story};

use super::store::{LIBRARY, Store, has_needle, moment, wait_for_archive};
use crate::duplication::site::ask;
use crate::stage::TIMEOUT;

#[test]
#[ignore = "slow"]
fn the_period_begins_again_after_a_lost_or_damaged_object() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[])?, Store::new()?);
    let at = server.instance();
    let mut archiver = store.archive_and_wait(at)?;
    for fault in [
        "lost chunk",
        "damaged chunk",
        "unreadable chunk",
        "lost functions",
        "lost parts",
    ] {
        at.ask::<()>(&["SET", fault, "needle"])?;
        at.ask::<()>(&[
            "FUNCTION",
            "LOAD",
            "REPLACE",
            &format!("{LIBRARY} -- {fault}"),
        ])?;
        wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
        wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
        drop(archiver);
        let chunks = store.chunks()?;
        let chunk = chunks
            .iter()
            .rfind(|path| has_needle(path))
            .context("no chunk")?;
        let is_part = |path: &&PathBuf| {
            path.extension().is_some_and(|end| end == "lz4") && !chunks.contains(path)
        };
        match fault {
            "lost chunk" => {
                fs::remove_file(chunk)?;
                let warnings = store.command(at, "log")?.output()?.stderr;
                ensure!(String::from_utf8(warnings)?.contains("has a gap"));
            }
            "unreadable chunk" => fs::remove_file(chunk).and_then(|()| symlink(chunk, chunk))?,
            "lost functions" => {
                let is_functions =
                    |path: &&PathBuf| path.extension().is_some_and(|end| end == "functions");
                store
                    .files()?
                    .iter()
                    .filter(is_functions)
                    .try_for_each(fs::remove_file)?;
                let end = Timestamp::from_millisecond(
                    at.status()?.archive.unwrap_or_default().latest_ms as i64,
                )?;
                store.refuses(Server::start(&[])?.instance(), end, "functions` is missing")?;
                // Otherwise, the archiver would simply store them again.
                ask::<()>(at, "FUNCTION FLUSH")?;
            }
            "damaged chunk" => fs::write(chunk, "")?,
            _ => store
                .files()?
                .iter()
                .filter(is_part)
                .try_for_each(fs::remove_file)?,
        }
        // An archiver reviews the store at its start, and then once a minute.
        let broken = moment();
        archiver = store.archive(at)?;
        wait_for_archive(at, broken).context(fault)?;
    }
    let until = moment();
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    assert_eq!(store.restored(until)?.instance().digest(0)?, at.digest(0)?);
    Ok(())
}

#[test]
#[ignore = "long"]
fn objects_from_before_a_backup_may_expire() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[])?, Store::new()?);
    let at = server.instance();
    at.ask::<()>(&["FUNCTION", "LOAD", LIBRARY])?;
    at.ask::<()>(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=a\nredis.register_function('one', function() return 1 end)",
    ])?;
    ask::<()>(at, "SET k old")?;
    let _archiver = store.archive_and_wait(at)?;
    let expired = store.files()?;
    store.run(at, "backup")?;
    ask::<()>(at, "SET k new")?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    let until = moment();
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;

    // While the first backup exists, it stands in for a later one that is damaged.
    let (chunks, mut parts) = (store.chunks()?, store.files()?);
    parts.retain(|path| {
        path.extension().is_some_and(|end| end == "lz4")
            && !chunks.contains(path)
            && !expired.contains(path)
    });
    parts
        .iter()
        .try_for_each(|path| fs::rename(path, path.with_extension("away")))?;
    assert_eq!(
        ask::<String>(store.restored(until)?.instance(), "GET k")?,
        "new"
    );
    parts
        .iter()
        .try_for_each(|path| fs::rename(path.with_extension("away"), path))?;

    expired.iter().try_for_each(fs::remove_file)?;
    let restored = store.restored(until)?;
    assert_eq!(ask::<String>(restored.instance(), "GET k")?, "new");
    ask(restored.instance(), "FCALL fill 1 large")
}

#[test]
#[ignore = "long"]
fn an_idle_archiver_writes_ever_less() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[])?, Store::new()?);
    let _archiver = store.archive(server.instance())?;
    let time = |path: &PathBuf| path.file_name()?.to_str()?[..13].parse::<u64>().ok();
    let times = wait_for("a pause of eight seconds", TIMEOUT, || {
        let times: Vec<u64> = store.chunks()?.iter().filter_map(time).collect();
        Ok(Some(times).filter(|times| times.windows(2).any(|pair| pair[1] - pair[0] > 7500)))
    })?;
    ensure!(times.len() <= 4, "{times:?}");
    Ok(())
}
