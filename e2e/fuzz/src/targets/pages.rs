//! The values of the tree: objects, the roots of large collections, and leaves. Every object that decodes must
//! survive a round trip, and every element of an accepted leaf must be readable.
//!
//! An input is tried both as the state of an object and as a leaf.

use crate::keyspace::{EXAMPLES, KEY, Keyspace, check_round_trip, encoded};
use std::sync::Arc;
use tandem_merge::codec::put_prefixed;
use tandem_merge::{Kind, Object, PageId, Pages, is_leaf, is_paged, is_unordered};

pub(super) fn check(input: &[u8]) -> bool {
    let is_object = if is_paged(input) {
        check_paged(input)
    } else {
        check_object(input)
    };
    is_object | (is_leaf(input) && check_paged(&hash_with(input)))
}

fn check_object(state: &[u8]) -> bool {
    let mut keyspace = Keyspace::new();
    let object = if is_unordered(state) {
        Object::decode_unordered(KEY, state, &Keyspace::known, &keyspace.origins)
    } else {
        Object::decode(KEY, state, &Keyspace::known)
    };
    let Ok(object) = object else {
        return false;
    };
    check_round_trip(&object);
    keyspace.objects.insert(KEY.to_vec(), object);
    keyspace.run(&[b"DUMP", KEY]);
    true
}

fn check_paged(state: &[u8]) -> bool {
    let Ok(object) = Object::load(KEY, state, &no_pages()) else {
        return false;
    };
    // Encoding visits all elements, which is possible only if no leaf has to be read.
    if object.pages().is_empty() {
        object.encode(&mut Vec::new());
    }
    let (state, written) = store(&object);
    if is_paged(&state) {
        match Object::load(KEY, &state, &no_pages()) {
            Ok(again) => {
                // A long flat list is stored as new inner pages.
                if written.is_empty() {
                    assert_eq!(again.pages(), object.pages());
                }
                assert_eq!(store(&again).0, state);
            }
            // The origins in a leaf are not validated, but the summary that is derived from them is.
            Err(error) => assert_eq!(error.what, "origin in the table"),
        }
    }
    true
}

fn no_pages() -> Arc<Pages> {
    Pages::new(|_, _| None)
}

/// Returns the state of a large object, and the pages that a checkpoint would write with it.
fn store(object: &Object) -> (Vec<u8>, Vec<Vec<u8>>) {
    let (mut state, mut numbers) = (Vec::new(), 1..);
    let mut next_page = || numbers.next().and_then(PageId::new).unwrap();
    let pages = object.encode_paged(&mut state, &mut next_page);
    let leaves = pages.iter().map(|page| page.bytes().to_vec());
    (state, leaves.collect())
}

/// Returns the state of a large hash whose only leaf is stored inline.
fn hash_with(leaf: &[u8]) -> Vec<u8> {
    // No types, no deadlines, and one collection with four statistics and no pages.
    let mut state = vec![3, 0, 0, 1, Kind::Hash as u8, 0, 0, 0, 0, 0];
    put_prefixed(&mut state, leaf);
    // No hidden elements.
    state.extend([0, 0]);
    state
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let state = |lines: &&[&str]| encoded(|out| Keyspace::after(lines).objects[KEY].encode(out));
    let mut seeds: Vec<_> = EXAMPLES.iter().map(state).collect();
    for command in ["HSET k # v", "HINCRBY k # 1", "ZADD k # #", "RPUSH k #"] {
        let lines = (0..150).map(|number| command.replace('#', &number.to_string()));
        let lines: Vec<String> = lines.collect();
        let keyspace = Keyspace::after(&lines.iter().map(String::as_str).collect::<Vec<_>>());
        let (state, leaves) = store(&keyspace.objects[KEY]);
        let smallest = leaves.into_iter().min_by_key(Vec::len).unwrap();
        seeds.extend([state, hash_with(&smallest), smallest]);
    }
    // A hash with a flat list of two leaves.
    let head = [3, 0, 0, 1, Kind::Hash as u8, 0, 0, 0, 0];
    seeds.push([&head[..], &[2], &[0, 0, 5, 1], &[9, 0, 5, 2], &[0, 0]].concat());
    seeds
}
