//! Writes repeat the deadline of their key, but do not undo what another master does to its TTL.

use crate::exchange::take;
use crate::random::Random;
use std::collections::BTreeMap;
use tandem_merge::stamp::{deadline_of_ms, ms_of, stamp_of_ms};
use tandem_merge::{Concurrency, Draft, Kind, Object};
use tandem_model::Site;

const KEY: &[u8] = b"k";

/// Three masters. Each command takes a millisecond, and deadlines are absolute.
struct Masters {
    sites: [Site; 3],
    now_ms: u64,
}

fn execute(draft: &mut Draft<'_>, command: &str) {
    let (name, word) = command.split_once(' ').unwrap_or((command, ""));
    let deadline = || deadline_of_ms(word.parse().unwrap());
    match name {
        "HSET" => assert!(draft.put(KEY, Kind::Hash, word.as_bytes(), b"v")),
        "EXPIRE" => assert!(draft.expire(KEY, deadline())),
        "SETEX" => draft.set(KEY, b"v", deadline()),
        "DEL" => assert!(draft.delete(KEY)),
        "PERSIST" => {
            draft.persist(KEY);
        }
        "SWEEP" => draft.sweep(KEY),
        "RENAME" => {
            draft.put(b"source", Kind::Hash, word.as_bytes(), b"v");
            draft.rename(b"source", KEY);
        }
        // As `JSON.SET` replaces a document.
        "REPLACE" => {
            let kept = draft.deadline(KEY).unwrap();
            draft.delete(KEY);
            draft.put(KEY, Kind::Hash, word.as_bytes(), b"v");
            draft.expire(KEY, kept);
        }
        _ => panic!("unknown command {command}"),
    }
}

impl Masters {
    /// Starts with a hash that has the field `old`, and expires at 5000.
    fn new() -> Self {
        let mut masters = Self {
            sites: [1, 2, 3].map(|group| Site::new(group, &[1, 2, 3])),
            now_ms: 0,
        };
        masters.run(2, "HSET old; EXPIRE 5000");
        masters.merge(false);
        masters
    }

    fn run(&mut self, at: usize, commands: &str) {
        for command in commands.split("; ") {
            self.now_ms += 1;
            let mut run = |draft: &mut Draft<'_>, _: &BTreeMap<Vec<u8>, Object>| {
                draft.set_concurrency(Concurrency::Always);
                execute(draft, command);
            };
            let now = stamp_of_ms(self.now_ms);
            self.sites[at].write(now, &mut || at as u64, Some(&mut run), false, &[]);
        }
    }

    fn merge(&mut self, by_state: bool) {
        for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
            take(&mut self.sites, to, from, by_state);
        }
    }

    /// Returns the fields and the deadline that all masters show at a time.
    fn shown(&self, ms: u64) -> String {
        let visible = self.sites[0].visible(stamp_of_ms(ms));
        for site in &self.sites {
            assert_eq!(site.visible(stamp_of_ms(ms)), visible);
        }
        let mut words = Vec::new();
        if let Some(key) = visible.get(KEY) {
            let names = key.elements.keys().filter(|name| !name.is_empty());
            words.extend(names.map(|name| String::from_utf8_lossy(name).into_owned()));
            words.extend(key.deadline.map(|end| ms_of(end).to_string()));
        }
        words.join(" ")
    }
}

#[test]
fn a_write_does_not_undo_concurrent_changes_of_the_ttl() {
    let cases = [
        ["HSET a", "DEL", "a 5000"],
        ["HSET a", "EXPIRE 200; EXPIRE 100", "a old 100"],
        ["HSET a", "EXPIRE 9000; EXPIRE 100; HSET b", "a b old 100"],
        ["HSET a", "PERSIST; EXPIRE 100; HSET b", "a b old 100"],
        ["HSET a", "DEL; SETEX 100", "100"],
        ["HSET a", "DEL; HSET b; EXPIRE 100; HSET c", "a b c 100"],
        ["HSET a", "DEL; HSET b", "a b"],
        ["HSET a", "RENAME b", "a b"],
        ["EXPIRE 9000; HSET a", "EXPIRE 100", "a old 9000"],
        [
            "EXPIRE 9000; HSET a",
            "EXPIRE 6000; EXPIRE 7000",
            "a old 9000",
        ],
        ["EXPIRE 9000; HSET a", "REPLACE b", "a b 9000"],
        ["EXPIRE 100; HSET a", "REPLACE b; HSET c", "a b c 100"],
        ["HSET a", "EXPIRE 100; REPLACE b", "a b 100"],
        ["EXPIRE 100", "DEL; HSET b; EXPIRE 900; HSET c", "b c 900"],
        [
            "DEL; HSET a",
            "DEL; HSET b; EXPIRE 900; HSET c",
            "a b c 900",
        ],
    ];
    for [first, second, wanted] in cases {
        for by_state in [false, true] {
            let mut masters = Masters::new();
            masters.run(0, first);
            masters.run(1, second);
            masters.merge(by_state);
            assert_eq!(masters.shown(50), wanted, "{first} | {second}");
            let expires = wanted.ends_with('0');
            assert_eq!(masters.shown(10_000), if expires { "" } else { wanted });
        }
    }
}

#[test]
fn only_content_from_after_a_shorter_deadline_survives_it() {
    let sequels = [
        ["HSET next", "late next 5000"],
        ["SWEEP", "late 5000"],
        ["EXPIRE 900", "late 900"],
        ["PERSIST", "late"],
    ];
    for [sequel, wanted] in sequels {
        for by_state in [false, true] {
            let mut masters = Masters::new();
            masters.run(0, "EXPIRE 100");
            masters.run(1, "HSET early");
            masters.now_ms = 200;
            masters.run(1, "HSET late");
            masters.merge(by_state);
            assert_eq!(masters.shown(300), "late 5000");
            assert_eq!(masters.shown(5001), "");
            masters.run(2, sequel);
            masters.merge(by_state);
            assert_eq!(masters.shown(300), wanted, "{sequel}");
        }
    }
}

#[test]
fn a_key_that_is_created_after_its_expiry_does_not_bring_back_a_concurrent_write() {
    let mut masters = Masters::new();
    masters.run(0, "HSET expired");
    masters.now_ms = 6000;
    masters.run(1, "HSET new");
    masters.merge(false);
    assert_eq!(masters.shown(7000), "new");
}

#[test]
fn the_last_of_successive_changes_decides_whatever_other_masters_write() {
    for seed in 0..1000 {
        let mut random = Random::new(seed);
        let mut masters = Masters::new();
        let mut changer = 0;
        let mut wanted = Some(5000);
        for _ in 0..40 {
            let at = random.pick(&[0, 1, 2]);
            match random.below(10) {
                0..=2 => masters.run(at, "HSET f"),
                3..=5 => take(&mut masters.sites, at, (at + 1) % 3, random.chance(0.3)),
                change => {
                    if at != changer {
                        take(&mut masters.sites, at, changer, false);
                    }
                    changer = at;
                    wanted = (change > 7).then(|| random.between(100, 9000) as u64);
                    match wanted {
                        Some(ms) => masters.run(at, &format!("EXPIRE {ms}")),
                        None if change == 6 => masters.run(at, "PERSIST"),
                        None => masters.run(at, "DEL; HSET f"),
                    }
                }
            }
        }
        masters.merge(false);
        for site in &masters.sites {
            let deadline = site.visible(stamp_of_ms(99))[KEY].deadline;
            assert_eq!(deadline.map(ms_of), wanted, "seed {seed}");
        }
    }
}
