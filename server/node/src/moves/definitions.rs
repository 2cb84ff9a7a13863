//! The function libraries and stored users that a new shard takes over with its first partition.
//!
//! Clients define them on the shards that have slots. So until a shard has any, it mirrors the shard from which it
//! copies, removals included: a volume that is used again must not bring back a deleted user. The old shard refuses
//! the switch if they have changed since it listed them.

use crate::auth::users;
use crate::replication::shared::Shared;
use crate::replication::single::Tunnel;
use crate::state::functions;
use crate::state::server::Server;
use anyhow::{Context as _, Result};
use std::collections::BTreeMap;
use tandem_link::shards::leave;
use tandem_merge::Kind;
use tandem_proto::Value;
use tandem_proto::reply::Reply;
use tandem_proto::shards::Move;
use tandem_store::{Locked, SYSTEM, StoreError};

/// The hashes in the system database, in the order of the reply.
const KEYS: [&[u8]; 2] = [functions::KEY, users::KEY];

type Fields = BTreeMap<Vec<u8>, Vec<u8>>;

fn read(locked: &Locked<'_>, key: &[u8]) -> Result<Fields, StoreError> {
    locked.read(|view| {
        let draft = view.draft();
        let fields = draft.elements(key, Kind::Hash);
        fields
            .map(|(name, value)| (name.to_vec(), value.into_owned()))
            .collect()
    })
}

/// Writes the reply to `TANDEM SHARDS DEFINITIONS`. Blocks.
pub(crate) fn list(
    shared: &Shared,
    tunnel: Option<&mut Tunnel>,
    id: &Move,
    reply: &mut Reply<'_>,
) -> Result<()> {
    leave::ordered(shared, id)?;
    let instance = &shared.instance;
    let tunnel = tunnel.context("no session has begun on this connection")?;
    if !tunnel.take_change() && !tunnel.watches.is_empty() {
        reply.null();
        return Ok(());
    }
    let system = instance.store.open_stored(SYSTEM)?;
    reply.array(KEYS.len());
    for key in KEYS {
        let mut locked = system.lock_one(key, instance.clock.now())?;
        let fields = read(&locked, key)?;
        tunnel.watches.push(locked.watch(key));
        reply.array(2 * fields.len());
        for (name, value) in &fields {
            reply.bulk(name);
            reply.bulk(value);
        }
    }
    Ok(())
}

fn decode(reply: &Value) -> Option<[Fields; KEYS.len()]> {
    let bytes = |word: &Value| word.as_bytes().map(<[u8]>::to_vec);
    let hash = |words: &Value| {
        let pairs = words.as_elements()?.chunks_exact(2);
        pairs.map(|it| bytes(&it[0]).zip(bytes(&it[1]))).collect()
    };
    let hashes: Option<Vec<Fields>> = reply.as_elements()?.iter().map(hash).collect();
    hashes?.try_into().ok()
}

/// Makes the local definitions equal to those in a reply of [`list`], durably. Blocks.
pub(super) fn mirror(server: &Server, reply: &Value) -> Result<()> {
    let hashes = decode(reply).context("the reply is not a list of definitions")?;
    let (instance, now) = (&server.instance, server.instance.clock.now());
    let system = instance.store.open_stored(SYSTEM)?;
    for (key, theirs) in KEYS.into_iter().zip(hashes) {
        let mut locked = system.lock_one(key, now)?;
        locked.own().ok_or(StoreError::NotWriter)?;
        if read(&locked, key)? != theirs {
            let ((), effects) = locked.draft(|draft| {
                draft.delete(key);
                for (name, value) in &theirs {
                    draft.put(key, Kind::Hash, name, value);
                }
            })?;
            locked.commit(&effects)?;
        }
    }
    let durable = system.log.durable();
    if system.sync()? > durable {
        instance.announce_log();
        instance.logs.announce_durable();
    }
    Ok(server.frontend.users.load_stored(&instance.store, now)?)
}
