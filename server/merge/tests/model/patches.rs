//! Patched strings at several sites: each site behaves like a plain string, and all sites converge.

use crate::exchange::take;
use crate::random::Random;
use tandem_merge::hyperloglog::HyperLogLog;
use tandem_merge::origin::Heir;
use tandem_merge::patch::LONG_BYTES;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{CellId, Concurrency, Draft, Kind, NEVER, Number, Object, Patch};
use tandem_model::Site;
use tandem_proto::ServerId;

const KEY: &[u8] = b"k";

fn sites() -> [Site; 3] {
    [1, 2, 3].map(|id| Site::new(id, &[1, 2, 3]))
}

/// Runs a transaction. Returns the bytes of its effects.
fn write(site: &mut Site, now: u64, mut commands: impl FnMut(&mut Draft<'_>)) -> usize {
    let incarnation = u64::from(site.server_id.0);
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
            let soon = draft.now() + stamp_of_ms(5) + 5;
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
    for seed in (0..300).step_by(tandem_support::tier::stride()) {
        let (mut random, mut sites) = (Random::new(seed), sites());
        for now in (1..100).map(stamp_of_ms) {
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
                if seed >= 150 {
                    draft.set_concurrency(Concurrency::Always);
                }
                for _ in 0..random.between(1, 2) {
                    step(&mut random, draft, &mut plain);
                }
            });
            assert!(shown(&sites[at], now) == plain, "seed {seed} at {now}");
        }
        converge(&mut sites, stamp_of_ms(100));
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

/// Sets a bit as one of several masters.
fn set_bit(site: &mut Site, offset: usize) {
    set_bit_at(site, 1, offset);
}

fn set_bit_at(site: &mut Site, now: u64, offset: usize) {
    write(site, now, |draft| {
        draft.set_concurrency(Concurrency::Always);
        let bit = Patch::Bits {
            offset,
            count: 1,
            bits: 1,
        };
        draft.patch(KEY, bit).unwrap();
    });
}

fn patch_count(site: &Site) -> usize {
    let cells = site.data.objects[KEY].dots();
    cells
        .filter(|(cell, _)| matches!(cell, CellId::Element(_, [_, ..])))
        .count()
}

fn make_heir(site: &mut Site) {
    let heir = Heir {
        origin: site.next_origin(&mut || site.server_id.0.into()),
        members: [1, 2, 3].map(ServerId).into(),
        is_shared: true,
        is_first: site.server_id == ServerId(1),
    };
    site.data.history.origins.set_heir(heir);
}

#[test]
fn only_the_first_heir_folds_a_string_that_all_create() {
    let mut sites = sites();
    sites.iter_mut().for_each(make_heir);
    for offset in 0..24 {
        set_bit(&mut sites[offset % 3], offset);
    }
    assert_eq!(sites.each_ref().map(patch_count), [0, 8, 8]);
    assert_eq!(converge(&mut sites, 1), [0xff; 3]);
    set_bit(&mut sites[0], 0);
    assert_eq!(converge(&mut sites, 1), [0xff; 3]);
    assert_eq!(sites.each_ref().map(patch_count), [0; 3]);
}

#[test]
fn a_successor_folds_only_once_it_is_the_heir() {
    let [_, mut site, _] = sites();
    write(&mut site, 1, |draft| draft.set(KEY, &[0], NEVER));
    make_heir(&mut site);
    site.own = None;
    site.epoch = site.epoch.next();
    set_bit(&mut site, 0);
    assert_eq!(patch_count(&site), 1);
    make_heir(&mut site);
    set_bit(&mut site, 1);
    assert_eq!(patch_count(&site), 0);
    assert_eq!(shown(&site, 1), [0xc0]);
}

fn heartbeat(site: &mut Site) {
    let incarnation = u64::from(site.server_id.0);
    site.write(1, &mut || incarnation, None, true, &[]);
}

#[test]
fn a_writer_takes_over_once_all_masters_have_seen_its_claim() {
    let mut sites = sites();
    sites.iter_mut().for_each(make_heir);
    for offset in 0..6_000 {
        set_bit(&mut sites[offset % 2], offset);
    }
    for (witness, patches) in [(0, 3_001), (2, 0)] {
        converge(&mut sites, 1);
        heartbeat(&mut sites[witness]);
        converge(&mut sites, 1);
        set_bit(&mut sites[1], 5_999);
        assert_eq!(patch_count(&sites[1]), patches);
    }
    set_bit(&mut sites[0], 6_000);
    let string = converge(&mut sites, 1);
    assert_eq!(string[..750], [0xff; 750]);
    assert_eq!(string[750..], [0x80]);
}

#[test]
fn no_bit_is_lost_while_masters_compete_for_a_string() {
    for seed in 0..30 {
        let mut random = Random::new(seed);
        let mut sites = sites();
        sites.iter_mut().for_each(make_heir);
        let step_ms = random.pick(&[1, 100, 10_000]);
        for offset in 0..800 {
            let at = random.below(3);
            set_bit_at(
                &mut sites[at],
                stamp_of_ms(1 + offset as u64 * step_ms),
                offset,
            );
            if random.chance(0.15) {
                let from = (at + 1 + random.below(2)) % 3;
                take(&mut sites, at, from, random.chance(0.2));
                heartbeat(&mut sites[at]);
            }
        }
        assert_eq!(converge(&mut sites, 1), [0xff; 100], "seed {seed}");
    }
}

#[test]
fn changes_to_the_same_bits_replace_each_other_during_a_cut() {
    let [mut site, ..] = sites();
    for round in 0..5_000 {
        set_bit(&mut site, round % 16);
    }
    assert_eq!(patch_count(&site), 1_024 + 16);
    assert_eq!(shown(&site, 1), [0xff; 2]);
}

#[test]
#[ignore = "long"]
fn overlapping_patches_apply_in_order_in_transactions_of_any_size() {
    let mut random = Random::new(1);
    let mut sites = sites();
    for size in [1_500, 1_500].into_iter().chain([1, 5].repeat(100)) {
        let at = random.below(3);
        take(&mut sites, at, (at + 1) % 3, random.chance(0.1));
        let mut plain = shown(&sites[at], 1);
        write(&mut sites[at], 1, |draft| {
            draft.set_concurrency(Concurrency::Always);
            for _ in 0..size {
                let change = Patch::Bits {
                    offset: random.below(64),
                    count: random.pick(&[1, 1, 1, 8]),
                    bits: random.below(256) as u64,
                };
                change.apply(&mut plain);
                draft.patch(KEY, change).unwrap();
                assert_eq!(draft.substring(KEY, 0..plain.len()), plain);
            }
        });
        assert_eq!(shown(&sites[at], 1), plain);
        assert!(patch_count(&sites[at]) > 0);
    }
    converge(&mut sites, 1);
}

#[test]
fn distant_bits_survive_and_count_as_memory() {
    let mut sites = sites();
    set_bit(&mut sites[0], 800_000);
    set_bit(&mut sites[1], 800_001);
    assert!(sites[0].data.objects[KEY].heap_bytes() > 100_000);
    assert_eq!(converge(&mut sites, 1)[100_000..], [0xc0]);
}

#[test]
fn the_values_of_a_cut_off_owner_appear_below_the_local_patches() {
    let mut sites = sites();
    make_heir(&mut sites[0]);
    write(&mut sites[1], 1, |draft| {
        draft.set_concurrency(Concurrency::Always);
        for byte in 0..40 {
            let low_half = Patch::Bits {
                offset: 8 * byte + 4,
                count: 4,
                bits: 5,
            };
            draft.patch(KEY, low_half).unwrap();
        }
    });
    for offset in 0..400 {
        set_bit(&mut sites[0], offset);
        take(&mut sites, 1, 0, false);
        assert_eq!(shown(&sites[1], 1)[0] & 0x8f, 0x85);
    }
    let string = converge(&mut sites, 1);
    assert_eq!(string[..40], [0xf5; 40]);
    assert_eq!(string[40..], [0xff; 10]);
}
