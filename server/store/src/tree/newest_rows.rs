//! Reads several runs as one, for scans and compactions.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::ops::Bound;
use std::sync::Arc;

use lsm_tree::{InternalValue, Result, Slice};

use super::guide::Guide;
use super::version::{Run, RunId};

type TableRows = Box<dyn Iterator<Item = Result<InternalValue>> + Send>;

/// The rows to read.
pub(super) enum Extent {
    /// Those from the first key on and below the second, through the block cache.
    Range(Slice, Slice),
    /// All of them, or those after a key. They bypass the block cache.
    Rest(Option<Slice>),
}

impl Extent {
    fn tables_of(&self, run: &Run) -> Vec<Arc<Guide>> {
        match self {
            Self::Range(first, end) => {
                let tables = run.tables_from(first).iter();
                let overlapping = tables.take_while(|table| table.first_key() < end);
                overlapping.cloned().collect()
            }
            Self::Rest(after) => run
                .tables_from(after.as_deref().unwrap_or_default())
                .to_vec(),
        }
    }

    fn read(&self, guide: &Guide) -> Result<TableRows> {
        Ok(match self {
            Self::Range(first, end) => {
                let range = (Bound::Included(first.clone()), Bound::Excluded(end.clone()));
                Box::new(guide.table.range(range))
            }
            Self::Rest(after) => {
                let after = after.clone();
                let is_done = move |row: &Result<InternalValue>| match (row, &after) {
                    (Ok(row), Some(after)) => row.key.user_key <= *after,
                    _ => false,
                };
                Box::new(guide.table.scan()?.skip_while(is_done))
            }
        })
    }
}

/// The position in one run. It holds only the tables that it has yet to finish.
struct Source {
    run: RunId,
    open: Option<(TableRows, Arc<Guide>)>,
    waiting: std::vec::IntoIter<Arc<Guide>>,
}

impl Source {
    fn next(&mut self, extent: &Extent) -> Result<Option<InternalValue>> {
        loop {
            if let Some(row) = self.open.as_mut().and_then(|(rows, _)| rows.next()) {
                return row.map(Some);
            }
            self.open = None;
            let Some(table) = self.waiting.next() else {
                return Ok(None);
            };
            self.open = Some((extent.read(&table)?, table));
        }
    }

    /// Returns the last key in the table of the row that was read last.
    fn table_end(&self) -> &Slice {
        let (_, table) = self.open.as_ref().expect("a row was read");
        table.last_key()
    }
}

/// The next row of a source. The greatest one has the lowest key, and then the newest run.
struct Head {
    row: InternalValue,
    source: usize,
}

impl Ord for Head {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_key = other.row.key.user_key.cmp(&self.row.key.user_key);
        by_key.then(other.source.cmp(&self.source))
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Head {}

/// The newest row of a key, which may be a tombstone.
pub(super) struct Newest {
    pub(super) row: InternalValue,
    /// Size of the older rows of the key.
    pub(super) hidden_bytes: u64,
    /// Whether this is a tombstone that hides a value in a table which ends after its own.
    pub(super) hides_longer_table: bool,
}

/// A failed read.
pub(super) struct Unreadable {
    pub(super) run: RunId,
    pub(super) source: lsm_tree::Error,
}

/// An iterator over the newest rows, in the order of their keys. It ends after an error.
pub(super) struct NewestRows {
    extent: Extent,
    sources: Vec<Source>,
    /// Empty until the first row is requested.
    heads: BinaryHeap<Head>,
    is_started: bool,
}

impl NewestRows {
    /// Takes runs with the newest one first. Reads nothing yet.
    pub(super) fn new<'r>(runs: impl IntoIterator<Item = &'r Run>, extent: Extent) -> Self {
        let source = |run: &Run| Source {
            run: run.id,
            open: None,
            waiting: extent.tables_of(run).into_iter(),
        };
        Self {
            sources: runs.into_iter().map(source).collect(),
            extent,
            heads: BinaryHeap::new(),
            is_started: false,
        }
    }

    /// Whether all rows were returned.
    pub(super) fn has_ended(&self) -> bool {
        self.is_started && self.heads.is_empty()
    }

    fn advance(&mut self, index: usize) -> std::result::Result<(), Unreadable> {
        let run = self.sources[index].run;
        let row = self.sources[index].next(&self.extent);
        if let Some(row) = row.map_err(|source| Unreadable { run, source })? {
            self.heads.push(Head { row, source: index });
        }
        Ok(())
    }

    fn read(&mut self) -> std::result::Result<Option<Newest>, Unreadable> {
        if !self.is_started {
            self.is_started = true;
            (0..self.sources.len()).try_for_each(|index| self.advance(index))?;
        }
        let Some(Head { row, source }) = self.heads.pop() else {
            return Ok(None);
        };
        let tombstone_end = (row.is_tombstone()).then(|| self.sources[source].table_end().clone());
        let mut newest = Newest {
            row,
            hidden_bytes: 0,
            hides_longer_table: false,
        };
        self.advance(source)?;
        while let Some(hidden) = self.pop_if_key_is(&newest.row.key.user_key) {
            newest.hidden_bytes += (hidden.row.key.user_key.len() + hidden.row.value.len()) as u64;
            if let Some(end) = &tombstone_end
                && !hidden.row.is_tombstone()
            {
                newest.hides_longer_table |= self.sources[hidden.source].table_end() > end;
            }
            self.advance(hidden.source)?;
        }
        Ok(Some(newest))
    }

    fn pop_if_key_is(&mut self, key: &Slice) -> Option<Head> {
        if self.heads.peek()?.row.key.user_key != *key {
            return None;
        }
        self.heads.pop()
    }
}

impl Iterator for NewestRows {
    type Item = std::result::Result<Newest, Unreadable>;

    fn next(&mut self) -> Option<Self::Item> {
        let read = self.read();
        if read.is_err() {
            self.heads.clear();
        }
        read.transpose()
    }
}
