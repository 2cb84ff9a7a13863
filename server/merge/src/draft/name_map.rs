//! A sorted map from names, for the few keys and elements that most transactions write.

use smallvec::SmallVec;
use std::collections::BTreeMap;

/// Most entries that are searched one by one.
const FEW_MAX: usize = 16;

/// A short name needs no allocation.
type Name = SmallVec<u8, 32>;

/// Returns the length of a name with its last byte, because names often share a prefix.
#[inline]
fn tag(name: &[u8]) -> u32 {
    (name.len() as u32) << 8 | u32::from(name.last().copied().unwrap_or(0))
}

/// At most one of the two parts has entries.
#[derive(Debug, Clone)]
pub(crate) struct NameMap<V> {
    /// Each name has its [`tag`], so that a search compares hardly any names.
    few: Vec<(u32, Name, V)>,
    #[expect(
        clippy::box_collection,
        reason = "a draft has many maps, most of them empty"
    )]
    many: Option<Box<BTreeMap<Name, V>>>,
}

impl<V> NameMap<V> {
    pub(crate) const fn new() -> Self {
        Self {
            few: Vec::new(),
            many: None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.many.as_ref().map_or(self.few.len(), |many| many.len())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    fn position(&self, name: &[u8]) -> Option<usize> {
        let wanted = tag(name);
        let mut few = self.few.iter();
        few.position(|(tag, known, _)| *tag == wanted && **known == *name)
    }

    #[inline]
    pub(crate) fn get(&self, name: &[u8]) -> Option<&V> {
        match &self.many {
            Some(many) => many.get(name),
            None => self.position(name).map(|at| &self.few[at].2),
        }
    }

    pub(crate) fn contains(&self, name: &[u8]) -> bool {
        self.get(name).is_some()
    }

    pub(crate) fn get_mut(&mut self, name: &[u8]) -> Option<&mut V> {
        match self.position(name) {
            Some(at) => Some(&mut self.few[at].2),
            None => self.many.as_mut()?.get_mut(name),
        }
    }

    /// Returns the value of a name, after adding the result of `create` if there is none.
    #[inline]
    pub(crate) fn get_or_insert(&mut self, name: &[u8], create: impl FnOnce() -> V) -> &mut V {
        if let Some(at) = self.position(name) {
            return &mut self.few[at].2;
        }
        if self.few.len() == FEW_MAX {
            let few = std::mem::take(&mut self.few).into_iter();
            let entries = few.map(|(_, name, value)| (name, value));
            self.many = Some(Box::new(entries.collect()));
        }
        if let Some(many) = &mut self.many {
            return many.entry(Name::from(name)).or_insert_with(create);
        }
        let at = self.few.partition_point(|(_, known, _)| **known < *name);
        let entry = (tag(name), Name::from(name), create());
        self.few.insert(at, entry);
        &mut self.few[at].2
    }

    pub(crate) fn remove(&mut self, name: &[u8]) -> Option<V> {
        match self.position(name) {
            Some(at) => Some(self.few.remove(at).2),
            None => self.many.as_mut()?.remove(name),
        }
    }

    pub(crate) fn clear(&mut self) {
        if !self.is_empty() {
            *self = Self::new();
        }
    }

    /// Iterates in the order of the names.
    #[inline]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &V)> {
        let (mut few, mut many) = (self.few.iter(), self.many.as_ref().map(|many| many.iter()));
        std::iter::from_fn(move || match &mut many {
            Some(many) => many.next().map(|(name, value)| (&**name, value)),
            None => few.next().map(|(_, name, value)| (&**name, value)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_behaves_like_a_sorted_map_at_any_size() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let (mut map, mut model) = (NameMap::new(), BTreeMap::new());
            for step in 0..200 {
                let name = vec![random.u8(..6); random.usize(..5) * 10];
                if random.u8(..3) == 0 {
                    assert_eq!(map.remove(&name), model.remove(&name), "seed {seed}");
                } else {
                    let expected = model.entry(name.clone()).or_insert(step);
                    assert_eq!(map.get_or_insert(&name, || step), expected, "seed {seed}");
                }
                assert_eq!(map.get(&name), model.get(&name), "seed {seed}");
                assert_eq!(map.len(), model.len(), "seed {seed}");
                let expected = model.iter().map(|(name, value)| (&name[..], value));
                assert!(map.iter().eq(expected), "seed {seed}");
            }
        }
    }
}
