//! The locks for commands that run atomically.

use super::by_database::ByDatabase;
use crate::commands::resolve::{Transfer, flushed_by};
use crate::commands::step::Step;
use crate::state::server::Server;
use crate::state::session::Session;
use smallvec::SmallVec;
use tandem_execute::CopyRequest;
use tandem_proto::StoredDatabase;
use tandem_proto::command::{CommandId, Mode};

/// The locks needed in one database.
#[derive(Debug, Default)]
pub(super) struct Need<'k> {
    /// Sorted and distinct after [`Needs::sort`], unless the whole database is locked.
    pub(super) keys: SmallVec<&'k [u8], 4>,
    /// Whether the whole database is locked.
    pub(super) whole: bool,
    /// Whether the database is flushed, which requires knowing the contributors of its counters.
    pub(super) flushed: bool,
}

/// The locks needed by database number, which is also the locking order.
#[derive(Debug, Default)]
pub(crate) struct Needs<'k>(pub(super) ByDatabase<Need<'k>>);

impl<'k> Needs<'k> {
    /// Adds a key.
    pub(super) fn add_key(&mut self, database: StoredDatabase, key: &'k [u8]) {
        self.0.entry(database).keys.push(key);
    }

    /// Adds a whole database.
    pub(crate) fn add_database(&mut self, database: StoredDatabase) {
        self.0.entry(database).whole = true;
    }

    /// Adds the locks that a command needs.
    pub(super) fn add(&mut self, step: Step<'k>, server: &Server, session: &Session) {
        let number = step.database;
        let id = step.spec.id;
        match step.spec.mode {
            Mode::Flush => {
                for number in flushed_by(server, id, number) {
                    let need = self.0.entry(number);
                    need.whole = true;
                    need.flushed = true;
                }
            }
            Mode::AllKeys => {
                server
                    .parts_of(number)
                    .for_each(|part| self.add_database(part));
            }
            Mode::Data if matches!(id, CommandId::Copy | CommandId::Move) => {
                let Some(request) = CopyRequest::parse(step.spec.id, step.args) else {
                    self.0.entry(number);
                    return;
                };
                if let Some(transfer) = Transfer::of(server, session, step)
                    && let Some(target) = transfer.target
                {
                    self.add_key(target, request.target);
                }
                self.add_key(number, request.source);
                self.add_key(number, request.target);
            }
            Mode::Data => {
                let need = self.0.entry(number);
                need.keys.extend(step.spec.keys_in(step.args));
                need.whole |= has_dynamic_keys(id, step.args);
            }
            Mode::Script => {
                if !server.instance.shards.is_enabled() {
                    self.0.entry(number);
                }
                for key in step.spec.keys_in(step.args) {
                    self.add_key(number, key);
                }
            }
            _ => {}
        }
    }

    /// Returns a partition whose keys are needed, and which is not served.
    pub(super) fn departed(&self, server: &Server) -> Option<StoredDatabase> {
        self.used()
            .find(|number| !server.instance.shards.shows(*number))
    }

    /// Iterates over the databases in which any key is needed.
    pub(super) fn used(&self) -> impl Iterator<Item = StoredDatabase> {
        let needs = self.0.iter();
        needs.filter_map(|(number, need)| (need.whole || !need.keys.is_empty()).then_some(number))
    }

    /// Whether these locks include all of `others`.
    pub(super) fn cover(&self, others: &Needs<'_>) -> bool {
        others.0.iter().all(|(number, need)| {
            self.0.get(number).is_some_and(|held| {
                let has_keys = || {
                    !need.whole
                        && need
                            .keys
                            .iter()
                            .all(|key| held.keys.binary_search(key).is_ok())
                };
                (held.whole || has_keys()) && (held.flushed || !need.flushed)
            })
        })
    }

    /// Whether these locks include the keys that a command names. This is the fast path for the commands of a script.
    #[inline]
    pub(super) fn cover_keys(&self, step: Step<'_>) -> bool {
        self.0.get(step.database).is_some_and(|held| {
            let mut keys = step.spec.keys_in(step.args);
            held.whole || keys.all(|key| held.keys.binary_search(&key).is_ok())
        })
    }

    /// Replaces the locks on keys with locks on their whole databases.
    pub(super) fn widened(&self) -> Needs<'static> {
        let mut widened = Needs::default();
        for (number, need) in self.0.iter() {
            let all = widened.0.entry(number);
            (all.whole, all.flushed) = (true, need.flushed);
        }
        widened
    }

    /// Prepares the locks for [`Self::cover`] and [`Self::cover_keys`].
    pub(super) fn sort(&mut self) {
        for (_, need) in self.0.iter_mut().filter(|(_, need)| !need.whole) {
            need.keys.sort_unstable();
            need.keys.dedup();
        }
    }

    /// Adds locks that a script turned out to need.
    pub(super) fn extend(&mut self, more: &Needs<'_>) {
        for (number, need) in more.0.iter() {
            let held = self.0.entry(number);
            held.whole |= need.whole;
            held.flushed |= need.flushed;
        }
    }
}

/// Whether the keys that a command reads depend on stored data, as for `SORT` with a pattern.
pub(crate) fn has_dynamic_keys(id: CommandId, args: &[&[u8]]) -> bool {
    let has_star = |arg: &&[u8]| arg.contains(&b'*');
    matches!(id, CommandId::Sort | CommandId::SortRo) && args[2..].iter().any(has_star)
}
