//! An in-memory API server with resource versions, merge patches, selectors and watches. Tests can make it reject
//! requests.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::stream::unfold;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Bytes, Frame};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};
use tokio::sync::watch;
use tower::BoxError;

/// Timeout of a wait. The awaited conditions normally take milliseconds.
const LIMIT: Duration = Duration::from_secs(20);

type Answer = hyper::Response<UnsyncBoxBody<Bytes, BoxError>>;
type Refuses = Arc<dyn Fn(&Call<'_>) -> Option<u16> + Send + Sync>;

/// A handle to the server. Clones share its state.
#[derive(Clone)]
pub(crate) struct Server {
    state: Arc<Mutex<State>>,
    version: Arc<watch::Sender<u64>>,
}

struct State {
    objects: BTreeMap<Path, Value>,
    /// All changes: the path, the old object and the new object.
    log: Vec<(Path, Option<Value>, Option<Value>)>,
    refuses: Refuses,
}

/// Namespace, plural of the kind, and name.
type Path = (String, String, String);

/// A request to the mock API server.
pub(crate) struct Call<'a> {
    /// GET, POST, PATCH, PUT, DELETE; LIST and WATCH.
    pub(crate) verb: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) plural: &'a str,
    /// Empty for a collection.
    pub(crate) name: &'a str,
}

impl Server {
    pub(crate) fn new() -> Self {
        let state = State {
            objects: BTreeMap::new(),
            log: Vec::new(),
            refuses: Arc::new(|_| None),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            version: Arc::new(watch::channel(0).0),
        }
    }

    /// Returns a client that talks to this server.
    pub(crate) fn client(&self) -> Client {
        let server = self.clone();
        let service = tower::service_fn(move |request: hyper::Request<Body>| {
            let server = server.clone();
            async move { server.answer(request).await }
        });
        Client::new(service, "ns")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Installs a hook that runs before each request and returns the status code with which to reject it, if any.
    pub(crate) fn refuse(
        &self,
        refuses: impl Fn(&Call<'_>) -> Option<u16> + Send + Sync + 'static,
    ) {
        self.state().refuses = Arc::new(refuses);
    }

    /// Returns an object in the namespace `ns`, without its resource version.
    pub(crate) fn get(&self, plural: &str, name: &str) -> Option<Value> {
        let path = ("ns".into(), plural.into(), name.into());
        let mut object = self.state().objects.get(&path)?.clone();
        let meta = object["metadata"].as_object_mut()?;
        meta.remove("resourceVersion");
        Some(object)
    }

    /// Names of all objects of a kind.
    pub(crate) fn names(&self, plural: &str) -> Vec<String> {
        let state = self.state();
        let of_kind = state.objects.keys().filter(|path| path.1 == plural);
        of_kind.map(|path| path.2.clone()).collect()
    }

    /// Stores an object in `ns`, as another client would.
    pub(crate) fn put(&self, plural: &str, name: &str, mut object: Value) {
        object["metadata"]["name"] = json!(name);
        let path = ("ns".into(), plural.into(), name.into());
        self.store(path, Some(object));
    }

    /// Changes an object of `ns`, as another client would.
    pub(crate) fn change(&self, plural: &str, name: &str, change: &Value) {
        let path: Path = ("ns".into(), plural.into(), name.into());
        let mut object = self.state().objects[&path].clone();
        merge(&mut object, change);
        self.store(path, Some(object));
    }

    /// Deletes an object of `ns`.
    pub(crate) fn delete(&self, plural: &str, name: &str) {
        self.store(("ns".into(), plural.into(), name.into()), None);
    }

    /// Waits until `holds` is true.
    pub(crate) async fn wait(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        let mut version = self.version.subscribe();
        let waited = tokio::time::timeout(LIMIT, async {
            while !holds(self) {
                // Some conditions change without a write to this server.
                let _ = tokio::time::timeout(Duration::from_millis(20), version.changed()).await;
            }
        });
        assert!(
            waited.await.is_ok(),
            "timed out after {LIMIT:?} waiting until: {what}"
        );
    }

    fn store(&self, path: Path, object: Option<Value>) -> Value {
        let mut state = self.state();
        let version = state.log.len() + 1;
        let before = state.objects.remove(&path);
        let mut after = object
            .clone()
            .or_else(|| before.clone())
            .unwrap_or_default();
        let meta = &mut after["metadata"];
        meta["namespace"] = json!(path.0);
        meta["resourceVersion"] = json!(version.to_string());
        if meta["uid"].is_null() {
            meta["uid"] = json!(format!("uid-{version}"));
        }
        if object.is_some() {
            state.objects.insert(path.clone(), after.clone());
        }
        state
            .log
            .push((path, before, object.map(|_| after.clone())));
        drop(state);
        self.version.send_replace(version as u64);
        after
    }

    async fn answer(&self, request: hyper::Request<Body>) -> Result<Answer, BoxError> {
        let uri = request.uri().clone();
        let method = request.method().to_string();
        let query: BTreeMap<String, String> = uri
            .query()
            .into_iter()
            .flat_map(|query| query.split('&'))
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.into(), decoded(value)))
            .collect();
        let parts: Vec<&str> = uri.path().split('/').skip(1).collect();
        let at = if parts.first() == Some(&"api") { 2 } else { 3 };
        let (namespace, rest) = match &parts[at..] {
            ["namespaces", namespace, rest @ ..] => (*namespace, rest),
            rest => ("", rest),
        };
        let (plural, name) = (rest[0], rest.get(1).copied().unwrap_or_default());
        let verb = match (method.as_str(), name, query.contains_key("watch")) {
            ("GET", "", true) => "WATCH",
            ("GET", "", false) => "LIST",
            (verb, ..) => verb,
        };
        let call = Call {
            verb,
            namespace,
            plural,
            name,
        };
        let refuses = Arc::clone(&self.state().refuses);
        if let Some(code) = refuses(&call) {
            let reason = if code == 403 {
                "Forbidden"
            } else {
                "InternalError"
            };
            return reply(code, &failure(code, reason));
        }
        let selector = query.get("labelSelector").cloned().unwrap_or_default();
        if verb == "WATCH" {
            let since = query
                .get("resourceVersion")
                .and_then(|text| text.parse().ok());
            return Ok(self.watch(&call, selector, since.unwrap_or(0)));
        }
        let body = request.into_body().collect_bytes().await?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let (code, value) = self.carry_out(&call, &selector, body);
        reply(code, &value)
    }

    fn carry_out(&self, call: &Call<'_>, selector: &str, body: Value) -> (u16, Value) {
        let name = match call.verb {
            "POST" => body["metadata"]["name"].as_str().unwrap_or_default(),
            _ => call.name,
        };
        let path: Path = (call.namespace.into(), call.plural.into(), name.into());
        let found = self.state().objects.get(&path).cloned();
        match (call.verb, found) {
            ("LIST", _) => (200, self.list(call, selector)),
            ("POST", Some(_)) => (409, failure(409, "AlreadyExists")),
            ("POST", None) => (201, self.store(path, Some(body))),
            (_, None) => (404, failure(404, "NotFound")),
            ("GET", Some(object)) => (200, object),
            ("PATCH", Some(mut object)) => {
                let uid = &body["metadata"]["uid"];
                if !uid.is_null() && *uid != object["metadata"]["uid"] {
                    return (422, failure(422, "Invalid"));
                }
                let version = &body["metadata"]["resourceVersion"];
                if !version.is_null() && *version != object["metadata"]["resourceVersion"] {
                    return (409, failure(409, "Conflict"));
                }
                merge(&mut object, &body);
                (200, self.store(path, Some(object)))
            }
            ("PUT", Some(object)) => {
                let version = |object: &Value| object["metadata"]["resourceVersion"].clone();
                if version(&body) != version(&object) {
                    return (409, failure(409, "Conflict"));
                }
                (200, self.store(path, Some(body)))
            }
            ("DELETE", Some(object)) => {
                let uid = &body["preconditions"]["uid"];
                if !uid.is_null() && *uid != object["metadata"]["uid"] {
                    return (409, failure(409, "Conflict"));
                }
                self.store(path, None);
                (
                    200,
                    json!({"kind": "Status", "apiVersion": "v1", "status": "Success"}),
                )
            }
            (verb, _) => panic!("{verb} is not served"),
        }
    }

    fn list(&self, call: &Call<'_>, selector: &str) -> Value {
        let state = self.state();
        let items: Vec<&Value> = state
            .objects
            .iter()
            .filter(|(path, object)| is_selected(call, selector, path, object))
            .map(|(_, object)| object)
            .collect();
        json!({"kind": "List", "apiVersion": "v1", "items": items,
            "metadata": {"resourceVersion": state.log.len().to_string()}})
    }

    /// Streams the changes after the version `since`.
    fn watch(&self, call: &Call<'_>, selector: String, since: usize) -> Answer {
        let call = (call.namespace.to_string(), call.plural.to_string());
        let begun = (self.clone(), self.version.subscribe(), since);
        let lines = unfold(begun, move |(server, mut version, mut at)| {
            let (call, selector) = (call.clone(), selector.clone());
            async move {
                loop {
                    let change = server.state().log.get(at).cloned();
                    let Some((path, before, after)) = change else {
                        version.changed().await.ok()?;
                        continue;
                    };
                    at += 1;
                    let call = Call {
                        verb: "WATCH",
                        namespace: &call.0,
                        plural: &call.1,
                        name: "",
                    };
                    let shown = |object: &Option<Value>| {
                        let object = object.as_ref();
                        object.is_some_and(|object| is_selected(&call, &selector, &path, object))
                    };
                    let (kind, mut object) = match (shown(&before), shown(&after)) {
                        (false, false) => continue,
                        (false, true) => ("ADDED", after),
                        (true, true) => ("MODIFIED", after),
                        (true, false) => ("DELETED", before),
                    };
                    let meta = object.as_mut().map(|object| &mut object["metadata"]);
                    meta.unwrap()["resourceVersion"] = json!(at.to_string());
                    let line = format!("{}\n", json!({"type": kind, "object": object}));
                    let frame = Ok::<_, BoxError>(Frame::data(Bytes::from(line)));
                    return Some((frame, (server, version, at)));
                }
            }
        });
        hyper::Response::new(StreamBody::new(lines).boxed_unsync())
    }
}

fn reply(code: u16, value: &Value) -> Result<Answer, BoxError> {
    let body = Full::from(serde_json::to_vec(value)?).map_err(|never| match never {});
    let response = hyper::Response::builder().status(code);
    Ok(response.body(body.boxed_unsync())?)
}

fn failure(code: u16, reason: &str) -> Value {
    json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": reason,
        "message": reason, "code": code})
}

/// Whether a list or watch shows an object. Selectors are `key=value` and `key`, separated by commas.
fn is_selected(call: &Call<'_>, selector: &str, path: &Path, object: &Value) -> bool {
    let is_there = (call.namespace.is_empty() || call.namespace == path.0) && call.plural == path.1;
    let labels = &object["metadata"]["labels"];
    let mut desired = selector.split(',').filter(|one| !one.is_empty());
    is_there
        && desired.all(|one| match one.split_once('=') {
            Some((key, value)) => labels[key] == value,
            None => !labels[one].is_null(),
        })
}

/// Applies a JSON merge patch (RFC 7396).
fn merge(object: &mut Value, change: &Value) {
    let Some(fields) = change.as_object() else {
        *object = change.clone();
        return;
    };
    if !object.is_object() {
        *object = json!({});
    }
    for (key, value) in fields {
        if value.is_null() {
            object.as_object_mut().unwrap().remove(key);
        } else {
            merge(&mut object[key], value);
        }
    }
}

fn decoded(text: &str) -> String {
    let pairs = [("%2F", "/"), ("%2C", ","), ("%3D", "=")];
    pairs
        .into_iter()
        .fold(text.to_string(), |text, (from, to)| text.replace(from, to))
}
