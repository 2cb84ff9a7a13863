//! Snapshots of objects, taken while their stripe is locked. Keys and encoded states are appended to an arena. An object
//! with pages is cloned instead, which takes constant time.

use crate::due::Due;
use lsm_tree::Slice;
use tandem_merge::Object;

/// The location of one object's snapshot in its arena. A void object acts as a tombstone.
pub(crate) struct Span {
    pub(crate) hash: u64,
    key: usize,
    state: usize,
    end: usize,
    is_void: bool,
    /// When a small object is due. For one with pages, that may take a page.
    pub(crate) due: Due,
    pub(crate) paged: Option<Object>,
    /// Whether its state in the tree may list leaves.
    pub(crate) was_paged: bool,
}

impl Span {
    /// Appends an object to the arena, or clones it if it [is stored as pages](Object::is_stored_as_pages).
    pub(crate) fn copy(
        hash: u64,
        object: &Object,
        large_bytes: usize,
        has_room: bool,
        arena: &mut Vec<u8>,
    ) -> Self {
        let key = arena.len();
        arena.extend_from_slice(object.key());
        let state = arena.len();
        let is_void = object.is_void();
        let paged = object
            .is_stored_as_pages(large_bytes, has_room)
            .then(|| object.clone());
        let mut due = Due::NEVER;
        if !is_void && paged.is_none() {
            due = Due::of(object.summary());
            if object.heap_bytes() > large_bytes {
                arena.reserve_exact(object.heap_bytes());
            }
            object.encode(arena);
        }
        Self {
            hash,
            key,
            state,
            end: arena.len(),
            is_void,
            due,
            paged,
            was_paged: false,
        }
    }

    /// Returns its size in the arena.
    pub(crate) fn bytes(&self) -> usize {
        self.end - self.key
    }

    pub(crate) fn key<'a>(&self, arena: &'a [u8]) -> &'a [u8] {
        &arena[self.key..self.state]
    }

    /// Copies the key and encoded state out of the arena.
    pub(crate) fn detach(self, arena: &[u8]) -> (Self, Slice, Option<Slice>) {
        let (key, state) = (self.key(arena).into(), self.state(arena).map(Slice::from));
        (self, key, state)
    }

    /// Returns the encoded state, or `None` for an object that is void or has pages.
    pub(crate) fn state<'a>(&self, arena: &'a [u8]) -> Option<&'a [u8]> {
        (!self.is_void && self.paged.is_none()).then(|| &arena[self.state..self.end])
    }
}
