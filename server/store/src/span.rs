//! Snapshots of objects, taken while their stripe is locked. Keys and encoded states are appended to an arena. A large
//! object is cloned instead, which takes constant time.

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
    /// When a small object is due. For a large one, that may take a page.
    pub(crate) due: Due,
    pub(crate) large: Option<Object>,
    /// Whether its state in the tree may list leaves.
    pub(crate) was_paged: bool,
}

impl Span {
    /// Appends an object to the arena, or clones it if it has at least `large_bytes`.
    pub(crate) fn copy(
        hash: u64,
        object: &Object,
        large_bytes: usize,
        arena: &mut Vec<u8>,
    ) -> Self {
        let key = arena.len();
        arena.extend_from_slice(object.key());
        let state = arena.len();
        let is_void = object.is_void();
        let large = object.is_large(large_bytes).then(|| object.clone());
        let mut due = Due::NEVER;
        if !is_void && large.is_none() {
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
            large,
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

    /// Returns the encoded state, or `None` for a void or large object.
    pub(crate) fn state<'a>(&self, arena: &'a [u8]) -> Option<&'a [u8]> {
        (!self.is_void && self.large.is_none()).then(|| &arena[self.state..self.end])
    }
}
