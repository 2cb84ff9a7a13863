//! The shortcuts for writes that can meet no other give the same results as the general way: amendments as a changed
//! copy, and effects that are applied at once as those that are applied one by one.

use crate::random::Random;
use std::collections::BTreeMap;
use tandem_merge::{
    CellId, Context, Dot, Draft, Effect, EffectReader, EffectWriter, Elements, Kind, Number,
    Object, Origin, OriginIndex, Origins, Side, Stamp, Watermarks,
};
use tandem_proto::{Epoch, ServerId};

const KEY: &[u8] = b"key";
const NOW: Stamp = 1 << 30;
const OWN: OriginIndex = OriginIndex(0);

type Objects = BTreeMap<Vec<u8>, Object>;

fn origins() -> Origins {
    let mut origins = Origins::default();
    let own = origins.intern(Origin {
        server_id: ServerId(1),
        epoch: Epoch(1),
        incarnation: 1,
    });
    assert_eq!(own, OWN);
    origins
}

fn dot(sequence: u64) -> Dot {
    Dot {
        origin: OWN,
        sequence,
    }
}

fn effects_of(draft: Draft<'_>) -> EffectWriter {
    let mut effects = EffectWriter::default();
    draft.finish(&mut effects);
    effects
}

fn apply_each(object: &mut Object, mut reader: EffectReader<'_>, dot: Dot, origins: &Origins) {
    while let Some(effect) = reader.next_effect().unwrap() {
        let applied = object.apply(&effect, dot, NOW, Context::Everything, origins);
        applied.unwrap();
    }
}

fn name(number: usize) -> Vec<u8> {
    format!("{number:04}").into_bytes()
}

/// Writes one of `names` elements, or pushes one.
fn put(draft: &mut Draft<'_>, kind: Kind, names: usize, random: &mut Random) {
    let name = name(random.below(names));
    let score = (random.below(9) as f64).to_le_bytes();
    match kind {
        Kind::List => draft.push(KEY, random.pick(&[Side::Left, Side::Right]), &name),
        Kind::Set => draft.put(KEY, kind, &name, &[]),
        _ => draft.put(KEY, kind, &name, &score),
    };
}

fn ordered<'d>(draft: &'d Draft<'_>, kind: Kind) -> Elements<'d> {
    match kind {
        Kind::Zset => draft.by_score(KEY),
        Kind::List => draft.by_position(KEY),
        Kind::Stream => draft.by_name(KEY, kind),
        _ => draft.by_hash(KEY, kind),
    }
}

/// Asserts that two views answer all queries alike.
fn compare(one: &Elements<'_>, other: &Elements<'_>, kind: Kind, random: &mut Random) {
    let all: Vec<_> = other.range(0..usize::MAX).collect();
    assert_eq!(one.len(), all.len());
    for index in 0..=all.len() {
        assert_eq!(one.at(index), all.get(index).copied());
    }
    let mut names: Vec<Vec<u8>> = all.iter().map(|(name, _)| name.to_vec()).collect();
    if kind != Kind::List {
        names = (0..200).map(name).collect();
    }
    for name in &names {
        assert_eq!(one.rank(name), other.rank(name));
        if kind != Kind::Zset {
            assert_eq!(one.value(name), other.value(name));
            assert_eq!(one.count_before(name), other.count_before(name));
        }
    }
    for _ in 0..8 {
        let range = random.pick(&[0, 0, 1, 3, 40, 500])..random.below(all.len() + 9);
        let expected: Vec<_> = other.range(range.clone()).collect();
        let mut left = expected.iter().copied();
        let mut seen = one.range(range.clone());
        for _ in 0..=expected.len() {
            assert_eq!(seen.len(), left.len());
            if random.chance(0.5) {
                assert_eq!(seen.next(), left.next());
            } else {
                assert_eq!(seen.next_back(), left.next_back());
            }
        }
        let mut left = expected.iter().copied();
        one.visit_range(range, |name, value| {
            assert_eq!(Some((name, value)), left.next());
        });
        assert_eq!(left.next(), None);
        let count = random.below(all.len() + 1);
        let is_before = |name: &[u8], _: &[u8]| other.rank(name).unwrap() < count;
        assert_eq!(one.partition_point(is_before), count);
    }
    for side in [Side::Left, Side::Right] {
        let count = random.pick(&[1, 5, usize::MAX]);
        let [seen, expected] = [one, other].map(|elements| {
            let mut values = Vec::new();
            elements.visit(side, |value| {
                values.push(value.to_vec());
                values.len() < count
            });
            values
        });
        assert_eq!(seen, expected);
    }
}

/// Returns a draft after a few writes, many of which are next to each other or at an end.
fn after_writes<'o>(
    objects: &'o Objects,
    origins: &'o Origins,
    kind: Kind,
    seed: u64,
) -> Draft<'o> {
    let mut random = Random::new(seed);
    let mut draft = Draft::new(objects, origins, Some(OWN), NOW);
    let stored = Elements::of(&objects[KEY], kind, NOW, origins);
    for _ in 0..random.between(1, 9) {
        let index = random.pick(&[0, 1, 2, 63, 64, stored.len() - 2, stored.len() - 1]);
        let (old, value) = stored.at(index).unwrap();
        match random.below(4) {
            0 if kind != Kind::List => {
                draft.remove(KEY, kind, old);
            }
            1 => {
                draft.put(KEY, kind, old, value);
            }
            _ => put(&mut draft, kind, random.pick(&[4, 200]), &mut random),
        }
    }
    draft
}

#[test]
fn amendments_show_the_same_elements_as_a_changed_copy() {
    let origins = origins();
    for seed in 0..600 {
        let mut random = Random::new(seed);
        let kind = random.pick(&[Kind::Hash, Kind::Set, Kind::Zset, Kind::List, Kind::Stream]);
        let mut objects = Objects::new();
        let mut draft = Draft::new(&objects, &origins, Some(OWN), NOW);
        for _ in 0..160 {
            put(&mut draft, kind, 200, &mut random);
        }
        let effects = effects_of(draft);
        let mut object = Object::new(KEY);
        apply_each(
            &mut object,
            EffectReader::new(effects.bytes()),
            dot(1),
            &origins,
        );
        objects.insert(KEY.to_vec(), object);
        let [amended, copied] = [(); 2].map(|()| after_writes(&objects, &origins, kind, seed));
        // An unordered read makes the copy.
        assert!(copied.elements(KEY, kind).count() > 0);
        let [one, other] = [&amended, &copied].map(|draft| ordered(draft, kind));
        let is_amended = |it: &Elements<'_>| format!("{it:?}").contains("amendments: Some");
        if seed < 50 {
            assert_eq!([&one, &other].map(is_amended), [true, false], "seed {seed}");
        }
        println!("seed {seed}");
        compare(&one, &other, kind, &mut random);
        if kind != Kind::Stream {
            continue;
        }
        for name in (0..200).map(name) {
            let writes = one.concurrent_writes(&name, amended.authors());
            assert_eq!(writes, other.concurrent_writes(&name, copied.authors()));
        }
    }
}

#[test]
fn a_collection_that_is_built_at_once_has_the_cells_of_its_effects() {
    let origins = origins();
    let objects = Objects::new();
    let mut built_count = 0;
    for seed in 0..3000 {
        let mut random = Random::new(seed);
        let kind = random.pick(&[Kind::Hash, Kind::Set, Kind::Zset, Kind::List, Kind::Stream]);
        let mut draft = Draft::new(&objects, &origins, Some(OWN), NOW);
        for _ in 0..random.pick(&[1, 2, 7, 8, 20, 33, 64, 65]) {
            put(&mut draft, kind, 5000, &mut random);
        }
        if kind == Kind::Hash && random.chance(0.5) {
            draft.put(KEY, kind, b"long", &vec![1; random.pick(&[70, 3900, 5000])]);
            draft.add(KEY, kind, b"count", Number::Int(1)).unwrap();
        }
        if random.chance(0.5) {
            draft.expire(KEY, NOW + random.pick(&[0, 1 << 20]));
        }
        let effects = effects_of(draft);
        let mut reader = EffectReader::new(effects.bytes());
        let mut expected = Object::new(KEY);
        apply_each(&mut expected, reader.clone(), dot(7), &origins);
        let first = reader.next_effect().unwrap().unwrap();
        let built = Object::build(&first, &mut reader, (dot(7), NOW), &origins);
        built_count += usize::from(built.is_some());
        let create = || Object::create(KEY, &first, dot(7), NOW, Context::Everything, &origins);
        let mut object = built.unwrap_or_else(|| create().unwrap());
        apply_each(&mut object, reader, dot(7), &origins);
        assert_eq!(object.fingerprint(), expected.fingerprint(), "seed {seed}");
        assert_eq!(object.summary(), expected.summary(), "seed {seed}");
    }
    assert!(built_count > 1500, "{built_count}");
}

#[test]
fn invalid_and_repeated_puts_are_left_to_the_general_way() {
    let put = |cell: CellId<'static>, value: &'static [u8]| Effect::Put {
        key: KEY,
        cell,
        value,
        watermarks: Watermarks::default(),
    };
    let member = put(CellId::Element(Kind::Zset, b"a"), &[0; 8]);
    for (last, is_built) in [
        (put(CellId::Element(Kind::Zset, b"b"), &[0; 8]), true),
        (put(CellId::Element(Kind::Zset, b"b"), &[0; 7]), false),
        (put(CellId::Element(Kind::Set, b"b"), &[]), false),
        (put(CellId::Ttl, &[1]), false),
        (member, false),
    ] {
        let mut effects = EffectWriter::default();
        for effect in [put(CellId::Type(Kind::Zset), &[]), member, last] {
            effects.push(&effect);
        }
        let mut reader = EffectReader::new(effects.bytes());
        let first = reader.next_effect().unwrap().unwrap();
        let built = Object::build(&first, &mut reader, (dot(1), NOW), &origins());
        assert_eq!(built.is_some(), is_built, "{last:?}");
        let next = reader.next_effect().unwrap();
        assert_eq!(next, (!is_built).then_some(member), "{last:?}");
    }
}

#[test]
fn a_run_of_pushes_has_the_cells_of_its_effects_even_when_it_is_replayed() {
    let origins = origins();
    for seed in 0..150 {
        let mut random = Random::new(seed);
        let mut objects = Objects::from([(KEY.to_vec(), Object::new(KEY))]);
        let mut object = Object::new(KEY);
        let mut records = Vec::new();
        for sequence in 1..12 {
            let mut draft = Draft::new(&objects, &origins, Some(OWN), NOW);
            for _ in 0..random.between(1, 2) {
                let side = random.pick(&[Side::Left, Side::Right]);
                for _ in 0..random.pick(&[1, 4, 5, 10, 70]) {
                    let length = random.pick(&[0, 4, 4, 4, 4, 4, 4, 30, 300, 5000]);
                    draft.push(KEY, side, &vec![random.below(256) as u8; length]);
                }
            }
            let length = draft.element_count(KEY, Kind::List);
            if random.chance(0.3) {
                draft.insert(KEY, random.below(length), b"between").unwrap();
                draft.set_at(KEY, 0, b"first");
            }
            records.push((dot(sequence), effects_of(draft)));
            let replayed = 1 + random.below(records.len());
            for (dot, effects) in [&records[records.len() - 1]]
                .into_iter()
                .chain(records.get(replayed))
            {
                let mut reader = EffectReader::new(effects.bytes());
                let expected = objects.get_mut(KEY).unwrap();
                apply_each(expected, reader.clone(), *dot, &origins);
                let context = Context::Everything;
                while let Some(effect) = reader.next_effect().unwrap() {
                    object.apply(&effect, *dot, NOW, context, &origins).unwrap();
                    object.apply_like(&effect, &mut reader, (*dot, NOW, context), &origins);
                }
                assert_eq!(object.fingerprint(), expected.fingerprint(), "seed {seed}");
            }
        }
    }
}
