//! The list of neighbours, and the addresses to call next.
//!
//! A known address is replaced only when the instance has answered at another one. Everything else is a *hint*: the
//! source address of a call, the list of a third instance, the word of the operator. So outdated knowledge costs one
//! call, and never displaces better knowledge.
//!
//! A copy of a data directory has the id of its original. So an address in `sync-voters` *pins* the instance that answers
//! there: no other process counts under that id until another instance has taken the address.

use super::attempt::Attempt;
use super::card::{Card, Neighbour};
use crate::run::is_same_process;
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::{Address, InstanceId, ServerId};

/// Largest number of neighbours, and of pending hints.
const NEIGHBOURS_MAX: usize = 1_024;
/// Largest number of neighbours in one group, which bounds a card.
pub(super) const GROUP_MAX: usize = 64;
/// Interval at which cards are exchanged although nothing has changed.
pub(super) const REFRESH_MS: u64 = 60_000;
/// Time for which a neighbour must have been missing before it is forgotten because a list lacks it.
const FORGET_MS: u64 = 60_000;

/// The reasons to call, besides a changed card.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Search {
    /// The addresses of the primary and of the group's peers.
    pub sources: Vec<Address>,
    /// The groups whose primary a link has lost.
    pub groups: Vec<ServerId>,
}

#[derive(Debug, Clone)]
struct Entry {
    neighbour: Neighbour,
    /// Its latest card since the start of this process.
    card: Option<Card>,
    /// Time from which it is to be called.
    due_ms: u64,
    /// Time since which it has failed to answer at its address.
    missing_since_ms: Option<u64>,
    /// The address from which it has called since its last answer.
    called_from: Option<Address>,
    /// The process that has last answered at its address.
    answered_run: Option<u64>,
    /// Whether another instance has answered at its address since.
    is_displaced: bool,
}

impl Entry {
    fn new(neighbour: Neighbour) -> Self {
        Self {
            neighbour,
            card: None,
            due_ms: 0,
            missing_since_ms: None,
            called_from: None,
            answered_run: None,
            is_displaced: false,
        }
    }

    fn miss(&mut self, now_ms: u64) {
        self.missing_since_ms = self.missing_since_ms.or(Some(now_ms));
        self.due_ms = 0;
    }

    fn is_missing(&self) -> bool {
        self.missing_since_ms.is_some()
    }

    fn is_present(&self) -> bool {
        self.card.is_some() && !self.is_missing()
    }

    fn is_long_missing(&self, now_ms: u64) -> bool {
        self.missing_since_ms
            .is_some_and(|since_ms| now_ms >= since_ms + FORGET_MS)
    }

    /// Returns the serial of the known card, if that is from this process.
    fn serial_in(&self, run: u64) -> Option<u64> {
        let known = self.card.as_ref()?;
        (known.run == run).then_some(known.serial)
    }
}

/// The neighbours of an instance, and its own card.
#[derive(Debug, Clone, Default)]
pub struct Neighbours {
    card: Card,
    entries: BTreeMap<InstanceId, Entry>,
    attempts: BTreeMap<Address, Attempt>,
    /// Addresses that are to be called once.
    hints: BTreeSet<Address>,
    /// The addresses in `sync-voters`.
    listed: Vec<Address>,
    /// The listed address at which this process has answered.
    own_address: Option<Address>,
    /// A listed address at which another process has answered with the id of this one.
    twin: Option<Address>,
}

impl Neighbours {
    /// Resumes with the result of [`Self::all`] from before a restart.
    pub fn resume(stored: Vec<Neighbour>) -> Self {
        let mut neighbours = Self::default();
        for neighbour in stored {
            neighbours.add(neighbour);
        }
        neighbours
    }

    /// Adds the addresses in `sync-voters`.
    #[must_use]
    pub fn listing(self, listed: Vec<Address>) -> Self {
        Self { listed, ..self }
    }

    /// Returns the listed address at which this process has answered.
    pub fn own_address(&self) -> Option<&Address> {
        self.own_address.as_ref()
    }

    /// Returns a listed address at which another process runs with the id of this one.
    pub fn twin(&self) -> Option<&Address> {
        self.twin.as_ref()
    }

    /// Returns the listed address that pins an instance.
    pub fn pin_of(&self, instance_id: &InstanceId) -> Option<&Address> {
        let entry = self
            .entries
            .get(instance_id)
            .filter(|it| !it.is_displaced)?;
        Some(&entry.neighbour.address).filter(|it| self.listed.contains(it))
    }

    /// Whether a neighbour has answered at this address, and has not stopped.
    pub fn is_taken(&self, address: &Address) -> bool {
        let mut present = self.entries.values().filter(|it| it.is_present());
        present.any(|it| it.neighbour.address == *address)
    }

    /// Whether a process may act under an id: it has answered at the address that pins the id, or there is none.
    pub fn vouches_for(&self, instance_id: &InstanceId, run: u64) -> bool {
        let pinned = self.pin_of(instance_id).and(self.entries.get(instance_id));
        pinned.is_none_or(|entry| {
            entry
                .answered_run
                .is_some_and(|it| is_same_process(it, run))
        })
    }

    /// Calls a neighbour without a pause, because a process that it may not be has used its id.
    pub fn verify(&mut self, instance_id: &InstanceId) {
        if let Some(entry) = self.entries.get_mut(instance_id) {
            entry.due_ms = 0;
            let attempt = self.attempts.entry(entry.neighbour.address.clone());
            attempt.and_modify(Attempt::hurry);
        }
    }

    /// Returns all neighbours, ordered by id.
    pub fn all(&self) -> Vec<Neighbour> {
        let entries = self.entries.values();
        entries.map(|it| it.neighbour.clone()).collect()
    }

    /// Returns the last known address of a neighbour.
    pub fn address_of(&self, instance_id: &InstanceId) -> Option<&Address> {
        Some(&self.entries.get(instance_id)?.neighbour.address)
    }

    /// Whether a neighbour has stopped answering at its last address, which another server may have by now.
    pub fn is_missing(&self, instance_id: &InstanceId) -> bool {
        self.entries.get(instance_id).is_some_and(Entry::is_missing)
    }

    /// Returns the latest card of a neighbour.
    pub fn card_of(&self, instance_id: &InstanceId) -> Option<&Card> {
        self.entries.get(instance_id)?.card.as_ref()
    }

    /// Returns the neighbour at an address, if it can be called there for its status.
    pub fn telling_status_at(&self, address: &Address) -> Option<&InstanceId> {
        let mut entries = self.entries.values();
        let entry = entries.find(|it| it.neighbour.address == *address && !it.is_missing())?;
        let card = entry.card.as_ref()?;
        card.tells_status.then_some(&card.instance_id)
    }

    /// Returns the address and the latest card of each neighbour that has sent one.
    pub fn cards(&self) -> impl Iterator<Item = (&Address, &Card)> {
        let entries = self.entries.values();
        entries.filter_map(|it| Some((&it.neighbour.address, it.card.as_ref()?)))
    }

    /// Returns the card of this instance.
    pub fn card(&self) -> &Card {
        &self.card
    }

    /// Sets the card of this instance, and fills in its serial and its group. If it has changed, each neighbour is
    /// called until it has answered.
    pub fn set_card(&mut self, mut card: Card) {
        let group = self.group(card.server_id);
        card.group = group.map(|it| it.neighbour.clone()).collect();
        card.serial = self.card.serial;
        if card == self.card {
            return;
        }
        card.serial += 1;
        self.card = card;
        for entry in self.entries.values_mut() {
            entry.due_ms = 0;
        }
        self.attempts.values_mut().for_each(Attempt::hurry);
    }

    /// Adds addresses to call once.
    pub fn meet(&mut self, addresses: Vec<Address>) {
        let room = NEIGHBOURS_MAX.saturating_sub(self.hints.len());
        self.hints.extend(addresses.into_iter().take(room));
    }

    /// Begins to look for a neighbour that has not answered a request.
    pub fn look_for(&mut self, instance_id: &InstanceId) {
        if let Some(entry) = self.entries.get_mut(instance_id) {
            entry.due_ms = 0;
        }
    }

    /// Forgets the neighbours that no longer exist.
    pub fn retain(&mut self, exists: impl Fn(&Neighbour) -> bool) {
        self.entries.retain(|_, entry| exists(&entry.neighbour));
    }

    /// Returns the addresses to call now. The caller reports the end of each call to [`Self::ended`].
    pub fn due(&mut self, search: &Search, now_ms: u64) -> Vec<Address> {
        self.forget_replaced(now_ms);
        let mut wanted = self.hints.clone();
        let mut known = BTreeSet::new();
        for address in &self.listed {
            known.insert(address);
            if !self.is_taken(address) && self.own_address.as_ref() != Some(address) {
                wanted.insert(address.clone());
            }
        }
        for address in &search.sources {
            known.insert(address);
            if self.attempts.get(address).is_none_or(|it| !it.is_answered) {
                wanted.insert(address.clone());
            }
        }
        for entry in self.entries.values() {
            let neighbour = &entry.neighbour;
            known.insert(&neighbour.address);
            if now_ms < entry.due_ms && !search.groups.contains(&neighbour.server_id) {
                continue;
            }
            wanted.insert(neighbour.address.clone());
            wanted.extend(entry.called_from.clone());
            let attempt = self.attempts.get(&neighbour.address);
            if entry.is_missing() || attempt.is_some_and(|it| it.is_late(now_ms)) {
                wanted.extend(neighbour.named_address());
            }
        }
        self.attempts.retain(|address, attempt| {
            attempt.is_running() || wanted.contains(address) || known.contains(address)
        });
        let mut begun = Vec::new();
        for address in wanted {
            let attempt = self.attempts.entry(address.clone()).or_default();
            if attempt.begin(now_ms) {
                self.hints.remove(&address);
                begun.push(address);
            }
        }
        begun
    }

    /// Notes a card that has arrived outside of the calls of [`Self::due`]. Returns whether it is news. If so, its
    /// sender is called back, because only an answer moves addresses and links.
    pub fn called(&mut self, card: &Card, from_host: &str) -> bool {
        let host = if card.host.is_empty() {
            from_host
        } else {
            &card.host
        };
        let from = Address {
            host: host.to_owned(),
            port: card.port,
        };
        if self.entry_for(card, &from).is_none() {
            return false;
        }
        if !self.vouches_for(&card.instance_id, card.run) {
            self.verify(&card.instance_id);
            return true;
        }
        let Some(entry) = self.entries.get_mut(&card.instance_id) else {
            return false;
        };
        let known_serial = entry.serial_in(card.run);
        if known_serial.is_none() || entry.is_missing() {
            entry.called_from = Some(from.clone());
        }
        if known_serial >= Some(card.serial) {
            return false;
        }
        entry.due_ms = 0;
        for address in [entry.neighbour.address.clone(), from] {
            self.attempts.entry(address).and_modify(Attempt::hurry);
        }
        self.adopt(card);
        true
    }

    /// Notes that an instance has answered at an address, after it got the own card with `told_serial`. Returns whether
    /// its card or its address is news.
    pub fn answered(&mut self, at: &Address, card: &Card, told_serial: u64, now_ms: u64) -> bool {
        for (instance_id, entry) in &mut self.entries {
            if entry.neighbour.address == *at && *instance_id != card.instance_id {
                entry.miss(now_ms);
                entry.is_displaced = true;
            }
        }
        self.twin.take_if(|it| it == at);
        if card.instance_id == self.card.instance_id {
            return self.note_own_id(at, card);
        }
        if self.pin_of(&card.instance_id).is_some_and(|it| it != at) {
            return false;
        }
        let is_told = told_serial == self.card.serial;
        let Some(entry) = self.entry_for(card, at) else {
            return false;
        };
        let is_restarted = entry.answered_run.replace(card.run) != Some(card.run);
        entry.is_displaced = false;
        let has_moved = entry.neighbour.address != *at;
        if has_moved {
            tracing::info!(instance = %card.instance_id, address = %at, "found an instance at a new address");
            entry.neighbour.address.clone_from(at);
        }
        entry.missing_since_ms = None;
        entry.called_from = None;
        let known_serial = entry.serial_in(card.run);
        if is_told && known_serial <= Some(card.serial) {
            entry.due_ms = now_ms + REFRESH_MS;
        }
        let is_news = known_serial < Some(card.serial);
        if is_news {
            self.adopt(card);
        }
        if card.is_writing {
            // Only the primary is told of removals. Its word counts together with the own failed calls.
            self.entries.retain(|instance_id, entry| {
                entry.neighbour.server_id != card.server_id
                    || card.lists(instance_id)
                    || !entry.is_long_missing(now_ms)
            });
        }
        is_news || has_moved || is_restarted
    }

    /// Notes an answer with the id of this instance. Returns whether it came from a listed address.
    fn note_own_id(&mut self, at: &Address, card: &Card) -> bool {
        if !self.listed.contains(at) {
            return false;
        }
        if card.run == self.card.run {
            self.own_address = Some(at.clone());
        } else {
            self.twin = Some(at.clone());
        }
        true
    }

    /// Notes the end of a call. `is_answered` says whether an instance of the data set has answered, even this one.
    pub fn ended(&mut self, dialled: &Address, is_answered: bool, now_ms: u64) {
        if let Some(attempt) = self.attempts.get_mut(dialled) {
            attempt.end(is_answered, now_ms);
        }
        self.twin.take_if(|it| it == dialled && !is_answered);
        for entry in self.entries.values_mut() {
            if !is_answered && entry.neighbour.address == *dialled {
                entry.miss(now_ms);
            }
        }
    }

    fn group(&self, server_id: ServerId) -> impl Iterator<Item = &Entry> {
        let entries = self.entries.values();
        entries.filter(move |it| it.neighbour.server_id == server_id)
    }

    /// Returns the entry for the sender of a card, which is added if it is new; `None` if it is no neighbour.
    fn entry_for(&mut self, card: &Card, address: &Address) -> Option<&mut Entry> {
        if card.instance_id == self.card.instance_id || !card.shares_data_with(&self.card) {
            return None;
        }
        self.add(card.at(address.clone()));
        self.entries.get_mut(&card.instance_id)
    }

    /// Adds a neighbour unless it is known. In a full group, it replaces the one that has been missing longest.
    fn add(&mut self, neighbour: Neighbour) {
        if self.entries.contains_key(&neighbour.instance_id) {
            return;
        }
        if self.entries.len() >= NEIGHBOURS_MAX
            || self.group(neighbour.server_id).count() >= GROUP_MAX
        {
            let missing = self.group(neighbour.server_id).filter(|it| it.is_missing());
            let longest = missing.min_by_key(|it| it.missing_since_ms);
            let Some(replaced) = longest.map(|it| it.neighbour.instance_id.clone()) else {
                return;
            };
            self.entries.remove(&replaced);
        }
        self.entries
            .insert(neighbour.instance_id.clone(), Entry::new(neighbour));
    }

    /// Keeps a new card, and learns from its list. Only a primary adds instances that have not answered here, or the
    /// others would keep a removed one alive between them.
    fn adopt(&mut self, card: &Card) {
        if let Some(entry) = self.entries.get_mut(&card.instance_id) {
            entry.neighbour = card.at(entry.neighbour.address.clone());
            entry.card = Some(card.clone());
        }
        let mut hints = Vec::new();
        for other in card.group.iter().take(GROUP_MAX) {
            match self.entries.get(&other.instance_id) {
                Some(entry) if entry.is_present() => {}
                None if other.instance_id == self.card.instance_id => {}
                None if card.is_writing => self.add(other.clone()),
                _ => hints.push(other.address.clone()),
            }
        }
        self.meet(hints);
    }

    /// Forgets the missing instances whose place another data directory has taken, or that are no longer listed.
    fn forget_replaced(&mut self, now_ms: u64) {
        let listed = &self.listed;
        let place_of = |neighbour: &Neighbour| match neighbour.named_address() {
            Some(named) if !listed.contains(&neighbour.address) => named,
            _ => neighbour.address.clone(),
        };
        let entries = self.entries.values();
        let present = entries.filter(|it| it.is_present());
        let taken: BTreeSet<Address> = present.map(|it| place_of(&it.neighbour)).collect();
        let own_group = self.card.server_id;
        self.entries.retain(|_, entry| {
            let neighbour = &entry.neighbour;
            if entry.is_missing() && taken.contains(&place_of(neighbour)) {
                return false;
            }
            let is_listed = listed.is_empty() || listed.contains(&neighbour.address);
            is_listed || neighbour.server_id != own_group || !entry.is_long_missing(now_ms)
        });
    }
}
