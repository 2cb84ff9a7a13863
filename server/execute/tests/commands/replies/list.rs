//! Tests of lists.

use crate::site::{Site, run_cases, shown};

#[test]
fn lists_answer_as_redis_does() {
    let (commands, fast) = run_cases(include_str!("../../cases/list.txt"));
    assert!(commands > 250, "{commands} commands");
    assert!(fast > 20, "{fast} without a draft");
}

/// A list behaves like a plain vector.
#[test]
fn pushes_insertions_and_removals_keep_the_order() {
    let mut site = Site::new();
    site.run("RPUSH l 0");
    let mut model = vec!["0".to_owned()];
    let mut seed = 11;
    for n in 1..600 {
        let random = crate::site::next_random(&mut seed) as usize;
        let value = n.to_string();
        let at = random / 8 % model.len();
        match random % 8 {
            0 => {
                site.run(&format!("LPUSH l {value}"));
                model.insert(0, value);
            }
            1 => {
                site.run(&format!("RPUSH l {value}"));
                model.push(value);
            }
            2 | 3 => {
                site.run(&format!("LINSERT l BEFORE {} {value}", model[at]));
                model.insert(at, value);
            }
            4 => {
                site.run(&format!("LINSERT l AFTER {} {value}", model[at]));
                model.insert(at + 1, value);
            }
            5 => {
                site.run(&format!("LSET l {at} {value}"));
                model[at] = value;
            }
            6 if model.len() > 1 => {
                site.run(&format!("LREM l 0 {}", model[at]));
                model.remove(at);
            }
            _ if model.len() > 1 => {
                site.run("LMOVE l l LEFT RIGHT");
                model.rotate_left(1);
            }
            _ => {}
        }
        let whole = site.run("LRANGE l 0 -1");
        let parts = model.iter().map(|one| format!("|${}|{one}", one.len()));
        let wanted = parts.collect::<Vec<_>>().concat();
        assert_eq!(shown(&whole), format!("*{}{wanted}", model.len()), "{n}");
    }
}

#[test]
fn a_command_that_changes_nothing_writes_no_record() {
    let mut site = Site::new();
    site.run("RPUSH l a b");
    let sequence = site.sequence;
    for line in [
        "LPUSHX none a",
        "LREM l 0 x",
        "LTRIM l 0 -1",
        "LPOP l 0",
        "LINSERT l BEFORE x y",
        "LMOVE none l LEFT LEFT",
        "LSET l 5 x",
    ] {
        site.run(line);
        assert_eq!(site.sequence, sequence, "{line}");
    }
}

#[test]
fn insertions_at_one_position_are_limited_only_with_several_masters() {
    use tandem_merge::Concurrency::{AfterFailover, Always};
    for concurrency in [AfterFailover, Always] {
        let is_shared = concurrency == Always;
        let mut site = Site::new();
        site.concurrency = concurrency;
        site.run("RPUSH l 0 end");
        site.run("PEXPIRE l 5000");
        for n in 1..1100 {
            let insert = format!("LINSERT l {} {} {n}", ["BEFORE", "AFTER"][n % 2], n - 1);
            if shown(&site.run(&insert)).contains("SORT key BY nosort STORE key") {
                assert!(is_shared);
                site.run("SORT l BY nosort STORE l");
                assert_eq!(shown(&site.run(&insert)), format!(":{}", n + 2));
            }
        }
        assert_eq!(shown(&site.run("LRANGE l 549 550")), "*2|$4|1098|$4|1099");
        assert_eq!(
            shown(&site.run("PTTL l")),
            if is_shared { ":-1" } else { ":5000" }
        );
    }
}

/// The commands are from Redis 8.10, so the comparison with Redis 8.8 omits this file.
#[test]
fn several_elements_move_at_once() {
    let (commands, _) = run_cases(include_str!("../../cases/list_moves.txt"));
    assert!(commands > 60, "{commands} commands");
}
