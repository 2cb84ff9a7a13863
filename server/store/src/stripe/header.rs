//! Access to an object that needs no [`ReadScope`](crate::tree::ReadScope).

use tandem_merge::Object;

/// The key, flags and size of an object. None of them takes a page read.
pub(crate) struct Header<'o>(&'o mut Object);

impl<'o> Header<'o> {
    pub(super) fn new(object: &'o mut Object) -> Self {
        Self(object)
    }

    pub(crate) fn key(&self) -> &[u8] {
        self.0.key()
    }

    pub(crate) fn flags(&self) -> u8 {
        self.0.flags()
    }

    pub(crate) fn set_flags(&mut self, flags: u8) {
        self.0.set_flags(flags);
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    pub(crate) fn has_many_pages(&self) -> bool {
        self.0.has_many_pages()
    }
}
