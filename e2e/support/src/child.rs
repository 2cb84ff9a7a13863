//! Runs the current test again in a child process, for tests that kill a process or change its global state.

use std::process::{Command, Output, Stdio};
use std::sync::{Mutex, PoisonError};

/// Set in the child process.
const CHILD_VARIABLE: &str = "TANDEM_TEST_CHILD";

/// Returns the full name of the running test. The test harness names each test's thread after it.
pub fn test_name() -> String {
    let thread = std::thread::current();
    thread.name().expect("the thread of a test").to_owned()
}

/// Whether this process was started by [`command`].
pub fn is_child() -> bool {
    std::env::var_os(CHILD_VARIABLE).is_some()
}

/// Returns a command that runs only the current test. The test must branch on [`is_child`] before it gets here.
pub fn command() -> Command {
    assert!(!is_child(), "the child process would start another one");
    let mut command = Command::new(std::env::current_exe().expect("the path of the test program"));
    command.args(["--exact", "--include-ignored", &test_name()]);
    command.env(CHILD_VARIABLE, "1");
    command
}

/// Like [`command`], but the child inherits no environment variable.
pub fn command_without_environment() -> Command {
    let mut command = command();
    command.env_clear().env(CHILD_VARIABLE, "1");
    command
}

/// Whether the child ran the test, and the test passed. The exit status is also 0 if no test ran.
pub fn has_passed(output: &Output) -> bool {
    output.status.success() && String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed;")
}

/// Runs the body of the current test in a process of its own. Only one such process runs at a time.
#[track_caller]
pub fn isolated(body: impl FnOnce()) {
    static TURN: Mutex<()> = Mutex::new(());
    if is_child() {
        body();
    } else {
        let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let output = command().output().expect("the test program starts");
        assert!(
            has_passed(&output),
            "the child process ended with {}:\n{}{}",
            output.status,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

/// Runs the current test again in a child with its own mount namespace, and panics unless it passes there.
#[track_caller]
pub fn pass_with_own_mounts() {
    pass_unshared("-rm");
}

/// Like [`pass_with_own_mounts`], but the child can also mount block devices. That needs root.
#[track_caller]
pub fn pass_as_root_with_own_mounts() {
    pass_unshared("-m");
}

#[track_caller]
fn pass_unshared(namespaces: &str) {
    let test = command();
    let output = Command::new("unshare")
        .arg(namespaces)
        .arg(test.get_program())
        .args(test.get_args())
        .env(CHILD_VARIABLE, "1")
        .stderr(Stdio::inherit())
        .output()
        .expect("unshare starts");
    assert!(
        has_passed(&output),
        "{}",
        String::from_utf8_lossy(&output.stdout)
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_isolated_body_runs_in_the_child() {
        isolated(|| assert!(is_child()));
    }

    #[test]
    fn a_failure_in_the_child_fails_the_parent() {
        let run = || isolated(|| assert!(!is_child(), "a deliberate failure"));
        if is_child() {
            run();
        } else {
            let panic = std::panic::catch_unwind(run).unwrap_err();
            let message = panic.downcast_ref::<String>().unwrap();
            assert!(message.contains("a deliberate failure"), "{message}");
        }
    }
}
