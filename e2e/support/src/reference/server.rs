//! A real Redis on a free loopback port, which is killed when the test ends.

use std::ffi::{OsStr, OsString};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use tandem_proto::Protocol;

use crate::client::Client;
use crate::ports;
use crate::process::{ScratchDirectory, ServerProcess};

/// Returns `redis-server`, unless `TANDEM_REDIS_SERVER` names another program.
fn usual_program() -> OsString {
    std::env::var_os("TANDEM_REDIS_SERVER").unwrap_or_else(|| "redis-server".into())
}

fn named_program(variable: &str) -> OsString {
    std::env::var_os(variable)
        .ok_or(variable)
        .expect("set this variable to the server's program")
}

/// A running Redis and a connection to it.
#[derive(Debug)]
pub struct Redis {
    /// Its port.
    pub port: u16,
    client: Client,
    _process: ServerProcess,
    // Dropped after the process.
    _directory: ScratchDirectory,
}

impl Redis {
    /// Starts a server, and panics if Redis is not installed.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Like [`Self::start`], with more options.
    pub fn start_with(options: &[&str]) -> Self {
        Self::start_program(&usual_program(), options)
    }

    /// Starts the Redis whose replies Tandem follows, which `TANDEM_REDIS8_SERVER` names.
    pub fn start_current(options: &[&str]) -> Self {
        Self::start_program(&named_program("TANDEM_REDIS8_SERVER"), options)
    }

    /// Starts the Valkey that `TANDEM_VALKEY_SERVER` names.
    pub fn start_valkey(options: &[&str]) -> Self {
        Self::start_program(&named_program("TANDEM_VALKEY_SERVER"), options)
    }

    /// Starts the Kvrocks that `TANDEM_KVROCKS_SERVER` names, with its data in `directory`.
    pub fn start_kvrocks(directory: &Path) -> Self {
        Self::launch(
            &named_program("TANDEM_KVROCKS_SERVER"),
            &["--dir", &directory.to_string_lossy(), "--log-dir", "stdout"],
            "Ready to accept",
        )
    }

    fn start_program(program: &OsStr, options: &[&str]) -> Self {
        let fixed = ["--save", "", "--appendonly", "no"];
        Self::launch(program, &[&fixed, options].concat(), "Ready to accept")
    }

    /// Starts a Sentinel with a configuration file.
    pub fn start_sentinel(file: &Path) -> Self {
        Self::launch(
            &usual_program(),
            &[&file.to_string_lossy(), "--sentinel"],
            "+monitor",
        )
    }

    /// Runs the program, and waits for a line of its log.
    fn launch(program: &OsStr, arguments: &[&str], ready: &str) -> Self {
        let port = ports::free().expect("a free port");
        let directory = ScratchDirectory::new(None).expect("a directory");
        let mut command = Command::new(program);
        command.args(arguments).current_dir(directory.path());
        command.args(["--bind", "127.0.0.1", "--port", &port.to_string()]);
        let mut process = ServerProcess::spawn(&mut command, &directory.path().join("output"))
            .expect(
                "failed to run the server: install it, or correct its TANDEM_*_SERVER variable",
            );
        process.wait_for_output(ready).expect("the server starts");
        let client = Client::connect((Ipv4Addr::LOCALHOST, port).into()).expect("a connection");
        Self {
            port,
            client,
            _process: process,
            _directory: directory,
        }
    }

    /// Deletes all data and selects a protocol.
    pub fn begin(&mut self, protocol: Protocol) {
        let version = if protocol == Protocol::Resp3 {
            "3"
        } else {
            "2"
        };
        self.run(&[b"HELLO".to_vec(), version.into()]);
        self.run(&[b"FLUSHALL".to_vec()]);
    }

    /// Its clock, in Unix milliseconds.
    pub fn time_ms(&mut self) -> u64 {
        let value = self.client.call(["TIME"]).expect("a reply");
        let parts = value.as_elements().expect("seconds and microseconds");
        let [seconds, micros] = [0, 1].map(|at| parts[at].as_integer().expect("a number") as u64);
        seconds * 1000 + micros / 1000
    }

    /// Runs a command and returns the encoded reply.
    pub fn run(&mut self, args: &[Vec<u8>]) -> Vec<u8> {
        self.client.call_bytes(args).expect("a reply")
    }
}
