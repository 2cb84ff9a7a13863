//! Lists at several sites: each site behaves like a plain list, and all sites converge.

use crate::exchange::take;
use crate::random::Random;
use std::collections::BTreeMap;
use tandem_merge::{
    Author, Context, Dot, Draft, EffectReader, EffectWriter, Kind, Object, OriginIndex, Side,
    direct,
};
use tandem_model::Site;

const KEY: &[u8] = b"l";

type Objects = BTreeMap<Vec<u8>, Object>;

fn values(draft: &Draft<'_>) -> Vec<Vec<u8>> {
    let list = draft.by_position(KEY);
    list.range(0..list.len())
        .map(|(_, value)| value.to_vec())
        .collect()
}

/// Runs a random command on the draft and on a plain list.
fn step(random: &mut Random, count: &mut u64, draft: &mut Draft<'_>, list: &mut Vec<Vec<u8>>) {
    *count += 1;
    let value = count.to_string().into_bytes();
    let at = random.below(list.len() + 1);
    match random.below(10) {
        0 | 1 => {
            for _ in 0..random.between(1, 60) {
                assert!(draft.push(KEY, Side::Right, &value));
                list.push(value.clone());
            }
        }
        2 | 3 => {
            for _ in 0..random.between(1, 60) {
                assert!(draft.push(KEY, Side::Left, &value));
                list.insert(0, value.clone());
            }
        }
        4 | 5 => {
            assert!(draft.insert(KEY, at, &value).unwrap());
            list.insert(at, value);
        }
        6 => {
            assert_eq!(draft.set_at(KEY, at, &value), at < list.len());
            if let Some(old) = list.get_mut(at) {
                *old = value;
            }
        }
        _ => {
            let most = random.pick(&[1, 1, 3, 100]);
            let end = list.len().min(at + most);
            assert_eq!(draft.cut(KEY, at..at + most), at < end);
            list.drain(at..end);
        }
    }
    assert_eq!(values(draft), *list);
    assert_eq!(draft.element_count(KEY, Kind::List), list.len());
    assert_eq!(draft.kind(KEY), (!list.is_empty()).then_some(Kind::List));
}

fn shown(site: &Site) -> Vec<Vec<u8>> {
    let origins = &site.data.history.origins;
    let object = site.data.objects.get(KEY);
    let elements = object
        .into_iter()
        .flat_map(|object| object.elements(Kind::List, 1 << 40, origins));
    elements.map(|(_, value)| value.into_owned()).collect()
}

fn write(site: &mut Site, random: &mut Random, count: &mut u64, now: u64) {
    let mut list = shown(site);
    let mut drawn = 100 * u64::from(site.server_id.0);
    let mut run = |draft: &mut Draft<'_>, _: &Objects| {
        for _ in 0..random.between(1, 3) {
            step(random, count, draft, &mut list);
        }
    };
    let mut draw = || {
        drawn += 1;
        drawn
    };
    site.write(now, &mut draw, Some(&mut run), false, &[]);
    assert_eq!(
        shown(site),
        list,
        "the record produces the list that the draft showed"
    );
}

#[test]
fn every_site_ends_with_the_same_list() {
    let mut longest = 0;
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let mut sites = [1, 2, 3].map(|id| Site::new(id, &[1, 2, 3]));
        let (mut count, mut now) = (0, 10);
        for _ in 0..random.between(5, 25) {
            now += random.between(0, 3) as u64;
            let (to, from) = (random.below(3), random.below(3));
            if to == from {
                write(&mut sites[to], &mut random, &mut count, now);
            } else {
                take(&mut sites, to, from, random.chance(0.3));
            }
        }
        for _ in 0..2 {
            for (to, from) in [(0, 1), (1, 2), (2, 0), (1, 0), (0, 2), (2, 1)] {
                take(&mut sites, to, from, false);
            }
        }
        let lists = sites.each_ref().map(shown);
        assert!(
            lists.iter().all(|list| *list == lists[0]),
            "seed {seed}: {lists:?}"
        );
        longest = longest.max(lists[0].len());
    }
    assert!(longest > 200, "some lists are trees: {longest}");
}

/// Returns the list after a record with these effects.
fn after(site: &Site, effects: &EffectWriter) -> Vec<Vec<u8>> {
    let mut site = site.clone();
    let origin = site.next_origin(&mut || 99);
    site.commit(origin, 1000, effects.bytes(), false, &[]);
    shown(&site)
}

#[test]
fn commands_at_the_ends_written_directly_are_the_same_as_through_a_draft() {
    for seed in 0..500 {
        let mut random = Random::new(seed);
        let mut site = Site::new(1, &[1]);
        let mut count = 0;
        for _ in 0..random.between(1, 4) {
            write(&mut site, &mut random, &mut count, 10);
        }
        let origin = site.next_origin(&mut || 99);
        let own = site.data.history.origins.intern(origin);
        let origins = &site.data.history.origins;
        let (objects, object) = (&site.data.objects, site.data.objects.get(KEY));
        for side in [Side::Left, Side::Right] {
            let length = shown(&site).len();
            let mut draft = Draft::new(objects, origins, Some(own), 20);
            draft.push(KEY, side, b"new");
            let (mut drafted, mut direct) = (EffectWriter::default(), EffectWriter::default());
            draft.finish(&mut drafted);
            let author = Author {
                own: Some(own),
                ..Author::alone(object, 20, origins)
            };
            let pushed = direct::push(author, KEY, side, &[b"new"], &mut direct);
            assert_eq!(pushed, Some(length + 1));
            assert_eq!(after(&site, &direct), after(&site, &drafted));
            let Some(object) = object else { continue };
            direct.clear();
            drafted.clear();
            let mut draft = Draft::new(objects, origins, Some(own), 20);
            let index = if side == Side::Left { 0 } else { length - 1 };
            let value = draft
                .by_position(KEY)
                .at(index)
                .map(|(_, value)| value.to_vec());
            draft.cut(KEY, index..index + 1);
            draft.finish(&mut drafted);
            let popped = direct::pop(object, side, 20, origins, &mut direct);
            assert_eq!(popped, value.as_deref());
            assert_eq!(after(&site, &direct), after(&site, &drafted));
        }
    }
}

#[test]
fn damaged_lists_give_an_error_or_an_object_that_works() {
    let mut random = Random::new(1);
    let mut site = Site::new(1, &[1]);
    let mut count = 0;
    while shown(&site).len() < 100 {
        write(&mut site, &mut random, &mut count, 10);
    }
    let origins = &site.data.history.origins;
    let mut state = Vec::new();
    site.data.objects[KEY].encode(&mut state);
    let mut taken = 0;
    for _ in 0..3000 {
        let mut bytes = state.clone();
        for _ in 0..random.between(1, 3) {
            bytes[random.below(state.len())] = random.bits() as u8;
        }
        let known = |index: OriginIndex| origins.origin(index).map(|_| index);
        let Ok(object) = Object::decode(KEY, &bytes, &known) else {
            continue;
        };
        taken += 1;
        let objects: Objects = [(KEY.to_vec(), object)].into();
        let mut draft = Draft::new(&objects, origins, site.own, 20);
        let length = draft.element_count(KEY, Kind::List);
        draft.push(KEY, Side::Left, b"first");
        draft.cut(KEY, length / 2..length);
        let mut out = EffectWriter::default();
        draft.finish(&mut out);
        let (mut object, mut reader) = (objects[KEY].clone(), EffectReader::new(out.bytes()));
        while let Some(effect) = reader.next_effect().unwrap() {
            let dot = Dot {
                origin: site.own.unwrap(),
                sequence: 1000,
            };
            object
                .apply(&effect, dot, 20, Context::Everything, origins)
                .unwrap();
        }
    }
    assert!(taken > 100, "some damage goes unnoticed: {taken}");
}
