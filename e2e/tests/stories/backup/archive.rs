//! `tandem archive`, `tandem log` and `tandem restore --until`.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Instance, Server, Story, wait_until_equal};

use super::azurite::Azurite;
use super::seaweed::Seaweed;
use super::store::{LIBRARY, Store, has_needle, moment, wait_for_archive};
use crate::duplication::site::ask;
use crate::stage::{EQUAL_TIMEOUT, Pair, TIMEOUT, replica_of};

/// Runs `FLUSHALL` while a client appends to a list. Returns its lengths before and during the command.
fn flush_under_load(at: Instance) -> Result<RangeInclusive<u64>> {
    let (count, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| -> Result<()> {
            let mut connection = at.connect()?;
            while !is_over.load(Ordering::SeqCst) {
                let length = redis::cmd("RPUSH")
                    .arg(("live", "x"))
                    .query(&mut connection)?;
                if length <= count.fetch_max(length, Ordering::SeqCst) {
                    break;
                }
            }
            Ok(())
        });
        let flushed = wait_for("some load", TIMEOUT, || {
            Ok(Some(count.load(Ordering::SeqCst)).filter(|count| *count > 500))
        })
        .and_then(|before| ask(at, "FLUSHALL").map(|()| before));
        is_over.store(true, Ordering::SeqCst);
        writer.join().expect("the writer does not panic")?;
        flushed.map(|before| before..=count.load(Ordering::SeqCst))
    })
}

fn undo_a_flushall_after_a_failover(store: &Store) -> Result<()> {
    let mut primary = Server::start(&[("server-id", "1")])?;
    let replica = replica_of(primary.port(), &[])?;
    let (old, at) = (primary.instance(), replica.instance());
    let loads = ["saved", "logged", "promoted"].map(|name| Load::new(name, 0..1000));
    loads[0].write(old, 1)?;
    // The second archiver is refused until the promotion.
    let _archivers = [store.archive(old)?, store.archive(at)?];
    wait_for_archive(old, Timestamp::UNIX_EPOCH)?;
    loads[1].write(old, 1)?;
    old.ask::<()>(&["FUNCTION", "LOAD", LIBRARY])?;
    for command in [
        "FCALL fill 1 large",
        "RENAME large renamed",
        "INCRBY n 5",
        "COPY n n DB 3",
    ] {
        ask::<()>(old, command)?;
    }
    wait_until_equal(&[old, at], EQUAL_TIMEOUT)?;
    ensure!(old.digest(3)? == at.digest(3)?);
    primary.kill();
    ask::<()>(at, "SLAVEOF NO ONE")?;
    loads[2].write(at, 1)?;
    ask::<()>(at, "INCR n")?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    let other = at.digest(3)?;
    let acknowledged = flush_under_load(at)?;
    ask::<()>(at, "FUNCTION FLUSH")?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;

    let lines = store.run(at, "log --key n")?;
    ensure!(lines.contains("increment \"n\", by 5"), "{lines}");
    ensure!(!lines.contains("live"), "{lines}");
    let flushes = lines.lines().filter(|line| line.ends_with("flush"));
    let time = flushes
        .filter_map(|line| line.split(' ').next())
        .min()
        .context("no flush")?;
    let restored = store.restored(time)?;
    let new = restored.instance();
    for load in &loads {
        load.check(new, &[])?;
    }
    let length = ask(new, "LLEN live")?;
    ensure!(
        acknowledged.contains(&length),
        "{length} of {acknowledged:?}"
    );
    assert_eq!(ask::<u64>(new, "HLEN renamed")?, 9000);
    assert_eq!(ask::<u64>(new, "GET n")?, 6);
    assert_eq!(new.digest(3)?, other);
    ask(new, "FCALL fill 1 large")
}

#[test]
fn a_flushall_after_a_failover_is_undone_from_a_directory() -> Result<()> {
    let _story = Story::begin();
    undo_a_flushall_after_a_failover(&Store::new()?)
}

#[test]
#[ignore = "needs SeaweedFS"]
fn a_flushall_after_a_failover_is_undone_from_an_s3_server() -> Result<()> {
    let _story = Story::begin();
    let server = Seaweed::start()?;
    undo_a_flushall_after_a_failover(&Store::with(server.variables())?)
}

#[test]
#[ignore = "needs Azurite"]
fn a_flushall_after_a_failover_is_undone_from_an_azure_container() -> Result<()> {
    let _story = Story::begin();
    let server = Azurite::start()?;
    let store = Store::with(server.variables())?;
    undo_a_flushall_after_a_failover(&store)?;
    let (other, count) = (Server::start(&[])?, |list: String| list.lines().count());
    let before = count(store.run(other.instance(), "backup --list")?);
    for command in ["backup", "backup --keep 1 --interval 0s", "backup --verify"] {
        ask::<()>(other.instance(), "INCR n")?;
        store.run(other.instance(), command)?;
    }
    assert_eq!(
        count(store.run(other.instance(), "backup --list")?),
        before + 1
    );
    Ok(())
}

#[test]
fn late_writes_of_another_master_count_by_their_time() -> Result<()> {
    let _story = Story::begin();
    let (pair, store) = (Pair::start(&[])?, Store::new()?);
    let [a, b] = pair.instances();
    let _archivers = [store.archive(a)?, store.archive(a)?];
    wait_for_archive(a, Timestamp::UNIX_EPOCH)?;
    pair.cut();
    ask::<()>(a, "INCRBY n 1")?;
    ask::<()>(b, "INCRBY n 10")?;
    let until = moment();
    ask::<()>(b, "INCRBY n 100")?;
    wait_for_archive(a, Timestamp::UNIX_EPOCH)?;
    pair.heal();
    wait_until_equal(&[a, b], EQUAL_TIMEOUT)?;
    wait_for_archive(a, Timestamp::UNIX_EPOCH)?;
    let restored = store.restored(until)?;
    assert_eq!(ask::<u64>(restored.instance(), "GET n")?, 11);
    assert_eq!(
        store
            .run(a, &format!("log --until {until}"))?
            .matches("increment")
            .count(),
        2
    );
    Ok(())
}

#[test]
fn a_deleted_chunk_with_late_writes_is_an_error() -> Result<()> {
    let _story = Story::begin();
    let (pair, store) = (Pair::start(&[])?, Store::new()?);
    let [a, b] = pair.instances();
    let archiver = store.archive_and_wait(a)?;
    pair.cut();
    ask::<()>(b, "SET late needle")?;
    let until = moment();
    wait_for_archive(a, Timestamp::UNIX_EPOCH)?;
    pair.heal();
    wait_until_equal(&[a, b], EQUAL_TIMEOUT)?;
    wait_for_archive(a, Timestamp::UNIX_EPOCH)?;
    wait_for_archive(a, Timestamp::UNIX_EPOCH)?;
    drop(archiver);
    assert_eq!(store.restored(until)?.instance().keys()?, 1);
    // The write is also found if it has arrived an hour later.
    for path in store
        .chunks()?
        .into_iter()
        .skip_while(|path| !has_needle(path))
    {
        let (folder, name) = (
            path.parent().context("no folder")?,
            path.file_name().context("no name")?.to_string_lossy(),
        );
        let later_ms = name[..13].parse::<u64>()? + 3_600_000;
        let folder = folder.with_extension((later_ms / 100_000_000).to_string());
        std::fs::create_dir_all(&folder)?;
        std::fs::rename(&path, folder.join(format!("{later_ms}{}", &name[13..])))?;
    }
    assert_eq!(store.restored(until)?.instance().keys()?, 1);
    ensure!(
        store
            .run(a, &format!("log --until {until}"))?
            .contains("needle")
    );
    let late = store.chunks()?.into_iter().find(has_needle);
    std::fs::remove_file(late.context("no chunk has the write")?)?;
    let empty = Server::start(&[("server-id", "9")])?;
    store.refuses(empty.instance(), until, "can hold writes that server id")?;
    store.run(
        empty.instance(),
        &format!("restore --until {until} --inexact"),
    )?;
    Ok(())
}

/// Returns an old primary, its successor, and an archive with a write that only the old one has, and a time after it.
fn lose_an_archived_write() -> Result<([Server; 2], Store, Timestamp)> {
    let (primary, store) = (Server::start(&[("server-id", "1")])?, Store::new()?);
    let replica = replica_of(primary.port(), &[])?;
    let (old, at) = (primary.instance(), replica.instance());
    old.ask::<()>(&["FUNCTION", "LOAD", LIBRARY])?;
    ask::<()>(old, "SET n 10")?;
    let archiver = store.archive_and_wait(old)?;
    wait_until_equal(&[old, at], EQUAL_TIMEOUT)?;
    ask::<()>(at, "SLAVEOF NO ONE")?;
    ask::<()>(old, "INCRBY n 5")?;
    let before = moment();
    wait_for_archive(old, Timestamp::UNIX_EPOCH)?;
    drop(archiver);
    Ok(([primary, replica], store, before))
}

#[test]
#[ignore = "long"]
fn a_rename_before_the_return_of_lost_writes_leaves_the_present_restorable() -> Result<()> {
    let _story = Story::begin();
    let (servers, store, _) = lose_an_archived_write()?;
    let [old, at] = servers.each_ref().map(Server::instance);
    ask::<()>(at, "FCALL fill 1 large")?;
    ask::<()>(at, "RENAME large renamed")?;
    let epoch = at.status()?.epoch;
    ask::<()>(old, &format!("TANDEM FOLLOW {epoch} 127.0.0.1 {}", at.port))?;
    wait_for("the lost write", TIMEOUT, || {
        Ok((ask::<u64>(at, "GET n")? == 15).then_some(()))
    })?;
    let _archiver = store.archive_and_wait(at)?;
    let until = moment();
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    assert_eq!(store.restored(until)?.instance().digest(0)?, at.digest(0)?);
    Ok(())
}

#[test]
fn writes_that_a_failover_lost_stay_lost() -> Result<()> {
    let _story = Story::begin();
    let ([mut primary, successor], store, before) = lose_an_archived_write()?;
    let at = successor.instance();
    primary.kill();
    let between = moment();
    let _archiver = store.archive(at)?;
    wait_for_archive(at, between)?;
    ask::<()>(at, "FCALL fill 1 large")?;
    ask::<()>(at, "RENAME large renamed")?;
    let after = moment();
    wait_for_archive(at, between)?;
    assert_eq!(store.restored(after)?.instance().digest(0)?, at.digest(0)?);
    assert_eq!(ask::<u64>(store.restored(before)?.instance(), "GET n")?, 15);
    let empty = Server::start(&[("server-id", "9")])?;
    store.refuses(empty.instance(), between, "that the primary lost")
}

#[test]
fn retention_spares_the_backup_of_a_stopped_archive() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[])?, Store::new()?);
    let at = server.instance();
    let until = store.archive_one_write(at)?;
    moment();
    for _ in 0..2 {
        store.run(at, "backup --keep 1 --interval 0s")?;
    }
    assert_eq!(store.restored(until)?.instance().keys()?, 1);
    assert_eq!(store.run(at, "backup --list")?.lines().count(), 3);
    Ok(())
}

#[test]
#[ignore = "long"]
fn an_archive_does_not_release_the_log_of_another() -> Result<()> {
    let _story = Story::begin();
    let mut server = Server::start(&[("binlog-file-size", "1mb"), ("expire-logs-nums", "1")])?;
    let (at, stopped, running) = (server.instance(), Store::new()?, Store::new()?);
    let load = Load::new("k", 0..4000).with_value_bytes(1000);
    drop(stopped.archive_and_wait(at)?);
    load.write(at, 1)?;
    let until = moment();
    let archiver = running.archive(at)?;
    wait_for_archive(at, until)?;
    drop(archiver);
    ask::<()>(at, "SAVE")?;
    server.restart()?;
    // The reports are read just before each purge.
    wait_for("the stored report", TIMEOUT, || Ok(at.status()?.archive))?;
    let _archiver = stopped.archive_and_wait(at)?;
    load.check(stopped.restored(until)?.instance(), &[])
}

#[test]
fn a_time_that_cannot_be_restored_changes_nothing() -> Result<()> {
    let _story = Story::begin();
    let (old, new, store) = (Server::start(&[])?, Server::start(&[])?, Store::new()?);
    let (at, target, before) = (old.instance(), new.instance(), moment());
    ask::<()>(at, "SET saved 1")?;
    let archiver = store.archive(at)?;
    wait_for_archive(at, before)?;
    at.ask::<()>(&["SET", "logged", "needle"])?;
    let until = moment();
    wait_for_archive(at, before)?;
    wait_for_archive(at, before)?;
    drop(archiver);
    store.refuses(target, before, "the archive begins at")?;
    store.refuses(target, moment(), "the archived log ends at")?;
    let path = store
        .chunks()?
        .into_iter()
        .find(has_needle)
        .context("no chunk has the write")?;
    let bytes = std::fs::read(&path)?;
    std::fs::write(&path, &bytes[..bytes.len() - 1])?;
    store.refuses(target, until, "is damaged")?;
    std::fs::remove_file(&path)?;
    store.refuses(target, until, "has a gap")?;
    std::fs::write(&path, bytes)?;
    store.run(target, &format!("restore --until {until}"))?;
    assert_eq!(target.digest(0)?, at.digest(0)?);
    Ok(())
}

#[test]
#[ignore = "long"]
fn the_log_is_kept_for_the_archive_up_to_its_limit() -> Result<()> {
    let _story = Story::begin();
    let mut server = Server::start(&[("binlog-file-size", "1mb"), ("expire-logs-nums", "1")])?;
    let (at, store) = (server.instance(), Store::new()?);
    let load = Load::new("k", 0..4000).with_value_bytes(1000);
    drop(store.archive_and_wait(at)?);
    load.write(at, 1)?;
    ask::<()>(at, "SAVE")?;
    let kept = moment();
    server.restart()?;
    // The report is read just before each purge.
    wait_for("the stored report", TIMEOUT, || Ok(at.status()?.archive))?;
    drop(store.archive_and_wait(at)?);
    load.check(store.restored(kept)?.instance(), &[])?;

    load.tagged("lost").write(at, 1)?;
    let lost = moment();
    ask::<()>(at, "SAVE")?;
    ask::<()>(at, "CONFIG SET binlog-size-max 1mb")?;
    wait_for("a purge of unarchived log", TIMEOUT, || {
        Ok(server.output().contains("overrun=true").then_some(()))
    })?;
    let _archiver = store.archive(at)?;
    wait_for_archive(at, lost)?;
    let (empty, first) = (Server::start(&[])?, store.chunks()?.remove(0));
    store.refuses(empty.instance(), lost, "has a gap")?;
    // With one writer, a later gap cannot hold earlier writes.
    load.check(store.restored(kept)?.instance(), &[])?;

    // A swap needs a third backup, which displaces the first one and its log.
    let swapped = moment();
    ask::<()>(at, "SWAPDB 0 1")?;
    wait_for_archive(at, swapped)?;
    ask::<()>(at, "SET after 1")?;
    let until = moment();
    wait_for_archive(at, swapped)?;
    wait_for("the deletion of old log", TIMEOUT, || {
        Ok((!first.exists()).then_some(()))
    })?;
    store.refuses(empty.instance(), kept, "the archive begins at")?;
    let restored = store.restored(until)?;
    assert_eq!(restored.instance().keys()?, at.keys()?);
    assert_eq!(
        ask::<Vec<String>>(restored.instance(), "KEYS *")?,
        ["after"]
    );
    Ok(())
}

#[test]
fn the_end_of_an_archive_removes_its_status() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[])?, Store::new()?);
    let at = server.instance();
    ask::<()>(at, "TANDEM ARCHIVE END")?;
    let mut archiver = store.archive_and_wait(at)?;
    archiver.kill();
    wait_for("the end of the archive", TIMEOUT, || {
        ask::<()>(at, "TANDEM ARCHIVE END")?;
        Ok(at.status()?.archive.is_none().then_some(()))
    })
}

#[test]
fn an_archive_follows_the_data_set_on_which_two_masters_agree() -> Result<()> {
    let _story = Story::begin();
    let store = Store::new()?;
    let first = Server::start(&[("server-id", "1")])?;
    let a = first.instance();
    let _archiver = store.archive(a)?;
    wait_for("a backup of the empty master", TIMEOUT, || {
        Ok(a.status()?.archive.filter(|it| it.earliest_ms > 0))
    })?;
    let linked = moment();
    let second = Server::start(&[("server-id", "2"), ("cluster-id", &"0".repeat(40))])?;
    let b = second.instance();
    for (at, peer, id) in [(a, b, 2), (b, a, 1)] {
        let port = peer.address().port();
        ask::<()>(at, &format!("TANDEM PEERS 127.0.0.1 {port} {id}"))?;
    }
    ask::<()>(b, "SET k 1")?;
    wait_until_equal(&[a, b], EQUAL_TIMEOUT)?;
    wait_for_archive(a, linked)?;
    store.run(a, "backup --verify")?;
    store.run(a, "backup")?;
    let restored = Server::start(&[("server-id", "9")])?;
    store.run(restored.instance(), "restore")?;
    assert_eq!(ask::<u64>(restored.instance(), "GET k")?, 1);
    Ok(())
}
