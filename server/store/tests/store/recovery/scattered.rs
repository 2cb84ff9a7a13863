//! Power cuts while hashes and sorted sets grow from a row into pages, change, and fold their counters.

use super::site::{Site, life};
use fastrand::Rng;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Draft, Kind, Number};
use tandem_sim::disk::Crash;
use tandem_store::hash::{SLICES, STRIPES};
use tandem_support::tier;

const KEYS: [(&str, Kind); 2] = [("hash", Kind::Hash), ("ranking", Kind::Zset)];

fn change(random: &mut Rng, draft: &mut Draft<'_>, (key, kind): (&str, Kind)) {
    let key = key.as_bytes();
    let act = random.u8(..40);
    if act == 0 {
        draft.delete(key);
        return;
    }
    for _ in 0..random.choice([1, 5, 60]).unwrap() {
        let name = format!("{:0100}", random.u32(..200)).into_bytes();
        let number = random.u8(..);
        match (act, kind) {
            (..10, _) => drop(draft.remove(key, kind, &name)),
            (..25, _) => drop(
                draft
                    .add(key, kind, &name, Number::Int(number.into()))
                    .unwrap(),
            ),
            (_, Kind::Zset) => drop(draft.put(key, kind, &name, &f64::from(number).to_le_bytes())),
            _ => drop(draft.put(key, kind, &name, number.to_string().as_bytes())),
        }
    }
}

fn unload(site: &Site) {
    for index in (0..2).flat_map(|_| 0..STRIPES * SLICES) {
        let cells = &site.database.cells;
        cells.unload_slice(index / SLICES, index % SLICES, usize::MAX);
    }
}

/// Begins a term, and ends all earlier ones.
pub(super) fn succeed(site: Site, term: u64) -> Site {
    let site = site.write_as(term);
    let earlier: Vec<_> = (1..term).map(life).collect();
    let wall = stamp_of_ms(site.now_ms());
    site.database
        .append_heartbeat(wall, true, &earlier)
        .unwrap();
    site.database.review_origins(&[]);
    site
}

#[test]
fn a_power_cut_leaves_a_prefix_of_the_writes() {
    for seed in 1..=tier::size(3, 60) {
        let mut random = Rng::with_seed(seed);
        let mut site = Site::new(u64::MAX);
        for term in 1..8 {
            site = succeed(site, term);
            let mut unsynced = vec![site.digest()];
            for _ in 0..random.u8(5..30) {
                let key = random.choice(KEYS).unwrap();
                assert!(site.write(key.0, |draft| change(&mut random, draft, key)));
                unsynced.push(site.digest());
                match random.u8(..8) {
                    0 => {
                        assert!(site.database.checkpoint().unwrap());
                        unsynced = vec![site.digest()];
                    }
                    1 => unload(&site),
                    _ => site.database.flush_all().unwrap(),
                }
            }
            site = site.crash(Crash::Power);
            assert!(
                unsynced.contains(&site.digest()),
                "seed {seed}, term {term}"
            );
        }
    }
}
