//! Limits concurrent requests to the API server. Each needs its own connection, so hundreds of starting resources
//! would otherwise use hundreds of megabytes and overload the API server. A write also needs the [`Leadership`].

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::{Method, Request, Uri};
use tandem_operator_core::leadership::Leadership;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tower::{BoxError, Layer, Service};

/// Concurrent requests per class.
const CALLS_MAX: usize = 16;
/// Timeout of a request. The caller retries.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of a request that a failover waits for. It allows for an admission webhook that times out after 10 s.
const URGENT_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for the start of a watch.
const WATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The queue of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    /// Watches are few and long-lived, so they are not limited.
    Watch,
    /// Requests that a failover waits for: claims and Service targets.
    Urgent,
    /// All other requests.
    Usual,
}

impl Class {
    fn of(method: &Method, uri: &Uri) -> Self {
        let has = |part: &str| uri.path().contains(part);
        if uri
            .query()
            .is_some_and(|query| query.contains("watch=true"))
        {
            Self::Watch
        } else if has("/leases")
            || (method == Method::PATCH && (has("/services/") || has("/pods/")))
        {
            Self::Urgent
        } else {
            Self::Usual
        }
    }
}

/// A layer that limits concurrent requests.
#[derive(Debug, Clone)]
pub(super) struct Limit {
    urgent: Arc<Semaphore>,
    usual: Arc<Semaphore>,
    leadership: Leadership,
}

impl Limit {
    pub(super) fn new(leadership: Leadership) -> Self {
        Self {
            urgent: Arc::new(Semaphore::new(CALLS_MAX)),
            usual: Arc::new(Semaphore::new(CALLS_MAX)),
            leadership,
        }
    }
}

impl<S> Layer<S> for Limit {
    type Service = Limited<S>;

    fn layer(&self, inner: S) -> Limited<S> {
        Limited {
            inner,
            limit: self.clone(),
        }
    }
}

/// The service that [`Limit`] produces.
#[derive(Debug, Clone)]
pub(super) struct Limited<S> {
    inner: S,
    limit: Limit,
}

impl<S, B> Service<Request<B>> for Limited<S>
where
    S: Service<Request<B>>,
    S::Future: Send + 'static,
    S::Error: Into<BoxError>,
{
    type Response = S::Response;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (permits, limit) = match Class::of(request.method(), request.uri()) {
            Class::Watch => (None, WATCH_TIMEOUT),
            Class::Urgent => (Some(Arc::clone(&self.limit.urgent)), URGENT_TIMEOUT),
            Class::Usual => (Some(Arc::clone(&self.limit.usual)), ANSWER_TIMEOUT),
        };
        let is_write = !request.method().is_safe();
        let leadership = self.limit.leadership.clone();
        // The future is lazy, so the request is not sent before the permit is acquired.
        let answer = self.inner.call(request);
        Box::pin(async move {
            let _permit = match permits {
                Some(permits) => Some(permits.acquire_owned().await?),
                None => None,
            };
            if is_write {
                leadership.confirm().await?;
            }
            timeout(limit, answer).await?.map_err(Into::into)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt as _;
    use futures::future::{join_all, pending};
    use tower::service_fn;

    use super::*;

    const MANY: usize = CALLS_MAX + 4;

    fn call(method: Method, uri: &str) -> Request<()> {
        let request = Request::builder().method(method).uri(uri);
        request.body(()).unwrap()
    }

    #[tokio::test]
    async fn queued_requests_block_neither_urgent_ones_nor_watches() {
        let begun = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&begun);
        let server = service_fn(move |_: Request<()>| {
            let begun = Arc::clone(&counted);
            async move {
                begun.fetch_add(1, Ordering::Relaxed);
                pending::<Result<(), BoxError>>().await
            }
        });
        let mut client = Limit::new(Leadership::default()).layer(server);
        let mut all = |method: &Method, uri: &str| {
            let calls = (0..MANY).map(|_| client.call(call(method.clone(), uri)));
            let mut calls = join_all(calls.collect::<Vec<_>>());
            assert!((&mut calls).now_or_never().is_none());
            (calls, begun.swap(0, Ordering::Relaxed))
        };
        let pods = "/api/v1/namespaces/ns/pods";
        let (_created, running) = all(&Method::POST, pods);
        assert_eq!(running, CALLS_MAX);
        let (_patched, running) = all(&Method::PATCH, &format!("{pods}/dm-a-0"));
        assert_eq!(running, CALLS_MAX);
        let (_watched, running) = all(&Method::GET, &format!("{pods}?watch=true"));
        assert_eq!(running, MANY);
    }

    #[tokio::test]
    async fn a_former_leader_reads_but_does_not_write() {
        let leadership = Leadership::default();
        let server = service_fn(|_: Request<()>| async { Ok::<(), BoxError>(()) });
        let mut client = Limit::new(leadership.clone()).layer(server);
        let pod = "/api/v1/namespaces/ns/pods/dm-a-0";
        let queued = client.call(call(Method::DELETE, pod));
        leadership.end();
        queued.await.unwrap_err();
        client.call(call(Method::GET, pod)).await.unwrap();
    }

    #[test]
    fn requests_that_a_failover_waits_for_are_urgent() {
        let class = |method, uri: &str| Class::of(&method, &uri.parse().unwrap());
        let leases = "/apis/coordination.k8s.io/v1/namespaces/ns/leases/dm-a";
        assert_eq!(class(Method::PUT, leases), Class::Urgent);
        let service = "/api/v1/namespaces/ns/services/dm-rw";
        assert_eq!(class(Method::PATCH, service), Class::Urgent);
        assert_eq!(class(Method::GET, service), Class::Usual);
        let status = "/apis/tandem.dev/v1alpha1/namespaces/ns/doublemasters/dm/status";
        assert_eq!(class(Method::PATCH, status), Class::Usual);
    }
}
