//! The receiver's databases, as its hello describes them, and the reasons to repeat a hello.

use crate::message::{
    FullMode, Hello, HelloDatabase, Refusal, RefuseCode, Verdict, Welcome, WelcomeDatabase,
};
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::{Database, Store};

/// Returns the version vector of each database, and the full resync to request for it.
pub fn held_databases(
    store: &Store,
    kind: LinkKind,
    requested: Option<FullMode>,
) -> Vec<HelloDatabase> {
    if requested.is_some() && store.opened().next().is_none() {
        // The request needs a database to carry it. Otherwise it would wait for a later handshake, and discard the data
        // written until then. If opening fails, the first record reports the same error.
        drop(store.database(StoredDatabase(0)));
    }
    if kind == LinkKind::Replica && store.is_partitioned() {
        // The source counts the records in a hello as synced, and a move relies on that. A log that fails ends the link.
        drop(store.make_durable());
    }
    let held = store.opened().chain(store.leftovers()).map(|database| {
        let commit = database.commit();
        HelloDatabase {
            number: database.number,
            origins: commit.history.origins.clone(),
            vv: commit.history.vv.clone(),
            requested_resync: requested,
        }
    });
    held.collect()
}

/// Whether the receiver has any objects that a full resync might send again. If not, it gets whole chunks, which need
/// no round trips. `only` names the database of a session that has just one.
pub fn has_objects_to_compare(store: &Store, only: Option<StoredDatabase>) -> bool {
    if let Some(number) = only {
        return store.get(number).is_some_and(|it| has_objects(it));
    }
    let mut databases = store.opened().chain(store.leftovers());
    databases.any(|it| has_objects(it))
}

fn has_objects(database: &Database) -> bool {
    database.is_resyncing()
        || database.remnant_bytes() > 0
        || !database.commit().history.vv.is_empty()
}

/// Requests a full resync of each damaged database, and returns their numbers. A master keeps its own writes.
pub fn request_refills(store: &Store, hello: &mut Hello) -> Vec<StoredDatabase> {
    let mode = match hello.kind {
        LinkKind::Replica => FullMode::Rescue,
        LinkKind::Peer | LinkKind::Handover => FullMode::Merge,
    };
    let mut numbers = Vec::new();
    for held in &mut hello.databases {
        let database = store.get(held.number);
        if database.is_some_and(|it| it.damage().is_some()) {
            held.requested_resync.get_or_insert(mode);
            numbers.push(held.number);
        }
    }
    numbers
}

/// Returns why an accepted link has to be redialled after a while: the source has refused a database, or has deferred
/// the repair of a replica until it has fetched the records that only the replica has.
pub fn reason_to_redial(hello: &Hello, welcome: &Welcome) -> Option<Refusal> {
    let answers = || welcome.databases.iter();
    let refusal = answers().find_map(|answer| match &answer.verdict {
        Verdict::Refused(refusal) => Some(refusal.clone()),
        Verdict::Partial | Verdict::Full(_) => None,
    });
    let is_repairable = |answer: &WelcomeDatabase| {
        let is_damaged = |held: &HelloDatabase| held.number == answer.number && held.vv.has_holes();
        hello.databases.iter().any(is_damaged) && !answer.vv.has_holes()
    };
    let awaits_repair = hello.kind == LinkKind::Replica
        && answers().all(|answer| answer.verdict == Verdict::Partial)
        && answers().any(is_repairable);
    let text = "handover first: this instance is repaired once the source has fetched the records that only it has";
    refusal.or_else(|| awaits_repair.then(|| Refusal::new(RefuseCode::HandoverFirst, text)))
}
