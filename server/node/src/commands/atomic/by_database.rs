//! A map from the numbers of databases, of which a transaction nearly always uses one.

use smallvec::SmallVec;
use tandem_proto::StoredDatabase;

/// Values in the order of their databases.
#[derive(Debug)]
pub(super) struct ByDatabase<V>(SmallVec<(StoredDatabase, V), 1>);

impl<V> Default for ByDatabase<V> {
    fn default() -> Self {
        Self(SmallVec::new())
    }
}

impl<V> ByDatabase<V> {
    fn find(&self, number: StoredDatabase) -> Result<usize, usize> {
        self.0.binary_search_by_key(&number, |(known, _)| *known)
    }

    pub(super) fn get(&self, number: StoredDatabase) -> Option<&V> {
        self.find(number).ok().map(|at| &self.0[at].1)
    }

    pub(super) fn get_mut(&mut self, number: StoredDatabase) -> Option<&mut V> {
        self.find(number).ok().map(|at| &mut self.0[at].1)
    }

    /// Returns the values of two different databases.
    pub(super) fn get_both(
        &mut self,
        one: StoredDatabase,
        other: StoredDatabase,
    ) -> Option<[&mut V; 2]> {
        let places = [self.find(one).ok()?, self.find(other).ok()?];
        Some(
            self.0
                .get_disjoint_mut(places)
                .ok()?
                .map(|(_, value)| value),
        )
    }

    /// Returns the value of a database, after adding the default if there is none.
    pub(super) fn entry(&mut self, number: StoredDatabase) -> &mut V
    where
        V: Default,
    {
        let at = self.find(number).unwrap_or_else(|at| {
            self.0.insert(at, (number, V::default()));
            at
        });
        &mut self.0[at].1
    }

    /// Adds a database that is higher than all others.
    pub(super) fn push(&mut self, number: StoredDatabase, value: V) {
        debug_assert_eq!(self.find(number), Err(self.0.len()));
        self.0.push((number, value));
    }

    /// Removes the highest database.
    pub(super) fn pop(&mut self) -> Option<(StoredDatabase, V)> {
        self.0.pop()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (StoredDatabase, &V)> + Clone {
        self.0.iter().map(|(number, value)| (*number, value))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (StoredDatabase, &mut V)> {
        self.0.iter_mut().map(|(number, value)| (*number, value))
    }
}
