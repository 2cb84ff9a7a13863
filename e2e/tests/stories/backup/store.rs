//! A backup store, the tools that use it, and waits for its archive.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::{Instance, Server, binary};
use tempfile::TempDir;

use crate::duplication::site::ask;
use crate::stage::TIMEOUT;

pub(super) const LIBRARY: &str = "#!lua name=l\nredis.register_function('fill', function(k) \
                       for i = 1, 9000 do redis.call('HSET', k[1], i, i) end end)";

/// A store, and the tools that use it.
pub(super) struct Store {
    directory: TempDir,
    variables: Vec<(&'static str, String)>,
}

impl Store {
    /// Returns an empty store in a directory.
    pub(super) fn new() -> Result<Self> {
        let mut store = Self::with(Vec::new())?;
        let path = store.directory.path().join("store").display().to_string();
        store.variables.push(("TANDEM_STORE", path));
        Ok(store)
    }

    /// Returns the store that these environment variables name.
    pub(super) fn with(variables: Vec<(&'static str, String)>) -> Result<Self> {
        Ok(Self {
            directory: TempDir::new()?,
            variables,
        })
    }

    pub(super) fn command(&self, at: Instance, words: &str) -> Result<Command> {
        let mut command = Command::new(binary::path()?);
        command
            .args(words.split(' '))
            .env_clear()
            .envs(self.variables.clone());
        command.env("TANDEM_SERVER", at.address().to_string());
        Ok(command)
    }

    /// Starts an archiver, which is killed when it is dropped.
    pub(super) fn archive(&self, at: Instance) -> Result<ServerProcess> {
        let log = self.directory.path().join("output");
        ServerProcess::spawn(
            &mut self.command(at, "archive --keep 2 --interval 0s")?,
            &log,
        )
    }

    /// Starts an archiver, and waits until the archive can restore the present.
    pub(super) fn archive_and_wait(&self, at: Instance) -> Result<ServerProcess> {
        let archiver = self.archive(at)?;
        wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
        Ok(archiver)
    }

    /// Archives a backup and one later write, and stops the archiver. Returns a time after the write.
    pub(super) fn archive_one_write(&self, at: Instance) -> Result<Timestamp> {
        let _archiver = self.archive_and_wait(at)?;
        ask::<()>(at, "SET logged 1")?;
        let until = moment();
        wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
        Ok(until)
    }

    pub(super) fn run(&self, at: Instance, words: &str) -> Result<String> {
        let ended = self.command(at, words)?.output()?;
        let errors = String::from_utf8(ended.stderr)?;
        ensure!(ended.status.success(), "`{words}` gives {errors}");
        Ok(String::from_utf8(ended.stdout)?)
    }

    /// Checks that a tool fails with this reason.
    pub(super) fn fails(&self, at: Instance, words: &str, reason: &str) -> Result<()> {
        let error = self.run(at, words).err();
        let error = error.with_context(|| format!("`{words}` misses that {reason}"))?;
        ensure!(error.to_string().contains(reason), "{error}");
        Ok(())
    }

    pub(super) fn restored(&self, until: impl std::fmt::Display) -> Result<Server> {
        let server = Server::start(&[("server-id", "9")])?;
        self.run(server.instance(), &format!("restore --until {until}"))?;
        Ok(server)
    }

    pub(super) fn refuses(&self, at: Instance, until: Timestamp, reason: &str) -> Result<()> {
        self.fails(at, &format!("restore --until {until}"), reason)?;
        ensure!(at.keys()? == 0, "the failed restore has left keys");
        Ok(())
    }

    /// Returns the files of a directory store.
    pub(super) fn files(&self) -> Result<Vec<PathBuf>> {
        let mut folders = vec![self.directory.path().join("store")];
        let mut all = Vec::new();
        while let Some(folder) = folders.pop() {
            for path in std::fs::read_dir(folder)?
                .flatten()
                .map(|entry| entry.path())
            {
                if path.is_dir() {
                    folders.push(path);
                } else {
                    all.push(path);
                }
            }
        }
        Ok(all)
    }

    /// Returns the chunks of a directory store, oldest first.
    pub(super) fn chunks(&self) -> Result<Vec<PathBuf>> {
        let log = self.directory.path().join("store/log");
        let mut all = self.files()?;
        all.retain(|path| path.starts_with(&log));
        all.retain(|path| path.extension().is_some_and(|end| end == "lz4"));
        all.sort();
        Ok(all)
    }
}

/// Whether a chunk has the word `needle`.
pub(super) fn has_needle(path: &PathBuf) -> bool {
    std::fs::read(path).is_ok_and(|all| all.windows(6).any(|some| some == b"needle"))
}

/// Returns a time between all earlier and all later writes.
pub(crate) fn moment() -> Timestamp {
    // A server's clock follows the wall clock within a few milliseconds.
    let margin = Duration::from_millis(50);
    std::thread::sleep(margin);
    let now = Timestamp::now();
    std::thread::sleep(margin);
    now
}

/// Waits until the archive can restore the present, from a backup that ended after `after`.
pub(crate) fn wait_for_archive(at: Instance, after: Timestamp) -> Result<()> {
    let after_ms = after.as_millisecond() as u64;
    let now_ms = moment().as_millisecond() as u64;
    let mut is_written = false;
    // Without a write, the next chunk can be half a minute away.
    let mut write = redis::pipe();
    write.cmd("SELECT").arg(9).set("tick", 1).del("tick");
    wait_for("the archive to reach the present", TIMEOUT, || {
        if !is_written {
            write.exec(&mut at.connect()?)?;
            is_written = true;
        }
        let period = at.status()?.archive.unwrap_or_default();
        Ok((period.earliest_ms > after_ms && period.latest_ms > now_ms).then_some(()))
    })
}
