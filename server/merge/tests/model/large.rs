//! Large hashes, sets and sorted sets under concurrent writes, merges and removals. All sites converge, and
//! incrementally maintained data equals that of a fresh copy.

use crate::exchange::take;
use crate::random::Random;
use std::collections::BTreeMap;
use tandem_merge::{Draft, Kind, Number, Object, score};
use tandem_model::Site;

const KINDS: [Kind; 3] = [Kind::Hash, Kind::Set, Kind::Zset];

type Objects = BTreeMap<Vec<u8>, Object>;

fn key(kind: Kind) -> Vec<u8> {
    vec![b'a' + kind as u8]
}

fn value(kind: Kind, random: &mut Random) -> Vec<u8> {
    match kind {
        Kind::Set => Vec::new(),
        Kind::Zset => (random.below(50) as f64).to_le_bytes().to_vec(),
        _ => random.below(1000).to_string().into_bytes(),
    }
}

fn step(random: &mut Random, draft: &mut Draft<'_>) {
    let kind = random.pick(&KINDS);
    let key = key(kind);
    let count = random.pick(&[1, 5, 200]);
    let act = random.below(40);
    for _ in 0..count {
        let element = random.below(900).to_string().into_bytes();
        match act {
            0..20 => {
                draft.put(&key, kind, &element, &value(kind, random));
            }
            20..28 => {
                let _of_a_set = draft.add(&key, kind, &element, Number::Int(1)).is_err();
            }
            _ => {
                draft.remove(&key, kind, &element);
            }
        }
    }
    match act {
        37 => {
            draft.delete(&key);
        }
        38 => {
            let end = draft.now() + random.between(1, 6) as u64;
            draft.expire(&key, end);
        }
        _ => {}
    }
    check_order(draft);
}

/// Checks that the order by score is sorted and has exactly the visible members.
fn check_order(draft: &Draft<'_>) {
    let key = key(Kind::Zset);
    let members = draft.by_score(&key);
    let listed: Vec<(f64, &[u8])> = members
        .range(0..members.len())
        .map(|(name, value)| (score(value), name))
        .collect();
    assert!(listed.is_sorted_by(|one, other| one < other), "{listed:?}");
    let mut expected: Vec<(f64, Vec<u8>)> = draft
        .elements(&key, Kind::Zset)
        .map(|(name, value)| (score(&value), name.to_vec()))
        .collect();
    expected.sort_by(|one, other| one.partial_cmp(other).unwrap());
    let expected = expected.iter().map(|(score, name)| (*score, &name[..]));
    assert!(listed.iter().copied().eq(expected));
}

fn write(site: &mut Site, random: &mut Random, now: u64) {
    let mut drawn = 100 * u64::from(site.server_id.0);
    let mut draw = || {
        drawn += 1;
        drawn
    };
    let due = site.due(now);
    let mut run = |draft: &mut Draft<'_>, objects: &Objects| {
        if random.chance(0.02) {
            draft.flush(objects.values());
        }
        if random.chance(0.3) {
            for key in &due {
                draft.sweep(key);
            }
        }
        for _ in 0..random.between(1, 4) {
            step(random, draft);
        }
    };
    site.write(now, &mut draw, Some(&mut run), true, &[]);
}

/// Checks that a copy decoded from the state equals the object that was changed incrementally.
fn check_objects(site: &Site, now: u64) {
    let origins = &site.data.history.origins;
    for (key, object) in &site.data.objects {
        let mut state = Vec::new();
        object.encode(&mut state);
        let fresh = Object::decode(key, &state, &Some).unwrap();
        assert_eq!(fresh.fingerprint(), object.fingerprint());
        assert_eq!(fresh.has_dead(), object.has_dead());
        assert_eq!(fresh.has_content(), object.has_content());
        for kind in KINDS {
            let count = object.element_count(kind, now, origins);
            assert_eq!(count, fresh.element_count(kind, now, origins));
            assert_eq!(count, object.elements(kind, now, origins).count());
            let equal = fresh.elements(kind, now, origins);
            assert!(equal.eq(object.elements(kind, now, origins)));
        }
    }
}

#[test]
fn large_collections_end_the_same_at_every_site() {
    let mut largest = 0;
    for seed in 0..tandem_support::tier::seeds(60) {
        let mut random = Random::new(seed);
        let mut sites = [1, 2, 3].map(|id| Site::new(id, &[1, 2, 3]));
        let mut now = 10;
        for _ in 0..random.between(10, 60) {
            now += random.between(0, 2) as u64;
            let (to, from) = (random.below(3), random.below(3));
            if to == from {
                write(&mut sites[to], &mut random, now);
            } else {
                take(&mut sites, to, from, random.chance(0.3));
            }
            sites[to].drop_dead();
            check_objects(&sites[to], now);
        }
        for _ in 0..2 {
            for (to, from) in [(0, 1), (1, 2), (2, 0), (1, 0), (0, 2), (2, 1)] {
                take(&mut sites, to, from, random.chance(0.2));
            }
        }
        let shown = sites.each_ref().map(|site| site.visible(now));
        assert!(shown.iter().all(|one| *one == shown[0]), "seed {seed}");
        let sizes = shown[0].values().map(|one| one.elements.len());
        largest = largest.max(sizes.max().unwrap_or(0));
    }
    assert!(largest > 300, "some collections are large: {largest}");
}
