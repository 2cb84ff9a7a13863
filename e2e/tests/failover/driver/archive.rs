//! An archiver that follows `-rw` through all faults of a seed.

use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use jiff::Timestamp;
use tandem_e2e::client::wait_for;
use tandem_e2e::driver::modules;
use tandem_e2e::process::{ScratchDirectory, ServerProcess, output_of};
use tandem_e2e::story::{Instance, Ledger, Server, binary};

use super::disk::HEAL_LIMIT;

pub(super) struct Archiver {
    process: ServerProcess,
    source: Instance,
    directory: ScratchDirectory,
}

fn tool(name: &str, directory: &ScratchDirectory, server: Instance) -> Result<Command> {
    let mut command = Command::new(binary::path()?);
    command.arg(name).arg(directory.path().join("store"));
    command.args(["--server", &server.address().to_string()]);
    Ok(command)
}

impl Archiver {
    pub(super) fn start(source: Instance) -> Result<Self> {
        let directory = ScratchDirectory::new(None)?;
        let mut command = tool("archive", &directory, source)?;
        let process = ServerProcess::spawn(&mut command, &directory.path().join("output"))?;
        Ok(Self {
            process,
            source,
            directory,
        })
    }

    /// Fails unless the archive catches up, and a restore from it has every acknowledged write. Keys with `tag`
    /// are at the archiver's address.
    pub(super) fn check(&self, ledgers: &[Ledger], tag: &str, last_round: usize) -> Result<()> {
        let copy = Server::start(&[("server-id", "9")])?;
        let has_reached = |time: Timestamp| -> Result<bool> {
            let period = self.source.status()?.archive.unwrap_or_default();
            Ok((period.earliest_ms..period.latest_ms).contains(&(time.as_millisecond() as u64)))
        };
        // After a gap in the log, the period begins again with the next backup.
        let until = wait_for("the archive to reach the present", HEAL_LIMIT, || {
            let now = Timestamp::now();
            // An idle archiver is up to half a minute behind.
            self.source
                .ask::<()>(&["SET", &format!("{tag}archived"), "1", "PX", "3000"])?;
            std::thread::sleep(Duration::from_secs(5));
            Ok(has_reached(now)?.then_some(now))
        });
        let until = until.map_err(|error| error.context(self.process.last_output()))?;
        let mut restore = tool("restore", &self.directory, copy.instance())?;
        output_of(restore.args(["--until", &until.to_string()]))?;
        modules::check(copy.instance(), tag, last_round)?;
        ledgers
            .iter()
            .try_for_each(|it| it.check_all(&[copy.instance()]).map(drop))
    }
}
