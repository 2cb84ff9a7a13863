//! State that connections own and others read.

use std::sync::{Arc, Weak};

/// One value per open connection. There can be several, because an instance on the other side keeps its
/// connection until it learns that its role has moved.
#[derive(Debug)]
pub struct LiveSet<T>(Vec<Weak<T>>);

impl<T> Default for LiveSet<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> LiveSet<T> {
    /// Lists a value until its owner drops it.
    pub fn add(&mut self, value: &Arc<T>) {
        self.0.retain(|one| one.strong_count() > 0);
        self.0.push(Arc::downgrade(value));
    }

    pub fn all(&self) -> Vec<Arc<T>> {
        self.0.iter().filter_map(Weak::upgrade).collect()
    }

    pub fn newest(&self) -> Option<Arc<T>> {
        self.0.iter().rev().find_map(Weak::upgrade)
    }
}
