//! A watch that survives silent connections and objects that cannot be decoded.
//!
//! ```text
//! silence ─▶ 25 s: watch again ─▶ 10 s: no answer ─▶ backoff, 8 s at most ─▶ watch on a new connection
//! ```

use std::fmt::Debug;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::stream::{BoxStream, unfold};
use kube::runtime::watcher::{self, Config, Event, watcher};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use tandem_operator_core::error::chain;
use tandem_proto::Backoff;

use super::decoded::Decoded;

/// Page size of lists. A page is in memory both as text and parsed, with all fields.
const LISTED_AT_ONCE: u32 = 50;
/// The API server ends each watch after this time. The client replaces one that is silent for 5 s more.
const WATCH_SECONDS: u32 = 20;
/// Delay after the errors of a series.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(8));
/// Errors that are closer together than this form a series.
const SERIES: Duration = Duration::from_secs(40);
/// Number of errors in a series after which the watch restarts with a list. Unlike a resumed watch, a list proves
/// that it works.
const RELIST_AFTER: u32 = 3;

type Item<K> = Result<Event<Decoded<K>>, watcher::Error>;

/// Watches the objects that `labels` selects, or all of them. The stream never ends. It logs and retries errors
/// itself, and one that persists recurs as `InitialListFailed`.
pub fn watch<K>(api: Api<Decoded<K>>, labels: Option<&str>) -> BoxStream<'static, Item<K>>
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let mut config = Config::default()
        .page_size(LISTED_AT_ONCE)
        .timeout(WATCH_SECONDS);
    config.label_selector = labels.map(str::to_string);
    let state = Watch {
        events: watcher(api.clone(), config.clone()).boxed(),
        api,
        config,
        errors: 0,
        failed_at: None,
        delay: None,
    };
    let next = |mut state: Watch<K>| async move { Some((state.next().await?, state)) };
    unfold(state, next).boxed()
}

struct Watch<K> {
    api: Api<Decoded<K>>,
    config: Config,
    events: BoxStream<'static, Item<K>>,
    /// Length of the latest series of errors.
    errors: u32,
    failed_at: Option<Instant>,
    delay: Option<Duration>,
}

impl<K> Watch<K>
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    async fn next(&mut self) -> Option<Item<K>> {
        if let Some(delay) = self.delay.take() {
            tokio::time::sleep(delay).await;
        }
        let item = self.events.next().await?;
        if let Err(error) = &item {
            let before = self.failed_at.replace(Instant::now());
            if before.is_none_or(|before| before.elapsed() > SERIES) {
                self.errors = 0;
            }
            self.delay = Some(BACKOFF.after(self.errors));
            self.errors = self.errors.saturating_add(1);
            if self.errors.is_power_of_two() {
                let (objects, errors) = (self.api.resource_url(), self.errors);
                tracing::warn!(objects, errors, error = %chain(error), "watch failed, retrying");
            }
            if self.errors >= RELIST_AFTER {
                self.events = watcher(self.api.clone(), self.config.clone()).boxed();
            }
        }
        Some(item)
    }
}
