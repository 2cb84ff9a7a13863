//! Learns the names of changed keys from a subscription at each master of the source.
//!
//! Messages wait in the master's output buffer between polls. If that overflows, the master closes the connection, so a
//! loss is always noticed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use tandem_operator_core::instance_client::{Endpoint, Failure, Pipeline};
use tandem_proto::value::{Value, encode_command};

use crate::exchange::{Bytes, REPLY_TIMEOUT, info_field};
use crate::keyspace::nodes::MASTER_TIMEOUT;
use crate::keyspace::remote::{OTHER_PASSWORD_VARIABLE, Remote};
use crate::keyspace::router::Router;

/// Number of keys at which a poll stops reading.
const POLL_KEYS_MAX: usize = 100_000;
/// Interval at which the topology of a cluster is read. It is below the quiet period of the verification.
const REFRESH_INTERVAL: Duration = Duration::from_millis(900);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const FLUSHED: &str = "the source has flushed or swapped a database";

/// Result of a poll.
#[derive(Default)]
pub(super) struct Changes {
    /// Keys that clients have written.
    pub(super) written: BTreeSet<Bytes>,
    /// Keys that have expired, or whose fields have.
    pub(super) expired: BTreeSet<Bytes>,
    /// Keys that were written or have expired.
    pub(super) touched: BTreeSet<Bytes>,
    /// Reason why any other key may have changed too.
    pub(super) gap: Option<&'static str>,
    /// Whether the source has more changes to report.
    pub(super) is_behind: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// Keyspace notifications, which the source has to have enabled.
    Notifications,
    /// The invalidations of `CLIENT TRACKING`, which need no setting, but do not tell a write from an expiry.
    Tracking,
}

pub(super) struct Messages {
    endpoint: Endpoint,
    pub(super) method: Method,
    /// By the address of the master.
    subscriptions: BTreeMap<String, Subscription>,
    /// Statistics of the commands that change keys without a notification.
    flushes: Vec<String>,
    /// The version of a cluster's topology, and when it was read.
    topology: (Option<usize>, Instant),
}

struct Subscription {
    pipeline: Pipeline,
    /// Whether an earlier poll has left the reply to its `PING` unread.
    is_ping_open: bool,
}

impl Messages {
    pub(super) async fn open(
        source: &mut Remote,
        endpoint: Endpoint,
        method: Method,
    ) -> Result<Self> {
        let mut messages = Self {
            endpoint,
            method,
            subscriptions: BTreeMap::new(),
            flushes: Vec::new(),
            topology: (source.router.as_ref().map(Router::version), Instant::now()),
        };
        messages.subscribe(source).await?;
        messages.flushes = messages.flushes(source).await?;
        Ok(messages)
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
        Ok(changes)
    }

    /// Subscribes at exactly the masters of the source. Returns whether any was new.
    async fn subscribe(&mut self, source: &Remote) -> Result<bool> {
        let (masters, mut is_new) = (source.masters(&self.endpoint), false);
        self.subscriptions
            .retain(|address, _| masters.iter().any(|it| it.server.address == *address));
        let timeout = if source.is_sharded() {
            MASTER_TIMEOUT
        } else {
            REPLY_TIMEOUT
        };
        for master in masters {
            if !self.subscriptions.contains_key(&master.server.address) {
                let pipeline =
                    Pipeline::new(master.connect(OTHER_PASSWORD_VARIABLE).await?, timeout)?;
                let subscription =
                    Subscription::begin(pipeline, self.method, source.database).await?;
                self.subscriptions
                    .insert(master.server.address, subscription);
                is_new = true;
            }
        }
        Ok(is_new)
    }

    async fn flushes(&self, source: &mut Remote) -> Result<Vec<String>> {
        if self.method == Method::Tracking {
            return Ok(Vec::new());
        }
        // If it is refused, only the verification finds a flush.
        let replies = source.call_each(&[b"INFO", b"commandstats"]).await?;
        let counts = replies.iter().filter_map(Value::as_str).flat_map(|info| {
            ["cmdstat_flushall", "cmdstat_flushdb", "cmdstat_swapdb"]
                .map(|name| info_field(info, name))
        });
        Ok(counts
            .map(|count| count.unwrap_or_default().to_owned())
            .collect())
    }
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
        let count = |changes: &Changes| {
            changes.written.len() + changes.expired.len() + changes.touched.len()
        };
        let count_max = count(changes) + POLL_KEYS_MAX;
        while count(changes) < count_max {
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
