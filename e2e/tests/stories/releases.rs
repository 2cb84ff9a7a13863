//! This build reads the files and messages of earlier releases.
//!
//! Each release has an archive in `releases/archives`, which `record` makes with its binary:
//!
//! ```text
//! data/            data directory after a kill: a checkpoint and the log that follows it
//! backup/          backup of the same data
//! archive/         a backup and the archived log that lead to the same data, at the time in `archive.time`
//! source.link      bytes from the primary to a replica: handshake, full resync, records
//! replica.link     bytes in the other direction
//! status.json      `TANDEM STATUS` of both
//! replies.json     queries, and the replies of the primary
//! local/           directory of `tandem local`, with its manifest `local.yaml` and the replies in `local.json`
//! quorum/          the same for a quorum
//! sharded/         directory of a `ShardedCluster` after moves
//! sharded-backup/  its backup
//! ```
//!
//! Older releases lack some parts. That of bdce2d8 has a smaller workload: strings, counters and hashes.

mod interface;
mod record;
mod upgrade;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use serde_json::Value;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Local, Server, Sharded, Story, ports};
use tandem_proto::status::{InstanceStatus, StatusError};

use crate::backup::store::{moment, wait_for_archive};
use crate::stage::{TIMEOUT, succeeds, wait_for_value};
use record::{
    ARCHIVES, OPTIONS, PAIR, QUORUM, SHARDED_KEYS, TIMEOUT_FACTOR, accept, dialling_replica, reply,
    sharded_spec, start_archiver, tar,
};

/// The release from which a rolling upgrade works.
const PREVIOUS: &str = "0.3.0";
const RELEASES_BEFORE_PREVIOUS: usize = 7;

/// Runs a check on the unpacked archive of each release that has this part.
fn for_each_release(part: &str, check: impl Fn(&Path) -> Result<()>) -> Result<()> {
    let _story = Story::begin();
    let mut checked = 0;
    for entry in fs::read_dir(ARCHIVES)? {
        let (archive, files) = (entry?.path(), tempfile::tempdir()?);
        tar("-xzf", &archive, files.path())?;
        if files.path().join(part).exists() {
            check(files.path()).with_context(|| archive.display().to_string())?;
            checked += 1;
        }
    }
    ensure!(checked > 0, "no release has `{part}`");
    Ok(())
}

/// Runs a check on the unpacked archive of the previous release.
fn with_previous_release(check: impl Fn(&Path) -> Result<()>) -> Result<()> {
    let _story = Story::begin();
    let files = tempfile::tempdir()?;
    let archive = Path::new(ARCHIVES).join(format!("{PREVIOUS}.tar.gz"));
    tar("-xzf", &archive, files.path())?;
    check(files.path())
}

fn recorded_replies(file: &Path) -> Result<BTreeMap<String, String>> {
    Ok(serde_json::from_slice(&fs::read(file)?)?)
}

/// Returns a recorded reply of `TANDEM CONFLICTS` without its values, if the journal may have dropped them by now.
fn aged_conflicts(recorded: &str) -> Option<String> {
    const AGE_MAX_MS: i64 = 30 * 24 * 3_600_000;
    let mut words: Vec<&str> = recorded.split(' ').collect();
    let time_at = words.iter().position(|word| *word == "time-ms")?;
    let written_ms: i64 = words.get(time_at + 1)?.parse().ok()?;
    for at in 1..words.len() {
        match words[at - 1] {
            "[value" => words[at] = "nil",
            "length" => words[at] = "0",
            _ => {}
        }
    }
    (Timestamp::now().as_millisecond() > written_ms + AGE_MAX_MS).then(|| words.join(" "))
}

fn check_replies(at: Instance, replies: &BTreeMap<String, String>) -> Result<()> {
    for (query, recorded) in replies {
        let found = reply(at, query)?;
        ensure!(
            found == *recorded || Some(&found) == aged_conflicts(recorded).as_ref(),
            "`{query}` gives {found}, not {recorded}"
        );
    }
    Ok(())
}

fn start_on_data(files: &Path) -> Result<Server> {
    let mut server = Server::prepare(ports::free()?, OPTIONS)?;
    std::os::unix::fs::symlink(files.join("data"), server.data())?;
    server.start_again()?;
    Ok(server)
}

/// Whether `new` has every field of `old`, with the same value.
fn includes(new: &Value, old: &Value) -> bool {
    match old {
        Value::Object(fields) => fields.iter().all(|(name, old)| includes(&new[name], old)),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .all(|(at, old)| includes(&new[at], old)),
        _ => new == old,
    }
}

#[test]
fn an_old_data_directory_is_recovered_and_can_be_written() -> Result<()> {
    for_each_release("data", |files| {
        let replies = recorded_replies(&files.join("replies.json"))?;
        let mut server = start_on_data(files)?;
        let at = server.instance();
        check_replies(at, &replies)?;
        for command in [
            "HSET saved:large-hash new 1",
            "SAVE",
            "HDEL saved:large-hash new",
        ] {
            reply(at, command)?;
        }
        server.restart()?;
        check_replies(at, &replies)
    })
}

/// A tree is converted before its manifest is replaced.
#[test]
#[ignore = "long"]
fn the_first_start_on_old_data_can_be_interrupted() -> Result<()> {
    for_each_release("data", |files| {
        let manifest = files.join("data/db0/MANIFEST");
        let old = fs::read(&manifest)?;
        let mut server = start_on_data(files)?;
        server.kill();
        fs::write(&manifest, old)?;
        server.start_again()?;
        let replies = recorded_replies(&files.join("replies.json"))?;
        check_replies(server.instance(), &replies)
    })
}

/// `SET` looks only at the stub of a long string.
#[test]
#[ignore = "long"]
fn old_keys_are_replaced_without_being_read_first() -> Result<()> {
    for_each_release("data", |files| {
        let mut server = start_on_data(files)?;
        let at = server.instance();
        let keys: Vec<String> = at.ask(&["KEYS", "*"])?;
        server.kill();
        server.start_again()?;
        for key in &keys {
            at.ask::<()>(&["SET", key, "new"])?;
        }
        reply(at, "SAVE")?;
        server.restart()?;
        ensure!(
            at.keys()? == keys.len() as u64,
            "{} of {keys:?}",
            at.keys()?
        );
        keys.iter()
            .try_for_each(|key| wait_for_value(at, key, "new"))
    })
}

fn continue_in_old_directories(part: &str, services: &[&str]) -> Result<()> {
    for_each_release(part, |files| {
        let directory = files.join(part);
        let manifest = directory.with_extension("yaml");
        // The user renames the removed fields. The stored state keeps them.
        let renamed = fs::read_to_string(&manifest)?
            .replace("apartMs", "spreadDelayMs")
            .replace("assembleMs", "startupGraceMs")
            .replace("openMs", "promotionTimeoutMs")
            .replace("quietMs", "failoverCooldownMs");
        fs::write(&manifest, renamed)?;
        let local = Local::start_on_directory(&manifest, &directory, TIMEOUT_FACTOR)?;
        local.wait_until_ready()?;
        let replies = recorded_replies(&directory.with_extension("json"))?;
        let instances = local.instances()?;
        for at in &instances {
            check_replies(*at, &replies)?;
        }
        for service in services {
            reply(local.service(service)?, "INCR upgraded")?;
        }
        let (mut instances, sum) = (instances.into_iter(), services.len().to_string());
        instances.try_for_each(|at| wait_for_value(at, "upgraded", &sum))
    })
}

#[test]
#[ignore = "long"]
fn tandem_local_continues_in_an_old_directory() -> Result<()> {
    continue_in_old_directories(PAIR.0, PAIR.2)
}

#[test]
#[ignore = "long"]
fn a_quorum_continues_in_an_old_directory() -> Result<()> {
    continue_in_old_directories(QUORUM.0, QUORUM.2)
}

/// Checks the keys of a cluster that has one shard.
fn check_sharded_keys(cluster: &Sharded) -> Result<()> {
    let at = cluster.local.first_service();
    SHARDED_KEYS
        .iter()
        .try_for_each(|key| wait_for_value(at, key, key))
}

#[test]
#[ignore = "long"]
fn old_shards_continue_and_move_their_partitions() -> Result<()> {
    for_each_release("sharded", |files| {
        let directory = files.join("sharded");
        let mut cluster = Sharded::start_on(sharded_spec(2), Some(&directory), TIMEOUT_FACTOR)?;
        cluster.set("shards", 1)?;
        cluster.wait_until_balanced()?;
        check_sharded_keys(&cluster)
    })
}

fn restore(at: Instance, store: &Path, options: &str) -> Result<()> {
    let command = format!("restore {} {options}", store.display());
    succeeds(at, command.trim_end()).map(drop)
}

/// Restores a store into a new server, which must then give the recorded replies.
fn check_restore(files: &Path, store: &str, options: &str) -> Result<Server> {
    let server = Server::start(&[])?;
    restore(server.instance(), &files.join(store), options)?;
    let mut replies = recorded_replies(&files.join("replies.json"))?;
    // The backups of earlier releases have no users.
    replies.retain(|query, _| !query.starts_with("ACL"));
    check_replies(server.instance(), &replies)?;
    Ok(server)
}

#[test]
#[ignore = "long"]
fn an_old_backup_is_restored() -> Result<()> {
    for_each_release("backup", |files| {
        check_restore(files, "backup", "").map(drop)
    })
}

#[test]
#[ignore = "long"]
fn an_old_backup_of_shards_is_restored() -> Result<()> {
    for_each_release("sharded-backup", |files| {
        let cluster = Sharded::start(sharded_spec(1), TIMEOUT_FACTOR)?;
        restore(
            cluster.local.first_service(),
            &files.join("sharded-backup"),
            "",
        )?;
        check_sharded_keys(&cluster)
    })
}

#[test]
#[ignore = "long"]
fn an_old_log_archive_is_restored_and_continued() -> Result<()> {
    for_each_release("archive", |files| {
        let recorded = fs::read_to_string(files.join("archive.time"))?;
        check_restore(files, "archive", &format!("--until {recorded}"))?;

        let primary = start_on_data(files)?;
        let at = primary.instance();
        let _archiver = start_archiver(at, files)?;
        reply(at, "COPY saved:string upgraded DB 1")?;
        let until = moment();
        wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
        let restored = check_restore(files, "archive", &format!("--until {until}"))?;
        ensure!(
            restored.instance().digest(1)? == at.digest(1)?,
            "the new write is missing"
        );
        Ok(())
    })
}

#[test]
#[ignore = "long"]
fn a_replica_follows_an_old_primary() -> Result<()> {
    with_previous_release(|files| {
        let (replica, listener) = dialling_replica()?;
        let mut link = accept(&listener)?;
        link.write_all(&fs::read(files.join("source.link"))?)?;
        let replies = recorded_replies(&files.join("replies.json"))?;
        wait_for("the recorded data", TIMEOUT, || {
            check_replies(replica.instance(), &replies).map(Some)
        })
        .with_context(|| replica.output())
    })
}

#[test]
fn a_primary_accepts_the_handshake_of_an_old_replica() -> Result<()> {
    with_previous_release(|files| {
        let primary = start_on_data(files)?;
        let mut link = TcpStream::connect(("127.0.0.1", primary.port() + ports::LINK_OFFSET))?;
        link.write_all(&fs::read(files.join("replica.link"))?)?;
        wait_for("a full resync", TIMEOUT, || {
            Ok((primary.instance().info("stats")?["sync_full"] != "0").then_some(()))
        })
        .with_context(|| primary.output())
    })
}

#[test]
fn every_field_of_the_previous_status_is_understood() -> Result<()> {
    with_previous_release(|files| {
        let text = fs::read_to_string(files.join("status.json"))?;
        let decoded = serde_json::to_value(serde_json::from_str::<[InstanceStatus; 2]>(&text)?)?;
        ensure!(
            includes(&decoded, &serde_json::from_str(&text)?),
            "{text} is read as {decoded}"
        );
        Ok(())
    })
}

#[test]
fn the_status_of_an_older_release_is_refused_as_too_old() -> Result<()> {
    let too_old = Cell::new(0);
    for_each_release("status.json", |files| {
        let both: [Value; 2] = serde_json::from_slice(&fs::read(files.join("status.json"))?)?;
        match InstanceStatus::parse(both[0].to_string().as_bytes()) {
            Err(StatusError::TooOld) => too_old.update(|count| count + 1),
            read => drop(read?),
        }
        Ok(())
    })?;
    ensure!(too_old.get() == RELEASES_BEFORE_PREVIOUS, "{too_old:?}");
    Ok(())
}
