//! The overruled writes that sites find.

mod worlds;

use crate::exchange::take;
use tandem_merge::overruled::{Found, mark_as_sweep};
use tandem_merge::stamp::{deadline_of_ms, stamp_of_ms};
use tandem_merge::{Concurrency, Draft, EffectWriter, Kind, NEVER, Number, Patch, Side, direct};
use tandem_model::Site;
use tandem_proto::ServerId;
use tandem_proto::conflict::Write;
use tandem_proto::status::SYSTEM_DATABASE;

/// Runs commands as one record. Returns whether they have changed anything.
fn run(site: &mut Site, ms: u64, commands: &dyn Fn(&mut Draft<'_>)) -> bool {
    let record = site.write(
        stamp_of_ms(ms),
        &mut || 7,
        Some(&mut |draft, _| {
            draft.set_concurrency(Concurrency::Always);
            commands(draft);
        }),
        false,
        &[],
    );
    record.is_some()
}

/// Returns three masters that have all received the same first record.
fn masters(start: &dyn Fn(&mut Draft<'_>)) -> [Site; 3] {
    let mut sites = [1, 2, 3].map(|id| Site::new(id, &[1, 2, 3]));
    run(&mut sites[0], 1, start);
    take(&mut sites, 1, 0, false);
    take(&mut sites, 2, 0, false);
    sites
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn value_of(write: &Write) -> String {
    write
        .value
        .as_ref()
        .map_or_else(|| "-".to_owned(), |it| text(&it.bytes))
}

/// Runs commands that are separated by semicolons.
fn examples(commands: &str, draft: &mut Draft<'_>) {
    for command in commands.split("; ") {
        example(command, draft);
    }
}

/// Returns masters of which the first two have run concurrent commands, the second at `later_ms`.
fn diverged([start, earlier, later]: [&str; 3], later_ms: u64) -> [Site; 3] {
    let mut sites = masters(&|draft| examples(start, draft));
    run(&mut sites[0], 10, &|draft| examples(earlier, draft));
    run(&mut sites[1], later_ms, &|draft| examples(later, draft));
    sites
}

/// Returns the rules and values in all journals.
fn journal(sites: &[Site]) -> String {
    let all = sites.iter().flat_map(|site| &site.overruled.conflicts);
    let mut lines: Vec<String> = all
        .map(|it| {
            format!(
                "{} {} {}",
                it.rule.name(),
                value_of(&it.loser),
                value_of(&it.winner)
            )
        })
        .collect();
    lines.sort();
    lines.dedup();
    lines.join(", ")
}

/// Runs a command of the examples on the key `k`.
fn example(command: &str, draft: &mut Draft<'_>) {
    let (verb, word) = command.split_once(' ').unwrap_or((command, ""));
    let bytes = word.as_bytes();
    match verb {
        "SET" => draft.set(b"k", bytes, NEVER),
        "SETEX" => draft.set(b"k", bytes, deadline_of_ms(word.parse().unwrap())),
        "EXPIRE" => assert!(draft.expire(b"k", deadline_of_ms(word.parse().unwrap()))),
        "HEXPIRE" => draft.expire_field(b"k", b"f", deadline_of_ms(word.parse().unwrap())),
        "LEASE" => draft.set(b"k", b"v", deadline_of_ms(word.parse().unwrap())),
        "HPERSIST" => draft.expire_field(b"k", b"f", NEVER),
        "APPEND" => assert!(draft.patch(b"k", Patch::Append(bytes)).is_ok()),
        "SETRANGE" => assert!(draft.patch(b"k", Patch::Write { offset: 0, bytes }).is_ok()),
        "BITS" => {
            let patch = Patch::Bits {
                offset: 6,
                count: word.len(),
                bits: u64::from_str_radix(word, 2).unwrap(),
            };
            assert!(draft.patch(b"k", patch).is_ok());
        }
        "DEL" => assert!(draft.delete(b"k")),
        "HSET" => assert!(draft.put(b"k", Kind::Hash, bytes, b"v")),
        "HDEL" => assert!(draft.remove(b"k", Kind::Hash, bytes)),
        "INCR" => assert!(draft.add(b"k", Kind::String, &[], Number::Int(1)).is_ok()),
        "RPUSH" => {
            draft.push(b"k", Side::Right, bytes);
        }
        "LSET" => {
            draft.set_at(b"k", 0, bytes);
        }
        _ => assert_eq!(verb, ""),
    }
}

#[test]
fn each_rule_names_its_loser_and_writes_that_both_survive_are_no_conflict() {
    for [start, earlier, later, expected] in [
        [
            "",
            "SETEX 9000",
            "SETEX 5000",
            "later-value 9000 5000, longer-expiry 5000 9000",
        ],
        ["", "SET a", "HSET f", "later-type a hash"],
        ["HSET f", "SET a", "HSET g", "later-type hash a"],
        [
            "SET x",
            "EXPIRE 9000",
            "EXPIRE 5000",
            "longer-expiry 5000 9000",
        ],
        ["SET x", "SET a", "EXPIRE 5000", "longer-expiry 5000 never"],
        [
            "HSET f",
            "HEXPIRE 5000",
            "HEXPIRE 9000",
            "longer-expiry 5000 9000",
        ],
        ["HSET f", "HDEL f", "HSET f", "write-over-removal - v"],
        ["", "SETEX 5000", "SETEX 9000", "later-value 5000 9000"],
        ["", "LEASE 9000", "LEASE 5000", "longer-expiry 5000 9000"],
        ["SET 1", "SET a", "INCR; INCR", "later-value +2 a"],
        ["SET 1", "APPEND a", "INCR", "later-value +1 1a"],
        ["SET 1", "SET 5", "INCR", ""],
        [
            "SET xx",
            "SETRANGE ab",
            "SETRANGE c",
            "later-value byte 0: a byte 0: c",
        ],
        ["SET xx", "SETRANGE xb", "SETRANGE c", ""],
        [
            "SET x",
            "BITS 11",
            "BITS 10",
            "later-value bit 6: 11 bit 6: 10",
        ],
        ["SET x", "BITS 11", "BITS 1", ""],
        [
            "HSET f",
            "HSET f",
            "HEXPIRE 5000",
            "longer-expiry 5000 never",
        ],
        [
            "HSET f",
            "HEXPIRE 9000",
            "HSET f; HEXPIRE 5000",
            "later-value 9000 5000",
        ],
        [
            "HSET f; HEXPIRE 9000",
            "HPERSIST",
            "HEXPIRE 5000",
            "longer-expiry 5000 never",
        ],
        ["HSET f; HEXPIRE 9000", "HPERSIST", "HSET f", ""],
        ["RPUSH x", "LSET a", "LSET b", "later-value a b"],
        ["RPUSH x", "RPUSH a", "RPUSH b", ""],
        ["HSET f", "DEL", "HSET g", ""],
        ["", "HSET f", "HSET g", ""],
        ["SET 1", "INCR", "INCR", ""],
        ["SET 1", "DEL", "INCR", ""],
    ] {
        for by_state in [false, true] {
            let mut sites = diverged([start, earlier, later], 20);
            take(&mut sites, 0, 1, by_state);
            take(&mut sites, 1, 0, false);
            assert_eq!(
                journal(&sites),
                expected,
                "{earlier} against {later}, by state: {by_state}"
            );
        }
    }
}

#[test]
fn conflicts_beyond_the_limit_are_counted_and_those_of_the_system_database_are_ignored() {
    let key = vec![b'k'; 1 << 20];
    let mut sites = masters(&|_| {});
    sites[1].overruled = Found::new(SYSTEM_DATABASE);
    for (site, value) in sites.iter_mut().zip([b"a", b"b"]) {
        run(site, 10, &|draft| {
            for field in 0..10 {
                draft.put(&key, Kind::Hash, &[field], value);
            }
        });
    }
    take(&mut sites, 0, 1, false);
    take(&mut sites, 1, 0, false);
    let counts = sites.map(|site| (site.overruled.conflicts.len(), site.overruled.excess));
    assert_eq!(counts, [(7, 3), (0, 0), (0, 0)]);
}

#[test]
fn an_expiry_is_listed_unless_the_other_master_has_renewed_the_same_ttl() {
    for [start, earlier, later, expected] in [
        ["", "INCR; EXPIRE 60010", "INCR; EXPIRE 90000", ""],
        ["", "LEASE 60010", "LEASE 90000", ""],
        ["HSET f", "HEXPIRE 60010", "HEXPIRE 90000", ""],
        [
            "SET 1",
            "EXPIRE 60010",
            "EXPIRE 95000",
            "longer-expiry 60010 95000",
        ],
        [
            "",
            "SET a",
            "LEASE 90000",
            "later-value a v, longer-expiry 90000 never",
        ],
    ] {
        for by_state in [false, true] {
            let mut sites = diverged([start, earlier, later], 30_000);
            take(&mut sites, 0, 1, by_state);
            assert_eq!(journal(&sites), expected, "{earlier} against {later}");
        }
    }
}

#[test]
fn a_merge_of_states_lists_the_removals_that_it_can_prove() {
    for [start, write, removal, expected] in [
        [
            "HSET f; HSET g",
            "HSET f",
            "HDEL f",
            "write-over-removal - v",
        ],
        ["HSET f; HSET g", "HSET f", "DEL", "write-over-removal - v"],
        ["HSET f", "HSET f", "HDEL f", "write-over-removal - v"],
        ["SET x", "APPEND y", "DEL", "write-over-removal - xy"],
        ["HSET f; HSET g", "HSET h", "HDEL f", ""],
        ["HSET f; HSET g", "HSET g", "HDEL f", ""],
        ["", "SET a", "", ""],
    ] {
        let mut sites = diverged([start, write, removal], 20);
        take(&mut sites, 0, 1, true);
        assert_eq!(journal(&sites), expected, "{write} against {removal}");
        let mut entries = sites[0].overruled.conflicts.iter();
        assert!(entries.all(|one| one.loser.server_id == ServerId(2)));
    }
}

#[test]
fn the_sweep_of_a_key_without_content_is_not_a_lost_removal() {
    let mut sites = diverged(["SET x", "DEL", "EXPIRE 9000"], 20);
    take(&mut sites, 1, 0, false);
    run(&mut sites[0], 30, &|draft| example("SET a", draft));
    let now = stamp_of_ms(40);
    let data = &sites[1].data;
    let mut effects = EffectWriter::default();
    let object = data.objects.get(b"k".as_slice());
    direct::sweep(
        tandem_merge::Author::alone(object, now, &data.history.origins),
        &mut effects,
    );
    mark_as_sweep(b"k", &mut effects);
    let origin = sites[1].origin().unwrap();
    sites[1].commit(origin, now, effects.bytes(), false, &[]);
    assert!(sites[1].data.objects.is_empty());
    take(&mut sites, 0, 1, false);
    assert_eq!(journal(&sites), "longer-expiry 9000 never");
}
