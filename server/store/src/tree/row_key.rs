//! The keys of a tree's rows.

use std::ops::Range;

use lsm_tree::Slice;
use tandem_merge::PageId;

/// Length of the hash in front of each key.
pub(super) const HASH_BYTES: usize = 8;
/// Replaces the key hash in the rows of pages. No key has this hash.
pub(super) const PAGE_HASH: u64 = u64::MAX;
/// Precedes the key in the row of a stub, which thus sorts between the summary and the first page.
pub(super) const STUB_PREFIX: [u8; 9] = [0, 0, 0, 0, 0, 0, 0, 0, 1];

/// The key of a row that holds an object, a stub or a page.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowKey(pub(super) Vec<u8>);

impl RowKey {
    pub(crate) fn of_key(hash: u64, key: &[u8]) -> Self {
        Self([&hash.to_be_bytes(), key].concat())
    }

    pub(crate) fn of_stub(key: &[u8]) -> Self {
        Self([&PAGE_HASH.to_be_bytes()[..], &STUB_PREFIX, key].concat())
    }

    pub(crate) fn of_page(page: PageId) -> Self {
        Self::of_key(PAGE_HASH, &page.get().to_be_bytes())
    }

    /// Returns the key in the row of an object.
    pub(crate) fn key_in(row: &[u8]) -> &[u8] {
        row.get(HASH_BYTES..).unwrap_or_default()
    }
}

impl From<RowKey> for Vec<u8> {
    fn from(row: RowKey) -> Self {
        row.0
    }
}

/// Returns the range of the rows of all stubs.
pub(super) fn stub_range() -> Range<Slice> {
    let RowKey(start) = RowKey::of_stub(&[]);
    let mut end = start.clone();
    end[start.len() - 1] += 1;
    start.into()..end.into()
}

pub(super) fn is_stub(key: &[u8]) -> bool {
    let rest = key.strip_prefix(&PAGE_HASH.to_be_bytes());
    rest.is_some_and(|rest| rest.starts_with(&STUB_PREFIX))
}

/// Returns the page number in a row key, or 0 for other rows.
pub(super) fn page_number(key: &[u8]) -> u64 {
    match key.split_first_chunk::<8>() {
        Some((hash, rest)) if *hash == PAGE_HASH.to_be_bytes() => {
            rest.try_into().map_or(0, u64::from_be_bytes)
        }
        _ => 0,
    }
}
