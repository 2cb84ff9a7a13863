//! `tandem local` without a manifest file, in a directory outside the repository.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use tandem_support::process::ServerProcess;

/// A running `tandem local`. Dropping it stops the instances too.
struct LocalRuntime(ServerProcess);

impl LocalRuntime {
    /// Starts the runtime and waits until its `-rw` port accepts a write.
    fn start(directory: &Path, arguments: &[&str]) -> Self {
        let port = tandem_support::ports::free_base().unwrap();
        let mut command = tandem(directory, &["local", "--timeout-factor", "10"]);
        command.args(["--base-port", &port.to_string()]);
        command.args(arguments).stdout(Stdio::null());
        let mut runtime = Self(ServerProcess::start(&mut command).unwrap());
        let write = || Ok((set(port)? == "+OK\r\n").then_some(()));
        runtime.0.wait_for("a write through -rw", write).unwrap();
        runtime
    }
}

impl Drop for LocalRuntime {
    fn drop(&mut self) {
        if self.0.ended().is_none() {
            self.0.stop_by(Signal::TERM).ok();
        }
    }
}

fn tandem(directory: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tandem"));
    command.args(arguments).current_dir(directory);
    command
}

fn set(port: u16) -> io::Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    stream.write_all(b"SET k v\r\n")?;
    let mut reply = String::new();
    BufReader::new(stream).read_line(&mut reply)?;
    Ok(reply)
}

#[test]
fn the_example_runs_two_masters_with_one_replica_each_and_can_be_restarted() {
    let directory = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let _runtime = LocalRuntime::start(directory.path(), &[]);
        let output = tandem(directory.path(), &["status", "-o", "json"]).output();
        let status: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
        let members = status["members"].as_array().unwrap();
        let names: Vec<&Value> = members.iter().map(|member| &member["name"]).collect();
        assert_eq!(names, ["dm-a-0", "dm-a-1", "dm-b-0", "dm-b-1"]);
    }
}

#[test]
fn the_example_does_not_take_over_the_data_of_another_manifest() {
    let directory = tempfile::tempdir().unwrap();
    let manifest = "apiVersion: tandem.dev/v1alpha1\nkind: DoubleMaster\nmetadata: {name: dm}\n\
                    spec: {replicasPerMaster: 0}\n";
    std::fs::write(directory.path().join("own.yaml"), manifest).unwrap();
    drop(LocalRuntime::start(directory.path(), &["own.yaml"]));

    // The invalid port ends the command even if it were to accept the directory.
    let output = tandem(directory.path(), &["local", "--base-port", "0"]).output();
    let error = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(
        error.contains("differs from the built-in example"),
        "{error}"
    );
}

#[test]
fn status_names_the_runtimes_to_choose_from() {
    let directory = tempfile::tempdir().unwrap();
    for name in ["one", "two"] {
        let manifest = format!(
            "apiVersion: tandem.dev/v1alpha1\nkind: DoubleMaster\nmetadata: {{name: {name}}}\n\
             spec: {{replicasPerMaster: 0}}\n"
        );
        std::fs::write(directory.path().join("own.yaml"), manifest).unwrap();
        drop(LocalRuntime::start(directory.path(), &["own.yaml"]));
    }

    let output = tandem(directory.path(), &["status"]).output();
    let error = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(
        error.contains("`--dir .tandem/one` or `--dir .tandem/two`"),
        "{error}"
    );
}
