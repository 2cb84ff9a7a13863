//! Responses of the endpoints.

use super::metrics;
use super::subject::Subject;
use crate::state::server::Server;
use hyper::StatusCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::inbox::Message;
use tandem_instance::identity::StoredRole;
use tandem_proto::status::{LinkKind, LinkState};
use tandem_store::log::LogError;
use tokio::time::Instant;

/// Timeout for the event loops to respond.
const TURN_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the result of the last liveness check is reused.
const ALIVE_AGE_MAX: Duration = Duration::from_millis(100);
/// How long clients may be unable to connect before the process counts as dead.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which the responses of the event loops are counted.
const TURN_POLL_PERIOD: Duration = Duration::from_millis(2);
/// Timeout of responses that read data.
const READ_TIMEOUT: Duration = Duration::from_secs(4);

/// A response.
#[derive(Debug)]
pub(super) struct HttpReply {
    pub(super) status: StatusCode,
    pub(super) kind: &'static str,
    pub(super) body: String,
}

impl HttpReply {
    /// Creates a response with plain text.
    pub(super) fn plain(status: StatusCode, body: impl Into<String>) -> Self {
        Self {
            status,
            kind: "text/plain; charset=utf-8",
            body: body.into(),
        }
    }

    /// Creates a response that gives the reason for a failure in one line.
    fn unavailable(reason: &str) -> Self {
        Self::plain(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"))
    }
}

/// Responds to a path.
pub(super) async fn answer(subject: &Arc<Subject>, path: &str) -> HttpReply {
    match path {
        "/livez" => is_alive(subject).await,
        "/readyz" => {
            run_blocking(subject, |subject| match readiness(subject) {
                Ok(role) => HttpReply::plain(StatusCode::OK, format!("{role}\n")),
                Err(reason) => HttpReply::unavailable(&reason),
            })
            .await
        }
        "/metrics" => {
            run_blocking(subject, |subject| HttpReply {
                status: StatusCode::OK,
                kind: "application/openmetrics-text; version=1.0.0; charset=utf-8",
                body: metrics::render(subject),
            })
            .await
        }
        _ => HttpReply::plain(
            StatusCode::NOT_FOUND,
            "there are /metrics, /livez and /readyz\n",
        ),
    }
}

/// Runs `find` on a separate thread, because it may wait for a lock.
async fn run_blocking(subject: &Arc<Subject>, find: fn(&Arc<Subject>) -> HttpReply) -> HttpReply {
    let subject = Arc::clone(subject);
    let found = tokio::task::spawn_blocking(move || find(&subject));
    match tokio::time::timeout(READ_TIMEOUT, found).await {
        Ok(Ok(answer)) => answer,
        _ => HttpReply::unavailable("the server does not answer in time"),
    }
}

/// Checks that every event loop handles a message. There are none while the log is recovered.
/// Simultaneous requests share one check.
async fn is_alive(subject: &Subject) -> HttpReply {
    let Some(server) = subject.server() else {
        return HttpReply::plain(StatusCode::OK, "recovering\n");
    };
    let mut looked = subject.looked.lock().await;
    let is_recent = |(at, _): &&(Instant, bool)| at.elapsed() < ALIVE_AGE_MAX;
    let is_alive = if let Some((_, is_alive)) = looked.as_ref().filter(is_recent) {
        *is_alive
    } else {
        let is_alive = event_loops_respond(&server).await;
        *looked = Some((Instant::now(), is_alive));
        is_alive
    };
    if !is_alive {
        return HttpReply::unavailable("an event loop does not respond");
    }
    match server.accepting.failure(ACCEPT_TIMEOUT) {
        Some(reason) => HttpReply::unavailable(&format!("connections are not accepted: {reason}")),
        None => HttpReply::plain(StatusCode::OK, "alive\n"),
    }
}

async fn event_loops_respond(server: &Server) -> bool {
    let turned = Arc::new(AtomicUsize::new(0));
    server.send_all(&|| Message::Echo(Arc::clone(&turned)));
    let deadline = Instant::now() + TURN_TIMEOUT;
    while turned.load(Ordering::Acquire) < server.workers() {
        if Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(TURN_POLL_PERIOD).await;
    }
    true
}

/// Returns the role if the instance is ready, or the reason why it is not.
///
/// A primary remains ready while it rejects writes for a temporary reason (too few replicas, a full disk), so that
/// clients can still read and see the error.
fn readiness(subject: &Subject) -> Result<&'static str, String> {
    let server = subject.server().ok_or("the log is being recovered")?;
    if let Some(reason) = server.accepting.failure(Duration::ZERO) {
        return Err(format!("connections are not accepted: {reason}"));
    }
    let instance = &server.instance;
    let stopped = instance
        .store
        .opened()
        .filter_map(|database| database.log.check().err())
        .find(LogError::is_final);
    if let Some(error) = stopped {
        return Err(error.to_string());
    }
    if instance.shards.is_enabled() && instance.shards.layout().is_none() {
        return Err("it has no map of the cluster".to_owned());
    }
    if let Some(reason) = instance.import.missing_data(&instance.store) {
        return Err(reason);
    }
    if let Some(wait) = instance.freshness.wait() {
        return Err(wait.to_string());
    }
    match instance.meta().role {
        StoredRole::Waiting => Err("it waits for its role".to_owned()),
        StoredRole::Writer if instance.is_writable() => Ok("primary"),
        StoredRole::Writer => Err(instance
            .not_eligible()
            .unwrap_or_else(|| "it is a primary that does not accept writes".to_owned())),
        StoredRole::Replica => {
            if let Some(reason) = instance.describe_discard() {
                return Err(reason);
            }
            if instance.time_in_first_copy().is_some() {
                return Err("it has not received all data yet".to_owned());
            }
            if server.is_stale() {
                return Err(
                    "the primary is unreachable and replica-serve-stale-data is \
                            no"
                    .to_owned(),
                );
            }
            if let Some(reason) = instance.not_eligible() {
                return Err(reason);
            }
            if instance.store.opened().any(|it| it.log.is_full()) {
                return Err(LogError::Full.to_string());
            }
            let streams = server.links().is_some_and(|links| {
                links.status().0.iter().any(|link| {
                    link.kind == LinkKind::Replica && link.state == LinkState::Streaming
                })
            });
            if streams || has_data(instance) {
                Ok("replica")
            } else {
                Err("it has no data and no link to its primary".to_owned())
            }
        }
    }
}

/// Whether the instance has any data.
fn has_data(instance: &Instance) -> bool {
    instance
        .store
        .opened()
        .any(|database| database.commit().history.vv.rows().next().is_some())
}
