//! Checks the source and the target of a copy.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use tandem_proto::value::Value;

use crate::exchange::{errors, info_field};
use crate::keyspace::remote::Remote;
use crate::keyspace::scan::Scan;
use crate::keyspace::sources::Sources;

/// Number of keys of the target that are looked up in the source before a copy resumes.
const SAMPLE_KEYS: usize = 500;

/// Most databases that are searched for keys.
pub(super) const DATABASES_MAX: u32 = 1024;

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
pub(super) async fn ensure_related(sources: &mut Sources, target: &mut Remote) -> Result<()> {
    let mut scan = Scan::default();
    let mut sample = Vec::new();
    while sample.len() < SAMPLE_KEYS
        && let Some(keys) = scan.next(target).await?
    {
        sample.extend(keys.into_iter().filter(|key| key != MARK));
    }
    let sample_count = sample.len();
    ensure!(
        2 * sources.missing(sample).await?.len() <= sample_count,
        "resuming would delete most keys of {}, because the source does not have them; check both servers, and add \
         --allow-deletions if that is right",
        target.address
    );
    Ok(())
}

/// Returns the numbers of the databases that have keys, except those in `known`; `None` if the server does not tell.
pub(super) async fn other_databases(
    source: &mut Remote,
    known: &BTreeSet<u32>,
) -> Result<Option<BTreeSet<u32>>> {
    if !source.dialect.counts_keys() {
        return scan_other_databases(source, known).await.map(Some);
    }
    let other = |line: &str| {
        let (number, counts) = line.strip_prefix("db")?.split_once(":keys=")?;
        let number = number.parse().ok()?;
        (!known.contains(&number) && !counts.starts_with("0,")).then_some(number)
    };
    let replies = source.call_each(&[b"INFO", b"keyspace"]).await?;
    if errors(&replies).next().is_some() {
        return Ok(None);
    }
    let texts = replies.iter().filter_map(Value::as_str);
    Ok(Some(texts.flat_map(str::lines).filter_map(other).collect()))
}

/// Looks into each database, because `INFO keyspace` has only the counts of an earlier scan.
async fn scan_other_databases(source: &mut Remote, known: &BTreeSet<u32>) -> Result<BTreeSet<u32>> {
    let mut others = BTreeSet::new();
    if !source.obeys_select().await? {
        return Ok(others);
    }
    let own = source.database;
    let extras = std::mem::take(&mut source.extras);
    for number in (0..DATABASES_MAX).filter(|number| !known.contains(number)) {
        let reply = source.call(&["SELECT", &number.to_string()]).await?;
        if reply.as_error().is_some() {
            break;
        }
        source.database = number;
        let mut scan = Scan::default();
        while let Some(keys) = scan.next(source).await? {
            if !keys.is_empty() {
                others.insert(number);
                break;
            }
        }
    }
    source.extras = extras;
    source.select(own).await?;
    Ok(others)
}
