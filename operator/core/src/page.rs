//! The live page. It shows what the controllers have observed. On Kubernetes, it never queries an instance or the API
//! server.
//!
//! ```text
//! GET  /api/resources                  all resources
//! GET  /api/resources/ID               status, failovers and curves of one; only the status of a sharded cluster
//! GET  /api/conflicts/ID               latest overruled writes; `tandem local` only
//! POST /api/faults/INSTANCE/FAULT      `tandem local` only
//! ```

mod board;
mod conflicts;
mod fault;
mod history;

use std::sync::Arc;

use hyper::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, HOST, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tandem_api::InstanceName;
use tokio::net::TcpListener;

use crate::error::chain;
use crate::system::http::{self, Request, Response, content, text};

pub use board::{Board, ClusterPanel, Panel};
pub use fault::{Fault, FaultInjector};

/// Port of the page in the pod of the operator.
pub const OPERATOR_PORT: u16 = 8081;

/// Header that a fault request must have. Browsers do not let other origins send it.
const FAULT_HEADER: &str = "x-tandem-page";
const CONFLICTS_PATH: &str = "/api/conflicts/";
const POLICY: &str = "default-src 'self'; img-src data:; frame-ancestors 'none'";

#[derive(Clone)]
struct Page {
    board: Board,
    faults: Option<Arc<dyn FaultInjector>>,
    is_loopback: bool,
}

/// Serves the page until the future is dropped. With `faults`, the page has buttons that inject faults, and shows
/// the keys and values of conflicts.
pub async fn serve(listener: TcpListener, board: Board, faults: Option<Arc<dyn FaultInjector>>) {
    let is_loopback = listener
        .local_addr()
        .is_ok_and(|address| address.ip().is_loopback());
    let page = Page {
        board,
        faults,
        is_loopback,
    };
    http::serve(listener, move |request| page.clone().answer(request)).await;
}

impl Page {
    async fn answer(self, request: Request) -> Response {
        if self.is_loopback && !is_for_loopback(&request) {
            return text(
                StatusCode::FORBIDDEN,
                "open this page as localhost or 127.0.0.1",
            );
        }
        let path = request.uri().path();
        let found = match *request.method() {
            Method::GET if path.starts_with(CONFLICTS_PATH) => self.conflicts(path).await,
            Method::GET => self.get(path),
            Method::POST if request.headers().contains_key(FAULT_HEADER) => self.cause(path).await,
            _ => None,
        };
        let mut response = found.unwrap_or_else(|| text(StatusCode::NOT_FOUND, "not found"));
        for (name, value) in [
            (CONTENT_SECURITY_POLICY, POLICY),
            (CACHE_CONTROL, "no-store"),
        ] {
            response
                .headers_mut()
                .insert(name, HeaderValue::from_static(value));
        }
        response
    }

    fn get(&self, path: &str) -> Option<Response> {
        let data = |value: Value| content("application/json", value.to_string());
        Some(match path {
            "/" => content("text/html", include_str!("page/index.html")),
            "/style.css" => content("text/css", include_str!("page/style.css")),
            "/script.js" => content("text/javascript", include_str!("page/script.js")),
            "/api/resources" => {
                data(json!({"resources": self.board.list(), "faults": self.faults.is_some()}))
            }
            _ => data(self.board.describe(path.strip_prefix("/api/resources/")?)?),
        })
    }

    /// The page has no login, so it shows data only where it also trusts its visitors with faults.
    async fn conflicts(&self, path: &str) -> Option<Response> {
        if self.faults.is_none() || !self.is_loopback {
            return None;
        }
        let (journals, masters) = self.board.conflicts(path.strip_prefix(CONFLICTS_PATH)?)?;
        let listing = journals.latest(&masters).await;
        Some(content("application/json", json!(listing).to_string()))
    }

    async fn cause(&self, path: &str) -> Option<Response> {
        let (instance, fault) = path.strip_prefix("/api/faults/")?.split_once('/')?;
        let (instance, fault) = (InstanceName::parse(instance).ok()?, Fault::parse(fault)?);
        Some(match self.faults.as_ref()?.inject(fault, &instance).await {
            Ok(()) => text(StatusCode::OK, &format!("{instance} {fault}.")),
            Err(error) => text(StatusCode::CONFLICT, &chain(error.as_ref())),
        })
    }
}

/// Another site could point its own name at 127.0.0.1, and a browser would let it use the page (DNS rebinding).
fn is_for_loopback(request: &Request) -> bool {
    let host = request.headers().get(HOST);
    let host = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
    host.is_some_and(|host| ["localhost", "127.0.0.1", "[::1]"].contains(&host.host()))
}
