//! Backups in an object store with the failure modes of S3 and compatible services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_e2e::story::http::{self, Request};
use tandem_e2e::story::{Server, Story, binary};

use crate::duplication::site::ask;

type Objects = BTreeMap<String, Vec<u8>>;

/// Returns the status and the body of a store that, like Google's, has no bulk deletion.
fn respond(objects: &mut Objects, request: &Request) -> (u16, Vec<u8>) {
    let target = request.target.replace("%2F", "/");
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    let key = path.trim_start_matches("/bucket").trim_start_matches('/');
    let found = match request.method.as_str() {
        "PUT" => {
            objects.insert(key.into(), request.body.clone());
            Some(Vec::new())
        }
        "DELETE" => objects.remove(key).map(|_| Vec::new()),
        "GET" if key.is_empty() => Some(listing(objects, query).into_bytes()),
        "GET" => objects.get(key).cloned(),
        _ => return (501, Vec::new()),
    };
    found.map_or((404, Vec::new()), |body| (200, body))
}

fn listing(objects: &Objects, query: &str) -> String {
    let prefix = query
        .split('&')
        .find_map(|pair| pair.strip_prefix("prefix="));
    let keys = objects
        .keys()
        .filter(|key| key.starts_with(prefix.unwrap_or("")));
    let mut rows = BTreeSet::new();
    for key in keys {
        rows.insert(match key.rsplit_once('/').filter(|_| query.contains("delimiter")) {
            Some((folder, _)) => format!("<CommonPrefixes><Prefix>{folder}/</Prefix></CommonPrefixes>"),
            None => format!(
                "<Contents><Key>{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            ),
        });
    }
    format!(
        "<ListBucketResult>{}</ListBucketResult>",
        String::from_iter(rows)
    )
}

fn tool(store: SocketAddr, server: &Server, command: &str) -> Result<Output> {
    let mut tool = Command::new(binary::path()?);
    tool.args(command.split(' ')).env_clear().envs([
        ("TANDEM_STORE", "s3://bucket/shop"),
        ("TANDEM_SERVER", &server.instance().address().to_string()),
        ("AWS_ENDPOINT_URL", &format!("http://{store}")),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "dummy\n"),
        ("AWS_SECRET_ACCESS_KEY", "dummy\n"),
    ]);
    Ok(tool.output()?)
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
        let (status, body) = respond(&mut stored.lock().unwrap(), &request);
        match count.fetch_add(1, Ordering::Relaxed) % 2 {
            0 if body.starts_with(b"<List") => request.answer_partly(status, &body, 9),
            0 => request.answer(400, b"<Error><Code>RequestTimeout</Code></Error>"),
            _ => request.answer(status, &body),
        }
    })?;
    for (server, command) in [
        (&old, "backup"),
        (&old, "backup --keep 1"),
        (&new, "restore"),
    ] {
        let output = tool(store, server, command)?;
        ensure!(output.status.success(), "{command}: {output:?}");
    }
    ensure!(
        objects.lock().unwrap().len() == 2,
        "one part and one manifest"
    );
    ensure!(ask::<String>(new.instance(), "GET k")? == "v");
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
