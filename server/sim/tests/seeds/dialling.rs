//! Connects each instance to the sources that its role names, and moves the links.

use crate::dial::{Dial, Pull};
use crate::failure::Failure;
use crate::handshake::{CLOSED, LinkEnd};
use crate::link::Link;
use crate::unrest::Channel;
use crate::world::World;
use std::collections::BTreeSet;
use tandem_link::receiver::Switched;
use tandem_link::role::StoredRole;
use tandem_link::{FullMode, RefuseCode};
use tandem_proto::status::{LinkKind, LinkState};

/// Delay after a handover in the background was refused.
const PULL_PAUSE_MS: u64 = 2_000;

impl World {
    /// Starts and ends the links of an instance after a change of its role.
    pub(crate) fn adjust_dials(&mut self, at: usize) {
        let instance = &mut self.instances[at];
        let identity = &instance.identity;
        let incarnation = identity.latest_life().map_or(0, |life| life.incarnation);
        let under = (incarnation, instance.endpoint.run());
        let (kind, sources) = match identity.role() {
            StoredRole::Writer => (LinkKind::Peer, identity.peers.keys().copied().collect()),
            StoredRole::Replica => (LinkKind::Replica, vec![identity.primary]),
            StoredRole::Waiting => (LinkKind::Replica, Vec::new()),
        };
        let mut ended = std::mem::take(&mut instance.dials);
        for source in sources {
            let older = ended.get(&source).filter(|dial| dial.kind == kind);
            let heard_ms = older.and_then(|dial| dial.heard_ms);
            let is_kept = older.is_some_and(|dial| dial.under == under);
            let kept = is_kept.then(|| ended.remove(&source)).flatten();
            let dial = kept.unwrap_or_else(|| Dial::new(kind, under, heard_ms));
            instance.dials.insert(source, dial);
        }
        for source in ended.into_keys() {
            self.close_links(at, source);
        }
    }

    /// Closes the connection of a receiver to its primary or to a peer.
    pub(crate) fn close_links(&mut self, receiver: usize, source: usize) {
        for link in &mut self.links {
            if link.kind != LinkKind::Handover && link.is(link.kind, receiver, source) {
                link.close();
            }
        }
    }

    /// Ends the links of a group with others.
    pub(crate) fn end_links_of(&mut self, group: usize) {
        let is_of_it = |at: usize| self.instances[at].group == group;
        self.links
            .retain(|link| is_of_it(link.receiver) == is_of_it(link.source));
    }

    /// Opens the links that an instance should have but lacks.
    pub(crate) fn dial(&mut self, at: usize) {
        self.adjust_dials(at);
        let instance = &self.instances[at];
        let endpoint = &instance.endpoint;
        let now = instance.clocks(self.now_ms);
        drop(endpoint.paused.take_outdated(endpoint.run(), now));
        for link in self.links.iter_mut().filter(|link| link.receiver == at) {
            if link.kind == LinkKind::Handover && !instance.pulls.contains_key(&link.source) {
                link.close();
            }
        }
        let instance = &mut self.instances[at];
        instance.begin_handovers();
        let dials = instance.dials.iter().map(|(to, dial)| (dial.kind, *to));
        let pulls = instance.pulls.keys().map(|to| (LinkKind::Handover, *to));
        for (kind, source) in dials.chain(pulls).collect::<Vec<_>>() {
            if self.links.iter().any(|link| link.is(kind, at, source)) {
                continue;
            }
            let is_down = self.instances[source].store.is_none();
            let instance = &mut self.instances[at];
            if kind == LinkKind::Handover {
                if is_down && instance.pulls.get(&source) == Some(&Pull::BeforePromotion) {
                    instance.pulls.remove(&source);
                }
            } else if let Some(dial) = instance.dials.get_mut(&source)
                && dial.state.is_up()
            {
                dial.state = LinkState::Connecting;
            }
            let key = (at, source, kind == LinkKind::Handover);
            let waits = self.backoff.get(&key).is_some_and(|ms| self.now_ms < *ms);
            if !(is_down || waits || self.is_blocked(Channel::Links, at, source)) {
                let (instances, mut context) = self.link_context();
                let link = Link::dial(kind, at, source, None, &instances[at], &mut context);
                self.links.extend(link);
            }
        }
    }

    pub(crate) fn move_links(&mut self) -> Result<(), Failure> {
        // Both masters of a shard may fetch a partition, one after the other.
        let pair = self.instances.len() == 2 && self.settings.shard.is_none();
        let mut links = std::mem::take(&mut self.links);
        let mut left = Vec::with_capacity(links.len());
        // These instances have lost records, and reconnect to all their sources at once, as the server does.
        let mut overwritten = BTreeSet::new();
        for mut link in links.drain(..) {
            if overwritten.contains(&link.receiver) {
                link.close();
            }
            let (instances, mut context) = self.link_context();
            let ends = instances.get_disjoint_mut([link.source, link.receiver]);
            let [source, receiver] = ends.expect("a link has two ends");
            let stepped = link.step(source, receiver, &mut context);
            let progress = std::mem::take(&mut link.progress);
            self.report.applied += progress.applied;
            self.report.parts += progress.parts;
            self.report.continued += progress.continued;
            self.report.repeated_merges += progress.repeated_merges;
            if let Some(needs_resync) = progress.diverged {
                self.report.rewinds += u64::from(!needs_resync);
                self.report.overwrites += u64::from(needs_resync);
                self.witness.rewound.insert(link.receiver);
            }
            for Switched { database, mode, .. } in progress.switched {
                self.report.switched += 1;
                if mode == FullMode::Overwrite {
                    overwritten.insert(link.receiver);
                }
                if link.kind == LinkKind::Peer {
                    self.witness.merged.insert(link.receiver);
                }
                let (to, from) = (self.name(link.receiver), self.name(link.source));
                self.say(|| format!("{to} <- {from} switches database {database}: {mode:?}"));
            }
            // A handover competes with the link of the replica that it promotes.
            let receiver = &self.instances[link.receiver];
            let is_only_link = receiver.pulls.is_empty() && receiver.collected.is_empty();
            if pair && is_only_link && progress.duplicates > 0 {
                let text = format!("{} records that were held", progress.duplicates);
                self.unless_dead(Err(Failure::new("duplicate", text)))?;
            }
            match stepped {
                Ok(()) => left.push(link),
                Err(LinkEnd::Transient(_) | LinkEnd::Refused(_)) if link.is_closed() => {}
                Err(end) => {
                    let ended = self.link_ended(&link, end);
                    self.unless_dead(ended)?;
                }
            }
        }
        let again = |link: &&mut Link| overwritten.contains(&link.receiver);
        left.iter_mut().filter(again).for_each(Link::close);
        self.links = left;
        Ok(())
    }

    /// Shows why a link has ended, and schedules the next attempt.
    fn link_ended(&mut self, link: &Link, end: LinkEnd) -> Result<(), Failure> {
        let (to, from, kind) = (self.name(link.receiver), self.name(link.source), link.kind);
        self.say(|| format!("{to} <- {from} ({kind:?}) ends: {end:?}"));
        let (state, reason) = match end {
            // Without an operator, a successor may not know the primary that it replaces. The relay redirects that one.
            LinkEnd::Broken(failure) if failure.class == CLOSED && self.settings.has_relay => {
                (LinkState::Refused, failure.text)
            }
            LinkEnd::Broken(failure) => return Err(failure),
            LinkEnd::Complete => (LinkState::Streaming, String::new()),
            LinkEnd::Transient(text) => (LinkState::Connecting, text),
            LinkEnd::Refused(refusal) => match refusal.code {
                RefuseCode::LostPlace => (LinkState::LostPlace, refusal.reason),
                RefuseCode::HandoverFirst
                | RefuseCode::Hole
                | RefuseCode::Failed
                | RefuseCode::ServerId
                | RefuseCode::Superseded => (LinkState::Refused, refusal.reason),
                other => {
                    let text = format!("{to} <- {from}: {other:?}");
                    return Err(Failure::new("refused", text));
                }
            },
        };
        self.report.lost_places += u64::from(state == LinkState::LostPlace);
        let mut pause_ms = 10 + self.random.below(200) as u64;
        let receiver = &mut self.instances[link.receiver];
        if state == LinkState::Streaming {
            receiver.collected.extend(link.met.clone());
        }
        if kind != LinkKind::Handover {
            if let Some(dial) = receiver.dials.get_mut(&link.source) {
                (dial.state, dial.reason) = (state, reason);
            }
        } else if state != LinkState::Connecting
            && let Some(Pull::InBackground { tries }) = receiver.pulls.remove(&link.source)
            && state != LinkState::Streaming
            && tries > 1
            && receiver.own().is_some()
        {
            let pull = Pull::InBackground { tries: tries - 1 };
            receiver.pulls.insert(link.source, pull);
            pause_ms = PULL_PAUSE_MS;
        }
        let key = (link.receiver, link.source, kind == LinkKind::Handover);
        self.backoff.insert(key, self.now_ms + pause_ms);
        Ok(())
    }
}
