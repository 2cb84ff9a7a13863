//! Exchanges the cards of [`Neighbours`], and moves links to the instances that they show. Addresses never change here.

use crate::call::{CallId, Command, Outcome, REFUSED, Reply};
use crate::dial::{address, index};
use crate::instance::Instance;
use crate::world::World;
use std::collections::BTreeMap;
use tandem_link::neighbours::{Card, LinkView, Neighbour, Neighbours, Search};
use tandem_proto::admin::Peer;
use tandem_proto::status::LinkKind;
use tandem_proto::{Contact, Contacts, InstanceId};

/// Interval at which the links are reviewed. Changed cards do not wait for it.
const REVIEW_MS: u64 = 250;
/// Timeout for an exchange of cards.
const EXCHANGE_MS: u64 = 3_000;
/// Silence after which a link counts as down.
const LINK_SILENT_MS: u64 = 1_500;

/// The address book of a process.
#[derive(Debug, Default)]
pub(crate) struct Book {
    pub(crate) neighbours: Neighbours,
    run: u64,
    /// The calls in progress, each with its instance and the serial of the card that it carries.
    visits: BTreeMap<CallId, (usize, u64)>,
    /// Time of the next review.
    review_ms: u64,
}

impl Book {
    pub(crate) fn resume(stored: Vec<Neighbour>, run: u64) -> Self {
        Self {
            neighbours: Neighbours::resume(stored),
            run,
            ..Self::default()
        }
    }

    /// Returns the index of the instance at the address of a neighbour.
    pub(crate) fn find(&self, id: &InstanceId) -> Option<usize> {
        self.neighbours.address_of(id).map(|it| index(it.port))
    }

    /// Returns the first command of a call.
    pub(crate) fn greeting(&self, to: Option<InstanceId>) -> Command {
        let card = Box::new(self.neighbours.card().clone());
        Command::Greet { to, card }
    }

    pub(crate) fn meet(&mut self, others: &[usize]) {
        self.neighbours
            .meet(others.iter().copied().map(address).collect());
        self.review_ms = 0;
    }
}

impl Instance {
    fn update_card(&mut self, at: usize) {
        let identity = &self.identity;
        let own = address(at);
        let contact = Contact {
            host: own.host,
            port: own.port,
            rw_port: own.port,
            sentinel_port: 0,
        };
        let mut card = Card {
            instance_id: self.name.clone(),
            server_id: identity.server_id(),
            run: self.book.run,
            port: own.port,
            contacts: Contacts {
                internal: Some(contact),
                external: None,
            },
            leads: self.quorum().leading(),
            is_writing: self.role.is_writable(),
            route: self.front.routing.announced(),
            ..Card::default()
        };
        if identity.is_writer() {
            card.primary_of = Some(identity.writer_epoch());
            card.peers
                .extend(identity.peers.iter().map(|(peer, server_id)| Peer {
                    target: address(*peer),
                    server_id: *server_id,
                    password: None,
                }));
        }
        self.book.neighbours.set_card(card);
    }

    fn has_outdated_card(&self) -> bool {
        let card = self.book.neighbours.card();
        card.leads != self.quorum().leading()
            || card.is_writing != self.role.is_writable()
            || card.route != self.front.routing.announced()
    }

    fn store_neighbours(&mut self) {
        let identity = &mut self.identity;
        identity.neighbours = self.book.neighbours.all();
        if let Some(primary) = self.book.neighbours.primary_of(identity.server_id())
            && !identity.is_writer()
            && primary.primary_of >= Some(identity.epoch())
        {
            let peers = primary.peers.iter();
            identity.group_peers = peers
                .map(|it| (index(it.target.port), it.server_id))
                .collect();
        }
    }
}

impl World {
    /// Takes the cards that have arrived, and makes the calls that are due.
    pub(crate) fn tend_book(&mut self, at: usize) {
        self.end_visits(at);
        let uptime_ms = self.uptime_ms(at);
        let instance = &mut self.instances[at];
        if self.now_ms < instance.book.review_ms && !instance.has_outdated_card() {
            return;
        }
        instance.book.review_ms = self.now_ms + REVIEW_MS;
        for (address, card) in instance.book.neighbours.cards() {
            instance
                .front
                .routing
                .hear(card.route.as_ref(), &card.instance_id, address.clone());
        }
        instance.update_card(at);
        if instance.pause.is_none() {
            instance.store_neighbours();
        }
        let search = self.search(at);
        for address in self.instances[at].book.neighbours.due(&search, uptime_ms) {
            let to = index(address.port);
            let greeting = self.instances[at].book.greeting(None);
            let call = self.call((at, to), vec![greeting], EXCHANGE_MS);
            let book = &mut self.instances[at].book;
            book.visits
                .insert(call, (to, book.neighbours.card().serial));
            self.report.cards += 1;
        }
    }

    fn search(&self, at: usize) -> Search {
        let instance = &self.instances[at];
        let sources = instance
            .dials
            .keys()
            .chain(instance.identity.group_peers.keys());
        let links = instance
            .dials
            .keys()
            .map(|source| self.link_view(at, *source));
        let astray = links.filter(|link| instance.book.neighbours.is_astray(link));
        Search {
            sources: sources.copied().map(address).collect(),
            groups: astray.map(|link| link.server_id).collect(),
        }
    }

    fn link_view(&self, at: usize, source: usize) -> LinkView {
        let instance = &self.instances[at];
        let dial = &instance.dials[&source];
        let is_heard = dial
            .heard_ms
            .is_some_and(|ms| self.uptime_ms(at) < ms + LINK_SILENT_MS);
        LinkView {
            kind: dial.kind,
            server_id: self.instances[source].identity.server_id(),
            epoch: if dial.kind == LinkKind::Peer {
                dial.source_epoch
            } else {
                instance.identity.epoch()
            },
            source: (dial.state.is_up() && is_heard).then(|| dial.source_id.clone()),
        }
    }

    fn end_visits(&mut self, at: usize) {
        let uptime_ms = self.uptime_ms(at);
        for (call, (to, serial)) in self.instances[at].book.visits.clone() {
            let Some(outcome) = self.calls.poll(call, self.now_ms) else {
                continue;
            };
            let book = &mut self.instances[at].book;
            book.visits.remove(&call);
            book.review_ms = 0;
            book.neighbours
                .ended(&address(to), outcome.is_ok(), uptime_ms);
            if let Ok(Reply::Card(card)) = outcome {
                book.neighbours
                    .answered(&address(to), &card, serial, uptime_ms);
                self.redirect_link(at, to, &card);
            }
        }
    }

    /// Points the link that belongs to an instance at it, after it has answered with this card.
    fn redirect_link(&mut self, at: usize, to: usize, card: &Card) {
        self.adjust_dials(at);
        let instance = &self.instances[at];
        let neighbours = &instance.book.neighbours;
        let mut sources = instance.dials.keys().copied();
        let Some(former) =
            sources.find(|it| neighbours.redirects(&self.link_view(at, *it), &card.instance_id))
        else {
            return;
        };
        self.backoff.remove(&(at, to, false));
        if former == to || instance.pause.is_some() {
            return;
        }
        let identity = &mut self.instances[at].identity;
        if identity.peers.remove(&former).is_some() {
            identity.peers.insert(to, card.server_id);
        } else {
            identity.primary = to;
        }
        self.adjust_dials(at);
        self.report.redirects += 1;
        let name = self.name(at);
        self.say(|| format!("{name} redirects a link to {}", card.instance_id));
    }

    /// Answers the beginning of a call, which may be meant for one instance only.
    pub(crate) fn greet(&mut self, at: usize, to: Option<&InstanceId>, card: &Card) -> Outcome {
        let instance = &mut self.instances[at];
        if to.is_some_and(|id| *id != instance.name) {
            return Err(REFUSED.to_owned());
        }
        let book = &mut instance.book;
        if book.neighbours.called(card, &address(at).host) {
            book.review_ms = 0;
        }
        if to.is_some() {
            return Ok(Reply::Done);
        }
        Ok(Reply::Card(book.neighbours.card().clone().into()))
    }
}
