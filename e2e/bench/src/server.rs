//! A Redis, Kvrocks or Tandem on loopback with a data directory of its own.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use tandem_proto::Value;

use super::cgroup::Cgroup;
use super::cores::{self, Side};
use super::load::{Load, LoadReport};
use super::settings::Settings;
use super::volume::Volume;
use tandem_e2e::client::{Client, watch_for};
use tandem_e2e::process::{ScratchDirectory, ServerProcess};
use tandem_e2e::story::ports;

/// How long a start may take, recovery included.
const START_TIMEOUT: Duration = Duration::from_mins(5);
/// How long a command on all data may take.
const SCAN_TIMEOUT: Duration = Duration::from_mins(30);

/// The server under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The system's Redis.
    Redis,
    /// Kvrocks, which does not sync its log.
    Kvrocks,
    /// This project's server.
    Tandem,
}

/// The order in which the servers are measured.
pub const KINDS: [Kind; 2] = [Kind::Redis, Kind::Tandem];

/// When the log is made durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fsync {
    /// Once a second.
    Everysec,
    /// Before each reply.
    Always,
}

impl Fsync {
    /// Returns the value of `appendfsync`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Everysec => "everysec",
            Self::Always => "always",
        }
    }
}

/// A running server.
#[derive(Debug)]
pub struct Server {
    kind: Kind,
    port: u16,
    command: Vec<String>,
    is_pinned: bool,
    // Declared before the directory, so that the process is killed before its files are removed.
    process: ServerProcess,
    directory: ScratchDirectory,
    _volume: Option<Volume>,
}

impl Server {
    /// Starts a server that syncs once a second, with more arguments, and waits until it answers.
    pub fn start(settings: &Settings, kind: Kind, more: &[&str]) -> Result<Self> {
        Self::start_on(settings, kind, Fsync::Everysec, ports::free()?, more)
    }

    /// Like [`Self::start`], with a given `appendfsync` and port.
    pub fn start_on(
        settings: &Settings,
        kind: Kind,
        fsync: Fsync,
        port: u16,
        more: &[&str],
    ) -> Result<Self> {
        Self::launch(settings, kind, fsync, port, Vec::new(), more)
    }

    /// Like [`Self::start`], in a control group.
    pub fn start_in(
        settings: &Settings,
        kind: Kind,
        group: &Cgroup,
        more: &[&str],
    ) -> Result<Self> {
        let port = ports::free()?;
        // The defaults of Kvrocks take several gigabytes, whatever memory there is.
        let part_mib = ((group.memory_bytes() >> 20) / 8).to_string();
        let mut more = more.to_vec();
        if kind == Kind::Kvrocks {
            more.extend(["--rocksdb.block_cache_size", &part_mib]);
            more.extend(["--rocksdb.write_buffer_size", &part_mib]);
            more.extend(["--rocksdb.max_write_buffer_number", "2"]);
        }
        Self::launch(
            settings,
            kind,
            Fsync::Everysec,
            port,
            group.wrapper(),
            &more,
        )
    }

    /// Starts Tandem through another program, such as valgrind.
    pub fn start_under(settings: &Settings, wrapper: &[&str]) -> Result<Self> {
        let wrapper = wrapper.iter().map(|word| (*word).to_owned()).collect();
        Self::launch(
            settings,
            Kind::Tandem,
            Fsync::Everysec,
            ports::free()?,
            wrapper,
            &[],
        )
    }

    fn launch(
        settings: &Settings,
        kind: Kind,
        fsync: Fsync,
        port: u16,
        mut command: Vec<String>,
        more: &[&str],
    ) -> Result<Self> {
        let parent = settings.dir.as_deref();
        let volume = settings.write_time().map(|time| Volume::slow(parent, time));
        let volume = volume.transpose()?;
        let directory = ScratchDirectory::new(volume.as_ref().map(Volume::path).or(parent))?;
        let data = directory.path().join("data");
        std::fs::create_dir(&data).context("failed to make a data directory")?;
        let (port_text, data_text) = (port.to_string(), data.display().to_string());
        let (program, words): (_, &[&str]) = match kind {
            // Disable rewrites during a measurement, and the wait for more replicas. Both settings favour Redis.
            Kind::Redis => (
                settings.redis.clone(),
                &[
                    "--appendfsync",
                    fsync.word(),
                    "--bind",
                    "127.0.0.1",
                    "--appendonly",
                    "yes",
                    "--save",
                    "",
                    "--auto-aof-rewrite-percentage",
                    "0",
                    "--repl-diskless-sync-delay",
                    "0",
                ],
            ),
            Kind::Kvrocks => (settings.kvrocks_path()?, &["--bind", "127.0.0.1"]),
            Kind::Tandem => (
                settings.tandem_path()?,
                &["server", "--appendfsync", fsync.word()],
            ),
        };
        command.push(program.display().to_string());
        let place = ["--port", &port_text, "--dir", &data_text];
        command.extend(words.iter().chain(&place).map(|word| (*word).to_owned()));
        if kind == Kind::Tandem {
            command.extend(settings.tandem_arg.iter().cloned());
        }
        command.extend(more.iter().map(|word| (*word).to_owned()));
        let is_pinned = !settings.no_pin;
        let process = spawn(&command, directory.path(), is_pinned)?;
        let mut server = Self {
            kind,
            port,
            command,
            is_pinned,
            process,
            directory,
            _volume: volume,
        };
        server.wait_until_it_answers()?;
        Ok(server)
    }

    /// Kills the server with SIGKILL.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Sends a signal to the server.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.process.signal(signal)
    }

    /// Starts a killed server on the same data, without waiting for it.
    pub fn start_again(&mut self) -> Result<()> {
        self.process = spawn(&self.command, self.directory.path(), self.is_pinned)?;
        Ok(())
    }

    /// Waits until the server answers PING with PONG, or exits.
    pub fn wait_until_it_answers(&mut self) -> Result<()> {
        let address = self.address();
        let what = format!("the first PONG of {:?}", self.kind);
        let process = &mut self.process;
        let ended = watch_for(&what, START_TIMEOUT, || {
            if let Some(status) = process.ended() {
                return Ok(Some(Some(status)));
            }
            match Client::connect(address)?.ask(["PING"])? {
                Value::Simple(text) if text == "PONG" => Ok(Some(None)),
                other => bail!("PING was answered with {other:?}"),
            }
        })?;
        if let Some(status) = ended {
            let output = self.process.last_output();
            bail!("{:?} ended with {status}: {output}", self.kind);
        }
        Ok(())
    }

    /// Runs a load that is addressed to this server. Fails on an empty reply, which means that data is missing.
    pub fn serve(&self, load: Load<'_>) -> Result<LoadReport> {
        let report = load.run().with_context(|| self.name())?;
        ensure!(
            report.nulls == 0,
            "{:?} lacks data: {} of {} replies were empty",
            self.kind,
            report.nulls,
            report.requests
        );
        Ok(report)
    }

    /// Waits until this many replicas have all writes.
    pub fn wait_for_replicas(&self, count: i64, timeout: Duration) -> Result<()> {
        watch_for("a write on the replicas", timeout, || {
            let mut client = self.client()?;
            client.ask(["INCR", "probe"])?;
            let reached = client.ask(["WAIT", &count.to_string(), "1000"])?;
            Ok((reached.as_integer() == Some(count)).then_some(()))
        })
    }

    /// Returns the directory that holds the data.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns which server this is.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns the name for error messages.
    pub fn name(&self) -> String {
        format!("{:?}", self.kind)
    }

    /// Returns the client port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the client address.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Connects a client.
    pub fn client(&self) -> Result<Client> {
        Client::connect(self.address())
    }

    /// Connects a client for commands that read or write all data.
    pub fn patient_client(&self) -> Result<Client> {
        let client = self.client()?;
        client.stream().set_read_timeout(Some(SCAN_TIMEOUT))?;
        Ok(client)
    }

    /// Returns a numeric field of `INFO`.
    pub fn info_number(&self, field: &str) -> Result<u64> {
        let text = self.client()?.info(field)?;
        let text = text.with_context(|| format!("INFO has no `{field}`"))?;
        Ok(text.parse()?)
    }

    /// Returns the size of the log: the append-only files of Redis, the write-ahead log of Kvrocks, or the `log`
    /// directories of Tandem.
    pub fn log_bytes(&self) -> Result<u64> {
        let is_log = |path: &Path| match self.kind {
            Kind::Redis => path.iter().any(|part| part == "appendonlydir"),
            Kind::Kvrocks => path.extension().is_some_and(|it| it == "log"),
            Kind::Tandem => path.iter().any(|part| part == "log"),
        };
        directory_bytes(&self.directory.path().join("data"), &is_log)
    }

    /// Returns the size of the tables of Tandem or Kvrocks, including unfinished ones.
    pub fn table_bytes(&self) -> Result<u64> {
        let is_table = |path: &Path| match self.kind {
            Kind::Tandem => path.parent().is_some_and(|it| it.ends_with("tables")),
            _ => path.extension().is_some_and(|it| it == "sst"),
        };
        directory_bytes(&self.directory.path().join("data"), &is_table)
    }

    /// Returns the last lines of the server's output.
    pub fn last_output(&self) -> String {
        self.process.last_output()
    }

    /// Returns the total size of the files in the data directory.
    pub fn data_bytes(&self) -> Result<u64> {
        directory_bytes(&self.directory.path().join("data"), &|_| true)
    }
}

fn spawn(command: &[String], directory: &Path, is_pinned: bool) -> Result<ServerProcess> {
    let mut process = Command::new(&command[0]);
    process.args(&command[1..]).current_dir(directory);
    let output = directory.join("output");
    if !is_pinned {
        return ServerProcess::spawn(&mut process, &output);
    }
    cores::keep_to(Side::Server)?;
    let process = ServerProcess::spawn(&mut process, &output);
    cores::keep_to(Side::Load)?;
    process
}

/// Returns the size of the selected files. One with several names counts once.
fn directory_bytes(directory: &Path, counts: &dyn Fn(&Path) -> bool) -> Result<u64> {
    let mut sizes = HashMap::new();
    let mut open: Vec<PathBuf> = vec![directory.to_owned()];
    while let Some(directory) = open.pop() {
        let listed = std::fs::read_dir(&directory)
            .with_context(|| format!("failed to list `{}`", directory.display()))?;
        for entry in listed {
            let path = entry?.path();
            // A file may be deleted during the walk.
            match std::fs::symlink_metadata(&path) {
                Ok(met) if met.is_dir() => open.push(path),
                Ok(met) if counts(&path) => drop(sizes.insert(met.ino(), met.len())),
                _ => {}
            }
        }
    }
    Ok(sizes.values().sum())
}
