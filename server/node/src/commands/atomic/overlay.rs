//! Commands on all keys inside a transaction: reads the locked database together with the changes
//! of the transaction.

use crate::commands::keyspace::{FoundKeys, random_key, scan};
use crate::commands::step::Step;
use crate::state::server::Server;
use std::collections::BTreeSet;
use tandem_merge::{Cursors, Draft, Kind};
use tandem_proto::command::CommandId;
use tandem_proto::glob;
use tandem_proto::reply::Reply;
use tandem_store::hash::hash_key;
use tandem_store::{LockedView, StoreError};

/// Number of candidates of `RANDOMKEY`.
const CANDIDATES_MAX: usize = 64;

/// A locked database and the draft of a transaction.
pub(super) struct Overlay<'a, 'l, 'd> {
    pub(super) view: &'a LockedView<'a, 'd>,
    pub(super) draft: &'a Draft<'l>,
}

/// Runs `SCAN`, `KEYS`, `RANDOMKEY` or `DBSIZE` on the parts of a database.
pub(super) fn answer(
    server: &Server,
    parts: &[Overlay<'_, '_, '_>],
    Step { spec, args, .. }: Step<'_>,
    draw: u64,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    match spec.id {
        CommandId::DbSize => reply.integer(parts.iter().map(Overlay::count).sum()),
        CommandId::Keys => {
            let mut found = FoundKeys::for_reply(reply);
            for part in parts {
                part.each_from(0, |_, key, _| {
                    if glob::matches(args[1], key) {
                        found.push(key);
                    }
                    !found.is_full()
                })?;
            }
            found.answer(reply);
        }
        CommandId::RandomKey => random_key(parts, draw, |part| part.random(draw), reply)?,
        _ => {
            let numbered = parts.iter().map(|part| (part.view.number(), part));
            scan(server, args, numbered, Overlay::scan, reply)?;
        }
    }
    Ok(())
}

impl Overlay<'_, '_, '_> {
    /// Calls `each` for the visible keys in the order of (hash, key), starting at a hash, until it
    /// returns false.
    fn each_from(
        &self,
        from: u64,
        mut each: impl FnMut(u64, &[u8], Kind) -> bool,
    ) -> Result<(), StoreError> {
        let touched: BTreeSet<(u64, &[u8])> = self
            .draft
            .touched()
            .map(|key| (hash_key(key), key))
            .filter(|(hash, _)| *hash >= from)
            .collect();
        let mut waiting = touched.iter().peekable();
        let mut wants_more = true;
        let show_touched =
            |(hash, key): &(u64, &[u8]), each: &mut dyn FnMut(u64, &[u8], Kind) -> bool| {
                self.draft
                    .kind(key)
                    .is_none_or(|kind| each(*hash, key, kind))
            };
        if !self.draft.is_flushed() {
            let (now, origins) = (self.draft.now(), self.view.origins());
            self.view.visit_from(from, |hash, object| {
                let position = (hash, object.key());
                while let Some(before) = waiting.next_if(|one| **one < position) {
                    wants_more = wants_more && show_touched(before, &mut each);
                }
                if wants_more
                    && !touched.contains(&position)
                    && let Some(kind) = object.kind(now, origins)
                {
                    wants_more = each(hash, object.key(), kind);
                }
                wants_more
            })?;
        }
        for rest in waiting {
            wants_more = wants_more && show_touched(rest, &mut each);
        }
        Ok(())
    }

    /// Returns the number of keys for `DBSIZE`.
    fn count(&self) -> i64 {
        let is_flushed = self.draft.is_flushed();
        let base = if is_flushed {
            0
        } else {
            self.view.counts().keys
        };
        let changed = self.draft.touched().map(|key| {
            let had = !is_flushed && self.view.is_counted(key);
            i64::from(self.draft.kind(key).is_some()) - i64::from(had)
        });
        base + changed.sum::<i64>()
    }

    fn random(&self, draw: u64) -> Result<Option<Vec<u8>>, StoreError> {
        for from in [draw, 0] {
            let mut found = Vec::new();
            self.each_from(from, |_, key, _| {
                found.push(key.to_vec());
                found.len() < CANDIDATES_MAX
            })?;
            if !found.is_empty() {
                let at = draw as usize % found.len();
                return Ok(Some(found.swap_remove(at)));
            }
        }
        Ok(None)
    }

    fn scan(
        &self,
        cursor: u64,
        count: usize,
        each: &mut dyn FnMut(&[u8], Kind),
    ) -> Result<u64, StoreError> {
        let (mut seen, mut last, mut next) = (0usize, 0u64, 0u64);
        self.each_from(Cursors::KEYS.first_hash(cursor), |hash, key, kind| {
            let here = Cursors::KEYS.of(hash);
            if seen >= count && here != last {
                next = here;
                return false;
            }
            each(key, kind);
            seen += 1;
            last = here;
            true
        })?;
        Ok(next)
    }
}
