//! The connection over which a new shard follows a partition of the old one, and asks for it.

use crate::call::OPERATOR;
use crate::handshake::LinkEnd;
use crate::link::Link;
use crate::partitions::ShardMember;
use crate::world::World;
use std::sync::Arc;
use tandem_link::Endpoint;
use tandem_link::shards::{arrive, leave};
use tandem_proto::shards::Move;
use tandem_proto::status::{LinkKind, LinkState};
use tandem_store::Lsn;

pub(crate) struct Tunnel {
    link: Link,
    /// The instance of the old shard, and its process.
    source: (usize, Arc<Endpoint>),
    /// When the request for the partition reaches it.
    asked_ms: Option<u64>,
    intent_lsn: Option<Lsn>,
    pub(crate) is_given: bool,
}

impl Tunnel {
    /// Connects an instance of the new shard to the instance that takes the writes of the old one.
    pub(crate) fn open(old: &World, new: &mut World, at: usize, id: &Move) -> Option<Self> {
        let source = old.operator.as_ref()?.rw_target()?;
        new.instances[at].store().database(id.partition).ok()?;
        let (instances, mut context) = new.link_context();
        // No instance of the new shard has the index of the source.
        let link = Link::dial(
            LinkKind::Peer,
            at,
            OPERATOR,
            Some(id.partition),
            &instances[at],
            &mut context,
        )?;
        Some(Self {
            link,
            source: (source, Arc::clone(&old.instances[source].endpoint)),
            asked_ms: None,
            intent_lsn: None,
            is_given: false,
        })
    }

    /// Moves the frames and the request. An instance that is cut off from the operator reaches no other shard either.
    pub(crate) fn step(
        &mut self,
        old: &mut World,
        new: &mut World,
        id: &Move,
    ) -> Result<(), LinkEnd> {
        let (source, at) = (self.source.0, self.link.receiver);
        let instance = &old.instances[source];
        let is_running =
            instance.store.is_some() && Arc::ptr_eq(&instance.endpoint, &self.source.1);
        if !is_running || old.is_cut(source, OPERATOR) || new.is_cut(at, OPERATOR) {
            return Err(LinkEnd::Transient("cut".to_owned()));
        }
        let ordered = leave::ordered(&ShardMember(old, source), id);
        ordered.map_err(|error| LinkEnd::Transient(error.to_string()))?;
        let (instances, mut context) = new.link_context();
        self.link
            .step(&mut old.instances[source], &mut instances[at], &mut context)?;
        let (due_ms, member) = (context.due(), ShardMember(new, at));
        let database = new.instances[at].store().get(id.partition);
        let has_caught_up = || {
            self.link.state == LinkState::Streaming
                && database.is_some_and(|it| arrive::obstacle(&member, it).is_none())
        };
        if !self.is_given && (arrive::has_stopped(&member, id.partition) || has_caught_up()) {
            self.asked_ms.get_or_insert(due_ms);
        }
        if old.instances[source].pause.is_none()
            && self.asked_ms.take_if(|ms| *ms <= old.now_ms).is_some()
        {
            let receiver = self.link.attached().map(Arc::as_ref);
            self.is_given = leave::give(
                &ShardMember(old, source),
                id,
                receiver,
                &mut self.intent_lsn,
                || Ok(()),
            )
            .is_ok();
            if self.is_given {
                let (from, to) = (old.name(source), new.name(at));
                old.say(|| format!("{from} gives partition {} to {to}", id.partition));
            }
        }
        Ok(())
    }
}
