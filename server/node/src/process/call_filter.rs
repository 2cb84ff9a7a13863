//! Finds out which [optional system calls](tandem_store::optional_calls) the filter of this process allows.

use std::io;
use std::process::{Command, Stdio};

use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use tandem_store::call_trial;
use tandem_store::optional_calls::OptionalCall;

/// Name of the hidden subcommand that runs [`attempt`].
pub const SUBCOMMAND: &str = "attempt-system-calls";

/// Forbids the calls that would end the server. To be called before it starts.
pub fn respect() {
    if !is_filtered() || survives(&OptionalCall::ALL) {
        return;
    }
    for call in OptionalCall::ALL {
        if !survives(&[call]) {
            call.forbid();
            let call = call.name();
            tracing::info!(call, "a filter forbids this system call, doing without it");
        }
    }
}

/// Makes the calls with these names, which may end the process.
pub fn attempt(names: &[String]) -> io::Result<()> {
    // That end must not leave a core dump.
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    for call in OptionalCall::ALL {
        if names.iter().any(|it| it == call.name()) {
            call_trial::attempt(call)?;
        }
    }
    Ok(())
}

fn is_filtered() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mode = status.lines().find_map(|it| it.strip_prefix("Seccomp:"));
    mode.is_some_and(|it| it.trim() != "0")
}

/// Whether a child process, which inherits the filter, can make these calls.
fn survives(calls: &[OptionalCall]) -> bool {
    let child = Command::new("/proc/self/exe")
        .arg(SUBCOMMAND)
        .args(calls.iter().map(|it| it.name()))
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .status();
    child.is_ok_and(|it| it.success())
}
