//! Converts the database numbers of clients to stored databases.

use crate::commands::step::Step;
use crate::state::server::Server;
use crate::state::session::Session;
use std::sync::Arc;
use tandem_execute::CopyRequest;
use tandem_proto::command::CommandId;
use tandem_proto::number::parse_i64;
use tandem_proto::{Code, Refusal, StoredDatabase};
use tandem_store::{Database, Store, StoreError};

pub(crate) const OUT_OF_RANGE: Refusal = Refusal::fixed(Code::Err, "DB index is out of range");

/// Returns a stored database, which is opened on first use.
#[inline]
pub(crate) fn database(
    server: &Server,
    stored: StoredDatabase,
) -> Result<&Arc<Database>, StoreError> {
    let store = &server.instance.store;
    match store.get(stored) {
        Some(database) => Ok(database),
        None => store.open_stored(stored),
    }
}

/// Returns a number that a client has sent, if there is such a database.
pub(crate) fn existing(server: &Server, index: i32) -> Option<u32> {
    let number = u32::try_from(index).ok()?;
    (number < server.instance.store.count()).then_some(number)
}

/// Returns the stored database that the argument of `SELECT` names.
pub(crate) fn select(
    server: &Server,
    session: &Session,
    word: &[u8],
) -> Result<StoredDatabase, Refusal> {
    let index = parse_i64(word).ok_or(Refusal::NOT_INTEGER)?;
    let Ok(index) = i32::try_from(index) else {
        return Err(Refusal::err(format_args!(
            "value is out of range, value must between {} and {}",
            i32::MIN,
            i32::MAX
        )));
    };
    let number = existing(server, index).ok_or(OUT_OF_RANGE)?;
    Ok(session.stored(number))
}

/// Returns the stored databases that are open.
pub(crate) fn all_opened(store: &Store) -> Vec<StoredDatabase> {
    store.opened().map(|database| database.number).collect()
}

/// Returns the stored databases that have these numbers now; `None` if one of them does not exist.
///
/// The only database of a shard consists of all that it has open, whether served or not.
pub(crate) fn stored_of_numbers(store: &Store, numbers: &[u32]) -> Option<Vec<StoredDatabase>> {
    let is_shard = store.is_partitioned();
    let count = if is_shard { 1 } else { store.count() };
    if numbers.iter().any(|number| *number >= count) {
        return None;
    }
    if is_shard {
        return Some(all_opened(store));
    }
    let numbering = store.numberings().current();
    let stored = numbers.iter().map(|number| numbering.stored(*number));
    Some(stored.collect())
}

/// A `COPY` or `MOVE` into another database.
pub(crate) struct Transfer<'q> {
    pub(crate) request: CopyRequest<'q>,
    /// Stored number of that database; `None` if it does not exist.
    pub(crate) target: Option<StoredDatabase>,
}

impl<'q> Transfer<'q> {
    /// Returns `None` for a step that stays in its database.
    #[inline]
    pub(crate) fn of(server: &Server, session: &Session, step: Step<'q>) -> Option<Self> {
        let request = CopyRequest::parse(step.spec.id, step.args)?;
        let number = existing(server, request.database?);
        if number == Some(session.number_of(step.database)) {
            return None;
        }
        let target = number.map(|number| session.stored(number));
        Some(Self { request, target })
    }
}

/// Opens the stored databases that the client sees as one.
pub(crate) fn open_parts<'s>(
    server: &'s Server,
    session: &Session,
) -> Result<Vec<&'s Database>, StoreError> {
    let numbers = server.parts_of(session.database);
    numbers
        .map(|number| database(server, number).map(|it| &**it))
        .collect()
}

/// Returns the stored databases that `FLUSHDB` or `FLUSHALL` empties.
pub(crate) fn flushed_by(
    server: &Server,
    id: CommandId,
    selected: StoredDatabase,
) -> Vec<StoredDatabase> {
    if id == CommandId::FlushDb || server.instance.shards.is_enabled() {
        return server.parts_of(selected).collect();
    }
    let open = server.instance.store.selectable();
    open.map(|one| one.number).collect()
}
