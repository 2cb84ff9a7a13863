//! Copies a large key once, and then applies the commands that a Tandem source derives from each record for it.
//!
//! These commands must run exactly once and in order. After any doubt about that, the key is copied or compared again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tandem_proto::admin::{AdminCommand, KeyChangesCommand};
use tandem_proto::value::{Value, decode};

use super::journal::Journal;
use super::transfer::{Mode, Outcome, copy_keys};
use crate::exchange::{Bytes, Request, errors, list, tuple, word, words};
use crate::keyspace::remote::Remote;

/// Size above which every key is followed, because its first change might not fit into the pause.
const LARGE_BYTES: usize = 4 << 20;
/// Size above which a key is followed once it has changed, while fewer than [`FOLLOWED_MAX`] keys are.
const CHANGED_BYTES: usize = 64 << 10;
const FOLLOWED_MAX: usize = 100_000;
/// Number of large keys that are copied before their changes are fetched.
const STEP_KEYS: usize = 32;
/// Time without a change after which a followed key is worth comparing.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// The reason why keys are copied.
#[derive(Clone, Copy)]
pub(super) enum Cause {
    Scan,
    Change,
    /// A comparison has found that they differ.
    Difference,
}

/// The large keys whose changes the source keeps.
#[derive(Default)]
pub(super) struct LargeKeyCopy {
    /// Keys that the target has, except for the changes that the source keeps, and when each was last written there.
    followed: BTreeMap<Bytes, Instant>,
    /// Keys that are no longer followed, and have to be copied again.
    pub(super) due: BTreeSet<Bytes>,
}

fn args(command: KeyChangesCommand) -> Vec<Bytes> {
    AdminCommand::KeyChanges(command).to_args()
}

impl LargeKeyCopy {
    /// Whether a key is followed, and is likely to change during a comparison.
    pub(super) fn is_busy(&self, key: &[u8], now: Instant) -> bool {
        self.followed
            .get(key)
            .is_some_and(|written_at| now < *written_at + QUIET_PERIOD)
    }

    /// Returns the keys that have to be copied.
    fn select(&mut self, keys: &[Bytes], cause: Cause) -> Vec<Bytes> {
        let mut selected = Vec::new();
        for key in keys {
            self.due.remove(key);
            if matches!(cause, Cause::Difference) {
                self.followed.remove(key);
            }
            if !self.followed.contains_key(key) {
                selected.push(key.clone());
            }
        }
        selected
    }

    /// Stops applying changes, because the target may have lost some. The caller has to compare all keys.
    pub(super) fn forget(&mut self) {
        self.followed.clear();
    }

    /// Like [`copy_keys`], but skips followed keys unless they differ, and begins to follow large ones.
    pub(super) async fn copy(
        &mut self,
        source: &mut Remote,
        target: &mut Remote,
        keys: &[Bytes],
        cause: Cause,
        mut on_bytes: impl FnMut(usize),
    ) -> Result<Outcome> {
        let keys = self.select(keys, cause);
        let bytes_max = match cause {
            Cause::Change | Cause::Difference if self.followed.len() < FOLLOWED_MAX => {
                CHANGED_BYTES
            }
            Cause::Change | Cause::Difference | Cause::Scan => LARGE_BYTES,
        };
        // The target of a cut-over has no clients yet.
        let journal = &mut Journal::default();
        let mut outcome = copy_keys(
            source,
            target,
            &keys,
            Mode::UpTo(bytes_max),
            journal,
            &mut on_bytes,
        )
        .await?;
        for keys in std::mem::take(&mut outcome.large).chunks(STEP_KEYS) {
            source
                .ask(&args(KeyChangesCommand::Follow(keys.to_vec())))
                .await?;
            let step =
                copy_keys(source, target, keys, Mode::Followed, journal, &mut on_bytes).await?;
            let copied = keys.iter().filter(|key| !step.failures.contains_key(*key));
            self.followed
                .extend(copied.map(|key| (key.clone(), Instant::now())));
            outcome.failures.extend(step.failures);
            outcome.trimmed.extend(step.trimmed);
            on_bytes(self.apply(source, target).await?);
        }
        Ok(outcome)
    }

    /// Applies all changes that the source has recorded, and returns their size.
    pub(super) async fn apply(
        &mut self,
        source: &mut Remote,
        target: &mut Remote,
    ) -> Result<usize> {
        let mut request = Request::default();
        let mut sent = Vec::new();
        for entry in list(source.ask(&args(KeyChangesCommand::Changes)).await?)? {
            let [key, commands, expiry] = tuple(entry)?;
            let key = word(key)?;
            if !self.followed.contains_key(&key) {
                continue;
            }
            if commands == Value::Null {
                self.give_up(key);
                continue;
            }
            let start = request.count;
            write(&key, &word(commands)?, expiry.as_integer(), &mut request)?;
            sent.push((key, start..request.count));
        }
        let replies = target.send(&request).await?;
        for (key, range) in sent {
            if is_applied(&replies[range]) {
                self.followed.insert(key, Instant::now());
            } else {
                self.give_up(key);
            }
        }
        Ok(request.bytes.len())
    }

    fn give_up(&mut self, key: Bytes) {
        self.followed.remove(&key);
        self.due.insert(key);
    }
}

/// Appends the changes of a key. The target may reach an expiry time that the source has postponed, and the commands
/// would then create a part of the key. So they run without an expiry, after a check that the key exists.
fn write(
    key: &[u8],
    mut commands: &[u8],
    expiry_ms: Option<i64>,
    request: &mut Request,
) -> Result<()> {
    request.push(&[b"PERSIST", key]);
    request.push(&[b"EXISTS", key]);
    while !commands.is_empty() {
        let (command, length) =
            decode(commands)?.context("a command among the changes is cut off")?;
        commands = &commands[length..];
        let command = words(command)?;
        // This omits `MULTI` and `EXEC`: the target has no clients yet, and limits the size of a transaction.
        if command.len() > 1 {
            request.push(&command.iter().map(Vec::as_slice).collect::<Vec<_>>());
        }
    }
    if let Some(time) = expiry_ms {
        request.push(&[b"PEXPIREAT", key, time.to_string().as_bytes()]);
    }
    Ok(())
}

/// Whether the replies to the changes of a key show that it existed, and that all commands ran.
fn is_applied(replies: &[Value]) -> bool {
    matches!(replies, [_, Value::Integer(1), ..]) && errors(replies).next().is_none()
}

#[cfg(test)]
mod tests {
    use super::{Cause, Instant, LargeKeyCopy, QUIET_PERIOD, Value, is_applied};

    #[test]
    fn a_quiet_key_is_compared_and_copied_again_if_it_differs() {
        let keys = [b"k".to_vec()];
        let now = Instant::now();
        let mut large_keys = LargeKeyCopy::default();
        large_keys.followed.insert(b"k".to_vec(), now);
        assert!(large_keys.is_busy(b"k", now));
        assert!(!large_keys.is_busy(b"k", now + QUIET_PERIOD));
        assert_eq!(large_keys.select(&keys, Cause::Change).len(), 0);
        assert_eq!(large_keys.select(&keys, Cause::Difference), keys);
    }

    #[test]
    fn changes_to_a_key_that_has_expired_at_the_target_do_not_count() {
        assert!(is_applied(&[0, 1, 1].map(Value::Integer)));
        assert!(!is_applied(&[0, 0, 1].map(Value::Integer)));
    }
}
