//! Objects read from the tree while a whole database is locked: a script may ask for any key.

use crate::error::StoreError;
use std::cell::OnceCell;
use tandem_merge::Object;

/// A slot that is filled at most once, and whose content stays where it is: it can be borrowed while
/// others are filled.
type Slot = OnceCell<Box<Node>>;

#[derive(Debug)]
struct Node {
    hash: u64,
    key: Box<[u8]>,
    object: Option<Object>,
    /// Others, by the next bit of their hash.
    next: [Slot; 2],
}

/// The objects read, and the first failure.
#[derive(Debug, Default)]
pub(crate) struct ColdObjects {
    root: Slot,
    failure: OnceCell<StoreError>,
}

impl ColdObjects {
    /// Returns the object of a key, which `read` brings the first time.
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
        let object = read().unwrap_or_else(|error| {
            // The first failure is told.
            drop(self.failure.set(error));
            None
        });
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

    /// Gives up all objects, with the hashes of their keys.
    ///
    /// # Errors
    /// Fails if an object could not be read. The command saw it as missing.
    pub(crate) fn take(&mut self) -> Result<Vec<(u64, Object)>, StoreError> {
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        let mut nodes: Vec<Box<Node>> = self.root.take().into_iter().collect();
        let mut objects = Vec::new();
        while let Some(node) = nodes.pop() {
            nodes.extend(node.next.into_iter().filter_map(OnceCell::into_inner));
            objects.extend(node.object.map(|object| (node.hash, object)));
        }
        Ok(objects)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
