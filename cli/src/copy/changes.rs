//! Learns which keys of the source have changed, from Kvrocks' log or from keyspace notifications.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use tandem_execute::write_batch::changed_keys;
use tandem_operator_core::instance_client::{Endpoint, Failure, Pipeline};
use tandem_proto::value::{Value, encode_command};

use crate::exchange::{Bytes, REPLY_TIMEOUT, field, info_field, size};
use crate::keyspace::remote::{OTHER_PASSWORD_VARIABLE, Remote};

/// Size that a reply to `POLLUPDATES` should have.
const POLL_BYTES: usize = 8 << 20;
/// Kvrocks' limit for the number of batches in a reply.
const POLL_BATCHES_MAX: usize = 1000;
/// Number of keys at which a poll stops reading notifications.
const POLL_KEYS_MAX: usize = 100_000;

/// Result of a poll.
#[derive(Default)]
pub(super) struct Changes {
    /// Keys that clients have written.
    pub(super) written: BTreeSet<Bytes>,
    /// Keys that have expired, or whose fields have.
    pub(super) expired: BTreeSet<Bytes>,
    /// Reason why any other key may have changed too.
    pub(super) gap: Option<&'static str>,
    /// Whether the source has more changes to report.
    pub(super) is_behind: bool,
}

pub(super) enum Feed {
    Log(Log),
    Notifications(Box<Notifications>),
}

impl Feed {
    /// Starts to follow the source, in its log from `sequence` if that is given. Returns `None` if it offers no way.
    pub(super) async fn open(
        source: &mut Remote,
        endpoint: Endpoint,
        sequence: Option<u64>,
        assume_notifications: bool,
    ) -> Result<Option<Self>> {
        if assume_notifications || has_notifications(source).await? {
            return Ok(Some(Self::Notifications(Box::new(Notifications {
                subscription: subscribe(&endpoint, source.database).await?,
                endpoint,
                flushes: flushes(source).await?,
                is_ping_open: false,
            }))));
        }
        if !source.dialect.is_kvrocks {
            return Ok(None);
        }
        let latest = latest_sequence(source).await?;
        let probe = source
            .call(&["POLLUPDATES", &latest.to_string(), "MAX", "1"])
            .await?;
        let log = Log {
            sequence: sequence.unwrap_or(latest),
            batches: 1,
        };
        Ok(probe.as_error().is_none().then_some(Self::Log(log)))
    }

    /// Returns the position from which a later run can continue without a gap.
    pub(super) fn sequence(&self) -> Option<u64> {
        match self {
            Self::Log(log) => Some(log.sequence),
            Self::Notifications(_) => None,
        }
    }

    /// Returns the changes since the last poll, without waiting for new ones.
    pub(super) async fn poll(&mut self, source: &mut Remote) -> Result<Changes> {
        match self {
            Self::Log(log) => log.poll(source).await,
            Self::Notifications(notifications) => notifications.poll(source).await,
        }
    }
}

pub(super) struct Log {
    /// Number of the last write that has been reported.
    sequence: u64,
    /// Number of batches to ask for.
    batches: usize,
}

impl Log {
    async fn poll(&mut self, source: &mut Remote) -> Result<Changes> {
        let mut changes = Changes::default();
        let (sequence, batches) = (self.sequence.to_string(), self.batches.to_string());
        let reply = source
            .call(&["POLLUPDATES", &sequence, "MAX", &batches, "STRICT"])
            .await?;
        if source.refusal(std::slice::from_ref(&reply))?.is_some() {
            self.sequence = latest_sequence(source).await?;
            changes.gap = Some("the source's log no longer has the position of the copy");
            return Ok(changes);
        }
        let number = |name| field(&reply, name).and_then(Value::as_integer);
        let updates = field(&reply, "updates").and_then(Value::as_elements);
        let (Some(next), Some(latest), Some(updates)) =
            (number("next_sequence"), number("latest_sequence"), updates)
        else {
            bail!(
                "the reply to POLLUPDATES is not understood; stop the writes, and use --no-follow"
            );
        };
        for update in updates {
            match update.as_bytes().and_then(changed_keys) {
                Some(keys) => changes.written.extend(keys),
                None => {
                    changes.gap =
                        Some("the source was flushed, or wrote a record of an unknown kind");
                }
            }
        }
        if !updates.is_empty() {
            let fitting = POLL_BYTES / size(&reply).div_ceil(updates.len());
            self.batches = fitting.clamp(1, POLL_BATCHES_MAX.min(4 * self.batches));
        }
        self.sequence = next as u64;
        changes.is_behind = next < latest;
        Ok(changes)
    }
}

async fn latest_sequence(source: &mut Remote) -> Result<u64> {
    let info = source.info("replication").await?.unwrap_or_default();
    let sequence =
        info_field(&info, "master_repl_offset").or(info_field(&info, "slave_repl_offset"));
    sequence.and_then(|text| text.parse().ok()).context(
        "the source does not report the position of its log; stop the writes, and use --no-follow",
    )
}

/// Notifications wait in the source's output buffer between polls. If that overflows, the source closes the
/// connection, so a loss is always noticed.
pub(super) struct Notifications {
    endpoint: Endpoint,
    subscription: Pipeline,
    /// Statistics of the commands that change keys without a notification.
    flushes: Vec<String>,
    /// Whether an earlier poll has left the reply to its `PING` unread.
    is_ping_open: bool,
}

impl Notifications {
    async fn poll(&mut self, source: &mut Remote) -> Result<Changes> {
        let mut changes = Changes::default();
        if self.read(&mut changes).await.is_err() {
            self.subscription = subscribe(&self.endpoint, source.database).await?;
            self.is_ping_open = false;
            changes.gap = Some("the connection for notifications broke");
        }
        let flushes = flushes(source).await?;
        if flushes != self.flushes {
            self.flushes = flushes;
            changes.gap = Some("the source has flushed or swapped a database");
        }
        Ok(changes)
    }

    /// Reads up to the reply to a `PING`, which follows all earlier notifications.
    async fn read(&mut self, changes: &mut Changes) -> Result<(), Failure> {
        changes.is_behind = std::mem::replace(&mut self.is_ping_open, true);
        if !changes.is_behind {
            self.subscription
                .exchange(&encode_command(["PING"]), 0)
                .await?;
        }
        let mut expiring = Vec::new();
        while changes.written.len() + changes.expired.len() < POLL_KEYS_MAX {
            let message = self.subscription.receive().await?;
            let Some([_, pattern, channel, payload]) = message.as_elements() else {
                self.is_ping_open = false;
                return Ok(());
            };
            let [pattern, channel, payload] =
                [pattern, channel, payload].map(|word| word.as_bytes().unwrap_or_default());
            let suffix = channel
                .get(pattern.len().saturating_sub(1)..)
                .unwrap_or_default();
            let (key, event) = if pattern.starts_with(b"__keyspace") {
                (suffix, payload)
            } else {
                (payload, suffix)
            };
            let keys = match event {
                // Copying a deleted key causes a miss, which must not cause another copy.
                b"keymiss" => continue,
                b"expired" => &mut changes.expired,
                b"hexpired" => {
                    expiring = key.to_vec();
                    &mut changes.expired
                }
                // A hash whose last field expires is reported as deleted.
                b"del" if key == expiring => &mut changes.expired,
                _ => &mut changes.written,
            };
            keys.insert(key.to_vec());
        }
        changes.is_behind = true;
        Ok(())
    }
}

/// Whether the source publishes the events of all types.
async fn has_notifications(source: &mut Remote) -> Result<bool> {
    let name = "notify-keyspace-events";
    let reply = source.call(&["CONFIG", "GET", name]).await?;
    let flags = field(&reply, name)
        .and_then(Value::as_str)
        .unwrap_or_default();
    Ok(flags.contains(['K', 'E'])
        && (flags.contains('A') || "g$lshzxet".chars().all(|flag| flags.contains(flag))))
}

async fn subscribe(endpoint: &Endpoint, database: u32) -> Result<Pipeline> {
    let mut pipeline = Pipeline::new(
        endpoint.connect(OTHER_PASSWORD_VARIABLE).await?,
        REPLY_TIMEOUT,
    )?;
    let patterns = ["keyspace", "keyevent"].map(|kind| format!("__{kind}@{database}__:*"));
    // One command confirms both patterns before it delivers a message.
    let command = encode_command(["PSUBSCRIBE", &patterns[0], &patterns[1]]);
    if let [Value::Error(text)] = &pipeline.exchange(&command, 1).await?[..] {
        bail!(
            "the source refuses PSUBSCRIBE; allow it, or stop the writes and use --no-follow: {text}"
        );
    }
    pipeline.receive().await?;
    Ok(pipeline)
}

async fn flushes(source: &mut Remote) -> Result<Vec<String>> {
    // If it is refused, only the verification finds a flush.
    let info = source.info("commandstats").await?.unwrap_or_default();
    let names = ["cmdstat_flushall", "cmdstat_flushdb", "cmdstat_swapdb"];
    Ok(names
        .map(|name| info_field(&info, name).unwrap_or_default().to_owned())
        .into())
}
