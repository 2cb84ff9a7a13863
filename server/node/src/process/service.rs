//! Cooperation with init scripts and service managers: `daemonize`, `pidfile` and `supervised`.

use anyhow::Context as _;
use rustix::process::{Signal, getpid, kill_process, setsid};
use std::ffi::{OsStr, OsString};
use std::fs::Permissions;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use tandem_config::{Config, Supervised};

/// Set in the background process of `daemonize yes`.
const DAEMON_VARIABLE: &str = "TANDEM_DAEMON";
/// Line on standard error with which the background process reports that it is ready.
const READY_LINE: &[u8] = b"ready\n";
const SYSTEMD_VARIABLE: &str = "NOTIFY_SOCKET";
const UPSTART_VARIABLE: &str = "UPSTART_JOB";

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some()
}

/// Returns the configured service manager if it has started this process, and otherwise `No`.
fn supervisor(config: &Config) -> Supervised {
    match config.supervised {
        Supervised::Systemd | Supervised::Auto if is_set(SYSTEMD_VARIABLE) => Supervised::Systemd,
        Supervised::Upstart | Supervised::Auto if is_set(UPSTART_VARIABLE) => Supervised::Upstart,
        _ => Supervised::No,
    }
}

/// Runs `serve` in this process, or for `daemonize yes` runs the same command line in the
/// background and returns as soon as it serves. Logs the warnings of the configuration.
pub fn run(config: &Config, serve: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let warn = |warning: &str| tracing::warn!(warning, "configuration");
    let is_supervised = supervisor(config) != Supervised::No;
    if is_set(DAEMON_VARIABLE) {
        setsid().context("failed to detach from the terminal")?;
        if config.logfile.is_none() {
            warn("`daemonize` is set without `logfile`, so the log is lost after the start");
        }
    } else if config.daemonize && getpid().is_init() {
        warn("`daemonize` has no effect: a container ends with its first process");
    } else if config.daemonize && !is_supervised {
        return start_daemon();
    }
    if !is_supervised && matches!(config.supervised, Supervised::Systemd | Supervised::Upstart) {
        warn("`supervised` has no effect: that service manager does not wait for this process");
    }
    for warning in &config.warnings {
        warn(warning);
    }
    serve()
}

/// The command line as it was given. The program overwrites the secrets in the one that the system shows.
pub static ARGUMENTS: LazyLock<Vec<OsString>> = LazyLock::new(|| std::env::args_os().collect());

/// Starts the background process, and shows its standard error until it is ready or has ended.
fn start_daemon() -> anyhow::Result<()> {
    let mut daemon = Command::new(std::env::current_exe()?)
        .args(ARGUMENTS.iter().skip(1))
        .env(DAEMON_VARIABLE, "1")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .context("failed to start the background process; set `daemonize no`")?;
    let mut log = BufReader::new(daemon.stderr.take().context("no pipe to the process")?);
    let mut line = Vec::new();
    while log.read_until(b'\n', &mut line)? > 0 {
        if line == READY_LINE {
            return Ok(());
        }
        drop(io::stderr().write_all(&line));
        line.clear();
    }
    anyhow::bail!("the background process has ended ({})", daemon.wait()?)
}

/// Reports to the service manager or to the foreground process that clients are served.
pub(crate) fn report_ready(config: &Config) {
    if is_set(DAEMON_VARIABLE) {
        // Fails only if the foreground process was killed.
        drop(io::stderr().write_all(READY_LINE));
    }
    let reported = match supervisor(config) {
        Supervised::Systemd => notify_systemd("READY=1\nSTATUS=Ready to accept connections\n"),
        // Upstart's `expect stop` continues the process.
        Supervised::Upstart => kill_process(getpid(), Signal::STOP).map_err(io::Error::from),
        Supervised::No | Supervised::Auto => Ok(()),
    };
    if let Err(error) = reported {
        tracing::error!(%error, "failed to notify the service manager");
    }
}

/// Reports to systemd that the shutdown has begun.
pub(crate) fn report_stopping(config: &Config) {
    if supervisor(config) == Supervised::Systemd
        && let Err(error) = notify_systemd("STOPPING=1\n")
    {
        tracing::warn!(%error, "failed to notify the service manager");
    }
}

/// Sends a message as `sd_notify(3)` does.
fn notify_systemd(message: &str) -> io::Result<()> {
    let name = std::env::var_os(SYSTEMD_VARIABLE).unwrap_or_default();
    let address = match OsStr::as_encoded_bytes(&name) {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(&name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.send_to_addr(message.as_bytes(), &address).map(drop)
}

/// A file with the id of this process, which is removed when the value is dropped.
#[derive(Debug)]
pub(crate) struct PidFile(PathBuf);

impl PidFile {
    /// Writes the file. As in Redis, a failure does not stop the server: its stock file names a
    /// directory that only root can write.
    pub(crate) fn create(path: &Path) -> Option<Self> {
        let written = std::fs::write(path, format!("{}\n", std::process::id()));
        if let Err(error) = written {
            tracing::warn!(%error, path = %path.display(), "failed to write `pidfile`");
            return None;
        }
        // The path can be a device, such as /dev/null, which must stay as it is.
        path.is_file().then(|| {
            drop(std::fs::set_permissions(
                path,
                Permissions::from_mode(0o644),
            ));
            Self(path.to_owned())
        })
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // Another server with the same `pidfile` may have replaced the content.
        let text = std::fs::read_to_string(&self.0).unwrap_or_default();
        if text.trim() == std::process::id().to_string() {
            drop(std::fs::remove_file(&self.0));
        }
    }
}
