//! A small hash keeps the order of insertion, like a list of pairs (merge-model.md, rule 21).

use crate::site::{Site, split, texts};
use crate::world::list;
use fastrand::Rng;
use std::collections::BTreeMap;
use tandem_merge::{Kind, Object, Objects, name_hash};
use tandem_proto::value::{Value, decode};

/// The fields of the hash `h` with their values and deadlines, oldest first.
#[derive(Default)]
struct Model(Vec<(String, i64, u64)>);

impl Model {
    fn field(&mut self, name: &str) -> &mut (String, i64, u64) {
        let at = self.0.iter().position(|field| field.0 == name);
        let at = at.unwrap_or_else(|| {
            self.0.push((name.to_owned(), 0, u64::MAX));
            self.0.len() - 1
        });
        &mut self.0[at]
    }

    /// Applies a random command on fewer than `names` fields, and returns it.
    fn step(&mut self, random: &mut Rng, names: usize, now_ms: u64) -> String {
        let mut name = || format!("f{}", random.usize(..names));
        let [one, two, three] = [name(), name(), name()];
        let value = random.i64(0..100);
        match random.usize(..60) {
            0 => {
                self.0.clear();
                "DEL h".to_owned()
            }
            1..10 => {
                self.0.retain(|field| field.0 != one && field.0 != two);
                format!("HDEL h {one} {two}")
            }
            10..16 => {
                self.field(&one).1 += 3;
                format!("HINCRBY h {one} 3")
            }
            16 => {
                for field in self.0.iter_mut().filter(|field| field.0 == one) {
                    field.2 = now_ms + 5;
                }
                format!("HPEXPIRE h 5 FIELDS 1 {one}")
            }
            17..30 => {
                *self.field(&one) = (one.clone(), value, u64::MAX);
                format!("HSET h {one} {value}")
            }
            _ => {
                for name in [&one, &two, &three] {
                    *self.field(name) = (name.clone(), value, u64::MAX);
                }
                format!("HSET h {one} {value} {two} {value} {three} {value}")
            }
        }
    }

    fn pairs(&self) -> Vec<String> {
        let pair = |(name, value, _): &(String, i64, u64)| [name.clone(), value.to_string()];
        self.0.iter().flat_map(pair).collect()
    }
}

/// Returns the last of several replies.
fn last(mut replies: &[u8]) -> Value {
    loop {
        let (value, length) = decode(replies).expect("a reply").expect("all of it");
        replies = &replies[length..];
        if replies.is_empty() {
            return value;
        }
    }
}

fn dump_and_restore(site: &mut Site) {
    if let Some(payload) = site.value("DUMP h").as_bytes() {
        let mut args = split("RESTORE h 0 payload REPLACE");
        args[3] = payload.to_vec();
        assert_eq!(site.run_args(&args), b"+OK\r\n");
    }
}

#[test]
fn the_order_is_that_of_a_list_of_pairs() {
    for seed in 0..30 {
        let (mut site, mut model, mut random) =
            (Site::new(), Model::default(), Rng::with_seed(seed));
        let names = [3, 12, 128][seed as usize % 3];
        for _ in 0..150 {
            site.run("@1");
            model.0.retain(|field| field.2 >= site.wall_ms);
            let mut lines: Vec<String> = (0..random.usize(1..4))
                .map(|_| model.step(&mut random, names, site.wall_ms))
                .collect();
            if random.usize(..20) == 0 {
                lines.extend(["COPY h g", "DEL h", "RENAME g h"].map(str::to_owned));
            }
            if random.bool() {
                let lines: Vec<_> = lines
                    .iter()
                    .map(String::as_str)
                    .chain(["HGETALL h"])
                    .collect();
                let inside = texts(&last(&site.run_as_one(&lines)));
                assert_eq!(inside, model.pairs(), "seed {seed}: {lines:?}");
            } else {
                for line in &lines {
                    site.run(line);
                }
            }
            if random.usize(..20) == 0 {
                dump_and_restore(&mut site);
            }
            let mut ask = |line| site.value(line);
            let scanned = list(&ask("HSCAN h 0"))[1].clone();
            for reply in [
                ask("HGETALL h"),
                ask("HRANDFIELD h 200 WITHVALUES"),
                scanned,
            ] {
                assert_eq!(texts(&reply), model.pairs(), "seed {seed}: {lines:?}");
            }
        }
    }
}

#[test]
fn names_with_the_same_short_hash_keep_their_places() {
    let mut seen = BTreeMap::new();
    let collision = (0..100_000).map(|n| format!("f{n}")).find_map(|name| {
        let other = seen.insert(name_hash(name.as_bytes()) % (1 << 24), name.clone())?;
        Some((other, name))
    });
    let (one, other) = collision.expect("two names that share three bytes of their hash");
    let mut site = Site::new();
    site.run(&format!("HSET h {one} 1 between 2"));
    site.run(&format!("HSET h {other} 3"));
    assert_eq!(texts(&site.value("HVALS h")), ["1", "2", "3"]);
}

/// Returns the bytes of the roster of `h`, if it has one.
fn roster_bytes(site: &Site) -> Option<usize> {
    let hash = site.table.object(b"h").expect("a hash");
    assert!(!Object::has_field_expiry(hash));
    let mut cells = hash.elements(Kind::FieldExpiry, site.clock.last, &site.origins);
    cells.next().map(|(_, roster)| roster.len())
}

#[test]
fn the_order_takes_two_bytes_per_field_of_a_small_hash_only() {
    let mut site = Site::new();
    for count in 1..=200 {
        site.run(&format!("HSET h f{count} v"));
        let expected = (2..=128).contains(&count).then_some(1 + 2 * count);
        assert_eq!(roster_bytes(&site), expected, "{count} fields");
    }
}
