//! Servers and hubs under init scripts and systemd.

use rustix::process::{Pid, Signal, kill_process};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tandem_support::client::wait_for;
use tandem_support::process::ServerProcess;

const TIMEOUT: Duration = Duration::from_mins(1);

/// Terminates a daemon, which is not a child of the test, when it is dropped.
struct Daemon(Pid);

impl Daemon {
    fn of(pidfile: &Path) -> Self {
        let text = std::fs::read_to_string(pidfile).unwrap();
        Self(Pid::from_raw(text.trim().parse().unwrap()).unwrap())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        kill_process(self.0, Signal::TERM).ok();
    }
}

fn free_port() -> u16 {
    tandem_support::ports::free().unwrap()
}

fn tandem(directory: &Path, command: &str, config: &str) -> Command {
    std::fs::write(directory.join("t.conf"), config).unwrap();
    let mut tandem = Command::new(env!("CARGO_BIN_EXE_tandem"));
    tandem.args([command, "t.conf"]).current_dir(directory);
    tandem
}

#[test]
fn a_daemon_is_ready_when_its_command_returns_and_removes_its_pidfile() {
    let [port, own, admin] = [(); 3].map(|()| free_port());
    let hub = format!("floyd-local-port : {own}\nsdk-port : {admin}\nlog-path : ./log\n");
    for (command, port, more, log) in [
        ("server", free_port(), "logfile t.log\n", "t.log"),
        ("hub", port, hub.as_str(), "log/tandem-hub.log"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let config = format!("port {port}\ndaemonize yes\npidfile t.pid\n{more}");
        let output = tandem(directory.path(), command, &config).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let pidfile = directory.path().join("t.pid");
        let daemon = Daemon::of(&pidfile);
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        drop(daemon);
        let is_removed = || Ok((!pidfile.exists()).then_some(()));
        wait_for(&format!("the end of the {command}"), TIMEOUT, is_removed).unwrap();
        let log = std::fs::read_to_string(directory.path().join(log)).unwrap();
        assert!(log.contains("stopped"), "{log}");
    }
}

#[test]
fn a_daemon_that_cannot_start_fails_its_command() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let config = format!("port {port}\ndaemonize yes\nlogfile t.log\n");
    let output = tandem(directory.path(), "server", &config)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("failed to listen"),
        "{said}"
    );
}

#[test]
fn systemd_is_notified_by_the_process_that_it_has_started() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(TIMEOUT)).unwrap();
    let receive = || {
        let mut buffer = [0; 256];
        let length = systemd.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    let config = format!(
        "port {}\nsupervised auto\ndaemonize yes\nlogfile t.log\n",
        free_port()
    );
    let mut command = tandem(directory.path(), "server", &config);
    let mut server = ServerProcess::start(command.env("NOTIFY_SOCKET", &path)).unwrap();
    assert!(receive().starts_with("READY=1\n"));
    server.signal(Signal::TERM).unwrap();
    assert_eq!(receive(), "STOPPING=1\n");
    assert!(server.wait().unwrap().success());
}
