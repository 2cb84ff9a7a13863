//! Pages that one thread has read, for another thread that is about to need them.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use tandem_merge::PageId;

use super::health::Health;

/// Pages of one tree.
#[derive(Default)]
pub struct PageSupply {
    /// Identifies the tree.
    owner: Option<Arc<Health>>,
    pages: HashMap<PageId, Arc<[u8]>>,
}

/// The use that a thread makes of a supply.
enum Use {
    Filling(PageSupply),
    Taking(PageSupply),
}

thread_local!(static USE: RefCell<Option<Use>> = const { RefCell::new(None) });

impl std::fmt::Debug for PageSupply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} pages", self.pages.len())
    }
}

impl PageSupply {
    /// Runs `read`, and also returns the pages that it has read.
    pub fn fill<T>(read: impl FnOnce() -> T) -> (T, Self) {
        USE.set(Some(Use::Filling(Self::default())));
        let result = read();
        let Some(Use::Filling(supply)) = USE.take() else {
            unreachable!("the uses of supplies do not nest");
        };
        (result, supply)
    }

    /// Runs `read`, which gets these pages without the disk.
    pub fn serve<T>(mut self, read: impl FnOnce() -> T) -> T {
        // A collection has the others, and could not change them in place.
        self.pages.retain(|_, page| Arc::strong_count(page) == 1);
        USE.set(Some(Use::Taking(self)));
        let result = read();
        USE.take();
        result
    }

    fn is_of(&self, tree: &Arc<Health>) -> bool {
        self.owner.as_ref().is_some_and(|it| Arc::ptr_eq(it, tree))
    }
}

/// Returns a page from the supply of this thread, or else from `read`.
pub(super) fn take_or_read(
    tree: &Arc<Health>,
    page: PageId,
    read: impl FnOnce() -> Option<Arc<[u8]>>,
) -> Option<Arc<[u8]>> {
    USE.with_borrow_mut(|current| match current {
        Some(Use::Taking(supply)) if supply.is_of(tree) => supply.pages.remove(&page).or_else(read),
        Some(Use::Filling(supply)) => {
            let bytes = read()?;
            supply.owner.get_or_insert_with(|| Arc::clone(tree));
            if supply.is_of(tree) {
                supply.pages.insert(page, Arc::clone(&bytes));
            }
            Some(bytes)
        }
        Some(Use::Taking(_)) | None => read(),
    })
}
