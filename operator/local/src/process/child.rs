//! Starts or adopts the process of one instance, tracks its state and sends it signals.
//!
//! ```text
//! Absent ── start ──▶ Running ── ends ──▶ Exited ── start ──▶ Running ...
//!                        └────── stop ──▶ Absent
//! ```

use std::fs::OpenOptions;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tandem_api::InstanceName;
use tandem_plan::{Address, Placement, Process};
use tokio::sync::{Notify, oneshot};

use super::health::Health;
use super::table::{ProcessId, SESSION_VARIABLE};
use crate::error::Error;

/// An exit within this time after the start counts towards a crash loop.
const QUICK_EXIT: Duration = Duration::from_secs(2);

/// Bytes of output that are searched for the reason of an exit.
const TAIL_BYTES: u64 = 4096;
const WORDS_MAX: usize = 300;

/// The running executable, even if its file was replaced: see `proc_pid_exe(5)`.
const OWN_PROGRAM: &str = "/proc/self/exe";

#[derive(Debug)]
pub(crate) struct Child {
    name: InstanceName,
    inner: Mutex<Inner>,
    health: Health,
    ended: Notify,
    changed: Arc<Notify>,
}

#[derive(Debug)]
struct Inner {
    phase: Phase,
    start_id: u64,
    quick_exits: u32,
    stops: bool,
}

#[derive(Debug)]
enum Phase {
    Absent,
    Running {
        id: ProcessId,
        since: Instant,
        handle: Arc<OwnedFd>,
    },
    Exited {
        at: Instant,
        how: String,
    },
}

impl Child {
    /// Creates an instance without a process. `changed` is notified of each state change.
    pub(crate) fn new(name: InstanceName, changed: Arc<Notify>) -> Self {
        let inner = Inner {
            phase: Phase::Absent,
            start_id: 0,
            quick_exits: 0,
            stops: false,
        };
        Self {
            name,
            inner: Mutex::new(inner),
            health: Health::default(),
            ended: Notify::new(),
            changed,
        }
    }

    /// Returns the state of the process and its start id.
    pub(crate) fn process(&self) -> (Process, u64) {
        let inner = self.inner.lock();
        let millis = |at: &Instant| at.elapsed().as_millis() as u64;
        let process = match &inner.phase {
            Phase::Absent => Process::Absent,
            Phase::Running { since, .. } => Process::Running {
                age_ms: millis(since),
            },
            Phase::Exited { at, how } => Process::Exited {
                age_ms: millis(at),
                quick_exits: inner.quick_exits,
                how: how.clone(),
            },
        };
        (process, inner.start_id)
    }

    /// Returns the process if it is running.
    pub(crate) fn running(&self) -> Option<ProcessId> {
        match &self.inner.lock().phase {
            Phase::Running { id, .. } => Some(*id),
            Phase::Absent | Phase::Exited { .. } => None,
        }
    }

    /// Examines the process at `address` in the background.
    pub(crate) fn examine(&self, address: Address) {
        if let Some(process) = self.running() {
            self.health.examine(process, address);
        }
    }

    /// Records that the process has answered the controller.
    pub(crate) fn answered(&self) {
        self.health.forget();
    }

    /// Returns the result of a recent examination.
    pub(crate) fn placement(&self) -> Placement {
        let process = self.running();
        process.map_or_else(Placement::default, |it| self.health.placement(it))
    }

    pub(crate) fn signal(&self, which: Signal) -> Result<(), Error> {
        match &self.inner.lock().phase {
            Phase::Running { handle, id, .. } => {
                signal(&(Arc::clone(handle), id.pid), which, "signal")
            }
            Phase::Absent | Phase::Exited { .. } => Err(Error::NotRunning(self.name.to_string())),
        }
    }

    /// Starts `tandem ARGUMENTS` in a new session, and appends its output to `log`. The directory `root` is the name of
    /// its deployment.
    pub(crate) fn start(
        self: &Arc<Self>,
        arguments: &[String],
        root: &Path,
        log: &Path,
    ) -> Result<(), Error> {
        if self.running().is_some() {
            return Ok(());
        }
        let failed = |source| Error::Spawn {
            instance: self.name.to_string(),
            source,
        };
        let output = OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .map_err(failed)?;
        let errors = output.try_clone().map_err(failed)?;
        let program = std::env::current_exe().map_err(failed)?;
        // Use the running executable if its file was deleted or replaced.
        let file = if program.exists() {
            program.as_path()
        } else {
            Path::new(OWN_PROGRAM)
        };
        let mut child = tokio::process::Command::new(file)
            // Under the name of the plugin, it would not run a server.
            .arg0(program.with_file_name("tandem"))
            .args(arguments)
            .env(SESSION_VARIABLE, "1")
            .env(tandem_config::deployment::VARIABLE, root)
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors)
            .kill_on_drop(false)
            .spawn()
            .map_err(failed)?;
        let pid = child.id().unwrap_or_default();
        let handle = open_handle(pid)?;
        let id = ProcessId::of(pid).unwrap_or(ProcessId {
            pid,
            started_ticks: 0,
        });
        let start_id = self.begin(id, handle);
        let this = Arc::clone(self);
        let log = log.to_owned();
        tokio::spawn(async move {
            let how = match child.wait().await {
                Ok(status) => describe(status, &log),
                Err(error) => format!("cannot be waited for: {error}"),
            };
            this.end(start_id, how);
        });
        Ok(())
    }

    /// Takes over a process that an earlier runtime started.
    pub(crate) fn adopt(self: &Arc<Self>, id: ProcessId) -> Result<(), Error> {
        let handle = open_handle(id.pid)?;
        if !id.is_alive() {
            return Ok(());
        }
        let ended = watch_end(&handle, id.pid)?;
        let start_id = self.begin(id, handle);
        let this = Arc::clone(self);
        tokio::spawn(async move {
            let how = match ended.await {
                Ok(()) => "ended".to_string(),
                Err(_) => "cannot be watched any more".to_string(),
            };
            this.end(start_id, how);
        });
        Ok(())
    }

    fn begin(&self, id: ProcessId, handle: OwnedFd) -> u64 {
        let mut inner = self.inner.lock();
        inner.start_id += 1;
        inner.stops = false;
        inner.phase = Phase::Running {
            id,
            since: Instant::now(),
            handle: Arc::new(handle),
        };
        let start_id = inner.start_id;
        drop(inner);
        self.changed.notify_one();
        start_id
    }

    fn end(&self, start_id: u64, how: String) {
        let mut inner = self.inner.lock();
        if inner.start_id != start_id {
            return;
        }
        if let Phase::Running { since, .. } = &inner.phase {
            inner.quick_exits = if since.elapsed() < QUICK_EXIT {
                inner.quick_exits + 1
            } else {
                0
            };
        }
        inner.phase = if inner.stops {
            Phase::Absent
        } else {
            Phase::Exited {
                at: Instant::now(),
                how,
            }
        };
        drop(inner);
        self.ended.notify_waiters();
        self.changed.notify_one();
    }

    /// Sends `SIGTERM`, and `SIGKILL` after `timeout`. The instance becomes absent rather than exited.
    pub(crate) async fn stop(&self, timeout: Duration) -> Result<(), Error> {
        let handle = {
            let mut inner = self.inner.lock();
            inner.stops = true;
            match &inner.phase {
                Phase::Running { handle, id, .. } => (Arc::clone(handle), id.pid),
                Phase::Exited { .. } | Phase::Absent => {
                    inner.phase = Phase::Absent;
                    return Ok(());
                }
            }
        };
        if !timeout.is_zero() {
            signal(&handle, Signal::TERM, "terminate")?;
            // A stopped process handles `SIGTERM` only after it continues.
            signal(&handle, Signal::CONT, "continue")?;
            if self.wait_for_end(timeout).await {
                return Ok(());
            }
            tracing::warn!(instance = %self.name, "the process ignores SIGTERM, killing it");
        }
        signal(&handle, Signal::KILL, "kill")?;
        self.wait_for_end(Duration::from_secs(10)).await;
        Ok(())
    }

    async fn wait_for_end(&self, timeout: Duration) -> bool {
        let wait = async {
            loop {
                let ended = self.ended.notified();
                if self.running().is_none() {
                    return;
                }
                ended.await;
            }
        };
        tokio::time::timeout(timeout, wait).await.is_ok()
    }
}

fn open_handle(pid: u32) -> Result<OwnedFd, Error> {
    let failed = |source| Error::Signal {
        verb: "open",
        pid,
        source,
    };
    let number = i32::try_from(pid)
        .ok()
        .and_then(Pid::from_raw)
        .ok_or_else(|| {
            failed(std::io::Error::new(
                std::io::ErrorKind::NotFound,
                "no such process",
            ))
        })?;
    pidfd_open(number, PidfdFlags::empty()).map_err(|errno| failed(errno.into()))
}

/// Notifies when a process that is not a child exits, which makes its handle readable: see `pidfd_open(2)`. A thread
/// polls the handle, so it need not be registered with the reactor.
fn watch_end(handle: &OwnedFd, pid: u32) -> Result<oneshot::Receiver<()>, Error> {
    let failed = |source| Error::Signal {
        verb: "watch",
        pid,
        source,
    };
    let watched = handle.try_clone().map_err(failed)?;
    let (sender, ended) = oneshot::channel();
    std::thread::Builder::new()
        .name(format!("watch-{pid}"))
        .spawn(move || {
            let mut polled = [PollFd::new(&watched, PollFlags::IN)];
            while matches!(poll(&mut polled, None), Err(rustix::io::Errno::INTR)) {}
            if sender.send(()).is_err() {
                tracing::trace!(pid, "exit not awaited");
            }
        })
        .map_err(failed)?;
    Ok(ended)
}

fn signal(
    (handle, pid): &(Arc<OwnedFd>, u32),
    signal: Signal,
    verb: &'static str,
) -> Result<(), Error> {
    match pidfd_send_signal(handle, signal) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(errno) => Err(Error::Signal {
            verb,
            pid: *pid,
            source: errno.into(),
        }),
    }
}

fn describe(status: ExitStatus, log: &Path) -> String {
    use std::os::unix::process::ExitStatusExt as _;
    match (status.code(), status.signal()) {
        (Some(0), _) => "exit status 0".into(),
        (Some(code), _) => match last_error(log) {
            Some(words) => format!("exit status {code}, {words}"),
            None => format!("exit status {code}"),
        },
        (None, Some(9)) => "killed (signal 9)".into(),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => "ended".into(),
    }
}

/// Returns the error that a server printed in the last line of its output.
fn last_error(log: &Path) -> Option<String> {
    let mut file = std::fs::File::open(log).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))
        .ok()?;
    let mut tail = Vec::new();
    file.read_to_end(&mut tail).ok()?;
    let tail = String::from_utf8_lossy(&tail);
    let last = tail.lines().rfind(|line| !line.trim().is_empty())?;
    let words = last.strip_prefix("tandem: ")?;
    Some(words.chars().take(WORDS_MAX).collect())
}

/// Terminates a process that was not adopted, and kills it after `timeout`. Returns whether it has exited.
pub(crate) async fn terminate(id: ProcessId, timeout: Duration) -> Result<bool, Error> {
    let Ok(handle) = open_handle(id.pid) else {
        return Ok(true);
    };
    if !id.is_alive() {
        return Ok(true);
    }
    let handle = (Arc::new(handle), id.pid);
    for (name, verb, wait) in [
        (Signal::TERM, "terminate", timeout),
        (Signal::KILL, "kill", Duration::from_secs(10)),
    ] {
        signal(&handle, name, verb)?;
        signal(&handle, Signal::CONT, "continue")?;
        let ended = watch_end(&handle.0, id.pid)?;
        if tokio::time::timeout(wait, ended).await.is_ok() {
            return Ok(true);
        }
    }
    Ok(!id.is_alive())
}
