//! The slow log, newest commands first.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tandem_config::is_secret;

#[derive(Debug, Clone)]
pub struct SlowCommand {
    pub id: u64,
    /// Unix seconds at the end of the command.
    pub at: u64,
    pub took: Duration,
    /// Arguments, shortened as in Redis.
    pub args: Vec<Vec<u8>>,
    pub peer: SocketAddr,
    /// Name of the client.
    pub name: Vec<u8>,
}

#[derive(Debug, Default)]
pub struct Slowlog {
    inner: Mutex<(u64, VecDeque<SlowCommand>)>,
    max: std::sync::atomic::AtomicUsize,
}

/// Limits of recorded arguments and of their length, as in Redis.
const ARGS_MAX: usize = 32;
const ARG_BYTES_MAX: usize = 128;

/// Replaces passwords, as in Redis.
const REDACTED: &[u8] = b"(redacted)";

/// Returns the arguments to be recorded. They are shortened as in Redis, and passwords are
/// redacted: all arguments of `AUTH` and `ACL`, arguments after the word AUTH in other commands,
/// and the values of secret keys.
fn shown(args: &[&[u8]]) -> Vec<Vec<u8>> {
    let is = |at: usize, word: &str| {
        args.get(at)
            .is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    let takes_option = ["hello", "migrate", "tandem"]
        .iter()
        .any(|name| is(0, name));
    let sets_keys = is(0, "config") && is(1, "set");
    let mut is_behind_option = is(0, "auth") || is(0, "acl") || is(0, "dup");
    // The note about omitted arguments counts as one of them.
    let count = if args.len() > ARGS_MAX {
        ARGS_MAX - 1
    } else {
        args.len()
    };
    let mut kept = Vec::with_capacity(count + 1);
    for (at, arg) in args.iter().enumerate().take(count) {
        let is_secret_value = sets_keys && at >= 3 && at % 2 == 1 && is_secret(args[at - 1]);
        kept.push(if (at > 0 && is_behind_option) || is_secret_value {
            REDACTED.to_vec()
        } else if let Some((head, rest)) = arg.split_at_checked(ARG_BYTES_MAX)
            && !rest.is_empty()
        {
            [head, format!("... ({} more bytes)", rest.len()).as_bytes()].concat()
        } else {
            arg.to_vec()
        });
        is_behind_option |= takes_option && (is(at, "auth") || is(at, "auth2"));
    }
    if count < args.len() {
        kept.push(format!("... ({} more arguments)", args.len() - count).into_bytes());
    }
    kept
}

impl Slowlog {
    /// Sets the number of entries.
    pub fn set_max(&self, max: usize) {
        self.max.store(max, std::sync::atomic::Ordering::Relaxed);
    }

    /// Records a slow command.
    #[cold]
    pub fn note(&self, took: Duration, args: &[&[u8]], peer: SocketAddr, name: &[u8]) {
        let max = self.max.load(std::sync::atomic::Ordering::Relaxed);
        if max == 0 {
            return;
        }
        let args = shown(args);
        let mut inner = self.inner.lock();
        let command = SlowCommand {
            id: inner.0,
            at: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(0, |d| d.as_secs()),
            took,
            args,
            peer,
            name: name.to_vec(),
        };
        inner.0 += 1;
        inner.1.push_front(command);
        inner.1.truncate(max);
    }

    /// Returns the newest entries.
    pub fn newest(&self, count: usize) -> Vec<SlowCommand> {
        self.inner.lock().1.iter().take(count).cloned().collect()
    }

    pub fn len(&self) -> usize {
        self.inner.lock().1.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn reset(&self) {
        self.inner.lock().1.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_commands_are_shortened_with_a_note() {
        let long = [b'x'; 130];
        let args: Vec<&[u8]> = std::iter::repeat_n(&long[..], 33).collect();
        let kept = shown(&args);
        assert_eq!(kept.len(), ARGS_MAX);
        assert_eq!(
            kept[0],
            format!("{}... (2 more bytes)", "x".repeat(128)).as_bytes()
        );
        assert_eq!(kept[31], b"... (2 more arguments)");
        let kept = shown(&[&long[..128]; 32]);
        assert!(kept.iter().all(|arg| **arg == long[..128]) && kept.len() == 32);
    }

    #[test]
    fn no_password_is_kept() {
        let cases = [
            ("AUTH pw", "AUTH (redacted)"),
            ("auth user pw", "auth (redacted) (redacted)"),
            (
                "HELLO 3 AUTH default pw",
                "HELLO 3 AUTH (redacted) (redacted)",
            ),
            ("HELLO 3 SETNAME me", "HELLO 3 SETNAME me"),
            (
                "MIGRATE h 1 k 0 9 AUTH pw",
                "MIGRATE h 1 k 0 9 AUTH (redacted)",
            ),
            ("ACL SETUSER u >pw", "ACL (redacted) (redacted) (redacted)"),
            (
                "config set maxmemory 1 RequirePass pw link-secret pw masterauth pw",
                "config set maxmemory 1 RequirePass (redacted) link-secret (redacted) masterauth \
                 (redacted)",
            ),
            ("DUP REMOTE KEY", "DUP (redacted) (redacted)"),
            ("SET auth value", "SET auth value"),
        ];
        for (given, kept) in cases {
            let words: Vec<&[u8]> = given.split(' ').map(str::as_bytes).collect();
            let shown = shown(&words).join(&b' ');
            assert_eq!(String::from_utf8_lossy(&shown), kept);
        }
    }
}
