//! The signals that request a graceful shutdown.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Returns a future that waits for a termination signal and yields its description. Signals are caught from this
/// call on, even before the future is polled.
pub fn shutdown_signal() -> impl Future<Output = &'static str> {
    let [interrupt, terminate, hangup] = [
        SignalKind::interrupt(),
        SignalKind::terminate(),
        SignalKind::hangup(),
    ]
    .map(signal);
    async move {
        tokio::select! {
            () = wait(interrupt) => "interrupted",
            () = wait(terminate) => "terminated",
            () = wait(hangup) => "the terminal was closed",
        }
    }
}

async fn wait(stream: std::io::Result<Signal>) {
    match stream {
        Ok(mut stream) => {
            stream.recv().await;
        }
        Err(error) => {
            tracing::error!(%error, "failed to install a signal handler");
            std::future::pending::<()>().await;
        }
    }
}
