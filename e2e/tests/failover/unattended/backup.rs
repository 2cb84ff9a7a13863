//! The archiver and a running backup find an elected primary.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::{ScratchDirectory, ServerProcess, output_of};
use tandem_e2e::story::load::Load;
use tandem_e2e::story::ports::LINK_OFFSET;
use tandem_e2e::story::{Instance, Local, Proxy, Server, Story, binary};

use super::quorum::{Quorum, Resource, key_of, two_shards};
use crate::support::HEAL_TIMEOUT;

fn tool(name: &str, directory: &ScratchDirectory, server: Instance) -> Result<Command> {
    let mut command = Command::new(binary::path()?);
    command.arg(name).arg(directory.path().join("store"));
    command.args(["--server", &server.address().to_string()]);
    Ok(command)
}

fn spawn(name: &str, directory: &ScratchDirectory, server: Instance) -> Result<ServerProcess> {
    ServerProcess::spawn(
        &mut tool(name, directory, server)?,
        &directory.path().join("output"),
    )
}

/// Writes a key, and returns a later time that the archive has reached.
fn write_and_archive(primary: Instance, key: &str, value: &str) -> Result<Timestamp> {
    primary.ask::<()>(&["SET", key, value])?;
    let written = Timestamp::now();
    wait_for("an archived write", HEAL_TIMEOUT, || {
        // An idle archiver is up to half a minute behind.
        primary.ask::<()>(&["SET", key, value])?;
        let period = primary.status()?.archive.unwrap_or_default();
        let latest = Timestamp::from_millisecond(period.latest_ms as i64)?;
        Ok((period.earliest_ms > 0 && latest > written).then_some(latest))
    })
}

/// Archives through a Service, and restores a write that an elected primary has taken.
fn archive_across_election(local: &Local, quorum: &Quorum, key: &str) -> Result<()> {
    let directory = ScratchDirectory::new(None)?;
    let archiver = spawn("archive", &directory, local.first_service())?;
    write_and_archive(quorum.primary.instance()?, key, "before")
        .with_context(|| archiver.last_output())?;

    local.freeze_operator()?;
    let elected = quorum.fail(Signal::KILL)?;
    let until = write_and_archive(elected, key, "after").with_context(|| archiver.last_output())?;

    let copy = Server::start(&[("server-id", "9")])?;
    output_of(tool("restore", &directory, copy.instance())?.args(["--until", &until.to_string()]))?;
    assert_eq!(copy.instance().ask::<String>(&["GET", key])?, "after");
    Ok(())
}

#[test]
#[ignore = "long"]
fn the_archiver_finds_an_elected_primary() -> Result<()> {
    let _story = Story::begin();
    let single = Resource::single()?;
    archive_across_election(&single.local, &single.quorum("a")?, "k")
}

#[test]
#[ignore = "long"]
fn the_archiver_finds_the_elected_primary_of_a_shard() -> Result<()> {
    let _story = Story::begin();
    let (cluster, shards) = two_shards()?;
    archive_across_election(&cluster.local, &shards[1], &key_of(1))
}

#[test]
#[ignore = "long"]
fn a_backup_begins_again_at_an_elected_primary() -> Result<()> {
    let _story = Story::begin();
    let single = Resource::single()?;
    let quorum = single.quorum("a")?;
    let primary = quorum.primary.instance()?;
    Load::new("k", 0..4_000)
        .with_value_bytes(1000)
        .write(primary, 1)?;
    let proxy = Proxy::to_port(primary.port)?;
    proxy.throttle(100_000);
    let mut backup = spawn(
        "backup",
        &single.directory,
        Instance::at(proxy.port() + LINK_OFFSET),
    )?;
    wait_for("a running backup", HEAL_TIMEOUT, || {
        Ok((proxy.bytes() > 50_000).then_some(()))
    })?;

    single.local.freeze_operator()?;
    let elected = quorum.fail(Signal::KILL)?;
    proxy.close_all();
    let status = wait_for("the end of the backup", HEAL_TIMEOUT, || Ok(backup.ended()))?;
    ensure!(status.success(), "{}", backup.last_output());
    let text = output_of(tool("backup", &single.directory, elected)?.arg("--verify"))?;
    ensure!(text.contains("4000 keys are equal"), "{text}");
    Ok(())
}
