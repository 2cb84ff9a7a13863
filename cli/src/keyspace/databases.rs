//! Finds the databases of a server that have keys.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use tandem_proto::Code;
use tandem_proto::value::Value;

use super::remote::Remote;
use super::scan::Scan;
use crate::exchange::errors;

/// Most databases that are searched for keys.
pub(crate) const DATABASES_MAX: u32 = 1024;

/// Returns 0, and the numbers of the other databases that have keys. A cluster that does not tell has only one.
pub(crate) async fn all_databases(server: &mut Remote) -> Result<BTreeSet<u32>> {
    let first = BTreeSet::from([0]);
    let others = other_databases(server, &first).await?;
    ensure!(
        others.is_some() || server.is_sharded(),
        "{} refuses INFO and SELECT, so its databases are unknown; allow one, or name a --database",
        server.address
    );
    Ok(&first | &others.unwrap_or_default())
}

/// Returns the numbers of the databases that have keys, except those in `known`; `None` if the server does not tell.
pub(crate) async fn other_databases(
    source: &mut Remote,
    known: &BTreeSet<u32>,
) -> Result<Option<BTreeSet<u32>>> {
    if !source.dialect.counts_keys() {
        return scan_other_databases(source, known).await;
    }
    let other = |line: &str| {
        let (number, counts) = line.strip_prefix("db")?.split_once(":keys=")?;
        let number = number.parse().ok()?;
        (!known.contains(&number) && !counts.starts_with("0,")).then_some(number)
    };
    let replies = source.call_each(&[b"INFO", b"keyspace"]).await?;
    if errors(&replies).next().is_some() {
        if source.is_sharded() {
            return Ok(None);
        }
        return scan_other_databases(source, known).await;
    }
    let texts = replies.iter().filter_map(Value::as_str);
    Ok(Some(texts.flat_map(str::lines).filter_map(other).collect()))
}

/// Looks into each database, because `INFO keyspace` is refused, or has only the counts of an earlier scan.
async fn scan_other_databases(
    source: &mut Remote,
    known: &BTreeSet<u32>,
) -> Result<Option<BTreeSet<u32>>> {
    let mut others = BTreeSet::new();
    if !source.obeys_select().await? {
        return Ok(Some(others));
    }
    let own = source.database;
    let extras = std::mem::take(&mut source.extras);
    let mut is_forbidden = false;
    for number in (0..DATABASES_MAX).filter(|number| !known.contains(number)) {
        let reply = source.call(&["SELECT", &number.to_string()]).await?;
        if let Some(refusal) = reply.to_refusal() {
            is_forbidden = refusal.code == Code::NoPerm;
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
    if source.database != own {
        source.select(own).await?;
    }
    Ok((!is_forbidden).then_some(others))
}
