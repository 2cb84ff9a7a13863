//! `/livez`, `/readyz` and `/metrics`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hyper::StatusCode;
use tandem_operator_core::system::http::{self, content, text};
use tokio::net::TcpListener;

use super::metrics::Metrics;
use crate::watch::health::Health;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// State for the health probes.
#[derive(Debug, Clone, Default)]
pub(super) struct Readiness {
    ready: Arc<AtomicBool>,
    watches: Arc<Health>,
}

impl Readiness {
    pub(super) fn new(watches: Arc<Health>) -> Self {
        let ready = Arc::default();
        Self { ready, watches }
    }

    /// Returns why the operator is not ready.
    fn problem(&self) -> Option<String> {
        let is_listed = self.ready.load(Ordering::Relaxed);
        let starting = || (!is_listed).then(|| "the cluster is not listed yet".into());
        self.watches.problem().or_else(starting)
    }

    /// Records that all initial lists are complete.
    pub(super) fn set_ready(&self) {
        self.ready.store(true, Ordering::Relaxed);
    }
}

/// Serves until the future is dropped.
pub(super) async fn serve(listener: TcpListener, metrics: Arc<Metrics>, readiness: Readiness) {
    let answer = move |request: http::Request| {
        std::future::ready(match request.uri().path() {
            "/livez" => text(StatusCode::OK, "alive"),
            "/readyz" => match readiness.problem() {
                None => text(StatusCode::OK, "ready"),
                Some(problem) => text(StatusCode::SERVICE_UNAVAILABLE, &problem),
            },
            "/metrics" => content(OPEN_METRICS, metrics.encode()),
            _ => text(StatusCode::NOT_FOUND, "try /livez, /readyz or /metrics"),
        })
    };
    http::serve(listener, answer).await;
}
