//! HTTP endpoints for Kubernetes and Prometheus: `/metrics`, `/livez` and `/readyz`.
//!
//! They have a separate thread and port, and are available before the log is recovered, so that a
//! long recovery does not look like a dead process. They reveal no secrets and change nothing.

mod archive;
mod clients;
mod duplication;
mod exposition;
mod instance;
mod metrics;
mod quorum;
mod replication;
mod responses;
mod server;
mod storage;
mod subject;

use crate::state::server::Server;
use anyhow::Context as _;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Instant;
use subject::Subject;
use tandem_config::Config;
use tokio::sync::Notify;

#[derive(Debug)]
pub(crate) struct HttpServer {
    subject: Arc<Subject>,
    thread: JoinHandle<()>,
}

impl HttpServer {
    /// Starts the server, or returns `None` if no port is configured.
    pub(crate) fn start(config: &Config) -> anyhow::Result<Option<Self>> {
        if config.metrics_port == 0 {
            return Ok(None);
        }
        let subject = Arc::new(Subject {
            server: OnceLock::new(),
            started: Instant::now(),
            stop: Notify::new(),
            looked: tokio::sync::Mutex::default(),
        });
        let binds = if config.metrics_bind.is_empty() {
            &config.bind
        } else {
            &config.metrics_bind
        };
        let mut listeners = Vec::new();
        for bind in binds {
            let address = SocketAddr::new(bind.ip, config.metrics_port);
            match tandem_instance::base::listener::bind_among(
                address,
                binds.iter().map(|one| one.ip),
            ) {
                Ok(listener) => listeners.push(listener),
                Err(_) if bind.is_optional => {}
                Err(error) => {
                    return Err(error).with_context(|| {
                        format!(
                            "failed to listen on {address} for metrics; change `metrics-port` or \
                             `metrics-bind`"
                        )
                    });
                }
            }
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(4)
            .build()?;
        let served = Arc::clone(&subject);
        let thread = std::thread::Builder::new()
            .name("tandem-monitor".to_owned())
            .spawn(move || {
                runtime.block_on(server::serve(&served, listeners));
                runtime.shutdown_background();
            })?;
        Ok(Some(Self { subject, thread }))
    }

    /// Makes the server's state available, after the log was recovered.
    pub(crate) fn recovered(&self, server: &Arc<Server>) {
        // Set once, at start.
        drop(self.subject.server.set(Arc::downgrade(server)));
    }

    pub(crate) fn stop(self) {
        self.subject.stop.notify_one();
        drop(self.thread.join());
    }
}
