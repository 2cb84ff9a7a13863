//! The connections that are kept between calls, and the queue of incoming requests.

use super::spares::Spares;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::identity::Target;
use tandem_instance::socket::Socket;
use tandem_link::endpoint::Permits;
use tandem_lock::Mutex;
use tandem_proto::InstanceId;
use tokio::sync::{mpsc, oneshot};

/// Time for which the caller keeps an unused connection. A firewall may drop an older one without notice.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Largest number of unused connections to one address. The elector and the search call side by side.
const IDLE_MAX: usize = 3;
/// Largest number of connections on which calls are answered.
const CALLERS_MAX: usize = 1_024;
/// Largest number of requests that wait to be handled.
const REQUESTS_MAX: usize = 64;

/// A request from another instance of the group. If it is dropped, the call fails.
#[derive(Debug)]
pub(crate) struct IncomingCall {
    pub(crate) from: InstanceId,
    body: String,
    answer: oneshot::Sender<String>,
}

impl IncomingCall {
    /// Decodes the request; `None` if this release does not know it.
    pub(crate) fn request<Q: DeserializeOwned>(&self) -> Option<Q> {
        let decoded = serde_json::from_str(&self.body);
        decoded
            .inspect_err(|error| tracing::debug!(from = %self.from, %error, "unknown request"))
            .ok()
    }

    pub(crate) fn reply(self, answer: &impl Serialize) {
        if let Ok(json) = serde_json::to_string(answer) {
            drop(self.answer.send(json));
        }
    }
}

/// The unused connections to one address, each with the time of its last use.
type Idle = Vec<(Box<Socket>, Instant)>;

pub(crate) struct CallState {
    idle: Mutex<BTreeMap<Target, Idle>>,
    pub(crate) spares: Arc<Spares>,
    requests: Mutex<Option<mpsc::Sender<IncomingCall>>>,
    pub(crate) callers: Permits,
}

impl CallState {
    pub(crate) fn new() -> Self {
        Self {
            idle: Mutex::default(),
            spares: Arc::default(),
            requests: Mutex::default(),
            callers: Permits::new(CALLERS_MAX),
        }
    }

    /// Takes the connection that was used last. A cancelled call drops it, so that no other call reads its reply.
    pub(crate) fn take_idle(&self, target: &Target) -> Option<Box<Socket>> {
        let (socket, _) = self.idle.lock().get_mut(target)?.pop()?;
        Some(socket)
    }

    pub(crate) fn keep(&self, target: &Target, socket: Box<Socket>) {
        let mut idle = self.idle.lock();
        let kept = idle.entry(target.clone()).or_default();
        if kept.len() < IDLE_MAX {
            kept.push((socket, Instant::now()));
        }
    }

    pub(crate) fn close_unused(&self) {
        self.spares.close_old();
        self.idle.lock().retain(|_, kept| {
            kept.retain(|(_, used)| used.elapsed() < IDLE_TIMEOUT);
            !kept.is_empty()
        });
    }

    pub(crate) fn open_queue(&self) -> mpsc::Receiver<IncomingCall> {
        let (sender, receiver) = mpsc::channel(REQUESTS_MAX);
        *self.requests.lock() = Some(sender);
        receiver
    }

    /// Queues a request and waits for its answer; `None` if it was not handled.
    pub(crate) async fn deliver(&self, from: &InstanceId, body: &str) -> Option<String> {
        let (answer, answered) = oneshot::channel();
        let call = IncomingCall {
            from: from.clone(),
            body: body.to_owned(),
            answer,
        };
        let queue = self.requests.lock().clone()?;
        queue.try_send(call).ok()?;
        answered.await.ok()
    }
}
