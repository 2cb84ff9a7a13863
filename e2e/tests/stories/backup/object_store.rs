//! Backups in an object store with the failure modes of S3 and compatible services.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Output;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_e2e::story::http::{self, Request};
use tandem_e2e::story::{Server, Story};

use super::store::Store;
use crate::duplication::site::ask;

pub(super) type Objects = BTreeMap<String, Vec<u8>>;

/// Returns the key of a request, and a function that returns a parameter of its query.
pub(super) fn parse(request: &Request) -> (String, impl Fn(&str) -> String + use<>) {
    let decode = |text: &str| {
        [("%2F", "/"), ("%2D", "-"), ("%2E", ".")]
            .iter()
            .fold(text.to_owned(), |text, (code, plain)| {
                text.replace(code, plain)
            })
    };
    let (path, query) = request
        .target
        .split_once('?')
        .unwrap_or((&request.target, ""));
    let query = decode(query);
    let parameter = move |name: &str| {
        let mut values = query
            .split('&')
            .filter_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        values.next().unwrap_or_default().to_owned()
    };
    (
        decode(path)
            .trim_start_matches("/bucket")
            .trim_start_matches('/')
            .to_owned(),
        parameter,
    )
}

/// Returns the status and the body of a store that, like Google's, has no bulk deletion.
pub(super) fn respond(
    objects: &mut Objects,
    request: &Request,
    page_size: usize,
) -> (u16, Vec<u8>) {
    let (key, parameter) = parse(request);
    let found = match request.method.as_str() {
        "PUT" => {
            objects.insert(key, request.body.clone());
            Some(Vec::new())
        }
        "DELETE" => objects.remove(&key).map(|_| Vec::new()),
        "GET" if key.is_empty() => Some(listing(objects.keys().cloned(), &parameter, page_size)),
        "GET" => objects.get(&key).cloned(),
        _ => return (501, Vec::new()),
    };
    found.map_or((404, Vec::new()), |body| (200, body))
}

/// Returns a page of a listing of keys that are in order.
pub(super) fn listing(
    keys: impl Iterator<Item = String>,
    parameter: &dyn Fn(&str) -> String,
    page_size: usize,
) -> Vec<u8> {
    let (prefix, is_shallow) = (parameter("prefix"), parameter("delimiter") == "/");
    let (after, mut rows) = (
        parameter("start-after").max(parameter("continuation-token")),
        BTreeMap::new(),
    );
    let keys = keys
        .skip_while(|key| *key < prefix)
        .take_while(|key| key.starts_with(&prefix));
    for key in keys {
        let slash = key[prefix.len()..].find('/').filter(|_| is_shallow);
        let name = slash.map_or(&*key, |at| &key[..=prefix.len() + at]);
        let row = match slash {
            Some(_) => format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>"),
            None => format!(
                "<Contents><Key>{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            ),
        };
        if *name > *after {
            rows.insert(name.to_owned(), row);
        }
        if rows.len() > page_size {
            break;
        }
    }
    let has_more = rows.len() > page_size && rows.pop_last().is_some();
    let last = rows.keys().next_back().filter(|_| has_more);
    let token = last.map(|key| format!("<NextContinuationToken>{key}</NextContinuationToken>"));
    let rows = rows.into_values().chain(token).collect::<String>();
    format!("<ListBucketResult>{rows}</ListBucketResult>").into_bytes()
}

/// Returns the variables with which the tools use a store.
pub(super) fn variables(store: SocketAddr) -> Vec<(&'static str, String)> {
    vec![
        ("TANDEM_STORE", "s3://bucket/shop".into()),
        ("AWS_ENDPOINT_URL", format!("http://{store}")),
        ("AWS_ALLOW_HTTP", "true".into()),
        ("AWS_ACCESS_KEY_ID", "dummy\n".into()),
        ("AWS_SECRET_ACCESS_KEY", "dummy\n".into()),
        ("AWS_USER_AGENT", "chosen".into()),
        ("GOOGLE_BASE_URL", format!("http://{store}")),
        ("GOOGLE_ALLOW_HTTP", "true".into()),
        ("GOOGLE_BEARER_TOKEN", "dummy".into()),
    ]
}

fn tool(store: SocketAddr, server: &Server, command: &str) -> Result<Output> {
    let store = Store::with(variables(store))?;
    Ok(store.command(server.instance(), command)?.output()?)
}

#[test]
fn backup_retention_and_restore_survive_failed_requests() -> Result<()> {
    let _story = Story::begin();
    let old = Server::start(&[("server-id", "7")])?;
    let new = Server::start(&[])?;
    ask::<()>(old.instance(), "SET k v")?;
    let objects = Arc::new(Mutex::new(Objects::new()));
    let (stored, count) = (Arc::clone(&objects), AtomicUsize::new(0));
    // Every other request takes effect, but its response fails.
    let store = http::serve(move |request| {
        let (status, body) = respond(&mut stored.lock().unwrap(), &request, 1);
        match count.fetch_add(1, Ordering::Relaxed) % 2 {
            0 if body.starts_with(b"<List") => request.answer_partly(status, &body, 9),
            0 => request.answer(400, b"<Error><Code>RequestTimeout</Code></Error>"),
            _ => request.answer(status, &body),
        }
    })?;
    for (server, command) in [
        (&old, "backup"),
        (&old, "backup gs://bucket/shop --keep 1 --interval 0s"),
        (&new, "restore"),
    ] {
        let output = tool(store, server, command)?;
        ensure!(output.status.success(), "{command}: {output:?}");
    }
    ensure!(
        objects.lock().unwrap().len() == 3,
        "the frames, their digest and the manifest"
    );
    ensure!(ask::<String>(new.instance(), "GET k")? == "v");
    Ok(())
}

#[test]
fn stores_that_demand_or_refuse_a_checksum_need_no_option() -> Result<()> {
    let _story = Story::begin();
    let server = Server::start(&[])?;
    ask::<()>(server.instance(), "SET k v")?;
    for has_lock in [true, false] {
        let objects = Mutex::new(Objects::new());
        let store = http::serve(move |request| {
            let has = |start| request.headers.iter().any(|line| line.starts_with(start));
            let (status, body) = match request.method.as_str() {
                _ if !has("user-agent: chosen") => {
                    (403, "the client's settings are ignored".into())
                }
                "PUT" if has("x-amz-checksum-") != has_lock => {
                    (400, "<Code>InvalidRequest</Code>".into())
                }
                "DELETE" if has_lock => (
                    403,
                    "Access Denied because object protected by object lock.".into(),
                ),
                _ => respond(&mut objects.lock().unwrap(), &request, 1000),
            };
            request.answer(status, &body)
        })?;
        for is_kept in [false, has_lock] {
            let output = tool(store, &server, "backup --keep 1 --interval 0s")?;
            let text = String::from_utf8_lossy(&output.stdout);
            ensure!(
                output.status.success() && text.contains("has locked it") == is_kept,
                "{output:?}"
            );
        }
    }
    Ok(())
}

#[test]
fn an_outage_may_be_longer_than_the_idle_timeout_of_the_server() -> Result<()> {
    let _story = Story::begin();
    let server = Server::start(&[("timeout", "3")])?;
    ask::<()>(server.instance(), "SET k v")?;
    let end = Instant::now() + Duration::from_secs(6);
    let store = http::serve(move |request| {
        request.answer(if Instant::now() < end { 503 } else { 200 }, b"")
    })?;
    let output = tool(store, &server, "backup")?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

#[test]
fn a_refusal_or_an_endless_outage_fails_with_its_cause() -> Result<()> {
    let _story = Story::begin();
    let server = Server::start(&[])?;
    for (status, command, cause) in [
        (403, "backup", "403"),
        (400, "backup", "400"),
        (503, "backup --retry-seconds 1", "increase --retry-seconds"),
    ] {
        let store = http::serve(move |request| request.answer(status, b""))?;
        let output = tool(store, &server, command)?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.code() == Some(1) && error.contains(cause),
            "{output:?}"
        );
        ensure!(status == 503 || !error.contains("retrying"), "{error}");
    }
    Ok(())
}
