//! The [`Neighbours`] of the instance, shared between threads. Nothing here waits for the disk.

use tandem_link::neighbours::{Card, Neighbour, Neighbours};
use tandem_lock::{Mutex, order};
use tandem_proto::{Address, InstanceId};
use tokio::sync::{Notify, watch};

#[derive(Debug)]
pub struct SharedNeighbours {
    table: Mutex<Neighbours, order::Innermost>,
    news: watch::Sender<()>,
    /// Wakes the task that updates the own card and begins the calls that are due.
    pub review_wanted: Notify,
}

impl SharedNeighbours {
    pub(crate) fn new(stored: Vec<Neighbour>, listed: Vec<Address>) -> Self {
        Self {
            table: Mutex::new(Neighbours::resume(stored).listing(listed)),
            news: watch::Sender::new(()),
            review_wanted: Notify::new(),
        }
    }

    /// Reads or changes the neighbours. `change` must not take a lock.
    pub fn with<T>(&self, change: impl FnOnce(&mut Neighbours) -> T) -> T {
        change(&mut self.table.lock())
    }

    /// Makes a change that returns whether it has brought news, and passes those on.
    pub fn learn(&self, change: impl FnOnce(&mut Neighbours) -> bool) {
        if self.with(change) {
            self.news.send_replace(());
            self.announce();
        }
    }

    /// Returns the last known host and client port of a neighbour.
    pub fn address_of(&self, instance_id: &InstanceId) -> Option<Address> {
        self.table.lock().address_of(instance_id).cloned()
    }

    pub fn all(&self) -> Vec<Neighbour> {
        self.table.lock().all()
    }

    /// Returns the latest card of each neighbour that has sent one to this process, however long ago.
    pub fn cards(&self) -> Vec<(Address, Card)> {
        let table = self.table.lock();
        let cards = table.cards();
        cards.map(|(at, card)| (at.clone(), card.clone())).collect()
    }

    pub fn own_card(&self) -> Card {
        self.table.lock().card().clone()
    }

    /// Returns a receiver that is notified of each new card or address.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.news.subscribe()
    }

    /// Sends the own card to all neighbours without delay, if it has changed.
    pub fn announce(&self) {
        self.review_wanted.notify_one();
    }

    /// Runs `TANDEM MEET`: calls these addresses in the background.
    pub fn meet(&self, addresses: Vec<Address>) {
        self.table.lock().meet(addresses);
        self.announce();
    }
}
