//! A master fails with writes that only its disk has, and returns after the keys have expired.

use std::collections::BTreeMap;
use tandem_merge::rules::{Rule, without};
use tandem_merge::{Draft, Kind, Object, Origin};
use tandem_model::Site;
use tandem_proto::Epoch;

/// The master that fails, its successor, and the master of the other group.
const FAILED: usize = 0;
const SUCCESSOR: usize = 1;
const OTHER: usize = 2;

const END: u64 = 100;
const EXTENDED: u64 = 10_000;

struct Story([Site; 3]);

impl Story {
    fn write(&mut self, at: usize, now: u64, command: impl Fn(&mut Draft<'_>)) {
        let mut run = |draft: &mut Draft<'_>, _: &BTreeMap<Vec<u8>, Object>| command(draft);
        self.0[at].write(now, &mut || at as u64, Some(&mut run), false, &[]);
    }

    fn heartbeat(&mut self, at: usize, now: u64, settled: bool, closes: &[Origin]) {
        self.0[at].write(now, &mut || at as u64, None, settled, closes);
    }

    fn exchange(&mut self, one: usize, other: usize) {
        for (from, to) in [(one, other), (other, one)] {
            for record in self.0[from].serve(&self.0[to].data.held()).unwrap() {
                self.0[to].apply(&record).unwrap();
            }
        }
    }

    fn sweep(&mut self, at: usize, now: u64) {
        let due = self.0[at].due(now);
        self.write(at, now, |draft| {
            for key in &due {
                draft.sweep(key);
            }
        });
        self.exchange(SUCCESSOR, OTHER);
    }
}

/// Returns the keys that are stored in the end, with their deadlines. `creator` writes the keys, so
/// the failed master is unknown to the others unless it is the creator.
fn keys_after_the_return(creator: usize, sweeper: usize) -> Vec<(String, u64)> {
    let mut story = Story([1, 1, 2].map(|group| Site::new(group, &[1, 2])));
    story.write(creator, 1, |draft| {
        for key in [&b"lease"[..], b"session"] {
            draft.put(key, Kind::Hash, b"user", b"ann");
            draft.expire(key, END);
        }
    });
    story.exchange(FAILED, OTHER);
    story.exchange(FAILED, SUCCESSOR);
    story.write(FAILED, 2, |draft| {
        draft.put(b"session", Kind::Hash, b"admin", b"1");
        draft.expire(b"lease", EXTENDED);
    });
    story.0[SUCCESSOR].epoch = Epoch(1);
    story.heartbeat(SUCCESSOR, 200, false, &[]);
    story.heartbeat(OTHER, 200, true, &[]);
    story.exchange(SUCCESSOR, OTHER);
    story.sweep(sweeper, 300);

    story.exchange(FAILED, SUCCESSOR);
    let failed = story.0[FAILED].origin().unwrap();
    story.heartbeat(SUCCESSOR, 400, true, &[failed]);
    story.exchange(SUCCESSOR, OTHER);
    story.heartbeat(OTHER, 450, true, &[]);
    story.exchange(SUCCESSOR, OTHER);
    story.sweep(sweeper, 500);
    let objects = story.0[OTHER].data.objects.iter();
    objects
        .filter(|(_, object)| object.has_content())
        .map(|(key, object)| (String::from_utf8_lossy(key).into_owned(), object.deadline()))
        .collect()
}

#[test]
fn expired_keys_wait_for_a_failed_master_of_any_group_even_an_unknown_one() {
    let wanted = [("lease".to_owned(), EXTENDED)];
    for creator in [FAILED, OTHER] {
        for sweeper in [SUCCESSOR, OTHER] {
            assert_eq!(keys_after_the_return(creator, sweeper), wanted);
            let _out = without(Rule::Unclosed);
            let found = keys_after_the_return(creator, sweeper);
            let keys: Vec<&str> = found.iter().map(|(key, _)| key.as_str()).collect();
            assert_eq!(keys, ["session"], "{creator}, {sweeper}");
        }
    }
}

#[test]
fn expired_keys_wait_for_writes_that_their_group_has_sent_and_lost() {
    let mut story = Story([1, 1, 2].map(|group| Site::new(group, &[1, 2])));
    story.write(FAILED, 1, |draft| {
        draft.put(b"lease", Kind::Hash, b"user", b"ann");
        draft.expire(b"lease", END);
    });
    story.exchange(FAILED, OTHER);
    // The other master's clock is ahead, so it confirms the expiry before the extension arrives.
    story.heartbeat(OTHER, 200, true, &[]);
    story.exchange(SUCCESSOR, OTHER);
    story.write(FAILED, 2, |draft| {
        draft.expire(b"lease", EXTENDED);
    });
    story.exchange(FAILED, OTHER);

    story.0[SUCCESSOR].epoch = Epoch(1);
    story.heartbeat(SUCCESSOR, 300, true, &[]);
    assert!(story.0[SUCCESSOR].due(400).is_empty());
}
