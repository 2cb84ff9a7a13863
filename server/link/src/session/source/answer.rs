//! The source's decision about each database, and checks for instances that must not be linked.

use super::prefix::Prefix;
use crate::message::{
    FullMode, Hello, HelloDatabase, Refusal, RefuseCode, Verdict, WelcomeDatabase,
};
use crate::session::endpoint::Endpoint;
use crate::session::handshake::{Held, Overlap, judge, shorten};
use crate::session::replicas::repeats_merges;
use crate::session::state::state_of;
use std::collections::BTreeMap;
use tandem_merge::{Origin, Origins, VersionVector};
use tandem_proto::status::{LinkKind, LinkState};
use tandem_proto::{ServerId, StoredDatabase};
use tandem_store::{Store, StoreError};

/// Decides about each database that either side has. No database stays locked between two
/// decisions. `is_same_cluster` says whether both sides named the same data set in the handshake.
pub fn answer_databases(
    store: &Store,
    endpoint: &Endpoint,
    hello: &Hello,
    is_same_cluster: bool,
) -> Result<Vec<WelcomeDatabase>, StoreError> {
    let nothing = HelloDatabase {
        number: StoredDatabase(0),
        origins: Origins::default(),
        vv: VersionVector::new(),
        requested_resync: hello
            .databases
            .iter()
            .map(|database| database.requested_resync)
            .reduce(Option::and)
            .flatten(),
    };
    let mut wanted: BTreeMap<StoredDatabase, &HelloDatabase> = store
        .opened()
        .map(|database| (database.number, &nothing))
        .collect();
    wanted.extend(
        hello
            .databases
            .iter()
            .map(|database| (database.number, database)),
    );
    // A removed group that rejoins must never hold only the beginning of the log. That would look like its old data,
    // and the next handshake would refuse it.
    let removed = endpoint
        .reservations
        .removed()
        .remove(&hello.server_id)
        .unwrap_or_default();
    // A new replica of a shard must not be promoted while it has the shard map, but not yet the records of a
    // partition's move. A full resync makes it ineligible until it has all databases.
    let is_empty = |it: &HelloDatabase| it.vv.is_empty();
    let is_new = hello.kind == LinkKind::Replica && hello.databases.iter().all(is_empty);
    let filling = (is_new && store.is_partitioned()).then_some(FullMode::Rescue);
    let is_in_chain = hello.kind == LinkKind::Replica && endpoint.chain.follows();
    let answer = |(number, theirs): (StoredDatabase, &HelloDatabase)| {
        let mut theirs = theirs.clone();
        if store.place(number).is_absent() {
            // Another shard has this partition. The receiver gets its own state back, until its shard map says so too.
            return Ok(WelcomeDatabase {
                number,
                origins: theirs.origins,
                vv: theirs.vv,
                verdict: Verdict::Partial,
            });
        }
        // The receiver gets the log instead of a merge that is known to fail, and asks again.
        let is_unreadable = || {
            store
                .get(number)
                .is_some_and(|it| it.check_scannable().is_err())
        };
        if theirs.requested_resync == Some(FullMode::Merge) && is_unreadable() {
            theirs.requested_resync = None;
        }
        theirs.requested_resync = theirs.requested_resync.or(filling);
        if removed
            .get(&number)
            .is_some_and(|frontier| !frontier.is_reached_by(&theirs.origins, &theirs.vv))
        {
            theirs.requested_resync.get_or_insert(FullMode::Merge);
        }
        let mut answer = answer_database(store, hello, number, &theirs, is_same_cluster)?;
        if is_in_chain && answer.verdict == Verdict::Partial && theirs.is_ahead_of(&answer) {
            answer.verdict = ahead_of_replica();
        }
        Ok(answer)
    };
    wanted.into_iter().map(answer).collect()
}

/// Refuses a replica that has more than its source, which is a replica too. Only a primary can fetch those records.
fn ahead_of_replica() -> Verdict {
    let text = "handover first: the source is a replica, and lacks records that this instance has; if that lasts, \
                follow its primary once, which fetches them";
    Verdict::Refused(Refusal::new(RefuseCode::HandoverFirst, text))
}

/// Decides about one database, of which the receiver holds `theirs`.
pub fn answer_database(
    store: &Store,
    hello: &Hello,
    number: StoredDatabase,
    theirs: &HelloDatabase,
    is_same_cluster: bool,
) -> Result<WelcomeDatabase, StoreError> {
    let Some(database) = store.database(number)? else {
        return Ok(absent(number, store.count()));
    };
    let (log_bytes, is_damaged) = (database.log.bytes(), database.damage().is_some());
    let commit = database.commit();
    let history = &commit.history;
    let mut held = Held::new(&theirs.origins, &theirs.vv, &history.origins);
    if repeats_merges(hello) && !held.is_empty() {
        held.vv = commit.with_logged_merges(&held.vv);
    }
    let judged = |requested| judge(hello.kind, &held, requested, history, is_same_cluster);
    // The scan of a damaged tree would fail, so the receiver gets the log for as long as that is enough.
    let is_put_off = |mode: &FullMode| is_damaged && *mode == FullMode::Rescue && !held.is_empty();
    let mut verdict = judged(theirs.requested_resync.filter(|mode| !is_put_off(mode)));
    if hello.merges_lost_place && state_of(&verdict) == LinkState::LostPlace {
        verdict = judged(Some(FullMode::Merge));
    }
    let mut answer = WelcomeDatabase {
        number,
        origins: history.origins.clone(),
        vv: history.vv.clone(),
        verdict: if is_damaged {
            verdict
        } else {
            shorten(verdict, hello.kind, &held, history, log_bytes)
        },
    };
    drop(commit);
    let needs_hole = theirs.requested_resync.is_none()
        && matches!(&answer.verdict, Verdict::Refused(it) if it.code == RefuseCode::Hole);
    if needs_hole && Prefix::exists(database, hello.kind, theirs) {
        answer.verdict = Verdict::Partial;
    }
    Ok(answer)
}

fn absent(number: StoredDatabase, count: u32) -> WelcomeDatabase {
    let text = format!(
        "the source has {count} databases and no database {number}; set `databases` to the same \
         number on all instances"
    );
    WelcomeDatabase {
        number,
        origins: Origins::default(),
        vv: VersionVector::new(),
        verdict: Verdict::Refused(Refusal::new(RefuseCode::Database, text)),
    }
}

/// Refuses another master if the two data sets use the same server ids for different groups.
pub fn check_server_ids(store: &Store, server_id: ServerId, hello: &Hello) -> Result<(), Refusal> {
    if hello.kind != LinkKind::Peer {
        return Ok(());
    }
    let mut overlap = Overlap::new(server_id, hello.server_id);
    for theirs in &hello.databases {
        if let Some(database) = store.get(theirs.number) {
            overlap.add(&database.commit().history, &theirs.origins, &theirs.vv);
        }
    }
    overlap.refusal().map_or(Ok(()), Err)
}

/// Detects a cloned volume (rule 8): another instance holds more records of the local origin than this instance has
/// written. The version vectors in `held` were sent before this check, so nothing else can put them ahead.
pub fn check_not_cloned<'a>(
    store: &Store,
    own: Option<Origin>,
    held: impl IntoIterator<Item = (StoredDatabase, &'a Origins, &'a VersionVector)>,
) -> Result<(), Refusal> {
    let Some(own) = own else { return Ok(()) };
    for (number, origins, vv) in held {
        let theirs = origins.get(&own).map_or(0, |index| vv.high(index));
        let mine = store.get(number).map_or(0, |database| {
            let history = &database.commit().history;
            let index = history.origins.get(&own);
            index.map_or(0, |index| history.vv.high(index))
        });
        if theirs > mine {
            let text = format!(
                "the current origin of server id {} has sequence {theirs} elsewhere and {mine} \
                 here in database {number}: one of the two volumes is a clone; start one of them empty",
                own.server_id
            );
            return Err(Refusal::new(RefuseCode::Cloned, text));
        }
    }
    Ok(())
}
