//! Merges of users, compared with the edits that clients made.

use super::*;
use tandem_proto::command::{Named, lookup};

const CHANNELS: DefaultChannels = DefaultChannels::None;

fn user(encoded: &[u8]) -> User {
    Account::parse(encoded).1.unwrap()
}

fn edited(encoded: &[u8], writer: u64, rules: &str) -> Vec<u8> {
    edited_at(encoded, writer, 0, rules)
}

fn edited_at(encoded: &[u8], writer: u64, time: u64, rules: &str) -> Vec<u8> {
    let rules: Vec<_> = rules.split(' ').map(str::as_bytes).collect();
    let result = user(encoded).with_rules(rules.iter().copied(), CHANNELS);
    let mut version = Version::decode(encoded).unwrap();
    version.edit(Edit::new(writer, time, &rules, CHANNELS), result.unwrap());
    version.encode()
}

fn created(rules: &str) -> Vec<u8> {
    edited(b"7\noff", 0, rules)
}

fn merged(one: &[u8], other: &[u8]) -> Vec<u8> {
    let result = merge_copies(one, other);
    assert_eq!(result, merge_copies(other, one));
    result.unwrap()
}

fn allows(user: &User, line: &str) -> bool {
    let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    match args[..] {
        [b"on"] => user.flags().contains(&"on"),
        [b"auth", password] => user
            .clone()
            .with_rules(["on".as_bytes()], CHANNELS)
            .unwrap()
            .accepts(password),
        _ => user
            .check(Named::of(lookup(args[0]).unwrap(), &args), &args)
            .is_ok(),
    }
}

#[test]
fn a_revocation_wins_and_an_unrelated_grant_survives() {
    for (start, one, other, denied, allowed) in [
        (">a >b", "<a", ">c", "auth a", "auth c"),
        (">a >b", "<a >c", "nopass", "auth a", "auth c"),
        ("nopass", ">a", "+ping", "auth b", "auth a"),
        ("on", "off", "on +ping", "on", "ping"),
        ("~* +get", "-get", "+@read", "get k", "strlen k"),
        ("~* +@all", "-@write", "+set", "set k v", "get k"),
        (
            "+config",
            "-config|set",
            "+ping",
            "config set a b",
            "config get a",
        ),
        (
            "+select",
            "-select +select|1",
            "+ping",
            "select 2",
            "select 1",
        ),
        ("~* +get", "resetkeys %R~a", "+set", "set a v", "get a"),
        (
            "&*",
            "resetchannels &a",
            "+publish",
            "publish b m",
            "publish a m",
        ),
        (
            "(+get ~a)",
            "clearselectors (+get ~b)",
            "+ping",
            "get a",
            "get b",
        ),
        (">a", "reset >b", "reset >b", "auth a", "auth b"),
    ] {
        let start = created(start);
        let result = user(&merged(&edited(&start, 1, one), &edited(&start, 2, other)));
        assert!(!allows(&result, denied), "{one} and {other}");
        assert!(allows(&result, allowed), "{one} and {other}");
    }
}

/// Applies edits that are separated by commas. A writer with a higher number is later.
fn branch(start: &[u8], writer: u64, edits: &str) -> Vec<u8> {
    let edit = |encoded: Vec<u8>, rules| edited_at(&encoded, writer, writer * 100, rules);
    edits.split(", ").fold(start.to_vec(), edit)
}

fn passwords(encoded: &[u8]) -> String {
    let user = user(encoded);
    let mut all = vec!["old", "a", "b", "c"];
    all.retain(|one| user.accepts(one.as_bytes()));
    all.join(" ")
}

#[test]
fn the_later_of_two_rotations_wins_unless_its_password_was_revoked() {
    let start = created("on >old");
    for (earlier, later, wanted) in [
        ("resetpass >a", "resetpass >b", "b"),
        ("resetpass >b", "resetpass >a", "a"),
        ("reset on >a", "reset on >b >c", "b c"),
        ("resetpass, >a", "resetpass, >b", "b"),
        ("resetpass >a", "resetpass >old", "a"),
        ("resetpass >a", "resetpass >old >b", "b"),
        ("resetpass >b, resetpass >a", "resetpass >b", "a"),
        ("resetpass >a >b <b", "resetpass >b", "a"),
        ("resetpass >a", ">b", "a"),
        (">a <old", ">b <old", "a b"),
        ("resetpass", "resetpass >b", ""),
        ("resetpass >a", "resetpass", ""),
    ] {
        let result = merged(&branch(&start, 1, earlier), &branch(&start, 2, later));
        assert_eq!(passwords(&result), wanted, "{earlier} and {later}");
    }
}

#[test]
fn three_rotations_merge_alike_in_any_order() {
    let start = created("on >old");
    for (last, wanted) in [
        ("resetpass >c", "c"),
        ("resetpass >old", "b"),
        ("resetpass", ""),
    ] {
        let mut all = [
            edited_at(&branch(&start, 1, "resetpass >a"), 1, 900, "+ping"),
            branch(&start, 2, "resetpass >b"),
            branch(&start, 3, last),
        ];
        for _ in 0..all.len() {
            all.rotate_left(1);
            let two = merged(&all[0], &all[1]);
            for rest in [&all[2], &merged(&all[1], &all[2])] {
                assert_eq!(passwords(&merged(&two, rest)), wanted, "{last}");
            }
        }
    }
}

#[test]
fn a_rotation_does_not_undo_a_forgotten_one() {
    let start = created("on >old");
    let busy = branch(&start, 1, &format!("resetpass >a{}", ", +ping".repeat(20)));
    let stale = branch(&start, 2, "resetpass >old");
    assert_eq!(passwords(&merged(&busy, &stale)), "a");
}

/// The rules that grant and revoke a right, and a command that needs it.
const RIGHTS: [(&str, &str, &str); 6] = [
    ("on", "off", "on"),
    (">a", ">a <a", "auth a"),
    ("+@connection", "-ping", "ping"),
    ("~k", "resetkeys", "get k"),
    ("&c", "resetchannels", "publish c m"),
    ("(+set ~s)", "clearselectors", "set s v"),
];

/// An acknowledged edit.
struct Told {
    right: usize,
    is_grant: bool,
    /// One bit for each earlier edit that its master had.
    observed: u64,
}

fn check(user: &User, told: &[Told], known: u64, seed: u64) {
    for (right, (_, _, line)) in RIGHTS.into_iter().enumerate() {
        let (grants, revocations): (Vec<usize>, Vec<usize>) = (0..told.len())
            .filter(|at| known & (1 << *at) != 0 && told[*at].right == right)
            .partition(|at| told[*at].is_grant);
        let follows =
            |grant: usize, revocation: usize| told[grant].observed & (1 << revocation) != 0;
        let is_revoked = revocations
            .iter()
            .any(|one| !grants.iter().any(|grant| follows(*grant, *one)));
        let is_granted = grants
            .iter()
            .any(|grant| revocations.iter().all(|one| follows(*grant, *one)));
        if is_revoked || grants.is_empty() {
            assert!(!allows(user, line), "seed {seed}: {line}");
        } else if is_granted && known.count_ones() <= 16 {
            assert!(allows(user, line), "seed {seed}: {line}");
        }
    }
}

#[test]
fn only_a_grant_that_has_observed_a_revocation_undoes_it() {
    for seed in 0..40 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut copies = vec![created("+get +publish"); 3];
        let mut known = [0_u64; 3];
        let mut told = Vec::new();
        for _ in 0..50 {
            let at = random.usize(..3);
            if random.u8(..3) == 0 {
                let from = random.usize(..3);
                copies[at] = merged(&copies[at], &copies[from]);
                known[at] |= known[from];
            } else {
                let right = random.usize(..RIGHTS.len());
                let is_grant = random.bool();
                let (grant, revoke, _) = RIGHTS[right];
                copies[at] = edited(
                    &copies[at],
                    at as u64,
                    if is_grant { grant } else { revoke },
                );
                let observed = known[at];
                known[at] |= 1 << told.len();
                told.push(Told {
                    right,
                    is_grant,
                    observed,
                });
            }
            check(&user(&copies[at]), &told, known[at], seed);
        }
        let mut all: Vec<_> = copies.iter().map(Vec::as_slice).collect();
        let result = merge(all[0], &all, &[]).unwrap();
        check(&user(&result), &told, u64::MAX, seed);
        random.shuffle(&mut all);
        assert_eq!(merge(all[0], &all, &[]).unwrap(), result, "seed {seed}");
    }
}

#[test]
fn an_edit_of_a_deleted_user_neither_survives_nor_affects_its_successor() {
    let stale = edited(&created("on >a"), 1, "off +ping");
    assert_eq!(merge(&stale, &[stale.as_slice()], &[7]), None);
    let successor = Version::new(8, User::new(CHANNELS), vec![7]);
    let successor = edited(&successor.encode(), 2, "on >b");
    assert_eq!(merged(&stale, &successor), successor);
}

#[test]
fn users_of_the_first_release_stay_unchanged_and_their_revocations_hold() {
    let old: &[u8] = b"7\non\n+echo";
    assert_eq!(merge(old, &[b"7\noff".as_slice(), old], &[]).unwrap(), old);
    let new = created("on +ping +echo");
    let result = user(&merge(&new, &[new.as_slice(), old], &[]).unwrap());
    assert!(allows(&result, "echo x"));
    assert!(!allows(&result, "ping"));
    assert_eq!(merge_copies(&new, old), None);
}

#[test]
fn the_history_is_bounded_and_a_forgotten_revocation_holds() {
    let start = created("on >leaked");
    let mut busy = edited(&start, 1, "<leaked");
    for round in 0..300 {
        busy = edited(&busy, 10 + round, &format!("resetkeys ~{round} >secret"));
        if round == 30 {
            let result = user(&merged(&busy, &edited(&start, 2, "+ping")));
            assert!(!result.accepts(b"leaked"));
            assert!(result.accepts(b"secret"));
        }
    }
    assert!(busy.len() < 8192);
    assert!(!String::from_utf8_lossy(&busy).contains("secret"));
    assert_eq!(merged(&busy, &start), busy);
}
