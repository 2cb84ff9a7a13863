//! Checks the source and the target of a copy.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use tandem_operator_core::view;
use tandem_proto::Code;
use tandem_proto::value::Value;

use crate::exchange::{Request, errors, info_field};
use crate::keyspace::remote::{Remote, Scan};

/// Number of keys of the target that are looked up in the source before a copy resumes.
const SAMPLE_KEYS: usize = 500;

/// The key that the target of a hand-over has until it has taken over. No repair deletes it.
pub(super) const MARK: &[u8] = b"tandem:growing";

/// Fails unless the source is known to be a master, or a replica that has its link.
pub(super) async fn ensure_current(source: &mut Remote) -> Result<()> {
    match source.info("replication").await? {
        Some(info) => ensure!(
            info_field(&info, "master_link_status") != Some("down"),
            "the source is a replica without a link to its master, and may lack writes; reconnect it"
        ),
        None => ensure!(
            source.hello("role").await?.as_deref() == Some("master"),
            "the source refuses INFO, and may be a replica that lacks writes; allow INFO, or copy from the master"
        ),
    }
    Ok(())
}

/// Refuses a target with keys, because the copy deletes those that the source does not have.
pub(super) async fn ensure_empty(target: &mut Remote, remedy: &str) -> Result<()> {
    let mut scan = Scan::default();
    while let Some(keys) = scan.next(target).await? {
        ensure!(
            keys.iter().all(|key| key == MARK),
            "database {} of {} is not empty; {remedy}",
            target.database,
            target.address
        );
    }
    Ok(())
}

/// Refuses to resume if most keys of the target would be deleted. The source may have lost its data, or the target may
/// have got other data since.
pub(super) async fn ensure_related(source: &mut Remote, target: &mut Remote) -> Result<()> {
    let (mut scan, mut request) = (Scan::default(), Request::default());
    while request.count < SAMPLE_KEYS
        && let Some(keys) = scan.next(target).await?
    {
        for key in keys.iter().filter(|key| *key != MARK) {
            request.push(&[b"EXISTS", key]);
        }
    }
    let replies = source.send(&request).await?;
    let missing = replies.iter().filter(|reply| reply.as_integer() == Some(0));
    ensure!(
        2 * missing.count() <= replies.len(),
        "resuming would delete most keys of {}, because the source does not have them; check both servers, and add \
         --allow-deletions if that is right",
        target.address
    );
    Ok(())
}

/// Returns the numbers of the source's other databases that have keys; `None` if it does not tell.
pub(super) async fn other_databases(source: &mut Remote) -> Result<Option<BTreeSet<String>>> {
    let own = source.database.to_string();
    let other = |line: &str| {
        let (number, counts) = line.strip_prefix("db")?.split_once(":keys=")?;
        (number != own && !counts.starts_with("0,")).then(|| number.to_owned())
    };
    let replies = source.call_each(&[b"INFO", b"keyspace"]).await?;
    let lines = replies
        .iter()
        .filter_map(Value::as_str)
        .flat_map(str::lines);
    Ok(errors(&replies)
        .next()
        .is_none()
        .then(|| lines.filter_map(other).collect()))
}

/// Names the data of the source that this copy does not include.
pub(super) async fn report_the_rest(source: &mut Remote) -> Result<()> {
    let others = other_databases(source).await?;
    if others.is_none() {
        view::put(
            "note: the source refuses INFO, so it is unknown whether other databases have keys too\n",
        );
    }
    for number in others.unwrap_or_default() {
        view::put(&format!(
            "note: database {number} has keys too; copy it with --database {number}\n"
        ));
    }
    let server = source.info("server").await?.unwrap_or_default();
    if info_field(&server, "pika_version").is_some() {
        // Pika's `INFO keyspace` shows the counts of its last scan, if there was one.
        view::put(
            "note: with Pika, the copy cannot detect other databases, HyperLogLogs, or names that have several types; \
             see docs/migrate/pika.md\n",
        );
    }
    let functions = source.call(&["FUNCTION", "LIST"]).await?;
    if functions.as_elements().is_some_and(|all| !all.is_empty()) {
        view::put("note: the source has functions; load them with FUNCTION LOAD\n");
    } else if functions
        .to_refusal()
        .is_some_and(|refusal| refusal.code == Code::NoPerm || source.dialect.has_expiry_time)
    {
        view::put(
            "note: the source refuses FUNCTION LIST, so it is unknown whether it has functions\n",
        );
    }
    Ok(())
}
