//! A server's own count of its keys, which does not depend on how a copy lists and reads them.
//!
//! Only keys without an expiry time count, because each server removes expired ones at its own pace.

use std::time::Duration;

use anyhow::Result;
use tandem_proto::value::Value;

use super::pika::{Pika, SeveralTypes};
use super::remote::Remote;
use super::sources::Sources;
use crate::exchange::errors;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the number of lasting keys; `None` if the server does not have it at hand.
pub(crate) async fn current(remote: &mut Remote) -> Result<Option<u64>> {
    if !remote.dialect.counts_keys() {
        return Ok(None);
    }
    let replies = remote.call_each(&[b"INFO", b"keyspace"]).await?;
    if errors(&replies).next().is_some() {
        return Ok(None);
    }
    let prefix = format!("db{}:", remote.database);
    let texts = replies.iter().filter_map(Value::as_str);
    Ok(Some(texts.map(|text| lasting(text, &prefix)).sum()))
}

/// Returns the number of lasting keys, if all sources have it at hand.
pub(crate) async fn at_hand(sources: &mut Sources) -> Result<Option<u64>> {
    let mut sum = 0;
    for remote in sources.all() {
        let Some(count) = current(remote).await? else {
            return Ok(None);
        };
        sum += count;
    }
    Ok(Some(sum))
}

/// Returns the number of lasting keys of the sources that can count them. Pika takes as long as for a scan, and all
/// its keys must have been read before.
pub(crate) async fn take(sources: &mut Sources) -> Result<u64> {
    let mut sum = 0;
    for remote in sources.all() {
        sum += match remote.dialect.pika() {
            Some(pika) => count_in_pika(remote, pika).await?,
            None => current(remote).await?.unwrap_or(0),
        };
    }
    Ok(sum)
}

async fn count_in_pika(remote: &mut Remote, pika: Pika) -> Result<u64> {
    let name = format!("db{}", remote.database);
    let mut reply = remote.call(&["INFO", "keyspace", "1", &name]).await?;
    if reply.as_error().is_some() {
        return Ok(0);
    }
    loop {
        reply = remote.call(&["INFO", "keyspace", "0", &name]).await?;
        if !reply
            .as_str()
            .is_some_and(|text| text.contains("Duration: In "))
        {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let values = lasting(reply.as_str().unwrap_or_default(), &format!("{name} "));
    let mut extras = remote.extras.internal.len();
    if pika.several_types != SeveralTypes::Rename {
        extras += remote.extras.shared.values().map(Vec::len).sum::<usize>();
    }
    Ok(values.saturating_sub(extras as u64))
}

/// Sums up the lines of `INFO keyspace` that have this prefix. Pika has one for each type.
fn lasting(info: &str, prefix: &str) -> u64 {
    let count = |line: &str| {
        let mut fields = line.strip_prefix(prefix)?.split(',');
        let mut number = || fields.next()?.split_once('=')?.1.trim().parse::<u64>().ok();
        let keys = number()?;
        let expiring = number()?;
        Some(keys.saturating_sub(expiring))
    };
    info.lines().filter_map(count).sum()
}

#[test]
fn keys_with_an_expiry_time_and_other_databases_do_not_count() {
    let redis = "db1:keys=9,expires=2,avg_ttl=7\r\ndb10:keys=5,expires=0,avg_ttl=0\r\n";
    assert_eq!(lasting(redis, "db1:"), 7);
    let pika = "# Duration: 0s\r\ndb0 Strings_keys=4, expires=1, invalid_keys=9\r\ndb0 Sets_keys=2, expires=0\r\n";
    assert_eq!(lasting(pika, "db0 "), 5);
}
