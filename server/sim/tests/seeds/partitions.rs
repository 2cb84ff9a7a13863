//! An instance in a shard. It takes the steps of `tandem_link::shards`, at random times.

use crate::failure::Failure;
use crate::handshake::LinkEnd;
use crate::instance::Instance;
use crate::link::Link;
use crate::world::World;
use tandem_link::reservations::PRESENCE_MS;
use tandem_link::shards::{Group, Member, Shards, discard, leave, map};
use tandem_link::{Endpoint, Now};
use tandem_merge::Stamp;
use tandem_proto::StoredDatabase;
use tandem_proto::shards::{Assignment, ShardStatus};
use tandem_proto::status::LinkKind;
use tandem_store::{Lsn, Store, StoreError};

/// An instance that runs, and its index.
pub(crate) struct ShardMember<'w>(pub(crate) &'w World, pub(crate) usize);

impl ShardMember<'_> {
    fn instance(&self) -> &Instance {
        &self.0.instances[self.1]
    }
}

impl Member for ShardMember<'_> {
    fn shards(&self) -> &Shards {
        &self.instance().shards
    }

    fn store(&self) -> &Store {
        self.instance().store()
    }

    fn endpoint(&self) -> &Endpoint {
        &self.instance().endpoint
    }

    fn is_master(&self) -> bool {
        self.instance().own().is_some()
    }

    fn group(&self) -> Group {
        let identity = &self.instance().identity;
        let others = identity.members.iter().copied().chain(identity.peer_ids());
        let links = self
            .0
            .links
            .iter()
            .filter(|it| it.source == self.1 && it.kind != LinkKind::Handover);
        let linked = links
            .filter_map(Link::attached)
            .filter(|it| it.idle_ms(self.now()) <= PRESENCE_MS);
        Group {
            server_id: identity.server_id(),
            masters: others.chain([identity.server_id()]).collect(),
            replicas: identity
                .siblings
                .iter()
                .map(|id| (id.clone(), id.to_string()))
                .collect(),
            linked: linked.cloned().collect(),
        }
    }

    fn now(&self) -> Now {
        self.instance().clocks(self.0.now_ms)
    }

    fn stamp(&self) -> Stamp {
        self.instance().now(self.0.now_ms)
    }

    /// Each step of the world moves all links.
    fn announce(&self) {}

    /// The receivers sync at random times.
    fn request_sync(&self, _: StoredDatabase, _: Lsn) {}

    fn refresh(&self) -> Result<(), StoreError> {
        self.instance().refresh()
    }
}

impl World {
    /// Applies new marks, closes the partitions that are leaving, and removes those that have left.
    pub(crate) fn tend_partitions(&mut self, at: usize) -> Result<(), Failure> {
        if self.settings.shard.is_none()
            || self.instances[at].pause.is_some()
            || self.random.below(3) == 0
        {
            return Ok(());
        }
        let (may_discard, member) = (self.random.below(10) == 0, ShardMember(self, at));
        let mut has_discarded = false;
        let done = member
            .refresh()
            .and_then(|()| leave::close(&member))
            .and_then(|()| {
                let due = if may_discard {
                    discard::due(&member)?
                } else {
                    Vec::new()
                };
                has_discarded = !due.is_empty();
                discard::run(&due)
            });
        if has_discarded {
            self.instances[at].endpoint.begin_run();
            self.adjust_dials(at);
            let is_stale =
                |it: &Link| it.receiver == at || (it.kind, it.source) == (LinkKind::Peer, at);
            self.links.retain(|it| !is_stale(it));
            let name = self.name(at);
            self.say(|| format!("{name} removes partitions: {done:?}"));
        }
        match done.map_err(|error| LinkEnd::at_store(&error)) {
            Err(LinkEnd::Broken(failure)) => self.unless_dead(Err(failure)),
            _ => Ok(()),
        }
    }

    /// Takes a map from the operator if it is newer, and returns the status of the shard.
    pub(crate) fn exchange_map(
        &mut self,
        at: usize,
        new: Option<&Assignment>,
        is_newcomer: bool,
    ) -> Option<ShardStatus> {
        let member = ShardMember(self, at);
        let epoch = map::status(&member)?
            .assignment
            .map_or(0, |it| it.map.epoch);
        // As for the shard controller, only a primary can say that its shard has no map.
        if epoch == 0 && !member.is_master() {
            return None;
        }
        let new = new.filter(|it| (u64::from(!is_newcomer)..it.map.epoch).contains(&epoch));
        let assigned = new.map(|it| (it.map.epoch, map::assign(&member, it)));
        let (status, name) = (map::status(&member), self.name(at));
        if let Some((epoch, done)) = assigned {
            self.say(|| format!("{name} takes map {epoch}: {done:?}"));
        }
        status
    }
}
