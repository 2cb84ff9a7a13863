//! Stores the [definitions](definitions) of a group, keeps those of all shards equal, and puts them into effect
//! on each instance.
//!
//! Every shard compares its digest with that of the first shard, and they merge if those differ. A shard that receives
//! a partition also merges with the old one, which refuses the switch if its definitions have changed since.

pub(crate) mod clusters;
mod definitions;
mod earlier;

use crate::auth::hashes;
use crate::state::server::Server;
use crate::state::sharing::{Applied, Edit, Fields, SHARED_SETTINGS, Start};
use anyhow::{Context as _, Result, anyhow, ensure};
use definitions::{Definitions, KEYS, Kind, STAMPS_KEY};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tandem_config::{Config, Effect};
use tandem_instance::caller::Caller;
use tandem_link::shards::{Layout, leave};
use tandem_merge::Kind::Hash;
use tandem_merge::{Draft, Stamp};
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::reply::{Protocol, Reply, encoded};
use tandem_proto::shards::Move;
use tandem_proto::value::decode;
use tandem_proto::{Address, ShardId, Value};
use tandem_replication::pipe::single::Tunnel;
use tandem_replication::state::shared::Shared;
use tandem_script::{Script, digest};
use tandem_store::{Receipt, SYSTEM, StoreError};
use tokio::task::block_in_place;
use tokio::time::timeout;

/// Interval at which an instance looks for changes that other instances have made.
const PERIOD: Duration = Duration::from_millis(250);
/// Length of the pause after a round, in multiples of its duration, and its upper limit.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for a majority, within the caller's [`CALL_TIMEOUT`].
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// Largest reply of another shard, which sends all its definitions at once.
pub(crate) const REPLY_BYTES_MAX: usize = 1 << 30;

/// Shares the definitions until the runtime stops.
pub(crate) async fn run(server: Arc<Server>) {
    // The exchange has a loop of its own, so that a silent shard does not hold up the local changes.
    let stored = tokio::sync::Notify::new();
    let mut line = None;
    let storing = async {
        loop {
            drop(timeout(PERIOD, server.sharing.changed.notified()).await);
            let begun = Instant::now();
            if !is_current(&server) {
                block_in_place(|| refresh_or_log(&server));
            }
            stored.notify_one();
            // Stamps and exchanges cover all definitions, so many changes have to share one.
            tokio::time::sleep((begun.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
    };
    let exchanging = async {
        loop {
            stored.notified().await;
            if let Err(error) = exchange(&server, &mut line).await {
                tracing::debug!(%error, "failed to share the definitions");
            }
        }
    };
    tokio::join!(storing, exchanging);
}

/// Returns the number of the first shard, unless that is this one, or its address is unknown.
fn first_shard(layout: &Layout) -> Option<ShardId> {
    let (number, shard) = layout.assignment.map.shards.first_key_value()?;
    (*number != layout.assignment.shard && shard.is_known()).then_some(*number)
}

/// Merges with the first shard, if this instance takes the writes of another one.
async fn exchange(server: &Server, line: &mut Option<(Address, Caller)>) -> Result<()> {
    let instance = &server.instance;
    // The connection is put back only after a complete exchange.
    let previous = line.take();
    let Some(layout) = instance.shards.layout() else {
        return Ok(());
    };
    if !instance.is_writable() || !instance.is_entrance() {
        return Ok(());
    }
    let Some(first) = first_shard(&layout) else {
        return Ok(());
    };
    let address = &instance
        .entrance_of(first)
        .context("the shard was removed")?;
    let cluster = &layout.assignment.map.id;
    let mut caller = match previous.filter(|(called, _)| called == address) {
        Some((_, caller)) => caller,
        None => Caller::new(address.clone(), None).with_reply_bytes_max(REPLY_BYTES_MAX),
    };
    let mut share = async |digest: String, own: Vec<u8>| {
        let args =
            AdminCommand::Shards(ShardsCommand::Share(cluster.clone(), digest, own)).to_args();
        tokio::select! {
            reply = caller.call(instance, &args, CALL_TIMEOUT) => reply.map_err(anyhow::Error::from),
            () = instance.entrance_left(first, address) => Err(anyhow!("the first shard has another master")),
        }
    };
    let digest = server.sharing.applied.lock().digest.clone();
    let reply = share(digest, Vec::new()).await?;
    if reply != Value::Null {
        let theirs =
            Definitions::decode(&reply).context("the reply is not a list of definitions")?;
        let generation = instance.quorum.generation();
        let own = block_in_place(|| merge(server, &theirs))?;
        let digest = own.digest();
        if digest != theirs.digest() {
            block_in_place(|| await_commit(server, generation))?;
            let newer = encoded(Protocol::Resp2, |reply| own.without(&theirs).encode(reply));
            share(digest, newer).await?;
        }
    }
    *line = Some((address.clone(), caller));
    Ok(())
}

/// Writes the reply to `TANDEM SHARDS SHARE`. Blocks.
pub(crate) fn answer(
    server: &Server,
    digest: &str,
    theirs: &[u8],
    reply: &mut Reply<'_>,
) -> Result<()> {
    if let Some((theirs, _)) = decode(theirs)? {
        let theirs = Definitions::decode(&theirs).context("these are not definitions")?;
        merge(server, &theirs)?;
    }
    refresh(server)?;
    if server.sharing.applied.lock().digest == digest {
        reply.null();
    } else {
        committed(server)?.encode(reply);
    }
    Ok(())
}

/// Writes the reply to `TANDEM SHARDS DEFINITIONS`. Blocks.
pub(crate) fn list(
    server: &Server,
    shared: &Shared,
    tunnel: Option<&mut Tunnel>,
    id: &Move,
    reply: &mut Reply<'_>,
) -> Result<()> {
    leave::ordered(shared, id)?;
    let tunnel = tunnel.context("no session has begun on this connection")?;
    refresh(server)?;
    let has_changed = tunnel.take_change();
    if !has_changed && !tunnel.watches.is_empty() {
        reply.null();
        return Ok(());
    }
    // Before the reading, so that no change falls between the two.
    let system = server.instance.store.open_stored(SYSTEM)?;
    let mut locked = system.lock_keys(KEYS.into_iter(), server.instance.clock.now())?;
    tunnel.watches = KEYS.map(|key| locked.watch(key)).into();
    drop(locked);
    committed(server)?.encode(reply);
    Ok(())
}

/// Returns the definitions once a majority has them. Blocks.
fn committed(server: &Server) -> Result<Definitions> {
    let generation = server.instance.quorum.generation();
    let definitions = update(server, |_| {})?;
    await_commit(server, generation)?;
    Ok(definitions)
}

/// Waits until a majority has the definitions that were read in this generation of the quorum. Only then may another
/// shard see them. Blocks.
fn await_commit(server: &Server, generation: u64) -> Result<()> {
    let instance = &server.instance;
    let Some(system) = instance.store.get(SYSTEM) else {
        return Ok(());
    };
    let is_current = || instance.quorum.generation() == generation;
    let is_committed = system.await_committed(system.last_record(), COMMIT_TIMEOUT, is_current);
    ensure!(
        is_committed && is_current(),
        "no majority of the shard has its definitions yet; try again"
    );
    Ok(())
}

/// Takes over the definitions in a reply of [`list`], durably. Blocks.
pub(crate) fn inherit(server: &Server, reply: &Value) -> Result<()> {
    let instance = &server.instance;
    let theirs = Definitions::decode(reply).context("the reply is not a list of definitions")?;
    ensure!(instance.is_writable(), StoreError::NotWriter);
    merge(server, &theirs)?;
    let system = instance.store.open_stored(SYSTEM)?;
    let durable_before = system.log.durable();
    let durable = system.make_durable()?;
    if durable > durable_before {
        instance.logs.announce_durable();
    }
    Ok(())
}

fn merge(server: &Server, theirs: &Definitions) -> Result<Definitions, StoreError> {
    update(server, |own| {
        assert!(
            own.are_stamped(),
            "a merge would overwrite local changes that have no stamp"
        );
        for (kind, name) in own.merge(theirs) {
            // A client may send the same change to every shard, and `FUNCTION` and `ACL` must not refuse it here.
            if matches!(kind, Kind::Library | Kind::User) {
                server.sharing.receive((kind.key(), name));
            }
        }
    })
}

/// Whether nothing has changed since the last [`update`], and none is running.
fn is_current(server: &Server) -> bool {
    let Some(applied) = server.sharing.applied.try_lock() else {
        return false;
    };
    let has_changed = match &applied.watches[..] {
        [] => applied.start.is_none() || server.instance.store.get(SYSTEM).is_some(),
        watches => watches.iter().any(|it| it.load(Ordering::Relaxed)),
    };
    let lacks_stamps = applied.digest.is_empty() && is_stamping(server);
    let has_changed = has_changed || (applied.has_overridden && is_unsharded_primary(server));
    drop(applied);
    !has_changed && !lacks_stamps && server.sharing.edits.lock().is_empty()
}

/// Brings the definitions up to date, if anything has changed since the last time. Blocks.
fn refresh(server: &Server) -> Result<(), StoreError> {
    if is_current(server) || add_scripts(server)? == Remainder::Nothing {
        return Ok(());
    }
    update(server, |_| {}).map(drop)
}

/// Like [`refresh`], for a caller that goes on in any case. Failures of the disk are reported elsewhere.
pub(crate) fn refresh_or_log(server: &Server) {
    if let Err(error) = refresh(server) {
        tracing::debug!(%error, "failed to update the definitions");
    }
}

/// The work that [`add_scripts`] has left for an [`update`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remainder {
    Nothing,
    /// All edits are stored, but have no stamps yet.
    Stamps,
    Everything,
}

/// Stores the scripts that were loaded here, and caches those that have arrived. Unlike an [`update`], this reads none
/// of the other definitions. Blocks.
fn add_scripts(server: &Server) -> Result<Remainder, StoreError> {
    let mut applied = server.sharing.applied.lock();
    let is_stamping = is_stamping(server);
    let system = server.instance.store.get(SYSTEM);
    let is_prepared = !applied.watches.is_empty()
        && applied.was_stamping == is_stamping
        && !(applied.has_overridden && is_unsharded_primary(server));
    let Some(system) = system.filter(|_| is_prepared) else {
        return Ok(Remainder::Everything);
    };
    let stores_edits = is_stamping || is_unsharded_primary(server);
    let mut locked = system.lock_keys(watched_keys(), server.instance.clock.now())?;
    // If this ends early, an update has to read the changes that are taken here.
    applied.watches.clear();
    let has_no_settings = locked.take_written_fields(Kind::Setting.key()) == Some(BTreeSet::new());
    let has_only_scripts = (locked.take_written_fields(STAMPS_KEY))
        .is_some_and(|fields| fields.iter().all(|it| Kind::Script.has_field(it)));
    let arrived = locked.take_written_fields(Kind::Script.key());
    let Some(mut digests) = arrived.filter(|_| has_no_settings && has_only_scripts) else {
        return Ok(Remainder::Everything);
    };
    let mut edits = server.sharing.edits.lock();
    let is_needless = |edit: &Edit| !is_stamping && matches!(edit, Edit::Library(_));
    if !(edits.iter()).all(|edit| matches!(edit, Edit::Script(_)) || is_needless(edit)) {
        return Ok(Remainder::Everything);
    }
    let loaded = std::mem::take(&mut *edits);
    drop(edits);
    let mut receipt = None;
    if stores_edits && locked.own().is_some() {
        let ((), effects) = locked.draft(|draft| put_scripts(&loaded, &mut digests, draft))?;
        receipt = locked.commit(&effects)?;
        locked.take_written_fields(Kind::Script.key());
    }
    let bodies: Fields = locked.read(|view| {
        let draft = view.draft();
        let body = |name: &[u8]| Some(draft.element(Kind::Script.key(), Hash, name)?.into_owned());
        (digests
            .into_iter()
            .filter_map(|name| body(&name).map(|body| (name, body))))
        .collect()
    })?;
    applied.watches = watched_keys().map(|key| locked.watch(key)).collect();
    applied.digest.clear();
    applied.receipt = receipt.or(applied.receipt);
    drop(locked);
    let edits = server.sharing.edits.lock();
    // After a flush, the next update decides which scripts remain.
    if !edits.iter().any(|edit| matches!(edit, Edit::ScriptFlush)) {
        cache_scripts(server, bodies.values());
    }
    drop(edits);
    applied.scripts.extend(bodies.into_keys());
    if receipt.is_some() {
        system.flush_all()?;
        server.instance.announce_log();
    }
    Ok(if is_stamping {
        Remainder::Stamps
    } else {
        Remainder::Nothing
    })
}

/// Writes the scripts among these edits that are not stored yet, and adds the digests of all to `digests`.
fn put_scripts(edits: &[Edit], digests: &mut BTreeSet<Vec<u8>>, draft: &mut Draft<'_>) {
    for edit in edits {
        if let Edit::Script(body) = edit {
            let (key, name) = (Kind::Script.key(), digest(body));
            if draft.element(key, Hash, &name).is_none() {
                draft.put(key, Hash, &name, body);
            }
            digests.insert(name.to_vec());
        }
    }
}

/// Returns the keys whose changes are put into effect.
fn watched_keys() -> impl Iterator<Item = &'static [u8]> {
    KEYS.into_iter().chain([hashes::DELETED])
}

/// Stores the edits so far. Returns the record that a reply has to wait for, unless a majority has it. Blocks.
pub(crate) fn store_edits(server: &Server) -> Option<Receipt> {
    if !is_current(server) && !add_scripts(server).is_ok_and(|left| left != Remainder::Everything) {
        refresh_or_log(server);
    }
    let receipt = server.sharing.applied.lock().receipt?;
    let system = server.instance.store.get(SYSTEM)?;
    let is_own = system.own() == Some(receipt.dot.origin);
    (is_own && system.committed() < receipt.lsn).then_some(receipt)
}

/// Whether this instance writes the stamps. Without a map, a shard cannot tell whether its definitions are in use.
/// Outside of shards, only a gateway that [shares them](clusters) needs stamps.
fn is_stamping(server: &Server) -> bool {
    let instance = &server.instance;
    if !instance.is_writable() {
        return false;
    }
    if instance.shards.is_enabled() {
        return instance.shards.layout().is_some();
    }
    let is_gateway = server.gateway().is_some_and(|it| it.is_active_gateway());
    is_gateway && instance.catalog.known().shares_definitions()
}

/// Stores the local changes and those of `change` in one record, and puts the result into effect. A replica only does
/// the latter. Blocks.
fn update(
    server: &Server,
    change: impl FnOnce(&mut Definitions),
) -> Result<Definitions, StoreError> {
    let instance = &server.instance;
    let mut applied = server.sharing.applied.lock();
    let edits = std::mem::take(&mut *server.sharing.edits.lock());
    let now = instance.clock.now();
    applied.start.get_or_insert_with(|| Start {
        time: now,
        settings_begin: earlier::settings_begin(server),
    });
    let stores_edits = !edits.is_empty() && is_unsharded_primary(server);
    if stores_edits {
        instance.store.open_stored(SYSTEM)?;
    }
    let Some(system) = instance.store.get(SYSTEM) else {
        return Ok(Definitions::default());
    };
    let mut locked = system.lock_keys(watched_keys(), now)?;
    let old = locked.read(|view| Definitions::read(&view.draft()))?;
    let mut new = old.clone();
    if is_unsharded_primary(server) && locked.own().is_some() {
        // It would otherwise return when its key leaves the configuration.
        let config = instance.config.read();
        let overridden = SHARED_SETTINGS.into_iter().filter(|key| {
            let setting = old.setting(key);
            setting.is_some_and(|(_, time)| is_overridden(&config, &applied, key, time))
        });
        overridden.for_each(|key| new.forget_setting(key));
    }
    let is_stamping = is_stamping(server) && locked.own().is_some();
    if is_stamping {
        if earlier::are_left_over(server, &old) {
            new = Definitions::default();
        }
        // The age of definitions from before the first stamps is unknown, so they lose against every later change.
        let time = if old.are_stamped() || instance.shards.is_enabled() {
            now
        } else {
            instance.catalog.known().precedence() as Stamp
        };
        new.stamp(edits, time);
        change(&mut new);
    } else if stores_edits && locked.own().is_some() {
        new.stamp_settings(edits, now);
    }
    if is_stamping || new != old {
        let ((), effects) = locked.draft(|draft| new.write(&old, draft))?;
        applied.receipt = locked.commit(&effects)?.or(applied.receipt);
    }
    applied.watches = watched_keys().map(|key| locked.watch(key)).collect();
    for key in [Kind::Script.key(), Kind::Setting.key(), STAMPS_KEY] {
        locked.take_written_fields(key);
    }
    applied.was_stamping = is_stamping;
    applied.digest = if is_stamping {
        new.digest()
    } else {
        String::new()
    };
    drop(locked);
    if new != old {
        system.flush_all()?;
        server.instance.announce_log();
        server.frontend.users.load_stored(instance)?;
    }
    let effect = apply(server, &new, &mut applied);
    drop(applied);
    if !effect.changed.is_empty() {
        server.reconfigured(&effect);
    }
    Ok(new)
}

/// Puts the stored scripts and settings into effect, unless a command has just changed them again.
fn apply(server: &Server, stored: &Definitions, applied: &mut Applied) -> Effect {
    // The lock is held to the end, so that no command changes them meanwhile.
    let edits = server.sharing.edits.lock();
    if edits.iter().any(Edit::is_replacement) {
        return Effect::default();
    }
    apply_scripts(server, &stored.scripts, &edits, applied);
    apply_settings(server, stored, applied)
}

fn apply_scripts(server: &Server, scripts: &Fields, edits: &[Edit], applied: &mut Applied) {
    let loaded_again: BTreeSet<_> = (edits.iter())
        .filter_map(|edit| match edit {
            Edit::Script(body) => Some(digest(body).to_vec()),
            _ => None,
        })
        .collect();
    for digest in applied.scripts.difference(&loaded_again) {
        if !scripts.contains_key(digest) {
            server.scripts.remove(digest);
        }
    }
    // A replica may have flushed its cache.
    let is_cached = |digest: &[u8]| digest.try_into().is_ok_and(|it| server.scripts.has(it));
    let is_applied = |digest: &Vec<u8>| applied.scripts.contains(digest) && is_cached(digest);
    let added = scripts.iter().filter(|(digest, _)| !is_applied(digest));
    cache_scripts(server, added.map(|(_, body)| body));
    applied.scripts = scripts.keys().cloned().collect();
}

fn cache_scripts<'b>(server: &Server, bodies: impl Iterator<Item = &'b Vec<u8>>) {
    for script in bodies.filter_map(|body| Script::parse(body).ok()) {
        server.scripts.add(script, true);
    }
}

fn apply_settings(server: &Server, stored: &Definitions, applied: &mut Applied) -> Effect {
    let mut effect = Effect::default();
    let mut config = server.instance.config.write();
    applied.has_overridden = false;
    for key in SHARED_SETTINGS {
        let Some((value, time)) = stored.setting(key) else {
            continue;
        };
        let is_overridden = is_overridden(&config, applied, key, time);
        applied.has_overridden |= is_overridden;
        let previous = applied.settings.insert(key, time);
        if previous == Some(time) || is_overridden {
            continue;
        }
        match config.set(&[(key, &value)]) {
            Ok(one) if one.changed.is_empty() => {}
            Ok(one) => {
                tracing::info!(key, value, "applied a stored setting");
                effect.changed.extend(one.changed);
            }
            Err(error) => tracing::warn!(key, %error, "failed to apply a setting of the cluster"),
        }
    }
    effect
}

/// Whether the configuration takes precedence over a setting from this time, which it does up to the start. Over one
/// from before a rollback, it does so even without naming the key.
fn is_overridden(config: &Config, applied: &Applied, key: &str, time: Stamp) -> bool {
    applied.start.is_some_and(|start| {
        time < start.settings_begin || (config.named.contains(key) && time < start.time)
    })
}

fn is_unsharded_primary(server: &Server) -> bool {
    server.instance.is_writable() && !server.instance.shards.is_enabled()
}
