//! Checks the source and the target of a copy.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use tandem_proto::value::Value;

use crate::exchange::{Request, errors, info_field};
use crate::keyspace::remote::{Remote, Scan};

/// Number of keys of the target that are looked up in the source before a copy resumes.
const SAMPLE_KEYS: usize = 500;

/// Most databases of Kvrocks that are searched for keys.
const DATABASES_MAX: u32 = 1024;

/// The key that the target of a cut-over has until it has taken over. No repair deletes it.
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
    if source.dialect.is_kvrocks {
        return other_databases_of_kvrocks(source).await.map(Some);
    }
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

/// Looks into each database, because `INFO keyspace` has only the counts of an earlier scan.
async fn other_databases_of_kvrocks(source: &mut Remote) -> Result<BTreeSet<String>> {
    let mut others = BTreeSet::new();
    if !source.obeys_select().await? {
        return Ok(others);
    }
    let own = source.database;
    for number in (0..DATABASES_MAX).filter(|number| *number != own) {
        let number = number.to_string();
        if source
            .call(&["SELECT", &number])
            .await?
            .as_error()
            .is_some()
        {
            break;
        }
        let mut scan = Scan::default();
        while let Some(keys) = scan.next(source).await? {
            if !keys.is_empty() {
                others.insert(number);
                break;
            }
        }
    }
    source.ask(&["SELECT", &own.to_string()]).await?;
    Ok(others)
}
