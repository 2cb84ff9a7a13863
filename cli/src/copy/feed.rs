//! Learns which keys of a server have changed: from the log of Kvrocks, from Pika's [monitor](super::monitor), or from
//! [messages](super::messages).

use anyhow::{Context as _, Result, bail, ensure};
use tandem_execute::write_batch::changed_keys;
use tandem_merge::Kind;
use tandem_proto::value::Value;

use super::changes::Changes;
use super::messages::{Messages, Method, notification_flags};
use super::monitor::Monitor;
use crate::exchange::{field, info_field, size};
use crate::keyspace::remote::Remote;

/// Size that a reply to `POLLUPDATES` should have.
const POLL_BYTES: usize = 8 << 20;
/// Kvrocks' limit for the number of batches in a reply.
const POLL_BATCHES_MAX: usize = 1000;

/// The user's choice of how to follow a server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Following {
    /// Only if it is a cluster, or has a log or notifications.
    IfPrepared,
    Always,
    AssumedNotifications,
}

pub(super) enum Feed {
    Log(Log),
    Messages(Box<Messages>),
    Monitor(Monitor),
}

impl Feed {
    /// Starts to follow a server, in its log from `sequence` if that is given. Returns `None` if it offers no way.
    pub(super) async fn open(
        source: &mut Remote,
        following: Following,
        sequence: Option<u64>,
    ) -> Result<Option<Self>> {
        if source.dialect.pika().is_some() {
            ensure!(
                following != Following::AssumedNotifications,
                "{} is Pika, which sends no keyspace notifications; use --follow instead",
                source.address
            );
            if following == Following::IfPrepared {
                return Ok(None);
            }
            return Ok(Some(Self::Monitor(Monitor::open(source).await?)));
        }
        // A new master of a cluster may lack the setting for notifications.
        let tracks = following == Following::Always || source.is_sharded();
        let is_kvrocks = source.dialect.is_kvrocks();
        let is_assumed = following == Following::AssumedNotifications;
        let method = if is_assumed || !tracks && notification_flags(source).await?.is_some() {
            Some(Method::Notifications)
        } else {
            (tracks && (!is_kvrocks || source.is_sharded())).then_some(Method::Tracking)
        };
        // Tracking misses less, but the user may have only the permissions for notifications.
        if source.dialect.is_tandem()
            && method == Some(Method::Notifications)
            && !is_assumed
            && let Ok(messages) = Messages::open(source, Method::Tracking).await
        {
            return Ok(Some(Self::Messages(messages.into())));
        }
        if let Some(method) = method {
            let messages = Messages::open(source, method).await?;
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
            Self::Messages(_) | Self::Monitor(_) => None,
        }
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Log(_) => "POLLUPDATES",
            Self::Messages(it) if it.method == Method::Tracking => "CLIENT TRACKING",
            Self::Messages(_) => "keyspace notifications",
            Self::Monitor(_) => "MONITOR",
        }
    }

    /// Returns the reason why a change of any key may go unnoticed.
    pub(super) fn limitation(&self) -> Option<&'static str> {
        match self {
            Self::Log(_) => None,
            Self::Messages(messages) => messages.limitation,
            Self::Monitor(monitor) => monitor.limitation,
        }
    }

    /// Whether there is evidence that changes arrive at all.
    pub(super) fn is_proven(&self) -> bool {
        match self {
            Self::Messages(messages) => messages.is_proven,
            Self::Log(_) | Self::Monitor(_) => true,
        }
    }

    /// Whether a stream, a document or a filter can change unnoticed.
    pub(super) fn can_miss(&self, kind: Kind) -> bool {
        matches!(self, Self::Messages(messages) if messages.can_miss(kind))
    }

    /// Notes that the writers have stopped, so that all commands so far have ended.
    pub(super) fn expect_quiet(&mut self) {
        if let Self::Monitor(monitor) = self {
            monitor.expect_quiet();
        }
    }

    /// Returns the changes since the last poll, without waiting for new ones.
    pub(super) async fn poll(&mut self, source: &mut Remote) -> Result<Changes> {
        match self {
            Self::Log(log) => log.poll(source).await,
            Self::Messages(messages) => messages.poll(source).await,
            Self::Monitor(monitor) => monitor.poll(source).await,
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
