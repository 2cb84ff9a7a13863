//! Scripted scenarios for rules that random worlds rarely exercise.

use std::collections::BTreeMap;
use tandem_merge::history::Refused;
use tandem_merge::rules::{Rule, without};
use tandem_merge::{Draft, Kind, Number, Object, Origin};
use tandem_model::Site;

struct Trio {
    sites: Vec<Site>,
    drawn: u64,
}

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

impl Trio {
    fn new() -> Self {
        let sites = (1..=3).map(|id| Site::new(id, &[1, 2, 3])).collect();
        Self { sites, drawn: 0 }
    }

    fn write(&mut self, at: usize, wall: u64, command: impl Fn(&mut Draft<'_>)) {
        let drawn = &mut self.drawn;
        let mut draw = || {
            *drawn += 1;
            *drawn
        };
        let mut run = |draft: &mut Draft<'_>, _: &BTreeMap<Vec<u8>, Object>| command(draft);
        let written = self.sites[at].write(wall, &mut draw, Some(&mut run), false, &[]);
        assert!(written.is_some());
    }

    fn send(&mut self, from: usize, to: usize) {
        let records = self.sites[from].serve(&self.sites[to].data.held()).unwrap();
        for record in records {
            self.sites[to].apply(&record).unwrap();
        }
    }

    fn take(&mut self, from: usize, to: usize) -> bool {
        let source = self.sites[from].clone();
        if !self.sites[to].may_take(&source) {
            return false;
        }
        let side = self.sites[to].side_tree(&source);
        self.sites[to].switch(side).unwrap();
        true
    }

    /// Syncs every pair of sites twice. Returns whether all have converged without holes.
    fn converge(&mut self) -> bool {
        for _ in 0..2 {
            for (x, y) in [(A, B), (A, C), (B, A), (B, C), (C, A), (C, B)] {
                let served = self.sites[x].serve(&self.sites[y].data.held());
                let holed = self.sites[y].data.history.vv.has_holes();
                if (served.is_none() || holed) && self.take(x, y) {
                    continue;
                }
                if served.is_some() {
                    self.send(x, y);
                }
            }
        }
        let seen = |at: usize| self.sites[at].visible(100);
        let whole = self
            .sites
            .iter()
            .all(|site| !site.data.history.vv.has_holes());
        whole && seen(A) == seen(B) && seen(B) == seen(C)
    }
}

/// B has a hole that contains a write which C has removed. If A merges B's state, it never learns of the removal.
fn source_with_a_hole() -> bool {
    let mut trio = Trio::new();
    trio.write(A, 1, |draft| {
        draft.put(b"s", Kind::Set, b"e", b"");
    });
    trio.send(A, C);
    let source = trio.sites[A].clone();
    trio.sites[B].start_from_now(&source);
    trio.write(C, 2, |draft| {
        draft.remove(b"s", Kind::Set, b"e");
    });
    trio.send(C, B);
    trio.take(B, A);
    trio.converge()
}

/// A crashes and loses its last `INCR`, which B holds. A's next origin closes the first one. C then tries to drop the
/// contribution that its `DEL` removed entirely.
fn closed_origin() -> bool {
    let mut trio = Trio::new();
    let add = |delta| {
        move |draft: &mut Draft<'_>| {
            draft
                .add(b"k", Kind::String, b"", Number::Int(delta))
                .unwrap();
        }
    };
    trio.write(A, 1, add(10));
    trio.sites[A].sync();
    trio.send(A, B);
    trio.send(A, C);
    trio.write(A, 2, add(1));
    trio.send(A, B);
    let first: Origin = trio.sites[A].origin().unwrap();
    trio.write(C, 3, |draft| {
        draft.delete(b"k");
    });
    trio.sites[A].crash();
    trio.sites[A].write(4, &mut || 77, None, true, &[first]);
    trio.send(A, C);
    trio.sites[C].drop_dead();
    trio.send(B, C);
    trio.converge()
}

#[test]
fn the_state_of_a_source_with_a_hole_is_never_merged() {
    assert!(source_with_a_hole());
    let _out = without(Rule::HoleSource);
    assert!(!source_with_a_hole());
}

#[test]
fn a_closed_origin_is_over_only_when_all_members_have_settled_past_it() {
    assert!(closed_origin());
    let _out = without(Rule::ClosedLives);
    assert!(!closed_origin());
}

#[test]
fn a_record_that_closes_the_local_origin_is_refused_until_that_origin_ends() {
    let mut trio = Trio::new();
    let put = |draft: &mut Draft<'_>| {
        draft.put(b"s", Kind::Set, b"e", b"");
    };
    trio.write(A, 1, put);
    let origin = trio.sites[A].origin().unwrap();
    trio.sites[A].sync();
    trio.send(A, B);
    // B acts as another group with the same server id, or as a successor that A does not know of.
    let closing = trio.sites[B].write(2, &mut || 77, None, true, &[origin]);
    let closing = closing.unwrap();
    let refused = Refused::ClosedElsewhere { origin };
    assert_eq!(trio.sites[A].apply(&closing), Err(refused.clone()));
    let source = trio.sites[B].clone();
    let side = trio.sites[A].side_tree(&source);
    assert_eq!(trio.sites[A].switch(side), Err(refused));
    assert!(!trio.sites[A].data.history.ends.contains_key(&origin));
    trio.sites[A].crash();
    assert_eq!(trio.sites[A].apply(&closing), Ok(true));
}

/// Returns the size of B's encoded history after A has restarted this many times. A's earlier origins are either
/// closed, or left open as if a replica were absent.
fn history_bytes(restarts: u64, is_closed: bool) -> usize {
    let mut trio = Trio::new();
    for restart in 0..restarts {
        let put = |draft: &mut Draft<'_>| {
            draft.put(b"s", Kind::Set, b"e", b"");
        };
        trio.write(A, 2 * restart, put);
        trio.write(B, 2 * restart, put);
        trio.send(A, B);
        trio.send(B, A);
        let earlier = trio.sites[A].origin().unwrap();
        trio.sites[A].sync();
        trio.sites[A].crash();
        let closes = if is_closed { &[earlier][..] } else { &[] };
        let closing = trio.sites[A].write(
            2 * restart + 1,
            &mut || restart << 8,
            None,
            is_closed,
            closes,
        );
        assert!(closing.is_some());
        trio.send(A, B);
        trio.sites[A].sync();
        trio.sites[A].purge();
        trio.sites[B].purge();
    }
    let mut bytes = Vec::new();
    trio.sites[B].data.history.encode(&mut bytes);
    bytes.len()
}

#[test]
#[ignore = "long"]
fn a_history_grows_linearly_with_the_number_of_origins() {
    for is_closed in [true, false] {
        let [few, more, many] = [100, 200, 400].map(|restarts| history_bytes(restarts, is_closed));
        assert!((more - few) / 100 < 80, "{few}, {more}");
        assert!((many - more) / 200 < 80, "{more}, {many}");
    }
}

#[test]
fn an_expiry_covers_observed_content_regardless_of_its_stamp() {
    for kind in [Kind::String, Kind::Hash] {
        let mut trio = Trio::new();
        trio.write(B, 500, move |draft| {
            draft.put(b"k", kind, b"", b"theirs");
        });
        trio.send(B, A);
        trio.write(A, 100, |draft| {
            draft.expire(b"k", 110);
        });
        // C has not observed the expiry, and stamps its write later than everything that A had observed.
        trio.write(C, 600, move |draft| {
            draft.put(b"k", kind, b"", b"late");
        });
        assert!(trio.sites[A].visible(110).contains_key(&b"k"[..]));
        assert!(trio.sites[A].visible(111).is_empty(), "{kind:?}");
        trio.send(C, A);
        assert!(
            trio.sites[A].visible(111).contains_key(&b"k"[..]),
            "{kind:?}"
        );
    }
}
