//! Tells the instances of a chain of replicas about those to which they have no link.
//!
//! ```text
//! primary ◀─ a ◀─ b ◀─ c      a names the primary to b, and b names both to c
//!                             b names c to a, and a names both to the primary
//! ```
//!
//! A promoted replica may settle only when it has the last records of all that were above it (merge-model.md, rule
//! 10). They may return below one of its own replicas, which then vouches for them.

use crate::message::{IDS_MAX, InstanceIds};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tandem_lock::{Mutex, order};
use tandem_proto::InstanceId;

/// The other end of a link. Its session owns the value, so what it has said ends with the link.
#[derive(Debug)]
pub(crate) struct Linked {
    id: InstanceId,
    state: Mutex<LinkState, order::Innermost>,
}

#[derive(Debug, Default)]
struct LinkState {
    /// The instances beyond it; `None` until it has sent a message.
    beyond: Option<InstanceIds>,
    /// Whether it may have records that this instance lacks. Only a replica counts as such.
    is_ahead: bool,
}

impl Linked {
    fn new(id: &InstanceId, is_ahead: bool) -> Arc<Self> {
        let beyond = None;
        Arc::new(Self {
            id: id.clone(),
            state: Mutex::new(LinkState { beyond, is_ahead }),
        })
    }

    pub(crate) fn set_ahead(&self, is_ahead: bool) {
        self.state.lock().is_ahead = is_ahead;
    }

    fn hear(&self, beyond: InstanceIds) {
        self.state.lock().beyond = Some(beyond);
    }

    /// Adds this instance and those beyond it, unless it is ahead.
    fn add_to(&self, names: &mut InstanceIds) {
        let state = self.state.lock();
        if !state.is_ahead {
            let all = [&self.id].into_iter().chain(state.beyond.iter().flatten());
            names.extend(all.take(IDS_MAX.saturating_sub(names.len())).cloned());
        }
    }
}

#[derive(Debug, Default)]
struct Links {
    source: Weak<Linked>,
    replicas: BTreeMap<InstanceId, Weak<Linked>>,
}

/// The latest links of an instance to its source and to each of its replicas.
#[derive(Debug, Default)]
pub struct Chain(Mutex<Links, order::Innermost>);

impl Chain {
    /// Notes a link to a source. It lasts until the result is dropped.
    pub(crate) fn link_source(&self, id: &InstanceId) -> Arc<Linked> {
        let source = Linked::new(id, false);
        self.0.lock().source = Arc::downgrade(&source);
        source
    }

    /// Notes a link of a replica, which counts as ahead until the first tick. It lasts until the result is dropped.
    pub(crate) fn link_replica(&self, id: &InstanceId) -> Arc<Linked> {
        let replica = Linked::new(id, true);
        let replicas = &mut self.0.lock().replicas;
        replicas.retain(|_, it| it.strong_count() > 0);
        replicas.insert(id.clone(), Arc::downgrade(&replica));
        replica
    }

    fn source(&self) -> Option<Arc<Linked>> {
        self.0.lock().source.upgrade()
    }

    pub(crate) fn hear_source(&self, above: InstanceIds) {
        if let Some(source) = self.source() {
            source.hear(above);
        }
    }

    pub(crate) fn hear_replica(&self, id: &InstanceId, below: InstanceIds) {
        let replica = self.0.lock().replicas.get(id).and_then(Weak::upgrade);
        if let Some(replica) = replica {
            replica.hear(below);
        }
    }

    /// Whether this instance is linked to a source as its replica.
    pub fn follows(&self) -> bool {
        self.source().is_some()
    }

    /// Whether the source has sent a message about the chain, and so can read one.
    pub(crate) fn source_listens(&self) -> bool {
        let source = self.source();
        source.is_some_and(|it| it.state.lock().beyond.is_some())
    }

    /// Returns the instances that this one follows, directly or through others.
    pub fn above(&self) -> InstanceIds {
        let mut names = InstanceIds::new();
        if let Some(source) = self.source() {
            source.add_to(&mut names);
        }
        names
    }

    /// Returns the instances that follow this one, directly or through others, and have no record that it lacks.
    pub fn below(&self) -> InstanceIds {
        let replicas: Vec<_> = self.0.lock().replicas.values().cloned().collect();
        let mut names = InstanceIds::new();
        for replica in replicas.iter().filter_map(Weak::upgrade) {
            replica.add_to(&mut names);
        }
        names
    }

    /// Whether a replica vouches for an instance below it. For a direct replica, its link has more recent news.
    pub fn is_vouched_for(&self, id: &InstanceId) -> bool {
        let direct = self.0.lock().replicas.get(id).and_then(Weak::upgrade);
        direct.is_none() && self.below().contains(id)
    }
}
