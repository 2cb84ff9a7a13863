//! Vectors that share rows behave like vectors that do not.

use super::*;
use std::collections::BTreeMap;

const ORIGINS: u32 = 12;

/// A vector and its expected rows.
#[derive(Clone, Default)]
struct Pair {
    vector: VersionVector,
    model: BTreeMap<u32, Row>,
}

impl Pair {
    fn set(&mut self, at: u32, row: Row) {
        self.vector.set_row(OriginIndex(at), row.clone());
        self.model.insert(at, row);
    }

    fn check(&self) {
        let held: BTreeMap<u32, Row> = self
            .vector
            .rows()
            .map(|(index, row)| (index.0, row.clone()))
            .collect();
        let mut model = self.model.clone();
        model.retain(|_, row| row.high > 0);
        assert_eq!(held, model);
        for at in 0..ORIGINS + 2 {
            let row = model.get(&at).unwrap_or(&EMPTY_ROW);
            assert_eq!(self.vector.row(OriginIndex(at)), row, "{at}");
        }
    }

    fn plain(&self) -> VersionVector {
        self.vector.translate(|index| index)
    }
}

fn random_row(random: &mut fastrand::Rng) -> Row {
    let high = random.u64(..4);
    let holes = if high > 1 && random.u64(..4) == 0 {
        vec![(high, high)]
    } else {
        Vec::new()
    };
    Row { high, holes }
}

#[test]
fn sharing_rows_does_not_change_the_value_of_a_vector() {
    for seed in 0..400 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut pairs = vec![Pair::default(); 4];
        let mut shared: Option<SharedRows> = None;
        for _ in 0..60 {
            let at = random.u64(..4) as usize;
            match random.u64(..5) {
                0 | 1 => {
                    let (index, row) = (
                        random.u64(..u64::from(ORIGINS)) as u32,
                        random_row(&mut random),
                    );
                    pairs[at].set(index, row);
                }
                2 => {
                    let (index, high) = (random.u64(..u64::from(ORIGINS)) as u32, random.u64(..6));
                    pairs[at].vector.raise(OriginIndex(index), high);
                    let row = pairs[at].model.entry(index).or_default();
                    row.high = row.high.max(high);
                }
                3 => {
                    let other = pairs[random.u64(..4) as usize].clone();
                    let mut plain = pairs[at].plain();
                    plain.join(&other.plain());
                    pairs[at].vector.join(&other.vector);
                    let rows = plain.rows().map(|(index, row)| (index.0, row.clone()));
                    pairs[at].model = rows.collect();
                }
                _ => switch_shared_rows(&mut random, &mut pairs, &mut shared),
            }
            pairs[at].check();
        }
        compare(&pairs);
    }
}

/// Switches the vectors to new shared rows, sometimes leaving one on the old rows.
fn switch_shared_rows(
    random: &mut fastrand::Rng,
    pairs: &mut [Pair],
    shared: &mut Option<SharedRows>,
) {
    let before = shared.clone();
    let mut rows = before.as_deref().unwrap_or_default().to_vec();
    let mut changed = Vec::new();
    for (at, row) in rows.iter_mut().enumerate() {
        if random.u64(..3) == 0 {
            *row = random_row(random);
            changed.push(OriginIndex(at as u32));
        }
    }
    while rows.len() < ORIGINS as usize && random.u64(..3) > 0 {
        let model = &pairs[0].model;
        let row = model.get(&(rows.len() as u32)).cloned();
        rows.push(row.unwrap_or_default());
    }
    let next: SharedRows = rows.into();
    let left = random.u64(..8) as usize;
    for (_, pair) in pairs.iter_mut().enumerate().filter(|(at, _)| *at != left) {
        pair.vector.share(&next, before.as_ref(), &changed);
        pair.check();
    }
    *shared = Some(next);
}

fn compare(pairs: &[Pair]) {
    for one in pairs {
        for two in pairs {
            let (a, b) = (one.plain(), two.plain());
            let (x, y) = (&one.vector, &two.vector);
            assert_eq!(x == y, a == b);
            assert_eq!(x.within(y), a.within(&b));
            assert_eq!(x.reached_by(y), a.reached_by(&b));
            assert_eq!(x.has_holes(), a.has_holes());
        }
        let shared = one.vector.shared_rows().cloned().unwrap_or_default();
        let mut vector = one.vector.clone();
        vector.share(&shared, Some(&shared), &[]);
        let mut bytes = Vec::new();
        vector.encode_unshared(&mut bytes);
        let mut reader = Reader::new(&bytes);
        let read = VersionVector::decode_unshared(&mut reader, &shared, ORIGINS as usize + 2);
        assert_eq!(read.as_ref(), Ok(&one.vector));
        assert!(reader.is_empty());
    }
}
