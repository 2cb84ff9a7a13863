//! Pages: the nodes of large collections, stored by number after the rows of all keys.

use super::health::Health;
use super::row_key::RowKey;
use super::rows::{Purpose, Result, Rows};
use super::scope::{is_unlocked, report};
use super::supply::take_or_read;
use crate::hidden::Builder;
use crate::loading;
use lsm_tree::Slice;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use tandem_merge::{PageCheck, PageId, Pages};

/// Returns the page loader of a tree. It reports failures to the current [`ReadScope`](super::ReadScope).
pub(super) fn loader(rows: &Arc<OnceLock<Rows>>, health: &Arc<Health>) -> Arc<Pages> {
    let rows = Arc::clone(rows);
    loader_with(health, move |key| match rows.get() {
        Some(rows) => rows.get(key, Purpose::Use),
        None => Ok(None),
    })
}

/// Like [`loader`], for the pages that the tree has at this moment.
pub(super) fn snapshot(rows: &Rows, health: &Arc<Health>) -> Arc<Pages> {
    match rows {
        Rows::Files { files, .. } => {
            let version = files.version();
            loader_with(health, move |RowKey(key)| {
                let found = version.search(key, Builder::get_hash(key))?;
                Ok(found.map(|found| found.value))
            })
        }
        Rows::Memory(tree) => {
            let pairs = tree.range(first_row().to_vec()..).into_iter();
            let pages: BTreeMap<_, _> = pairs.map(|(key, node)| (key.to_vec(), node)).collect();
            loader_with(health, move |RowKey(key)| Ok(pages.get(key).cloned()))
        }
    }
}

fn loader_with(
    health: &Arc<Health>,
    get: impl Fn(&RowKey) -> Result<Option<Slice>> + Send + Sync + 'static,
) -> Arc<Pages> {
    let health = Arc::clone(health);
    Pages::new(move |page, is_valid| {
        take_or_read(&health, page, || {
            loading::admit().ok()?;
            let stored = get(&RowKey::of_page(page));
            let bytes = stored.and_then(|stored| check(stored, page, is_valid));
            report(bytes.map_err(|source| health.error("read a collection from", source)))
        })
    })
}

fn check(stored: Option<Slice>, page: PageId, is_valid: PageCheck<'_>) -> Result<Arc<[u8]>> {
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

/// Returns the row key at which the pages begin.
pub(super) fn first_row() -> Slice {
    RowKey::of_page(PageId::MIN).0.into()
}
