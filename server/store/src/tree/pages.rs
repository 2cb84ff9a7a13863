//! Leaves of large collections: rows behind those of all keys, under a number.
//!
//! A command reads them in the middle of its work, where nothing can fail. An error is kept for the thread instead,
//! and the caller checks for it before using the result.

use super::error::TreeError;
use super::rows::{Result, Rows};
use std::cell::Cell;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use tandem_merge::{PageId, Pages, is_leaf};

/// Takes the place of the key hash in rows of pages. No key has this one.
pub(super) const HASH: u64 = u64::MAX;

thread_local! {
    /// Why this thread could not read a leaf.
    static UNREAD: Cell<Option<Box<TreeError>>> = const { Cell::new(None) };
}

/// The leaves of a tree with these rows.
pub(super) fn of(rows: &Arc<OnceLock<Rows>>, directory: &Path) -> Arc<Pages> {
    let (rows, directory) = (Arc::clone(rows), directory.to_path_buf());
    Pages::new(move |page| {
        let read = read(&rows, page);
        let fail = |source| {
            let (verb, directory) = ("read a collection from", directory.clone());
            UNREAD.set(Some(Box::new(TreeError {
                verb,
                directory,
                source,
            })));
        };
        read.map_err(fail).ok()
    })
}

fn read(rows: &OnceLock<Rows>, page: PageId) -> Result<Arc<[u8]>> {
    let mut key = [0xff; 16];
    key[8..].copy_from_slice(&page.get().to_be_bytes());
    let stored = rows.get().map(|rows| rows.get(&key)).transpose()?.flatten();
    match stored {
        Some(leaf) if is_leaf(&leaf) => Ok(Arc::from(&*leaf)),
        stored => {
            let what = stored.map_or("missing", |_| "damaged");
            let text = format!("page {page} is {what}");
            Err(io::Error::new(io::ErrorKind::InvalidData, text).into())
        }
    }
}

/// The number of the page in a row's key; 0 for other rows.
pub(super) fn number_of(key: &[u8]) -> u64 {
    match key.split_first_chunk::<8>() {
        Some((&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff], rest)) => {
            rest.try_into().map_or(0, u64::from_be_bytes)
        }
        _ => 0,
    }
}

/// Fails when this thread could not read a leaf since the last call. What was made of the object is wrong then.
#[inline]
pub(crate) fn check_read() -> std::result::Result<(), TreeError> {
    UNREAD.take().map_or(Ok(()), |error| Err(*error))
}
