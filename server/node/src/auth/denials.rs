//! `ACL LOG`: denied commands and failed logins, newest first.

use super::account::Account;
use std::collections::{BTreeMap, VecDeque};
use tandem_instance::base::machine::wall_ms;
use tandem_lock::Mutex;
use tandem_proto::command::Named;
use tandem_proto::reply::Reply;

/// As in Redis, an attempt is merged into an equal one among this many newest entries, unless that entry is too old.
const GROUPED_ENTRIES: usize = 10;
const GROUPED_MS: u64 = 60_000;
/// Longest text that is kept, in bytes.
const TEXT_BYTES_MAX: usize = 1024;

/// A denied action. The fields are those of `ACL LOG`.
#[derive(Debug, PartialEq, Eq)]
struct Attempt {
    reason: &'static str,
    context: &'static str,
    object: String,
    username: String,
}

#[derive(Debug)]
struct Entry {
    attempt: Attempt,
    client: String,
    id: u64,
    count: u64,
    created_ms: u64,
    updated_ms: u64,
}

#[derive(Debug, Default)]
struct Log {
    entries: VecDeque<Entry>,
    max: usize,
    next_id: u64,
    /// Number of attempts by reason.
    totals: BTreeMap<&'static str, u64>,
}

#[derive(Debug, Default)]
pub struct Denials(Mutex<Log>);

impl Denials {
    /// Sets the number of entries.
    pub fn set_max(&self, max: usize) {
        let mut log = self.0.lock();
        log.max = max;
        log.entries.truncate(max);
    }

    /// Checks whether a user may run a command, and records a denial with the description that
    /// `client` returns. The error is the text of the reply.
    pub fn check(
        &self,
        account: &Account,
        named: Named,
        args: &[&[u8]],
        context: &'static str,
        client: impl FnOnce() -> String,
    ) -> Result<(), String> {
        account.user.check(named, args).map_err(|denial| {
            let attempt = Attempt {
                reason: denial.reason(),
                context,
                object: denial.object(named, args).into_owned(),
                username: account.name.clone(),
            };
            self.note(attempt, client());
            denial.error(&account.name, named, args)
        })
    }

    /// Records a wrong password.
    pub fn note_failed_login(&self, user: &[u8], client: String) {
        let attempt = Attempt {
            reason: "auth",
            context: "toplevel",
            object: "AUTH".to_owned(),
            username: String::from_utf8_lossy(user).into_owned(),
        };
        self.note(attempt, client);
    }

    /// Records an attempt of a client.
    fn note(&self, mut attempt: Attempt, mut client: String) {
        for text in [&mut attempt.object, &mut attempt.username, &mut client] {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            text.shrink_to_fit();
        }
        let now = wall_ms();
        let log = &mut *self.0.lock();
        *log.totals.entry(attempt.reason).or_default() += 1;
        let mut recent = log.entries.iter().take(GROUPED_ENTRIES);
        let equal =
            recent.position(|one| one.attempt == attempt && now <= one.updated_ms + GROUPED_MS);
        let earlier = equal.and_then(|at| log.entries.remove(at));
        let new = (log.next_id, 0, now);
        log.next_id += u64::from(earlier.is_none());
        let (id, count, created_ms) =
            earlier.map_or(new, |one| (one.id, one.count, one.created_ms));
        log.entries.push_front(Entry {
            attempt,
            client,
            id,
            count: count + 1,
            created_ms,
            updated_ms: now,
        });
        log.entries.truncate(log.max);
    }

    /// Returns the number of attempts with this reason since the start.
    pub fn total(&self, reason: &str) -> u64 {
        self.0.lock().totals.get(reason).copied().unwrap_or(0)
    }

    pub fn reset(&self) {
        self.0.lock().entries.clear();
    }

    /// Writes the newest entries.
    pub fn write(&self, count: usize, reply: &mut Reply<'_>) {
        let (log, now) = (self.0.lock(), wall_ms());
        reply.array(count.min(log.entries.len()));
        for entry in log.entries.iter().take(count) {
            reply.map(10);
            reply.bulk(b"count");
            reply.integer(entry.count as i64);
            for (name, text) in [
                ("reason", entry.attempt.reason),
                ("context", entry.attempt.context),
                ("object", &entry.attempt.object),
                ("username", &entry.attempt.username),
            ] {
                reply.bulk(name.as_bytes());
                reply.bulk(text.as_bytes());
            }
            reply.bulk(b"age-seconds");
            reply.double(now.saturating_sub(entry.updated_ms) as f64 / 1000.0);
            reply.bulk(b"client-info");
            reply.bulk(entry.client.trim_end().as_bytes());
            for (name, number) in [
                ("entry-id", entry.id),
                ("timestamp-created", entry.created_ms),
                ("timestamp-last-updated", entry.updated_ms),
            ] {
                reply.bulk(name.as_bytes());
                reply.integer(number as i64);
            }
        }
    }
}
