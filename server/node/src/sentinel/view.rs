//! Derives the master from the statuses of the instances.
//!
//! An instance names a master only if that master has just answered it, and no answer knows of a successor. What it has
//! stored or was told may be older than a failover, so one that is cut off or has just started names none.

use tandem_link::role::known_epoch;
use tandem_proto::status::{InstanceStatus, Route};
use tandem_proto::{Address, Epoch, InstanceId, Side};

/// Age from which a view is not shown. A running process derives one twice a second.
const AGE_MS_MAX: u64 = 1000;

/// A recent status of an instance.
#[derive(Debug, Clone, Copy)]
pub(super) struct Answer<'a> {
    /// Where it was asked. The host of the local instance is empty, unless it is configured.
    pub(super) address: &'a Address,
    pub(super) status: &'a InstanceStatus,
}

/// An instance, as clients get to know it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    /// An empty host stands for the address at which the client has reached the local instance.
    pub(super) address: Address,
    pub(super) instance_id: InstanceId,
    pub(super) epoch: Epoch,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Replica {
    pub(super) member: Member,
    /// Uptime since which it is silent, or has no link and so may have old or partial data.
    pub(super) down_since_ms: Option<u64>,
    pub(super) priority: u32,
}

/// Another instance that answers Sentinel clients.
#[derive(Debug, Clone)]
pub(super) struct Sentinel {
    pub(super) member: Member,
    pub(super) silent_since_ms: Option<u64>,
}

/// The master, replicas and Sentinels, with their addresses for one side.
#[derive(Debug, Clone, Default)]
pub(super) struct View {
    pub(super) master: Option<Member>,
    pub(super) replicas: Vec<Replica>,
    pub(super) sentinels: Vec<Sentinel>,
    /// Number of further instances of the group, whose addresses are not known.
    pub(super) missing: usize,
    /// Address of the previous master.
    pub(super) replaced: Option<Address>,
    /// Uptime in milliseconds at which the view was derived.
    pub(super) at_ms: u64,
    /// Uptime from which the last answer of the master is too old to send a client there.
    pub(super) master_expiry_ms: Option<u64>,
}

impl View {
    /// Returns the number of Sentinels, including the local one.
    pub(super) fn sentinel_count(&self) -> usize {
        1 + self.sentinels.len() + self.missing
    }

    /// Whether the view is so old that the process must have been stalled.
    pub(super) fn is_outdated(&self, now_ms: u64) -> bool {
        now_ms > self.at_ms + AGE_MS_MAX
    }

    /// Whether a client can be sent to the master.
    pub(super) fn can_name_master(&self, now_ms: u64) -> bool {
        let has_expired = self.master_expiry_ms.is_some_and(|it| now_ms >= it);
        self.master.is_some() && !has_expired && !self.is_outdated(now_ms)
    }

    /// Whether waiting clients have to look at this view, which follows `before`.
    pub(super) fn is_news_after(&self, before: &Self) -> bool {
        self.master != before.master
            || self.replicas != before.replicas
            || before.is_outdated(self.at_ms)
            || (self.can_name_master(self.at_ms) && !before.can_name_master(self.at_ms))
    }
}

fn route_of(status: &InstanceStatus) -> Option<&Route> {
    status.rw.as_ref()?.route.as_ref()
}

/// Returns the latest route that any of the instances knows, with an address if one of them has it.
pub(super) fn latest_route<'a>(answers: &[Answer<'a>]) -> Option<&'a Route> {
    let routes = answers.iter().filter_map(|answer| route_of(answer.status));
    routes.max()
}

/// Returns the master: the holder of the `rw-port`, or without such a port the primary of the local group.
pub(super) fn master(own: &InstanceStatus, answers: &[Answer<'_>], side: Side) -> Option<Member> {
    let is_current = |status: &InstanceStatus| {
        let is_later =
            |other: &Answer<'_>| known_epoch(other.status, status.server_id) > status.epoch;
        let is_cut_off = status.leader().is_some_and(|it| it.has_lost_majority);
        status.role.is_primary() && !is_cut_off && !answers.iter().any(is_later)
    };
    let mut primaries = answers.iter().filter(|answer| is_current(answer.status));
    if own.rw.is_none() {
        let primary = primaries.find(|answer| answer.status.server_id == own.server_id)?;
        return member(primary.address.clone(), primary.status, side);
    }
    let route = latest_route(answers)?;
    let holder = primaries.find(|answer| answer.status.instance_id == route.holder)?;
    // A holder of an earlier release has no such port.
    let rw = holder.status.rw.as_ref();
    if rw.is_some_and(|rw| !rw.is_open) {
        return None;
    }
    // The address in the route is that of the holder's previous pod until the operator has told all instances.
    let address = Address {
        host: holder.address.host.clone(),
        port: rw.map_or(holder.address.port, |rw| rw.port),
    };
    member(address, holder.status, side)
}

fn member(internal: Address, status: &InstanceStatus, side: Side) -> Option<Member> {
    let address = match side {
        Side::Internal => internal,
        Side::External => status.contacts.on(side)?.address(true),
    };
    Some(Member {
        address,
        instance_id: status.instance_id.clone(),
        epoch: status.epoch,
    })
}
