//! Reads start times and arguments of processes from `/proc`.

use std::path::Path;

use serde::{Deserialize, Serialize};

/// Tells a child to start a new session, so that neither Ctrl-C nor a hangup of the terminal of `tandem local` reaches
/// it.
pub const SESSION_VARIABLE: &str = "TANDEM_OWN_SESSION";

/// Identifies a process. The start time guards against reuse of the pid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessId {
    pub pid: u32,
    /// Start time in clock ticks since boot.
    pub started_ticks: u64,
}

impl ProcessId {
    /// Returns the process with this pid, unless there is none or it is a zombie.
    pub fn of(pid: u32) -> Option<Self> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        parse_stat(&stat).map(|started_ticks| Self { pid, started_ticks })
    }

    /// Returns the current process.
    pub fn own() -> Self {
        let pid = std::process::id();
        Self::of(pid).unwrap_or(Self {
            pid,
            started_ticks: 0,
        })
    }

    /// Whether a signal or a debugger has stopped it.
    pub(crate) fn is_stopped(self) -> bool {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid)).unwrap_or_default();
        matches!(fields_from_state(&stat).next(), Some("T" | "t"))
    }

    /// Whether it still runs.
    pub fn is_alive(self) -> bool {
        Self::of(self.pid) == Some(self)
    }
}

/// Returns the fields of `/proc/PID/stat` from the third on. The command in field 2 may contain any character, so they
/// are counted from its closing parenthesis.
fn fields_from_state(stat: &str) -> impl Iterator<Item = &str> {
    let rest = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    rest.split_ascii_whitespace()
}

/// Returns the start time of a process that is not a zombie: fields 3 and 22 in proc(5).
fn parse_stat(stat: &str) -> Option<u64> {
    let mut fields = fields_from_state(stat);
    let state = fields.next()?;
    if matches!(state, "Z" | "X") {
        return None;
    }
    fields.nth(18)?.parse().ok()
}

/// Arguments of a process, without the program.
pub(crate) fn arguments(pid: u32) -> Vec<String> {
    let bytes = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    bytes
        .split(|byte| *byte == 0)
        .skip(1)
        .map(|argument| String::from_utf8_lossy(argument).into_owned())
        .filter(|argument| !argument.is_empty())
        .collect()
}

/// Whether a process runs the same program file as this one.
pub(crate) fn runs_this_program(pid: u32) -> bool {
    let own = std::fs::read_link("/proc/self/exe");
    let other = std::fs::read_link(format!("/proc/{pid}/exe"));
    matches!((own, other), (Ok(own), Ok(other)) if own == other)
}

/// Returns the server processes that use this data directory.
pub(crate) fn servers_on(data: &Path) -> Vec<ProcessId> {
    let Ok(entries) = std::fs::read_dir("/proc") else {
        return Vec::new();
    };
    let data = data.to_string_lossy();
    entries
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
        .filter(|pid| {
            let arguments = arguments(*pid);
            arguments.first().is_some_and(|first| first == "server")
                && arguments
                    .windows(2)
                    .any(|pair| pair[0] == "--dir" && pair[1] == data.as_ref())
        })
        .filter_map(ProcessId::of)
        .collect()
}

/// Starts a new session if the parent has set [`SESSION_VARIABLE`].
pub fn enter_own_session() {
    if std::env::var_os(SESSION_VARIABLE).is_some()
        && let Err(error) = rustix::process::setsid()
    {
        tracing::warn!(%error, "failed to start a new session");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_with_parentheses_does_not_shift_the_fields() {
        let stat = "77 (a) b (c)) S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 4242 99";
        assert_eq!(parse_stat(stat), Some(4242));
        assert_eq!(
            parse_stat("77 (x) Z 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 4242"),
            None
        );
    }

    #[test]
    fn a_reused_pid_is_not_the_same_process() {
        let own = ProcessId::own();
        assert!(own.is_alive());
        assert!(
            !ProcessId {
                started_ticks: own.started_ticks + 1,
                ..own
            }
            .is_alive()
        );
        assert!(runs_this_program(own.pid));
    }
}
