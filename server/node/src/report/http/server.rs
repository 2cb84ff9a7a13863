//! The HTTP server for probes and metrics. It accepts GET and HEAD, one request per connection,
//! with limits for connections, bytes and time.

use super::responses::{HttpReply, answer};
use super::subject::Subject;
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::net::TcpListener;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::tasks::boxed;
use tandem_instance::base::unauthenticated::{Bounds, ConnectionLimiter, Permit};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::timeout;

/// Limits of connections. If they are reached, connections without a complete request are closed,
/// so that idle connections cannot block a probe.
const CONNECTIONS: Bounds = Bounds {
    total: 128,
    per_address: 32,
};
/// Largest request header, in bytes.
const HEAD_BYTES_MAX: usize = 8 << 10;
/// Timeout for a request.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after a failure to accept a connection, which is usually a lack of file descriptors.
const ACCEPT_WAIT: Duration = Duration::from_millis(100);

/// Serves requests until stopped.
pub(super) async fn serve(subject: &Arc<Subject>, listeners: Vec<TcpListener>) {
    let limiter = ConnectionLimiter::new("metrics", CONNECTIONS);
    for listener in listeners {
        match tokio::net::TcpListener::from_std(listener) {
            Ok(listener) => {
                tokio::spawn(boxed(accept(
                    Arc::clone(subject),
                    listener,
                    Arc::clone(&limiter),
                )));
            }
            Err(error) => tracing::error!(%error, "failed to serve metrics on an address"),
        }
    }
    subject.stop.notified().await;
}

async fn accept(
    subject: Arc<Subject>,
    listener: tokio::net::TcpListener,
    limiter: Arc<ConnectionLimiter>,
) {
    loop {
        match listener.accept().await {
            Ok((socket, address)) => {
                let Some(permit) = limiter.admit(address.ip()) else {
                    continue;
                };
                tokio::spawn(boxed(serve_connection(
                    Arc::clone(&subject),
                    socket,
                    permit,
                )));
            }
            Err(_) => tokio::time::sleep(ACCEPT_WAIT).await,
        }
    }
}

/// Serves one request.
async fn serve_connection(subject: Arc<Subject>, socket: TcpStream, mut permit: Permit) {
    let asked = Notify::new();
    let service = service_fn(|request| {
        asked.notify_one();
        let subject = Arc::clone(&subject);
        async move { Ok::<_, Infallible>(respond(&subject, &request).await) }
    });
    let mut connection = pin!(
        http1::Builder::new()
            .keep_alive(false)
            .title_case_headers(true)
            .max_buf_size(HEAD_BYTES_MAX)
            .timer(TokioTimer::new())
            .header_read_timeout(ASK_TIMEOUT)
            .serve_connection(TokioIo::new(socket), service)
    );
    let asking = permit.hold(async {
        tokio::select! {
            _ = &mut connection => false,
            () = asked.notified() => true,
        }
    });
    if asking.await == Some(true) {
        permit.mark_authenticated();
        // A client that has disconnected gets no response.
        drop(timeout(ANSWER_TIMEOUT, connection).await);
    }
}

async fn respond(subject: &Arc<Subject>, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    let answer = match *request.method() {
        Method::GET | Method::HEAD => answer(subject, request.uri().path()).await,
        _ => HttpReply::plain(StatusCode::METHOD_NOT_ALLOWED, "only GET is served\n"),
    };
    let mut response = Response::new(Full::from(answer.body));
    *response.status_mut() = answer.status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(answer.kind));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
