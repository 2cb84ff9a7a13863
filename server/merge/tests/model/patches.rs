//! Long strings at several sites: each site behaves like a plain string, and all sites converge.

use crate::exchange::take;
use crate::random::Random;
use tandem_merge::hyperloglog::HyperLogLog;
use tandem_merge::patch::LONG_BYTES;
use tandem_merge::site::Site;
use tandem_merge::{Draft, Kind, NEVER, Number, Object, Patch};

const KEY: &[u8] = b"k";

fn sites() -> [Site; 3] {
    [1, 2, 3].map(|id| Site::new(id, &[1, 2, 3]))
}

/// Runs a transaction. Returns the bytes of its effects.
fn write(site: &mut Site, now: u64, mut commands: impl FnMut(&mut Draft<'_>)) -> usize {
    let incarnation = u64::from(site.server_id);
    let record = site.write(
        now,
        &mut || incarnation,
        Some(&mut |draft, _| commands(draft)),
        false,
        &[],
    );
    record.map_or(0, |record| record.effects.len())
}

fn patch(site: &mut Site, patch: Patch<'_>) -> usize {
    write(site, 1, |draft| {
        draft.patch(KEY, patch).unwrap();
    })
}

/// Returns the string, after checking that rebuilding it from the encoded state gives the same.
fn shown(site: &Site, now: u64) -> Vec<u8> {
    let Some(object) = site.data.objects.get(KEY) else {
        return Vec::new();
    };
    let mut state = Vec::new();
    object.encode(&mut state);
    let stored = Object::decode(KEY, &state, &Some).unwrap();
    let [kept, built] = [object, &stored].map(|one| one.string(now, &site.data.history.origins));
    assert!(
        kept == built,
        "the cached text differs from the rebuilt one"
    );
    kept.unwrap_or_default().into_owned()
}

fn converge(sites: &mut [Site; 3], now: u64) -> Vec<u8> {
    for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
        take(sites, to, from, false);
    }
    let [one, two, three] = sites.each_ref().map(|site| shown(site, now));
    assert!(one == two && two == three, "the sites differ");
    one
}

/// Runs a random command on the draft and on a plain string.
fn step(random: &mut Random, draft: &mut Draft<'_>, plain: &mut Vec<u8>) {
    let bytes = &vec![b'1' + random.below(9) as u8; random.pick(&[1, 5, 900])][..];
    let offset = random.pick(&[0, plain.len()]) + random.below(9);
    match random.below(40) {
        0 => {
            draft.delete(KEY);
            plain.clear();
        }
        1..4 => {
            *plain = vec![b'x'; LONG_BYTES];
            let soon = draft.now() + 5_005;
            draft.set(KEY, plain, random.pick(&[NEVER, NEVER, soon]));
        }
        4..7 => {
            if let Ok(Number::Int(sum)) = draft.add(KEY, Kind::String, &[], Number::Int(1)) {
                *plain = sum.to_string().into_bytes();
            }
        }
        7 => assert_eq!(draft.rename(KEY, b"other"), draft.rename(b"other", KEY)),
        8..20 => {
            plain.extend(bytes);
            draft.patch(KEY, Patch::Append(bytes)).unwrap();
        }
        20..30 => {
            plain.resize(plain.len().max(offset + bytes.len()), 0);
            plain[offset..][..bytes.len()].copy_from_slice(bytes);
            draft.patch(KEY, Patch::Write { offset, bytes }).unwrap();
        }
        _ => {
            plain.resize(plain.len().max(offset + 2), 0);
            plain[offset] |= 1;
            plain[offset + 1] &= 0x7f;
            draft
                .patch(
                    KEY,
                    Patch::Bits {
                        offset: 8 * offset + 7,
                        count: 2,
                        bits: 0b10,
                    },
                )
                .unwrap();
        }
    }
    assert!(draft.string(KEY).unwrap_or_default() == *plain);
    assert_eq!(draft.string_length(KEY).unwrap_or(0), plain.len());
    let from = plain.len().saturating_sub(7);
    assert_eq!(draft.substring(KEY, from..plain.len()), plain[from..]);
}

#[test]
fn sites_that_exchange_records_and_states_end_with_the_same_string() {
    for seed in 0..300 {
        let (mut random, mut sites) = (Random::new(seed), sites());
        for now in (1..100).map(|round| round * 1_000) {
            let at = random.below(3);
            if random.chance(0.4) {
                take(
                    &mut sites,
                    at,
                    (at + 1 + random.below(2)) % 3,
                    random.chance(0.2),
                );
                sites[at].drop_dead();
            }
            let mut plain = shown(&sites[at], now);
            write(&mut sites[at], now, |draft| {
                for _ in 0..random.between(1, 2) {
                    step(&mut random, draft, &mut plain);
                }
            });
            assert!(shown(&sites[at], now) == plain, "seed {seed} at {now}");
        }
        converge(&mut sites, 100_000);
    }
}

#[test]
fn records_and_memory_grow_with_the_changes_and_not_with_the_string() {
    const BYTES: usize = 100_000;
    let [mut site, ..] = sites();
    patch(&mut site, Patch::Append(&vec![0; BYTES]));
    let mut logged = 0;
    for offset in 0..10_000 {
        logged += patch(
            &mut site,
            Patch::Write {
                offset,
                bytes: b"x",
            },
        );
        assert!(site.data.objects[KEY].heap_bytes() < 3 * BYTES + 2_000);
    }
    assert!(logged < 10_000 * 150, "{logged} bytes");
}

#[test]
fn concurrent_patches_all_apply_and_follow_a_concurrent_value() {
    let mut sites = sites();
    patch(&mut sites[0], Patch::Append(&[0; LONG_BYTES]));
    converge(&mut sites, 1);
    for (offset, site) in sites.iter_mut().enumerate() {
        patch(
            site,
            Patch::Bits {
                offset,
                count: 1,
                bits: 1,
            },
        );
        patch(site, Patch::Append(&[b'a' + offset as u8]));
    }
    let string = converge(&mut sites, 1);
    assert_eq!((string[0], &string[LONG_BYTES..]), (0xe0, &b"abc"[..]));
    patch(&mut sites[0], Patch::Append(b"5"));
    write(&mut sites[1], 1, |draft| draft.set(KEY, b"1", NEVER));
    assert_eq!(converge(&mut sites, 1), b"15");
    write(&mut sites[2], 1, |draft| {
        draft.add(KEY, Kind::String, &[], Number::Int(1)).unwrap();
    });
    assert_eq!(converge(&mut sites, 1), b"16");
}

#[test]
fn no_raised_register_is_lost() {
    let (mut random, mut sites) = (Random::new(1), sites());
    let (mut expected, mut logged) = (HyperLogLog::default(), 0);
    for _ in 0..3_000 {
        let (at, index, value) = (
            random.below(3),
            random.below(16_384),
            random.between(1, 50) as u8,
        );
        expected.raise(index, value).unwrap();
        logged += patch(
            &mut sites[at],
            Patch::Raise(&[Patch::register(index, value)]),
        );
        if random.chance(0.05) {
            take(&mut sites, at, (at + 1) % 3, random.chance(0.2));
        }
    }
    let merged = HyperLogLog::read(converge(&mut sites, 1).into()).unwrap();
    assert!(merged.registers().unwrap() == expected.registers().unwrap());
    assert!(logged < 3_000 * 500, "{logged} bytes");
}
