//! The logs of slow commands, large requests and large replies, newest commands first.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tandem_config::{Config, is_secret};
use tandem_instance::base::machine::wall_ms;
use tandem_lock::Mutex;

/// A logged command.
#[derive(Debug, Clone)]
pub struct Entry {
    pub id: u64,
    /// Unix seconds at the end of the command.
    pub at: u64,
    /// Microseconds or bytes, depending on the log.
    pub value: u64,
    /// Arguments, shortened as in Redis.
    pub args: Vec<Vec<u8>>,
    pub peer: SocketAddr,
    /// Name of the client.
    pub name: Vec<u8>,
}

/// Address and name of a client.
pub type Sender<'a> = (SocketAddr, &'a [u8]);

/// The newest commands whose time or size has reached a threshold.
#[derive(Debug, Default)]
pub struct CommandLog {
    /// Smallest value that is logged; `u64::MAX` if the log is off.
    threshold: AtomicU64,
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    entries: VecDeque<Entry>,
    max: usize,
    next_id: u64,
}

/// The logs of `COMMANDLOG`.
#[derive(Debug, Default)]
pub struct CommandLogs {
    /// Commands by microseconds. This is also `SLOWLOG`.
    pub slow: CommandLog,
    /// Commands by the bytes of their request.
    pub large_request: CommandLog,
    /// Commands by the bytes of their reply.
    pub large_reply: CommandLog,
}

/// Limits of recorded arguments and of their length, as in Redis.
const ARGS_MAX: usize = 32;
const ARG_BYTES_MAX: usize = 128;

/// Replaces passwords, as in Redis.
const REDACTED: &[u8] = b"(redacted)";

/// Returns the arguments without passwords. It redacts all arguments of `AUTH` and `ACL`, arguments after the word AUTH
/// in other commands, the values of secret keys, and the URL of an import.
pub fn redacted<'a>(args: &'a [&'a [u8]]) -> impl Iterator<Item = &'a [u8]> {
    let is = move |at: usize, word: &str| {
        args.get(at)
            .is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    let takes_option = ["hello", "migrate", "tandem"]
        .iter()
        .any(|name| is(0, name));
    let sets_keys = is(0, "config") && is(1, "set");
    let mut is_behind_option = is(0, "auth") || is(0, "acl") || is(0, "dup");
    args.iter().enumerate().map(move |(at, arg)| {
        let is_hidden = (at > 0 && is_behind_option)
            || (sets_keys && at >= 3 && at % 2 == 1 && is_secret(args[at - 1]))
            || (is(0, "tandem") && is(1, "import") && arg.contains(&b'/'));
        is_behind_option |= takes_option && (is(at, "auth") || is(at, "auth2"));
        if is_hidden { REDACTED } else { *arg }
    })
}

/// Returns the arguments to be recorded: redacted, and shortened as in Redis.
fn shown(args: &[&[u8]]) -> Vec<Vec<u8>> {
    // The note about omitted arguments counts as one of them.
    let count = if args.len() > ARGS_MAX {
        ARGS_MAX - 1
    } else {
        args.len()
    };
    let mut kept = Vec::with_capacity(count + 1);
    for arg in redacted(args).take(count) {
        kept.push(
            if let Some((head, rest)) = arg.split_at_checked(ARG_BYTES_MAX)
                && !rest.is_empty()
            {
                [head, format!("... ({} more bytes)", rest.len()).as_bytes()].concat()
            } else {
                arg.to_vec()
            },
        );
    }
    if count < args.len() {
        kept.push(format!("... ({} more arguments)", args.len() - count).into_bytes());
    }
    kept
}

/// Returns the size of a request as an array of bulk strings.
pub fn request_bytes(args: &[&[u8]]) -> u64 {
    let header = |length: usize| u64::from(length.checked_ilog10().unwrap_or(0)) + 4;
    let bulk = |arg: &&[u8]| header(arg.len()) + arg.len() as u64 + 2;
    header(args.len()) + args.iter().map(bulk).sum::<u64>()
}

impl CommandLogs {
    /// Sets the thresholds and the numbers of entries.
    pub fn configure(&self, config: &Config) {
        let micros = u64::try_from(config.slowlog_log_slower_than).ok();
        self.slow.configure(micros, config.slowlog_max_len.into());
        self.large_request
            .configure(config.large_request_bytes, config.large_request_max_len);
        self.large_reply
            .configure(config.large_reply_bytes, config.large_reply_max_len);
    }

    /// Returns the time from which a command is slow.
    pub fn slow_limit(&self) -> Duration {
        Duration::from_micros(self.slow.threshold())
    }

    /// Records a command if its request is large.
    #[inline]
    pub fn note_request(&self, args: &[&[u8]], sender: Sender<'_>) {
        // An upper bound, which spares small requests the counting of digits.
        let bound: u64 = args.iter().map(|arg| arg.len() as u64 + 32).sum();
        if bound >= self.large_request.threshold() {
            self.large_request.note(request_bytes(args), args, sender);
        }
    }

    /// Records a command if it was slow, and if its reply is large.
    pub fn note_result(
        &self,
        took: Duration,
        reply_bytes: usize,
        args: &[&[u8]],
        sender: Sender<'_>,
    ) {
        self.slow.note(took.as_micros() as u64, args, sender);
        self.large_reply.note(reply_bytes as u64, args, sender);
    }
}

impl CommandLog {
    fn configure(&self, threshold: Option<u64>, max: u64) {
        let threshold = threshold.filter(|_| max > 0).unwrap_or(u64::MAX);
        self.threshold.store(threshold, Ordering::Relaxed);
        let (mut kept, max) = (self.kept.lock(), max.try_into().unwrap_or(usize::MAX));
        kept.max = max;
        kept.entries.truncate(max);
    }

    #[inline]
    fn threshold(&self) -> u64 {
        self.threshold.load(Ordering::Relaxed)
    }

    /// Records a command if its value has reached the threshold.
    #[inline]
    pub fn note(&self, value: u64, args: &[&[u8]], sender: Sender<'_>) {
        if value >= self.threshold() {
            self.add(value, args, sender);
        }
    }

    #[cold]
    fn add(&self, value: u64, args: &[&[u8]], (peer, name): Sender<'_>) {
        let args = shown(args);
        let kept = &mut *self.kept.lock();
        kept.entries.push_front(Entry {
            id: kept.next_id,
            at: wall_ms() / 1000,
            value,
            args,
            peer,
            name: name.to_vec(),
        });
        kept.next_id += 1;
        kept.entries.truncate(kept.max);
    }

    /// Returns the newest entries.
    pub fn newest(&self, count: usize) -> Vec<Entry> {
        self.kept
            .lock()
            .entries
            .iter()
            .take(count)
            .cloned()
            .collect()
    }

    pub fn len(&self) -> usize {
        self.kept.lock().entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn reset(&self) {
        self.kept.lock().entries.clear();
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
            ("TANDEM IMPORT redis://u:pw@h", "TANDEM IMPORT (redacted)"),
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
