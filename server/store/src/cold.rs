//! Objects that are read from the tree while their keys are locked: a script may ask for any key, and a command on many
//! keys does not load all in advance.

use crate::error::StoreError;
use std::cell::{OnceCell, RefCell};
use tandem_merge::Object;

/// A slot that is filled at most once. Its content never moves, so it can stay borrowed while other slots are filled.
type Slot = OnceCell<Box<Node>>;

#[derive(Debug)]
struct Node {
    hash: u64,
    key: Box<[u8]>,
    object: Option<Object>,
    /// Children, selected by the next bit of the hash.
    next: [Slot; 2],
}

/// The objects read, and the first failure.
#[derive(Debug, Default)]
pub(crate) struct ColdObjects {
    root: Slot,
    failure: RefCell<Option<StoreError>>,
}

impl ColdObjects {
    /// Returns the object of a key, calling `read` unless it is cached.
    pub(crate) fn get(
        &self,
        hash: u64,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Object>, StoreError>,
    ) -> Option<&Object> {
        let (mut slot, mut bits) = (&self.root, hash);
        while let Some(node) = slot.get() {
            if node.hash == hash && *node.key == *key {
                return node.object.as_ref();
            }
            slot = &node.next[(bits & 1) as usize];
            bits >>= 1;
        }
        let fail = |error| {
            self.failure.borrow_mut().get_or_insert(error);
        };
        let object = read().map_err(fail).ok()?;
        let node = || {
            Box::new(Node {
                hash,
                key: key.into(),
                object,
                next: Default::default(),
            })
        };
        slot.get_or_init(node).object.as_ref()
    }

    /// Whether no key was read.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.root.get().is_none()
    }

    /// Fails if a read has failed since the last call. [`get`](Self::get) returned `None` for that key.
    #[inline]
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Removes and returns all objects, with the hashes of their keys.
    pub(crate) fn take(&mut self) -> Vec<(u64, Object)> {
        let mut nodes: Vec<Box<Node>> = self.root.take().into_iter().collect();
        let mut objects = Vec::new();
        while let Some(node) = nodes.pop() {
            nodes.extend(node.next.into_iter().filter_map(OnceCell::into_inner));
            objects.extend(node.object.map(|object| (node.hash, object)));
        }
        objects
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_read_is_reported_and_not_cached() {
        let cold = ColdObjects::default();
        for _ in 0..2 {
            assert!(cold.get(1, b"key", || Err(StoreError::NotWriter)).is_none());
            assert!(matches!(cold.check(), Err(StoreError::NotWriter)));
        }
        assert!(
            cold.get(1, b"key", || Ok(Some(Object::new(b"key"))))
                .is_some()
        );
        assert!(cold.check().is_ok());
    }

    #[test]
    fn each_key_is_read_once() {
        let cold = ColdObjects::default();
        let keys: Vec<Vec<u8>> = (0..100u32).map(|n| n.to_le_bytes().to_vec()).collect();
        for round in 0..2 {
            for (at, key) in keys.iter().enumerate() {
                let mut reads = 0;
                let read = || {
                    reads += 1;
                    Ok(None)
                };
                // Some hashes are shared.
                assert!(cold.get(at as u64 / 3, key, read).is_none());
                assert_eq!(reads, 1 - round);
            }
        }
    }
}
