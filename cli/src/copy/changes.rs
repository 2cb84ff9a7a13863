//! Learns which keys of the source have changed, from Kvrocks' log or from [messages](super::messages).

use anyhow::{Context as _, Result, bail};
use tandem_execute::write_batch::changed_keys;
use tandem_operator_core::instance_client::Endpoint;
use tandem_proto::value::Value;

use super::messages::{Changes, Messages, Method};
use crate::exchange::{field, info_field, size};
use crate::keyspace::remote::Remote;

/// Size that a reply to `POLLUPDATES` should have.
const POLL_BYTES: usize = 8 << 20;
/// Kvrocks' limit for the number of batches in a reply.
const POLL_BATCHES_MAX: usize = 1000;

pub(super) enum Feed {
    Log(Log),
    Messages(Box<Messages>),
}

impl Feed {
    /// Starts to follow the source, in its log from `sequence` if that is given. Returns `None` if it offers no way.
    pub(super) async fn open(
        source: &mut Remote,
        endpoint: Endpoint,
        sequence: Option<u64>,
        (assume_notifications, must_follow): (bool, bool),
    ) -> Result<Option<Self>> {
        // A new master of a cluster may lack the setting for notifications.
        let (tracks, is_kvrocks) = (
            must_follow || source.is_sharded(),
            source.dialect.is_kvrocks,
        );
        let method = if assume_notifications || !tracks && has_notifications(source).await? {
            Some(Method::Notifications)
        } else {
            (tracks && (!is_kvrocks || source.is_sharded())).then_some(Method::Tracking)
        };
        if let Some(method) = method {
            let messages = Messages::open(source, endpoint, method).await?;
            return Ok(Some(Self::Messages(messages.into())));
        }
        if !is_kvrocks {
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
            Self::Messages(_) => None,
        }
    }

    /// Returns the changes since the last poll, without waiting for new ones.
    pub(super) async fn poll(&mut self, source: &mut Remote) -> Result<Changes> {
        match self {
            Self::Log(log) => log.poll(source).await,
            Self::Messages(messages) => messages.poll(source).await,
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
