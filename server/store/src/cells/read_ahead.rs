//! Reads the rows that commands or records are about to need, in parallel and without a lock.
//!
//! The command then looks its keys up as always, so a row that has changed meanwhile, or that could not be read, needs no
//! handling here.
//!
//! The path to an element takes several *rounds*: the key's row, inner pages, the leaf. A round loads the rows of the
//! last one from the tree's caches, as the command would, and reads those that they lead to.

use super::{Cells, is_replacement};
use crate::direct::{DirectReader, await_on_threads};
use crate::hash::{hash_key, slice_of, stripe_of};
use crate::tree::{Lookup, ReadScope, RowKey};
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;
use tandem_merge::{
    CellId, Effect, EffectReader, Kind, MissingPages, PageId, RecordHeader, Wanted, score,
};

/// Enough for a sorted set of billions of members, in which one path leads to another.
const ROUNDS_MAX: u8 = 12;
/// Size of the objects after which a round loads no more.
const LOADED_BYTES_MAX: usize = 4 << 20;

/// The rows that a round has read. It is empty before the first round.
#[derive(Debug, Default)]
pub struct Round {
    /// The hashes of keys and the numbers of pages, in order. A collision only makes a read wait.
    rows: Vec<u64>,
    number: u8,
    has_more: bool,
}

impl Round {
    /// Whether its rows may lead to others.
    #[inline]
    pub fn has_more(&self) -> bool {
        self.has_more && self.number < ROUNDS_MAX
    }

    /// Returns the round after this one, without rows.
    #[must_use]
    pub fn next(&self) -> Self {
        Self {
            number: self.number + 1,
            ..Self::default()
        }
    }

    fn has(&self, row: u64) -> bool {
        self.rows.binary_search(&row).is_ok()
    }

    fn join(&mut self, other: &Self) {
        self.rows.extend(&other.rows);
        self.rows.sort_unstable();
        self.has_more |= other.has_more;
    }
}

/// A list of rows that are not in memory.
#[derive(Debug)]
pub struct ReadAhead<'c> {
    cells: &'c Cells,
    last: &'c Round,
    round: Round,
    rows: Vec<Lookup>,
    loaded_bytes: usize,
    /// How long to wait for a stripe before its key is left out. A script may hold the lock for long.
    patience: Duration,
}

impl Cells {
    /// Whether lookups are so slow that reading ahead gains something.
    #[inline]
    pub fn reads_ahead(&self) -> bool {
        self.readers.is_disk_slow()
    }

    /// Begins an empty list for the round after `last`, if it [reads ahead](Self::reads_ahead).
    pub fn read_ahead<'c>(&'c self, last: &'c Round) -> Option<ReadAhead<'c>> {
        self.reads_ahead().then(|| ReadAhead {
            cells: self,
            last,
            round: Round::default(),
            rows: Vec::new(),
            loaded_bytes: 0,
            patience: Duration::from_millis(10),
        })
    }

    /// Reads what `add` lists, in as many rounds as that takes, and waits until that is done.
    pub fn await_rows(&self, add: impl Fn(&mut ReadAhead<'_>)) {
        let mut last = Round::default();
        while let Some(mut ahead) = self.read_ahead(&last) {
            add(&mut ahead);
            let mut round = last.next();
            let rows = ahead.finish(&mut round);
            if rows.len() <= 1 {
                return;
            }
            await_on_threads(&self.tree(), rows);
            if !round.has_more() {
                return;
            }
            last = round;
        }
    }
}

impl ReadAhead<'_> {
    /// Adds a key, or the next pages on the paths to its `wanted` elements.
    pub fn add(&mut self, key: &[u8], wanted: &[Wanted<'_>]) {
        if let Some(row) = self.search(key, wanted) {
            self.rows.push(Lookup { row, stub: None });
        }
    }

    /// Adds a key that is about to be replaced with a string.
    pub fn add_replaced(&mut self, key: &[u8]) {
        if let Some(row) = self.search(key, &[]) {
            let stub = (self.cells.tree().may_have_stub(key)).then(|| RowKey::of_stub(key));
            self.rows.push(Lookup { row, stub });
        }
    }

    /// Returns the row of a key if it has to be read. Otherwise adds the missing pages.
    fn search(&mut self, key: &[u8], wanted: &[Wanted<'_>]) -> Option<RowKey> {
        if self.last.number > 0 && wanted.is_empty() {
            return None;
        }
        let hash = hash_key(key);
        let Some(mut stripe) = self.cells.stripes[stripe_of(hash)].try_lock_for(self.patience)
        else {
            self.patience = Duration::ZERO;
            return None;
        };
        let mut bucket = stripe.bucket(hash, key);
        let was_cold = bucket.is_none() && !stripe.is_whole(slice_of(hash));
        if was_cold && self.last.number == 0 {
            if !wanted.is_empty() {
                self.round.rows.push(hash);
                self.round.has_more = true;
            }
            return Some(RowKey::of_key(hash, key));
        }
        if was_cold && self.last.has(hash) && self.loaded_bytes < LOADED_BYTES_MAX {
            (bucket, _) = self.cells.load_unlocking(&mut stripe, hash, key).ok()?;
        }
        let last = self.last;
        let has_arrived = |page: PageId| last.has(page.get());
        let mut missing = MissingPages::new(&has_arrived);
        let searched = ReadScope::run(|scope| {
            let object = stripe.at(scope, hash, bucket?)?;
            for elements in wanted {
                object.find_missing(*elements, &mut missing);
            }
            Some(object.heap_bytes())
        });
        drop(stripe);
        let object_bytes = searched.ok()??;
        self.loaded_bytes += if was_cold { object_bytes } else { 0 };
        self.round.has_more |= missing.has_more;
        for page in missing.pages {
            self.round.rows.push(page.get());
            let row = RowKey::of_page(page);
            self.rows.push(Lookup { row, stub: None });
        }
        None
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
            match effect.key() {
                Some(key) if is_single && is_replacement(&effect) => self.add_replaced(key),
                Some(key) => self.add(key, &wanted_by(&effect)),
                None => {}
            }
        }
    }

    /// Whether there is nothing to read.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Begins to read, as a part of `round`. Each lookup holds the waiter until it has ended.
    pub fn start<W: Send + Sync + 'static>(
        self,
        round: &mut Round,
        reader: &mut DirectReader<W>,
        waiter: &Arc<W>,
    ) {
        reader.add(&self.cells.tree(), self.finish(round), waiter);
    }

    fn finish(mut self, round: &mut Round) -> Vec<Lookup> {
        round.join(&self.round);
        self.rows
            .sort_unstable_by(|one, other| one.row.cmp(&other.row));
        self.rows.dedup();
        self.rows
    }
}

/// Returns the elements of a collection that applying an effect has to read.
pub(super) fn wanted_by<'e>(effect: &Effect<'e>) -> SmallVec<Wanted<'e>, 2> {
    match *effect {
        Effect::Put {
            cell: CellId::Element(Kind::Zset, name),
            value,
            ..
        } => SmallVec::from([Wanted::Ranked(name), Wanted::Scored(score(value), name)]),
        Effect::Put {
            cell: CellId::Element(kind, name),
            ..
        }
        | Effect::Remove {
            cell: CellId::Element(kind, name),
            ..
        }
        | Effect::Add {
            kind,
            element: name,
            ..
        } if kind != Kind::String => SmallVec::from([Wanted::Ranked(name)]),
        _ => SmallVec::new(),
    }
}
