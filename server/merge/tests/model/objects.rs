//! Objects: the packed and general forms are equivalent, encodings round-trip, and damaged bytes cause no panic.

mod codec;
mod sample;

use crate::random::Random;
use sample::{OwnedEffect, Table};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use tandem_merge::rules::{Rule, without};
use tandem_merge::{
    CellId, Context, Dot, Effect, Kind, NEVER, Number, Object, Observed, Origins, VersionVector,
    Watermarks, merge_objects,
};

/// Formats the result of every query on an object.
fn everything(object: &Object, origins: &Origins) -> String {
    let mut out = format!(
        "void {} content {} deadline {} dead {} contributions {} holds {}",
        object.is_void(),
        object.has_content(),
        object.deadline(),
        object.has_dead(),
        object.has_contributions(),
        object.holds_content()
    );
    for now in [1, 20, 40, 60, 100, 200, 1000] {
        let kind = object.kind(now, origins);
        let string = object.string(now, origins);
        let end = object.visible_deadline(now);
        write!(out, "\n{now}: {kind:?} {string:?} {end:?}").unwrap();
        for kind in Kind::ALL {
            let elements: BTreeSet<_> = object.elements(kind, now, origins).collect();
            assert_eq!(elements.len(), object.element_count(kind, now, origins));
            for (name, value) in &elements {
                assert_eq!(
                    object.element(kind, name, now, origins).as_ref(),
                    Some(value)
                );
            }
            write!(out, " {kind:?} {elements:?}").unwrap();
        }
    }
    let dots: BTreeSet<String> = object.dots().map(|dot| format!("{dot:?}")).collect();
    let ttls: BTreeSet<Dot> = object.ttl_dots().collect();
    write!(out, "\n{dots:?} {ttls:?}").unwrap();
    out
}

fn encoded(object: &Object) -> Vec<u8> {
    let mut out = Vec::new();
    object.encode(&mut out);
    out
}

#[test]
fn packed_and_general_forms_agree_under_random_effects() {
    compare_forms(false);
}

#[test]
fn packed_and_general_forms_agree_on_generations() {
    compare_forms(true);
}

fn compare_forms(are_named: bool) {
    for seed in 0..tandem_support::tier::seeds(3000) {
        let mut random = Random::new(seed);
        let mut table = Table::new();
        let mut packed = Object::new(b"key");
        let mut full = {
            let _out = without(Rule::Packing);
            Object::new(b"key")
        };
        for step in 0..random.between(1, 25) {
            // Every other key is a small hash for most of the time.
            let owned = match (seed % 2, step) {
                _ if are_named && random.chance(0.8) => {
                    OwnedEffect::named(&mut random, seed % 2 == 0)
                }
                (0, 0) => OwnedEffect::hash(b"key"),
                (0, _) if random.chance(0.6) => {
                    let [name, value] = [(); 2].map(|()| random.pick(&["", "a", "b", "22"]));
                    OwnedEffect::field(b"key", name.as_bytes(), value.as_bytes())
                }
                _ => OwnedEffect::random(&mut random, &mut table, &packed),
            };
            let (dot, stamp) = table.next(&mut random);
            let vector = table.vector(&mut random);
            let context = if random.chance(0.6) {
                Context::Everything
            } else {
                Context::Of {
                    vector: &vector,
                    origin: dot.origin,
                    before: dot.sequence,
                }
            };
            let times = if random.chance(0.2) { 2 } else { 1 };
            for _ in 0..times {
                owned.with(|effect| {
                    let origins = &table.origins;
                    packed.apply(effect, dot, stamp, context, origins).unwrap();
                    let _out = without(Rule::Packing);
                    full.apply(effect, dot, stamp, context, origins).unwrap();
                });
            }
            if random.chance(0.1) {
                let who = random.below(3) as u32;
                packed.drop_dead(&|origin, _| origin.0 == who);
                let _out = without(Rule::Packing);
                full.drop_dead(&|origin, _| origin.0 == who);
            }
            let (a, b) = (
                everything(&packed, &table.origins),
                everything(&full, &table.origins),
            );
            assert_eq!(
                a, b,
                "seed {seed} step {step} {owned:?}\n{packed:?}\n{full:?}"
            );
            let again = Object::decode(b"key", &encoded(&full), &Some).unwrap();
            assert_eq!(
                again.fingerprint(),
                packed.fingerprint(),
                "seed {seed} step {step}"
            );
            assert_eq!(again.heap_bytes() == 0, packed.heap_bytes() == 0);
            packed.set_flags(step as u8);
            assert_eq!(packed.flags(), step as u8);
        }
    }
}

#[test]
fn an_effect_applied_again_changes_nothing() {
    for seed in 0..1500 {
        let mut random = Random::new(seed);
        let mut table = Table::new();
        let mut object = Object::new(b"key");
        for _ in 0..random.between(1, 15) {
            let owned = OwnedEffect::random(&mut random, &mut table, &object);
            let (dot, stamp) = table.next(&mut random);
            let vector = table.vector(&mut random);
            let context = Context::Of {
                vector: &vector,
                origin: dot.origin,
                before: dot.sequence,
            };
            let origins = &table.origins;
            owned.with(|effect| object.apply(effect, dot, stamp, context, origins).unwrap());
            let mut again = object.clone();
            owned.with(|effect| again.apply(effect, dot, stamp, context, origins).unwrap());
            let same = everything(&object, origins) == everything(&again, origins);
            assert!(same, "seed {seed} {owned:?}\n{object:?}\n{again:?}");
        }
    }
}

/// Returns a random object and its table of origins.
fn random_object(random: &mut Random) -> (Object, Table) {
    let mut table = Table::new();
    let mut object = Object::new(b"key");
    for _ in 0..random.between(1, 12) {
        let owned = OwnedEffect::random(random, &mut table, &object);
        let (dot, stamp) = table.next(random);
        let vector = table.vector(random);
        let context = Context::Of {
            vector: &vector,
            origin: dot.origin,
            before: dot.sequence,
        };
        owned.with(|effect| {
            object
                .apply(effect, dot, stamp, context, &table.origins)
                .unwrap();
        });
    }
    (object, table)
}

#[test]
fn objects_round_trip_and_truncated_ones_are_rejected() {
    for seed in 0..500 {
        let (object, table) = random_object(&mut Random::new(seed));
        let bytes = encoded(&object);
        let again = Object::decode(b"key", &bytes, &Some).unwrap();
        assert_eq!(
            everything(&again, &table.origins),
            everything(&object, &table.origins)
        );
        assert_eq!(again.fingerprint(), object.fingerprint());
        for length in 0..bytes.len() {
            assert!(
                Object::decode(b"key", &bytes[..length], &Some).is_err(),
                "seed {seed}"
            );
        }
        let named = object.dots().next().is_some() || object.has_contributions();
        let unknown = Object::decode(b"key", &bytes, &|_| None);
        assert_eq!(
            unknown.is_err(),
            named,
            "an origin that is not known is an error"
        );
    }
}

#[test]
fn damaged_bytes_give_an_error_or_an_object_that_works() {
    let mut taken = 0;
    for seed in 0..4000 {
        let mut random = Random::new(seed);
        let (object, mut table) = random_object(&mut random);
        let mut bytes = encoded(&object);
        if random.chance(0.2) {
            bytes = (0..random.below(60))
                .map(|_| random.bits() as u8 % 12)
                .collect();
        }
        for _ in 0..random.between(1, 4) {
            if !bytes.is_empty() {
                let at = random.below(bytes.len());
                bytes[at] = random.bits() as u8;
            }
        }
        let Ok(mut damaged) = Object::decode(b"key", &bytes, &Some) else {
            continue;
        };
        taken += 1;
        everything(&damaged, &table.origins);
        let again = Object::decode(b"key", &encoded(&damaged), &Some).unwrap();
        assert_eq!(again.fingerprint(), damaged.fingerprint());
        let mut watermarks = Vec::new();
        damaged.observed_watermarks(Observed::All, true, &table.origins, &mut watermarks);
        for _ in 0..4 {
            let owned = OwnedEffect::random(&mut random, &mut table, &damaged);
            owned.apply_next(&mut damaged, &mut table, &mut random);
        }
        let whole = VersionVector::new();
        merge_objects(Some(damaged), &whole, Some(object), &whole, &table.origins);
    }
    assert!(taken > 100, "some damage goes unnoticed: {taken}");
}

#[test]
fn a_plain_string_is_one_allocation_and_is_overwritten_in_place() {
    let mut table = Table::new();
    let mut random = Random::new(1);
    let (key, value) = ([b'k'; 16], [b'v'; 100]);
    let set = |value: &[u8], deadline| OwnedEffect::set(&key, value, deadline);
    let (dot, stamp) = table.next(&mut random);
    let mut object = set(&value, NEVER).with(|effect| {
        Object::create(
            &key,
            effect,
            dot,
            stamp,
            Context::Everything,
            &table.origins,
        )
        .unwrap()
    });
    assert_eq!(object.heap_bytes(), 16 + 100 + 23);
    let mut address = object.string(stamp, &table.origins).unwrap().as_ptr();
    for _ in 0..3 {
        let stamp = set(&[b'w'; 100], NEVER).apply_next(&mut object, &mut table, &mut random);
        let seen = object.string(stamp, &table.origins).unwrap();
        assert_eq!((seen.as_ptr(), &*seen), (address, &[b'w'; 100][..]));
        address = seen.as_ptr();
    }
    let stamp = set(&value, 1 << 40).apply_next(&mut object, &mut table, &mut random);
    assert_eq!(object.heap_bytes(), 16 + 100 + 23 + 8);
    assert_eq!(object.visible_deadline(stamp), Some(1 << 40));
}

#[test]
fn a_counter_is_packed_and_grows_in_place() {
    let mut table = Table::new();
    let mut random = Random::new(1);
    let mut object = Object::new(b"hits");
    let (first, _) = table.next(&mut random);
    let dot = |n: u64| Dot {
        origin: first.origin,
        sequence: first.sequence + n,
    };
    let mut apply = |owned: &OwnedEffect, n: u64| {
        let origins = &table.origins;
        let (dot, stamp) = (dot(n), 50 + n);
        owned.with(|effect| {
            object
                .apply(effect, dot, stamp, Context::Everything, origins)
                .unwrap();
        });
        (
            object.heap_bytes(),
            object
                .string(100, origins)
                .map(std::borrow::Cow::into_owned),
        )
    };
    apply(&OwnedEffect::born(b"hits"), 0);
    let add = |start, sum| OwnedEffect::add(b"hits", start, Number::Int(sum));
    let size = 4 + 3 + 20 + 37;
    assert_eq!(apply(&add(0, 1), 0), (size, Some(b"1".to_vec())));
    for n in 1..10 {
        let text = (n + 1).to_string().into_bytes();
        let grown = add(first.sequence, n as i64 + 1);
        assert_eq!(apply(&grown, n), (size, Some(text)));
    }
}

#[test]
fn a_small_hash_costs_little() {
    let mut table = Table::new();
    let mut random = Random::new(1);
    let mut object = Object::new(b"hash");
    let fields = [b"a", b"b", b"c"].map(|name| OwnedEffect::field(b"hash", name, &[b'v'; 10]));
    for put in [OwnedEffect::hash(b"hash")].iter().chain(&fields) {
        put.apply_next(&mut object, &mut table, &mut random);
    }
    assert!(object.heap_bytes() < 128, "{}", object.heap_bytes());
    assert_eq!(object.element_count(Kind::Hash, 1000, &table.origins), 3);
}

#[test]
fn a_value_written_with_a_deadline_never_outlives_it() {
    let mut table = Table::new();
    let (dot, stamp) = table.next(&mut Random::new(1));
    let mut object = Object::new(b"key");
    OwnedEffect::set(b"key", b"late", stamp - 1).with(|effect| {
        object
            .apply(effect, dot, stamp, Context::Everything, &table.origins)
            .unwrap();
    });
    assert_eq!(object.deadline(), stamp);
    assert!(object.string(stamp, &table.origins).is_some());
    assert!(object.string(stamp + 1, &table.origins).is_none());
}

#[test]
fn without_type_cells_a_fixed_order_decides_between_types() {
    let mut table = Table::new();
    let mut object = Object::new(b"key");
    for (kind, value) in [
        (Kind::Zset, &[0; 8][..]),
        (Kind::Set, &[]),
        (Kind::Hash, b"v"),
    ] {
        let (dot, stamp) = table.next(&mut Random::new(1));
        let put = Effect::Put {
            key: b"key",
            cell: CellId::Element(kind, b"e"),
            value,
            watermarks: Watermarks::default(),
        };
        object
            .apply(&put, dot, stamp, Context::Everything, &table.origins)
            .unwrap();
        assert_eq!(object.kind(stamp, &table.origins), Some(kind));
    }
}
