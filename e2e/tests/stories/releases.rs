//! This build reads the files and messages of earlier releases.
//!
//! Each release has an archive in `releases/archives`, which `record` makes with its binary:
//!
//! ```text
//! data/          data directory after a kill: a checkpoint and the log that follows it
//! backup/        backup of the same data
//! source.link    bytes from the primary to a replica: handshake, full resync, records
//! replica.link   bytes in the other direction
//! refusal.link   link format 1 only: the answer to a newer greeting, after which the replica dials again
//! status.json    `TANDEM STATUS` of both
//! replies.json   queries, and the replies of the primary
//! local/         directory of `tandem local`, with its manifest `local.yaml` and the replies in `local.json`
//! ```
//!
//! An archive may lack the backup or `local`. That of bdce2d8 has a smaller workload: strings, counters and hashes.

mod interface;
mod record;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Local, Server, Story, ports};
use tandem_proto::status::InstanceStatus;

use crate::stage::{TIMEOUT, tool, wait_for_value};
use record::{ARCHIVES, OPTIONS, TIMEOUT_FACTOR, accept, dialling_replica, reply, tar};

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

fn recorded_replies(file: &Path) -> Result<BTreeMap<String, String>> {
    Ok(serde_json::from_slice(&fs::read(file)?)?)
}

fn check_replies(at: Instance, replies: &BTreeMap<String, String>) -> Result<()> {
    for (query, recorded) in replies {
        let found = reply(at, query)?;
        ensure!(
            found == *recorded,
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
        server.stop()?;
        server.start_again()?;
        check_replies(at, &replies)
    })
}

/// A tree is converted before its manifest is replaced.
#[test]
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

#[test]
fn tandem_local_continues_in_an_old_directory() -> Result<()> {
    for_each_release("local", |files| {
        let (manifest, directory) = (files.join("local.yaml"), files.join("local"));
        let local = Local::start_on_directory(&manifest, &directory, TIMEOUT_FACTOR)?;
        local.wait_until_ready()?;
        let replies = recorded_replies(&files.join("local.json"))?;
        let instances = local.instances()?;
        for at in &instances {
            check_replies(*at, &replies)?;
        }
        for slot in ["a", "b"] {
            reply(local.service(slot)?, "INCR upgraded")?;
        }
        let mut instances = instances.into_iter();
        instances.try_for_each(|at| wait_for_value(at, "upgraded", "2"))
    })
}

#[test]
fn an_old_backup_is_restored() -> Result<()> {
    for_each_release("backup", |files| {
        let server = Server::start(&[])?;
        let (code, text) = tool(
            server.instance(),
            &format!("restore {}/backup", files.display()),
        )?;
        ensure!(code == 0, "{text}");
        let mut replies = recorded_replies(&files.join("replies.json"))?;
        // A backup has no users.
        replies.retain(|query, _| !query.starts_with("ACL"));
        check_replies(server.instance(), &replies)
    })
}

#[test]
fn a_replica_follows_an_old_primary() -> Result<()> {
    for_each_release("source.link", |files| {
        let (replica, listener) = dialling_replica()?;
        let mut links = Vec::new();
        for part in ["refusal.link", "source.link"] {
            if files.join(part).exists() {
                let mut link = accept(&listener)?;
                link.write_all(&fs::read(files.join(part))?)?;
                links.push(link);
            }
        }
        let replies = recorded_replies(&files.join("replies.json"))?;
        wait_for("the recorded data", TIMEOUT, || {
            check_replies(replica.instance(), &replies).map(Some)
        })
        .with_context(|| replica.output())
    })
}

#[test]
fn a_primary_accepts_the_handshake_of_an_old_replica() -> Result<()> {
    for_each_release("replica.link", |files| {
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
fn every_field_of_an_old_status_is_understood() -> Result<()> {
    for_each_release("status.json", |files| {
        let text = fs::read_to_string(files.join("status.json"))?;
        let decoded = serde_json::to_value(serde_json::from_str::<[InstanceStatus; 2]>(&text)?)?;
        ensure!(
            includes(&decoded, &serde_json::from_str(&text)?),
            "{text} is read as {decoded}"
        );
        Ok(())
    })
}
