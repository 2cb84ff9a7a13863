//! Reads the rows that commands or records are about to need, in parallel and without a lock.
//!
//! This only fills the tree's caches. The command then looks its keys up as always, so a row that has changed meanwhile,
//! or that could not be read, needs no handling here, and the memory stays within the size of the caches.

use super::{Cells, is_replacement};
use crate::direct::{DirectReader, start_on_threads};
use crate::hash::{hash_key, slice_of, stripe_of};
use crate::tree::{Lookup, ReadScope, RowKey};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tandem_merge::{CellId, Effect, EffectReader, RecordHeader, Wanted};

/// A list of rows that are not in memory.
#[derive(Debug)]
pub struct ReadAhead<'c> {
    cells: &'c Cells,
    rows: Vec<Lookup>,
    /// How long to wait for a stripe before its key is left out. A script may hold the lock for long.
    patience: Duration,
}

impl Cells {
    /// Begins an empty list, unless lookups are so fast that another thread would gain nothing.
    #[inline]
    pub fn read_ahead(&self) -> Option<ReadAhead<'_>> {
        self.readers.is_disk_slow().then(|| ReadAhead {
            cells: self,
            rows: Vec::new(),
            patience: Duration::from_millis(10),
        })
    }
}

impl ReadAhead<'_> {
    /// Adds a key. If it is in memory, adds the leaf of the `wanted` element instead.
    pub fn add(&mut self, key: &[u8], wanted: Option<Wanted<'_>>) {
        let row = self.missing(key, wanted);
        self.rows.extend(row.map(|row| Lookup { row, stub: None }));
    }

    /// Adds a key that is about to be replaced with a string.
    pub fn add_replaced(&mut self, key: &[u8]) {
        if let Some(row) = self.missing(key, None) {
            let stub = (self.cells.tree().may_have_stub(key)).then(|| RowKey::of_stub(key));
            self.rows.push(Lookup { row, stub });
        }
    }

    fn missing(&mut self, key: &[u8], wanted: Option<Wanted<'_>>) -> Option<RowKey> {
        let hash = hash_key(key);
        let Some(stripe) = self.cells.stripes[stripe_of(hash)].try_lock_for(self.patience) else {
            self.patience = Duration::ZERO;
            return None;
        };
        let missing = ReadScope::run(|scope| match stripe.find(scope, hash, key) {
            Some(object) => object.missing_page(wanted?).map(RowKey::of_page),
            None if stripe.is_whole(slice_of(hash)) => None,
            None => Some(RowKey::of_key(hash, key)),
        });
        missing.ok().flatten()
    }

    /// Adds what a record changes. Ignores an invalid one, which fails when it is applied.
    pub fn add_record(&mut self, record: &[u8]) {
        let Ok((_, effects)) = RecordHeader::decode(record) else {
            return;
        };
        let mut reader = EffectReader::new(effects);
        let mut after_first = reader.clone();
        let is_single = after_first.next_effect().is_ok() && after_first.next_effect() == Ok(None);
        while let Ok(Some(effect)) = reader.next_effect() {
            let wanted = wanted_by(&effect);
            match effect.key() {
                Some(key) if is_single && is_replacement(&effect) => self.add_replaced(key),
                Some(key) => self.add(key, wanted),
                None => {}
            }
        }
    }

    /// Whether there is nothing to read.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Begins to read. Each lookup holds the waiter until it has ended.
    pub fn start<W: Send + Sync + 'static>(
        mut self,
        reader: &mut DirectReader<W>,
        waiter: &Arc<W>,
    ) {
        self.rows.dedup();
        reader.add(&self.cells.tree(), self.rows, waiter);
    }

    /// Reads, and waits until that is done.
    pub fn wait(mut self) {
        self.rows.dedup();
        if self.rows.len() > 1 {
            let (sender, ended) = mpsc::channel::<()>();
            start_on_threads(&self.cells.tree(), self.rows, &Arc::new(sender));
            ended.recv().ok();
        }
    }
}

/// Returns the element of a collection that applying an effect has to read.
pub(super) fn wanted_by<'e>(effect: &Effect<'e>) -> Option<Wanted<'e>> {
    match *effect {
        Effect::Put {
            cell: CellId::Element(_, name),
            ..
        }
        | Effect::Remove {
            cell: CellId::Element(_, name),
            ..
        }
        | Effect::Add { element: name, .. } => Some(Wanted::Named(name)),
        _ => None,
    }
}
