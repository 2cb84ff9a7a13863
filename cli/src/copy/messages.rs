//! Learns the names of changed keys from a subscription at each master of the source.
//!
//! Messages wait in the master's output buffer between polls. If that overflows, the master closes the connection, so a
//! loss is always noticed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use tandem_merge::Kind;
use tandem_operator_core::instance_client::{Failure, Pipeline};
use tandem_proto::value::{Value, encode_command};

use super::changes::Changes;
use crate::exchange::{REPLY_TIMEOUT, errors, field, info_field};
use crate::keyspace::nodes::MASTER_TIMEOUT;
use crate::keyspace::remote::Remote;
use crate::keyspace::router::Router;

/// Number of keys at which a poll stops reading.
const POLL_KEYS_MAX: usize = 100_000;
/// Interval at which the topology of a cluster is read. It is below the quiet period of the verification.
const REFRESH_INTERVAL: Duration = Duration::from_millis(900);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const FLUSHED: &str = "the source was flushed, swapped or reconfigured";
/// Fields of `INFO` that change when keys may have changed without a notification. Tracking misses only the first.
const SILENT_EVENTS: [&str; 6] = [
    "cmdstat_swapdb",
    "cmdstat_flushall",
    "cmdstat_flushdb",
    "cmdstat_config|resetstat",
    "cmdstat_config|set",
    "master_replid",
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// Keyspace notifications, which the source has to have enabled.
    Notifications,
    /// The invalidations of `CLIENT TRACKING`, which need no setting, but do not tell a write from an expiry.
    Tracking,
}

pub(super) struct Messages {
    pub(super) method: Method,
    /// By the address of the master.
    subscriptions: BTreeMap<String, Subscription>,
    /// The values of [`SILENT_EVENTS`].
    flushes: Vec<String>,
    /// The version of a cluster's topology, and when it was read.
    topology: (Option<usize>, Instant),
    /// The setting for notifications, if they were known to be enabled at the start.
    flags: Option<String>,
    /// Reason why a change may go unnoticed.
    pub(super) limitation: Option<&'static str>,
    /// Whether messages are known to arrive.
    pub(super) is_proven: bool,
}

struct Subscription {
    pipeline: Pipeline,
    /// Whether an earlier poll has left the reply to its `PING` unread.
    is_ping_open: bool,
}

impl Messages {
    pub(super) async fn open(source: &mut Remote, method: Method) -> Result<Self> {
        let mut messages = Self {
            method,
            subscriptions: BTreeMap::new(),
            flushes: Vec::new(),
            topology: (source.router.as_ref().map(Router::version), Instant::now()),
            flags: None,
            limitation: None,
            is_proven: true,
        };
        messages.subscribe(source).await?;
        messages.flushes = messages.flushes(source).await?;
        if method == Method::Notifications {
            messages.flags = notification_flags(source).await?;
            messages.is_proven = messages.flags.is_some();
            let replication = source.info("replication").await?.unwrap_or_default();
            if messages.flags.is_none() {
                messages.limitation =
                    Some("the source does not confirm that it sends all notifications");
            } else if source.dialect.is_tandem() {
                messages.limitation =
                    Some("Tandem sends no notifications for a flush on another master");
            } else if info_field(&replication, "master_link_status").is_some() {
                messages.limitation = Some("a replica sends no notifications for a full resync");
            }
        }
        Ok(messages)
    }

    /// Whether a value of this type can change without a message. Redis sends none for what a consumer group reads and
    /// acknowledges, and modules need not send notifications.
    pub(super) fn can_miss(&self, kind: Kind) -> bool {
        let has_modules = self
            .flags
            .as_ref()
            .is_some_and(|it| it.contains(['A', 'd']));
        match kind {
            Kind::Stream => true,
            Kind::Json => self.method == Method::Notifications && !has_modules,
            _ => self.method == Method::Notifications,
        }
    }

    pub(super) async fn poll(&mut self, source: &mut Remote) -> Result<Changes> {
        let (mut changes, begun) = (Changes::default(), Instant::now());
        for (address, mut subscription) in std::mem::take(&mut self.subscriptions) {
            if subscription.read(&mut changes).await.is_ok() {
                self.subscriptions.insert(address, subscription);
            } else {
                changes.gap = Some("the connection for notifications broke");
            }
        }
        loop {
            if let Some(router) = &mut source.router
                && (changes.gap.is_some() || self.topology.1.elapsed() >= REFRESH_INTERVAL)
            {
                router.refresh().await;
                self.topology.1 = Instant::now();
            }
            let subscribed = self.subscribe(source).await;
            let version = source.router.as_ref().map(Router::version);
            if std::mem::replace(&mut self.topology.0, version) != version
                || !matches!(subscribed, Ok(false))
            {
                changes.gap = changes.gap.or(Some(
                    "the source's slots have moved, or a master was replaced",
                ));
            }
            match subscribed {
                // Another node may be about to replace that master.
                Err(_) if source.is_sharded() && begun.elapsed() < REPLY_TIMEOUT => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                subscribed => break subscribed.map(drop)?,
            }
        }
        let flushes = self.flushes(source).await?;
        if std::mem::replace(&mut self.flushes, flushes) != self.flushes {
            changes.gap = Some(FLUSHED);
        }
        if self.flags.is_some() && notification_flags(source).await?.is_none() {
            self.flags = None;
            self.limitation = Some("the source has stopped sending notifications");
            self.is_proven = false;
            changes.unnamed = self.limitation;
        } else {
            self.is_proven |= changes.key_count() > 0;
        }
        Ok(changes)
    }

    /// Subscribes at exactly the masters of the source. Returns whether any was new.
    async fn subscribe(&mut self, source: &Remote) -> Result<bool> {
        let (masters, mut is_new) = (source.masters(), false);
        self.subscriptions.retain(|address, _| {
            masters
                .iter()
                .any(|it| it.endpoint.server.address == *address)
        });
        let timeout = if source.is_sharded() {
            MASTER_TIMEOUT
        } else {
            REPLY_TIMEOUT
        };
        for master in masters {
            if !self
                .subscriptions
                .contains_key(&master.endpoint.server.address)
            {
                let pipeline = Pipeline::new(master.connect().await?, timeout)?;
                let subscription =
                    Subscription::begin(pipeline, self.method, source.database).await?;
                self.subscriptions
                    .insert(master.endpoint.server.address, subscription);
                is_new = true;
            }
        }
        Ok(is_new)
    }

    async fn flushes(&mut self, source: &mut Remote) -> Result<Vec<String>> {
        // Tracking reports a flush. Only Tandem reports a swap too, but clusters have none.
        if self.method == Method::Tracking && (source.is_sharded() || source.dialect.is_tandem()) {
            return Ok(Vec::new());
        }
        let mut replies = source.call_each(&[b"INFO", b"commandstats"]).await?;
        let mut names = &SILENT_EVENTS[..1];
        if self.method == Method::Notifications {
            replies.extend(source.call_each(&[b"INFO", b"replication"]).await?);
            names = &SILENT_EVENTS;
        }
        if errors(&replies).next().is_some() {
            self.limitation = Some("without INFO, a flush or a swap of databases can go unnoticed");
        }
        let texts = replies.iter().filter_map(Value::as_str);
        let counts = texts.flat_map(|info| names.iter().map(|name| info_field(info, name)));
        Ok(counts
            .map(|count| count.unwrap_or_default().to_owned())
            .collect())
    }
}

/// Returns the value of `notify-keyspace-events`, if it is known to cover all types.
pub(super) async fn notification_flags(source: &mut Remote) -> Result<Option<String>> {
    let name = "notify-keyspace-events";
    let mut common = None;
    for reply in source
        .call_each(&[b"CONFIG", b"GET", name.as_bytes()])
        .await?
    {
        let flags = field(&reply, name)
            .and_then(Value::as_str)
            .unwrap_or_default();
        let has_types = flags.contains('A') || "g$lshzxet".chars().all(|flag| flags.contains(flag));
        if !has_types || !flags.contains(['K', 'E']) {
            return Ok(None);
        }
        common = Some(flags.to_owned());
    }
    Ok(common)
}

impl Subscription {
    async fn begin(mut pipeline: Pipeline, method: Method, database: u32) -> Result<Self> {
        let mut ask = async |words: &[&str], remedy: &str| match pipeline
            .exchange(&encode_command(words), 1)
            .await?
            .pop()
            .context("no reply")?
        {
            Value::Error(text) => bail!(
                "the source refuses {}; allow it, {remedy}or stop the writes and use --no-follow: {text}",
                words[..=usize::from(words[0] == "CLIENT")].join(" ")
            ),
            reply => Ok(reply),
        };
        if method == Method::Tracking {
            let remedy = "set `notify-keyspace-events KA` and add --assume-notifications, ";
            let id = ask(&["CLIENT", "ID"], remedy).await?.as_integer();
            let id = id.unwrap_or_default().to_string();
            ask(
                &["CLIENT", "TRACKING", "ON", "BCAST", "REDIRECT", &id],
                remedy,
            )
            .await?;
            ask(&["SUBSCRIBE", "__redis__:invalidate"], remedy).await?;
        } else {
            let patterns = ["keyspace", "keyevent"].map(|kind| format!("__{kind}@{database}__:*"));
            // One command confirms both patterns before it delivers a message.
            ask(&["PSUBSCRIBE", &patterns[0], &patterns[1]], "").await?;
            pipeline.receive().await?;
        }
        Ok(Self {
            pipeline,
            is_ping_open: false,
        })
    }

    /// Reads up to the reply to a `PING`, which follows all earlier messages.
    async fn read(&mut self, changes: &mut Changes) -> Result<(), Failure> {
        if std::mem::replace(&mut self.is_ping_open, true) {
            changes.is_behind = true;
        } else {
            self.pipeline.exchange(&encode_command(["PING"]), 0).await?;
        }
        let mut expiring = Vec::new();
        let count_max = changes.key_count() + POLL_KEYS_MAX;
        while changes.key_count() < count_max {
            match self.pipeline.receive().await?.as_elements() {
                Some([_, pattern, channel, payload]) => {
                    let words =
                        [pattern, channel, payload].map(|word| word.as_bytes().unwrap_or_default());
                    note_event(words, &mut expiring, changes);
                }
                Some([_, _, Value::Array(keys)]) => {
                    changes
                        .touched
                        .extend(keys.iter().filter_map(Value::as_bytes).map(<[u8]>::to_vec));
                }
                Some([_, _, _]) => {
                    changes.gap = Some("the source was flushed, or has moved a partition");
                }
                _ => {
                    self.is_ping_open = false;
                    return Ok(());
                }
            }
        }
        changes.is_behind = true;
        Ok(())
    }
}

/// Notes a keyspace notification. `expiring` is the hash whose fields have expired last.
fn note_event(
    [pattern, channel, payload]: [&[u8]; 3],
    expiring: &mut Vec<u8>,
    changes: &mut Changes,
) {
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
        b"keymiss" => return,
        b"expired" => &mut changes.expired,
        b"hexpired" => {
            *expiring = key.to_vec();
            &mut changes.expired
        }
        // A hash whose last field expires is reported as deleted.
        b"del" if key == expiring => &mut changes.expired,
        _ => &mut changes.written,
    };
    keys.insert(key.to_vec());
}
