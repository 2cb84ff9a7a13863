//! A plain `tandem server`, or a `tandem hub`, on loopback with a data directory of its own.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use super::instance::Instance;
use super::local::send;
use super::{binary, ports};
use crate::process::{ScratchDirectory, ServerProcess};

/// A server; it may be stopped, killed and started again on its data.
#[derive(Debug)]
pub struct Server {
    /// Subcommand, and the key that names its directory.
    program: [&'static str; 2],
    instance: Instance,
    options: Vec<(String, String)>,
    wrapper: Vec<String>,
    /// Program of another release.
    binary: Option<PathBuf>,
    // Declared before the directory, so that the process is killed before its files are removed.
    process: Option<ServerProcess>,
    directory: ScratchDirectory,
}

impl Server {
    /// Starts a server with these configuration keys, and waits until it answers.
    pub fn start(options: &[(&str, &str)]) -> Result<Self> {
        Self::start_on(ports::free()?, options)
    }

    /// As [`Self::start`], on a given port.
    pub fn start_on(port: u16, options: &[(&str, &str)]) -> Result<Self> {
        let mut server = Self::prepare(port, options)?;
        server.start_again()?;
        Ok(server)
    }

    /// A server that does not run yet.
    pub fn prepare(port: u16, options: &[(&str, &str)]) -> Result<Self> {
        Ok(Self {
            program: ["server", "--dir"],
            instance: Instance::at(port),
            options: options
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
            wrapper: Vec::new(),
            binary: None,
            process: None,
            directory: ScratchDirectory::new(None)?,
        })
    }

    /// A hub node, whose server has this port, that does not run yet.
    pub fn prepare_hub_node(port: u16, options: &[(&str, &str)]) -> Result<Self> {
        let node = Self::prepare(port, options)?;
        Ok(Self {
            program: ["hub", "--floyd-path"],
            ..node
        })
    }

    /// Starts two masters that are configured as peers, as in Pika. `seen_at` has the ports that they dial: either
    /// their real ports, or those of proxies.
    pub fn pair(ports: [u16; 2], seen_at: [u16; 2], options: &[(&str, &str)]) -> Result<[Self; 2]> {
        let start = |own: usize, other: usize| {
            let peer_port = seen_at[other].to_string();
            let (id, peer_id) = ((own + 1).to_string(), (other + 1).to_string());
            let mut all = options.to_vec();
            all.extend([
                ("server-id", id.as_str()),
                ("double-master-ip", "127.0.0.1"),
                ("double-master-port", peer_port.as_str()),
                ("double-master-server-id", peer_id.as_str()),
            ]);
            let mut server = Self::prepare(ports[own], &all)?;
            server.spawn().map(|()| server)
        };
        // A new master serves only when it has met the other one.
        let mut masters = [start(0, 1)?, start(1, 0)?];
        masters
            .iter_mut()
            .try_for_each(Self::wait_until_it_answers)?;
        Ok(masters)
    }

    /// Starts the three voters of a quorum. `start` gets the port and the options of each.
    pub fn voters(
        options: &[(&str, &str)],
        start: impl Fn(u16, &[(&str, &str)]) -> Result<Self>,
    ) -> Result<[Self; 3]> {
        let ports = [ports::free()?, ports::free()?, ports::free()?];
        let addresses = ports.map(|port| format!("127.0.0.1:{port}")).join(" ");
        let options = [options, &[("sync-voters", &addresses)]].concat();
        let [first, second, third] = ports.map(|port| start(port, &options));
        Ok([first?, second?, third?])
    }

    /// Runs the server under another program, from its next start on: `wrapper server --port ...`.
    pub fn run_under(&mut self, wrapper: &[&str]) {
        self.wrapper = wrapper.iter().map(|word| (*word).to_owned()).collect();
    }

    /// Selects the binary for the next start. `None` selects that of this build.
    pub fn set_binary(&mut self, path: Option<PathBuf>) {
        self.binary = path;
    }

    /// Sets a configuration key from the next start on.
    pub fn set_option(&mut self, key: &str, value: &str) {
        self.options.retain(|(other, _)| other != key);
        self.options.push((key.to_owned(), value.to_owned()));
    }

    /// Sets the client password for the next start. The story's clients use it, too.
    pub fn set_password(&mut self, password: &'static str) {
        self.set_option("requirepass", password);
        self.instance = self.instance.with_password(Some(password));
    }

    /// Leaves out a configuration key from the next start on.
    pub fn drop_option(&mut self, key: &str) {
        self.options.retain(|(other, _)| other != key);
    }

    /// Returns a client.
    pub fn instance(&self) -> Instance {
        self.instance
    }

    /// Its client port.
    pub fn port(&self) -> u16 {
        self.instance.port
    }

    /// Its data directory.
    pub fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// The directory that contains its data and its output.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns its output from all starts.
    pub fn output(&self) -> String {
        let bytes = std::fs::read(self.directory.path().join("output")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Its process id; 0 when it does not run.
    pub fn id(&self) -> u32 {
        self.process.as_ref().map_or(0, ServerProcess::id)
    }

    /// Its resident memory in bytes.
    pub fn resident_bytes(&self) -> Result<u64> {
        let text = std::fs::read_to_string(format!("/proc/{}/statm", self.id()))?;
        let pages: u64 = text
            .split_ascii_whitespace()
            .nth(1)
            .context("no resident pages in statm")?
            .parse()?;
        Ok(pages * rustix::param::page_size() as u64)
    }

    /// Starts it on its data without waiting for an answer.
    pub fn spawn(&mut self) -> Result<()> {
        ensure!(self.process.is_none(), "the server runs");
        let binary = self.binary.clone().map_or_else(binary::path, Ok)?;
        let mut command = match self.wrapper.split_first() {
            None => Command::new(binary),
            Some((program, words)) => {
                let mut command = Command::new(program);
                command.args(words).arg(binary);
                command
            }
        };
        let [subcommand, directory] = self.program;
        command
            .arg(subcommand)
            .args(["--port", &self.instance.port.to_string()])
            .args([directory, &self.data().display().to_string()])
            .current_dir(self.directory.path());
        for (key, value) in &self.options {
            command.arg(format!("--{key}")).arg(value);
        }
        // Many stories restart a master while the other one is away. Earlier releases lack the key.
        let has_timeout = self.options.iter().any(|(key, _)| key == "return-timeout");
        if self.binary.is_none() && !has_timeout {
            command.args(["--return-timeout", "1"]);
        }
        let log = self.directory.path().join("output");
        self.process = Some(ServerProcess::spawn(&mut command, &log)?);
        Ok(())
    }

    /// Starts it on its data and waits until it answers.
    pub fn start_again(&mut self) -> Result<()> {
        self.spawn()?;
        self.wait_until_it_answers()
    }

    /// Stops it with SIGTERM, and starts it again.
    pub fn restart(&mut self) -> Result<()> {
        self.stop()?;
        self.start_again()
    }

    /// Waits until it answers or exits.
    pub fn wait_until_it_answers(&mut self) -> Result<()> {
        let instance = self.instance;
        let process = self.process.as_mut().context("the server does not run")?;
        let what = format!("the first answer of port {}", instance.port);
        process.wait_for(&what, || {
            let pong: String = instance.ask(&["PING"])?;
            Ok((pong == "PONG").then_some(()))
        })
    }

    /// Starts a server that is expected to exit, and returns its output.
    pub fn run_to_its_end(&mut self) -> Result<String> {
        self.spawn()?;
        let mut process = self.process.take().context("the server does not run")?;
        let status = process.wait_for_exit()?;
        ensure!(!status.success(), "the server ended without an error");
        Ok(self.output())
    }

    /// Kills it with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
        }
    }

    /// Stops it with SIGTERM and waits for it to exit.
    pub fn stop(&mut self) -> Result<()> {
        let Some(mut process) = self.process.take() else {
            return Ok(());
        };
        let status = process.stop_by(Signal::TERM)?;
        ensure!(
            status.success(),
            "ended with {status}: {}",
            process.last_output()
        );
        Ok(())
    }

    /// Suspends the process with SIGSTOP, and waits until its threads have stopped.
    pub fn pause(&self) -> Result<()> {
        send(self.id(), Signal::STOP)
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) -> Result<()> {
        send(self.id(), Signal::CONT)
    }
}
