//! The history of the application's requests, and of the reachability of each instance. Only the checkers see it.

use crate::network::{Arrival, Request};
use std::collections::{BTreeMap, BTreeSet};
use tandem_link::tenure::HANG_TIMEOUT_MS;
use tandem_merge::Origin;
use tandem_proto::Epoch;

/// A request that has changed data.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    pub(crate) request: Request,
    pub(crate) arrival: Arrival,
    pub(crate) at: usize,
    pub(crate) at_ms: u64,
    /// Whether the instance could reach none of its replicas and peers.
    pub(crate) is_cut_off: bool,
    pub(crate) reply: i64,
    /// Origin and sequence of its record.
    pub(crate) dot: (Origin, u64),
}

/// The revision and the epoch of a route.
type Rank = (u64, Epoch);

/// When an instance could be reached.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_field_names, reason = "the unit comes last")]
pub(crate) struct Reach {
    /// Last time at which the instance was down, paused or cut off from the operator, or at which the operator started.
    pub(crate) troubled_ms: u64,
    /// Last time at which it served clients and had contact with anything that could replace it.
    pub(crate) present_ms: u64,
    /// Last time at which `present_ms` was well over the hang timeout ago.
    absent_ms: u64,
}

impl Reach {
    pub(crate) fn note(&mut self, is_present: bool, now_ms: u64) {
        if is_present {
            self.present_ms = now_ms;
        } else if now_ms > self.present_ms + HANG_TIMEOUT_MS * 3 / 2 {
            self.absent_ms = now_ms;
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) runs: Vec<Run>,
    /// By register: the value that was acknowledged, and when.
    pub(crate) registers: BTreeMap<u64, (i64, u64)>,
    ids: BTreeSet<i64>,
    /// The targets of `-rw`, each with the time of the move.
    pub(crate) routes: Vec<(u64, Option<usize>)>,
    /// The instances that have run requests one after the other, each with the time of the change and the rank of its
    /// route.
    pub(crate) writers: Vec<(usize, u64, Option<Rank>)>,
    pub(crate) reach: BTreeMap<usize, Reach>,
}

impl History {
    /// Whether a later value of the register that a request sets has been acknowledged.
    pub(crate) fn is_overtaken(&self, request: Request) -> bool {
        matches!(request, Request::Set { key, value } if self.registers.get(&key).is_some_and(|it| it.0 > value))
    }

    /// Notes a reply that a client has received. Returns false for an id that was handed out before.
    pub(crate) fn acknowledged(&mut self, request: Request, reply: i64, now_ms: u64) -> bool {
        if let Request::Set { key, value } = request {
            self.registers.insert(key, (value, now_ms));
        }
        request != Request::NextId || self.ids.insert(reply)
    }

    /// Returns the target that `-rw` had at a time, or its first one.
    pub(crate) fn routed(&self, at_ms: u64) -> Option<usize> {
        let then = self.routes.iter().rfind(|(since_ms, _)| *since_ms <= at_ms);
        then.or(self.routes.first())?.1
    }

    /// Whether an instance has just been unreachable for longer than the hang timeout.
    pub(crate) fn was_absent(&self, at: usize, now_ms: u64) -> bool {
        let reach = self.reach.get(&at);
        reach.is_some_and(|reach| now_ms < reach.absent_ms + HANG_TIMEOUT_MS / 2)
    }
}
