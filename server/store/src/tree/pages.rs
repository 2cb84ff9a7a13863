//! Pages: the nodes of large collections, stored by number after the rows of all keys.

use super::health::Health;
use super::row_key::{PAGE_HASH, RowKey};
use super::rows::{Purpose, Result, Rows};
use super::scope::{is_unlocked, report};
use rustix::io::Errno;
use std::io;
use std::sync::{Arc, OnceLock};
use tandem_merge::{PageCheck, PageId, Pages};

/// Returns the page loader of a tree. It reports failures to the current [`ReadScope`](super::ReadScope).
pub(super) fn loader(rows: &Arc<OnceLock<Rows>>, health: &Arc<Health>) -> Arc<Pages> {
    let (rows, health) = (Arc::clone(rows), Arc::clone(health));
    Pages::new(move |page, is_valid| {
        let bytes = read(&rows, page, is_valid);
        report(bytes.map_err(|source| health.error("read a collection from", source)))
    })
}

fn read(rows: &OnceLock<Rows>, page: PageId, is_valid: PageCheck<'_>) -> Result<Arc<[u8]>> {
    let key = RowKey::of_page(page);
    let stored = rows
        .get()
        .map(|rows| rows.get(&key, Purpose::Use))
        .transpose()?
        .flatten();
    match stored {
        Some(node) if is_valid(&node) => Ok(Arc::from(&*node)),
        None if is_unlocked() => Err(io::Error::from(Errno::AGAIN).into()),
        stored => {
            let what = stored.map_or("missing", |_| "damaged");
            let text = format!("page {page} is {what}");
            Err(io::Error::new(io::ErrorKind::InvalidData, text).into())
        }
    }
}

/// Returns the page number in a row key, or 0 for other rows.
pub(super) fn number_of(key: &[u8]) -> u64 {
    match key.split_first_chunk::<8>() {
        Some((hash, rest)) if *hash == PAGE_HASH.to_be_bytes() => {
            rest.try_into().map_or(0, u64::from_be_bytes)
        }
        _ => 0,
    }
}
