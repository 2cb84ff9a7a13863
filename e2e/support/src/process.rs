//! Child processes, mounts and scratch directories that never outlive the program. Drop removes them, and [`clean_up_on_exit`]
//! covers signals and aborting panics, where destructors do not run. Processes are only killed by their id.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

use crate::client::wait_for;

/// Longest wait for a process, which may have to recover its data.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Processes, mounts and directories to clean up on an early exit.
struct Live {
    processes: Vec<Pid>,
    mounts: Vec<PathBuf>,
    directories: Vec<PathBuf>,
}

static LIVE: Mutex<Live> = Mutex::new(Live {
    processes: Vec::new(),
    mounts: Vec::new(),
    directories: Vec::new(),
});

fn live() -> MutexGuard<'static, Live> {
    LIVE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Installs handlers that kill all processes and remove all directories of this module on a panic, SIGINT or SIGTERM.
/// Tests that unwind need only the destructors.
pub fn clean_up_on_exit() -> Result<()> {
    if cfg!(panic = "abort") {
        let inner = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            inner(info);
            drop(clean_up());
        }));
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the runtime that waits for signals")?;
    std::thread::Builder::new()
        .name("signals".into())
        .spawn(move || {
            runtime.block_on(until_told_to_end());
            // Hold the lock until exit, so that no new process is started.
            let _live = clean_up();
            #[expect(clippy::exit, reason = "the one place where a signal ends the program")]
            std::process::exit(130);
        })
        .context("failed to start the thread that waits for signals")?;
    Ok(())
}

async fn until_told_to_end() {
    use tokio::signal::unix::{SignalKind, signal};
    let Ok(mut terminate) = signal(SignalKind::terminate()) else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
}

fn clean_up() -> MutexGuard<'static, Live> {
    let mut live = live();
    for pid in live.processes.drain(..) {
        // Errors are harmless: the process has already exited, or its owner is reaping it.
        if kill_process(pid, Signal::KILL).is_ok() {
            waitpid(Some(pid), WaitOptions::empty()).ok();
        }
    }
    for mount in live.mounts.drain(..) {
        unmount(&mount);
    }
    for directory in live.directories.drain(..) {
        std::fs::remove_dir_all(directory).ok();
    }
    live
}

/// A running child process. Drop kills it with SIGKILL and reaps it.
#[derive(Debug)]
pub struct ServerProcess {
    child: Child,
    /// The file that has its output, if any.
    log: Option<PathBuf>,
}

impl ServerProcess {
    /// Starts `command` with its output appended to the file `log`.
    pub fn spawn(command: &mut Command, log: &Path) -> Result<Self> {
        let output = File::options()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("failed to open the output file `{}`", log.display()))?;
        let errors = output
            .try_clone()
            .context("failed to share the output file")?;
        let mut process = Self::start(command.stdout(output).stderr(errors))?;
        process.log = Some(log.to_owned());
        Ok(process)
    }

    /// Starts `command` with the output that the caller has chosen.
    pub fn start(command: &mut Command) -> Result<Self> {
        let mut live = live();
        let child = command
            .stdin(Stdio::null())
            .spawn()
            .with_context(|| format!("failed to start `{}`", command.get_program().display()))?;
        live.processes.push(Pid::from_child(&child));
        Ok(Self { child, log: None })
    }

    /// Calls `poll` until it returns a value, as [`wait_for`] does. Fails at once if the process exits.
    pub fn wait_for<T>(
        &mut self,
        what: &str,
        mut poll: impl FnMut() -> Result<Option<T>>,
    ) -> Result<T> {
        let found = wait_for(what, TIMEOUT, || match self.ended() {
            Some(status) => Ok(Some(Err(status))),
            None => Ok(poll()?.map(Ok)),
        })?;
        found.map_err(|status| {
            anyhow!(
                "the process ended with {status} before {what}: {}",
                self.last_output()
            )
        })
    }

    /// Waits until its output contains this text.
    pub fn wait_for_output(&mut self, text: &str) -> Result<()> {
        let log = self.log.clone().context("its output is not kept")?;
        self.wait_for(&format!("the output `{text}`"), || {
            let output = std::fs::read(&log)?;
            Ok(String::from_utf8_lossy(&output)
                .contains(text)
                .then_some(()))
        })
    }

    /// Sends a signal that it handles, and waits for it to exit.
    pub fn stop_by(&mut self, signal: Signal) -> Result<ExitStatus> {
        self.signal(signal)?;
        self.wait_for_exit()
    }

    /// Like [`Self::wait`], with a timeout.
    pub fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        wait_for("the end of a process", TIMEOUT, || Ok(self.ended()))
    }

    /// Attaches strace with `options` to all threads of the process `pid`.
    pub fn trace(pid: u32, options: &[&str], log: &Path) -> Result<Self> {
        let mut command = Command::new("strace");
        command.args(["-f", "-p", &pid.to_string()]).args(options);
        let mut tracer = Self::spawn(&mut command, log).context("this test needs strace")?;
        tracer
            .wait_for_output("attached")
            .context("strace failed to attach; run as root or set kernel.yama.ptrace_scope to 0")?;
        Ok(tracer)
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status if the process has exited.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        let ended = self.child.try_wait().ok().flatten();
        if ended.is_some() {
            self.forget();
        }
        ended
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        kill_process(Pid::from_child(&self.child), signal)
            .with_context(|| format!("failed to signal process {}", self.child.id()))
    }

    /// Kills the process with SIGKILL and reaps it. Does nothing if it has exited.
    pub fn kill(&mut self) {
        // An error means that the process has already exited. It is reaped in either case.
        self.child.kill().ok();
        self.child.wait().ok();
        self.forget();
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        let status = self.child.wait().context("failed to wait for a process")?;
        self.forget();
        Ok(status)
    }

    /// Returns the last lines of the process's output.
    pub fn last_output(&self) -> String {
        let text = self.log.as_ref().and_then(|log| std::fs::read(log).ok());
        let text = text.unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(10)..].join("\n")
    }

    fn forget(&self) {
        let pid = Pid::from_child(&self.child);
        live().processes.retain(|&other| other != pid);
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A temporary directory. Drop removes it with its content.
#[derive(Debug)]
pub struct ScratchDirectory(PathBuf);

impl ScratchDirectory {
    /// Makes a new directory under `parent`, or under the system's temporary directory.
    pub fn new(parent: Option<&Path>) -> Result<Self> {
        let mut live = live();
        let mut builder = tempfile::Builder::new();
        builder.prefix("tandem-e2e-").disable_cleanup(true);
        let made = match parent {
            Some(parent) => builder.tempdir_in(parent),
            None => builder.tempdir(),
        };
        let path = made.context("failed to make a scratch directory")?.keep();
        live.directories.push(path.clone());
        Ok(Self(path))
    }

    /// Returns the path.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).ok();
        live().directories.retain(|other| *other != self.0);
    }
}

/// A mounted file system. Drop unmounts it.
#[derive(Debug)]
pub struct Mount(PathBuf);

impl Mount {
    /// Runs `mount` with these arguments on `path`, which is created as a directory if it is missing.
    pub fn new(arguments: &[&str], path: &Path) -> Result<Self> {
        let mut live = live();
        if !path.exists() {
            std::fs::create_dir_all(path)?;
        }
        output_of(Command::new("mount").args(arguments).arg(path))?;
        live.mounts.push(path.to_owned());
        Ok(Self(path.to_owned()))
    }

    /// Mounts an empty volume of this size, which is kept in memory.
    pub fn in_memory(bytes: u64, path: &Path) -> Result<Self> {
        Self::new(
            &["-t", "tmpfs", "-o", &format!("size={bytes}"), "tmpfs"],
            path,
        )
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        unmount(&self.0);
        live().mounts.retain(|other| *other != self.0);
    }
}

fn unmount(path: &Path) {
    Command::new("umount").arg("--lazy").arg(path).output().ok();
}

/// Removes the contents of a directory.
pub fn empty_directory(directory: &Path) -> Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            std::fs::remove_dir_all(path)?;
        } else {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Runs a command that must succeed, and returns its standard output.
pub fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output();
    let output = output.with_context(|| format!("failed to start {command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {errors}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_process_is_gone_and_its_directory_too() {
        let directory = ScratchDirectory::new(None).unwrap();
        let path = directory.path().to_owned();
        let log = path.join("output");
        let process = ServerProcess::spawn(Command::new("sleep").arg("600"), &log).unwrap();
        let pid = process.id();
        assert!(Path::new(&format!("/proc/{pid}")).exists());
        drop(process);
        assert!(!Path::new(&format!("/proc/{pid}")).exists());
        drop(directory);
        assert!(!path.exists());
    }

    #[test]
    fn a_wait_ends_with_the_process() {
        let directory = ScratchDirectory::new(None).unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "echo no port"]);
        let mut process =
            ServerProcess::spawn(&mut command, &directory.path().join("output")).unwrap();
        let error = process.wait_for_output("ready").unwrap_err();
        assert_eq!(
            error.to_string(),
            "the process ended with exit status: 0 before the output `ready`: no port"
        );
    }

    #[test]
    fn ended_process_shows_its_last_output() {
        let directory = ScratchDirectory::new(None).unwrap();
        let log = directory.path().join("output");
        let mut command = Command::new("sh");
        command.args(["-c", "echo told; exit 3"]);
        let mut process = ServerProcess::spawn(&mut command, &log).unwrap();
        assert_eq!(process.wait().unwrap().code(), Some(3));
        assert_eq!(process.last_output(), "told");
    }
}
