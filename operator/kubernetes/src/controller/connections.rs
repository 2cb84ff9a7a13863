//! The pool of connections to the API server. If a load balancer or a NAT gateway drops one of them silently, it has
//! usually dropped all, so one late answer replaces the whole pool.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use hyper::{Request, Response};
use kube::client::Body;
use kube::{Client, Config};
use parking_lot::Mutex;
use tandem_operator_core::error::chain;
use tokio::time::timeout;
use tower::Service;

/// If a response takes this long, later requests use new connections. The slow request keeps waiting.
const LATE: Duration = Duration::from_secs(3);
/// Minimum age of a pool that is replaced, so that a slow API server is not flooded with handshakes.
const AGE_MIN: Duration = Duration::from_secs(8);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Ends a response that stops halfway, and an idle connection. It is longer than a watch.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends requests to the API server.
#[derive(Clone)]
pub(super) struct Connections {
    config: Arc<Config>,
    /// The current pool, and when it was created.
    pool: Arc<Mutex<(Client, Instant)>>,
}

impl Connections {
    pub(super) fn new(mut config: Config) -> Result<Self, kube::Error> {
        config.connect_timeout = Some(CONNECT_TIMEOUT);
        config.read_timeout = Some(READ_TIMEOUT);
        config.reset_reader_on_write = true;
        let client = Client::try_from(config.clone())?;
        Ok(Self {
            config: Arc::new(config),
            pool: Arc::new(Mutex::new((client, Instant::now()))),
        })
    }

    /// Replaces the pool that was created at this time, unless another request has done so.
    fn replace(&self, created: Instant) {
        let mut pool = self.pool.lock();
        if pool.1 != created {
            return;
        }
        tracing::warn!("the API server is slow to answer, opening new connections");
        match Client::try_from((*self.config).clone()) {
            Ok(client) => *pool = (client, Instant::now()),
            Err(error) => tracing::warn!(error = %chain(&error), "failed to create a client"),
        }
    }
}

impl Service<Request<Body>> for Connections {
    type Response = Response<Body>;
    type Error = kube::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, kube::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), kube::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let connections = self.clone();
        Box::pin(async move {
            let (client, created) = connections.pool.lock().clone();
            let mut answer = std::pin::pin!(client.send(request));
            let patience = LATE.max(AGE_MIN.saturating_sub(created.elapsed()));
            if let Ok(answer) = timeout(patience, &mut answer).await {
                return answer;
            }
            connections.replace(created);
            answer.await
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;
    use tokio::sync::Barrier;

    use super::*;

    const POOLED: usize = 3;

    /// Answers one request on each of the first connections, and all requests on later ones.
    async fn serve(listener: TcpListener, ignored: Arc<AtomicUsize>) {
        let together = Arc::new(Barrier::new(POOLED));
        for index in 0_usize..=usize::MAX {
            let (socket, _) = listener.accept().await.unwrap();
            let (together, ignored) = (Arc::clone(&together), Arc::clone(&ignored));
            tokio::spawn(async move {
                let (mut lines, mut is_silent) = (BufReader::new(socket).lines(), false);
                while let Ok(Some(line)) = lines.next_line().await {
                    if line.is_empty() && is_silent {
                        ignored.fetch_add(1, Ordering::Relaxed);
                    } else if line.is_empty() {
                        is_silent = index < POOLED;
                        if is_silent {
                            together.wait().await;
                        }
                        let answer = b"HTTP/1.1 204 No Content\r\n\r\n";
                        lines.get_mut().write_all(answer).await.unwrap();
                    }
                }
            });
        }
    }

    #[tokio::test]
    async fn one_late_response_replaces_all_pooled_connections() {
        #[expect(deprecated, reason = "see `tandem_client::tls::provider`")]
        drop(rustls::crypto::ring::default_provider().install_default());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let ignored = Arc::new(AtomicUsize::new(0));
        tokio::spawn(serve(listener, Arc::clone(&ignored)));
        let connections = Connections::new(Config::new(url.parse().unwrap())).unwrap();
        let call = || connections.clone().call(Request::new(Body::empty()));
        let warm = futures::future::try_join_all((0..POOLED).map(|_| call()));
        warm.await.unwrap();
        connections.pool.lock().1 -= AGE_MIN;

        let unanswered = timeout(LATE + Duration::from_millis(200), call()).await;
        assert!(unanswered.is_err());
        timeout(READ_TIMEOUT / 2, call()).await.unwrap().unwrap();
        assert_eq!(ignored.load(Ordering::Relaxed), 1);
    }
}
