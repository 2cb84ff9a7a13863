//! Audits of databases that are written, replaced or really different.

use super::error::AuditError;
use super::exchange::{Answer, Question};
use super::step::{Cursor, Outcome, Step, answer};
use crate::lsn::Lsn;
use crate::resync::Mode;
use crate::resync::tests::world::{Link, Resync, Site, checkpoint, name, unload_all};
use std::collections::BTreeSet;
use tandem_merge::stamp::stamp_of_ms;
use tandem_merge::{Kind, NEVER, Side};

fn master(server_id: u32) -> Site {
    Site::new(server_id, 1).write_as_master()
}

fn send(from: &Site, to: &Site) {
    let mut link = Link::new(&from.database, Lsn::ZERO);
    while link.apply(&to.database, 1_000) {}
}

fn ask(source: &Site, cursor: &Cursor) -> (Step, Question) {
    let now = stamp_of_ms(source.clock);
    let (step, question) = Step::begin(&source.database, cursor.clone(), now).unwrap();
    (step, Question::decode(&question.encode()).unwrap())
}

fn reply(receiver: &Site, question: &Question) -> Answer {
    Answer::decode(&answer(&receiver.database, question).unwrap().encode()).unwrap()
}

/// Runs a whole pass, and returns the sum of its outcomes. `write` runs before each answer.
fn pass(source: &mut Site, receiver: &mut Site, write: impl Fn(&mut Site, &mut Site)) -> Outcome {
    let mut all = Outcome::default();
    for _ in 0..1_000 {
        let (step, question) = ask(source, &all.cursor);
        write(source, receiver);
        let outcome = match step.judge(&source.database, &reply(receiver, &question)) {
            Err(AuditError::Replaced) => continue,
            outcome => outcome.unwrap(),
        };
        all.differing.extend(outcome.differing);
        all.skipped += outcome.skipped;
        let stored = serde_json::to_vec(&outcome.cursor).unwrap();
        all.cursor = serde_json::from_slice(&stored).unwrap();
        if all.cursor.is_at_end() {
            return all;
        }
    }
    panic!("the pass does not end");
}

fn push(site: &mut Site) {
    site.command(|draft| {
        for number in 0..200u32 {
            draft.push(name(0).as_bytes(), Side::Right, &number.to_le_bytes());
        }
    });
}

#[test]
fn masters_that_write_at_random_never_differ() {
    let mut one = master(1);
    let mut two = master(2);
    for _ in 0..6 {
        let outcome = pass(&mut one, &mut two, |one, two| {
            one.act_often(12);
            two.act_often(12);
            send(one, two);
            send(two, one);
        });
        assert_eq!(outcome.differing, BTreeSet::new());
    }
}

#[test]
fn changed_missing_and_extra_keys_are_named() {
    // Both write under the same dots, so their version vectors are equal.
    let [mut one, mut two] = [b"a", b"b"].map(|own| {
        let mut site = master(1);
        site.command(|draft| {
            draft.set(b"changed", own, NEVER);
            draft.set(own, b"value", NEVER);
            for number in 0..300u32 {
                let field = number.to_le_bytes();
                let value = if number == 250 { own } else { b"v" };
                draft.set(&field, b"equal", NEVER);
                draft.put(b"large", Kind::Hash, &field, value);
                draft.put(b"large and equal", Kind::Hash, &field, b"v");
                draft.put(&own.repeat(2), Kind::Hash, &field, b"v");
            }
        });
        site
    });
    checkpoint(&two.database);
    unload_all(&two.database);
    let outcome = pass(&mut one, &mut two, |_, _| {});
    let expected = ["a", "aa", "b", "bb", "changed", "large"];
    assert_eq!(
        outcome.differing,
        BTreeSet::from(expected.map(|key| key.as_bytes().to_vec()))
    );
    assert_eq!(outcome.skipped, 0);
}

#[test]
fn a_list_is_equal_under_other_origin_indexes_and_cannot_outgrow_the_pass() {
    let mut one = master(1);
    let mut two = master(2);
    push(&mut one);
    push(&mut two);
    send(&one, &two);
    send(&two, &one);
    let idle = pass(&mut one, &mut two, |_, _| {});
    assert_eq!((idle.differing.len(), idle.skipped), (0, 0));
    let busy = pass(&mut one, &mut two, |one, two| {
        push(one);
        send(one, two);
    });
    assert_eq!((busy.differing.len(), busy.skipped), (0, 1));
}

#[test]
fn lag_and_a_full_resync_leave_a_step_without_a_result() {
    let mut one = master(1);
    let mut two = master(2);
    one.command(|draft| draft.set(b"one", b"value", NEVER));
    two.command(|draft| draft.set(b"two", b"value", NEVER));
    let (early, _) = ask(&one, &Cursor::default());
    let (late, question) = ask(&one, &Cursor::default());
    let refused = answer(&two.database, &question);
    assert!(matches!(refused, Err(AuditError::Lagging)));
    send(&one, &two);
    let ahead = reply(&two, &question);
    let judged = early.judge(&one.database, &ahead);
    assert!(matches!(judged, Err(AuditError::Lagging)));

    // The key arrives without a record in the log.
    let mut resync = Resync::scanned(&two, &one, Mode::Merge);
    assert!(resync.is_ready());
    resync.receiver.switch().unwrap();
    let judged = late.judge(&one.database, &ahead);
    assert!(matches!(judged, Err(AuditError::Replaced)));
}
