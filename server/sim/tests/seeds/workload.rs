//! Client writes: random commands on contended keys, and additions to each origin's set in the ledger.

use crate::commands::{self, CommandLine};
use crate::failure::Failure;
use crate::instance::Instance;
use crate::ledger::{Ledger, key_of};
use std::collections::BTreeMap;
use std::sync::Arc;
use tandem_execute::{Env, execute, fast};
use tandem_merge::draft::Removal;
use tandem_merge::stamp::ms_of;
use tandem_merge::{EffectWriter, Kind, Objects, Origin, Stamp};
use tandem_proto::{Protocol, Reply, StoredDatabase, command};
use tandem_sim::random::Random;
use tandem_store::{Database, Locked, Receipt, StoreError};

/// Runs commands as one record; `None` when they changed nothing or were refused for now.
fn run(
    database: &Arc<Database>,
    (life, now): (Origin, Stamp),
    commands: &[CommandLine],
    random: &mut Random,
) -> Result<Option<Receipt>, Failure> {
    answered(commit(database, (life, now), commands, random)?.1)
}

/// Lets three in four origins name generations. The others write as while the level waits, and so do shards.
fn raise_level(instance: &Instance, database: &Database, life: Origin) {
    if !instance.shards.is_enabled() && !life.incarnation.is_multiple_of(4) {
        database.admit_generations();
    }
}

/// The replies to commands, and the result of writing their record.
type Committed = (Vec<u8>, Result<Option<Receipt>, StoreError>);

fn commit(
    database: &Arc<Database>,
    (life, now): (Origin, Stamp),
    commands: &[CommandLine],
    random: &mut Random,
) -> Result<Committed, Failure> {
    let mut calls = Vec::new();
    for words in commands {
        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let spec = command::lookup(args[0]).filter(|spec| spec.accepts(args.len()));
        let invalid = || Failure::new("invalid command", args[0].escape_ascii().to_string());
        calls.push((spec.ok_or_else(invalid)?, args));
    }
    let keys = calls.iter().flat_map(|(spec, args)| spec.keys_in(args));
    let mut locked = database.lock_keys(keys, now)?;
    let (mut effects, mut output) = (EffectWriter::default(), Vec::new());
    let reply = &mut Reply::new(&mut output, Protocol::Resp2);
    let env = &mut Env {
        now: locked.now(),
        wall_ms: ms_of(now),
        concurrency: tandem_merge::Concurrency::Always,
        writer: (life.incarnation as u32).max(1),
        style: tandem_execute::Style::USUAL,
        random: &mut || random.bits(),
    };
    locked.read(|view| {
        let (origins, own) = (view.origins(), view.own());
        let is_done = match &calls[..] {
            [(spec, args)] => spec.only_key(args.len()).is_some_and(|at| {
                let object = view.object(args[at]);
                fast(spec, args, object, own, origins, env, &mut effects, reply)
            }),
            _ => false,
        };
        if !is_done {
            let mut draft = view.draft();
            for (spec, args) in &calls {
                if (env.random)().is_multiple_of(4)
                    && let Some(key) = spec.keys_in(args).next()
                {
                    draft.sweep_fields(key, &|_| Removal::Forced);
                }
                execute(spec, args, &mut draft, env, reply);
            }
            draft.finish(&mut effects);
        }
    })?;
    Ok((output, locked.commit(&effects)))
}

/// The reply to a request of the application, with 0 for `OK`, and the origin and sequence of its record.
pub(crate) type Served = (i64, Option<(Origin, u64)>);

/// Runs a request of the application in database 0. Returns `None` if it was refused.
pub(crate) fn request(
    instance: &Instance,
    line: &str,
    now_ms: u64,
    random: &mut Random,
) -> Result<Option<Served>, Failure> {
    let database = instance
        .store
        .as_ref()
        .and_then(|store| store.database(StoredDatabase(0)).ok()?);
    let Some((database, life)) = database
        .zip(instance.own())
        .filter(|_| instance.shards.shows(StoredDatabase(0)))
    else {
        return Ok(None);
    };
    raise_level(instance, database, life);
    let words = line.split(' ').map(Vec::from).collect();
    let (reply, written) = commit(database, (life, instance.now(now_ms)), &[words], random)?;
    let Ok(receipt) = written else {
        return answered(written).map(|_| None);
    };
    let reply = String::from_utf8_lossy(&reply).replace("+OK", ":0");
    let value = reply
        .trim()
        .strip_prefix(':')
        .and_then(|it| it.parse().ok());
    let value = value.ok_or_else(|| Failure::new("reply", format!("{line}: {reply}")))?;
    Ok(Some((value, receipt.map(|one| (life, one.dot.sequence)))))
}

/// Returns `None` for a write that was refused for now.
pub(crate) fn answered(
    result: Result<Option<Receipt>, StoreError>,
) -> Result<Option<Receipt>, Failure> {
    match result {
        Err(StoreError::Log(_) | StoreError::NotWriter | StoreError::Moved(_)) => Ok(None),
        other => Ok(other?),
    }
}

fn flush(database: &Arc<Database>, now: Stamp) -> Result<Option<Receipt>, Failure> {
    let locked = database.lock_for_flush(|| now)?;
    locked.map_or(Ok(None), |mut locked| answered(locked.flush()))
}

/// Writes the heartbeats of a hub, which has no other writes.
pub(crate) fn heartbeat(instance: &Instance, now_ms: u64) -> Result<(), Failure> {
    if instance.own().is_some() {
        for database in instance.databases() {
            let written = database.append_heartbeat(instance.now(now_ms), false, &[]);
            answered(written.map(Some))?;
        }
    }
    Ok(())
}

/// Adds an element to the origin's set in each of two databases, with one write. Returns whether that was accepted.
fn add_jointly(
    at: usize,
    databases: [&Arc<Database>; 2],
    (life, now): (Origin, Stamp),
    ledger: &mut Ledger,
) -> Result<bool, Failure> {
    let (key, mut drafted, mut elements) = (key_of(life), Vec::new(), BTreeMap::new());
    for database in databases {
        let element = *elements.entry(database.number).or_insert(ledger.next());
        let locked = database.lock_one(&key, now)?;
        let ((), effects) = locked.draft(|draft| {
            draft.put(&key, Kind::Set, element.to_string().as_bytes(), b"");
        })?;
        drafted.push((locked, effects));
    }
    let parts = drafted
        .iter_mut()
        .map(|(locked, effects)| (locked, &*effects));
    let mut last = None;
    let written = Locked::commit_jointly(&mut parts.collect::<Vec<_>>(), |number, receipt| {
        ledger.tried((at, number), life, elements[&number], receipt.lsn);
        last = Some(*receipt);
    });
    Ok(answered(written.map(|()| last))?.is_some())
}

/// Runs one random command on a writer. Returns whether it wrote a record.
pub(crate) fn act(
    at: usize,
    instance: &Instance,
    ledger: &mut Ledger,
    flushes: bool,
    now_ms: u64,
    random: &mut Random,
) -> Result<bool, Failure> {
    let (Some(store), Some(life)) = (&instance.store, instance.own()) else {
        return Ok(false);
    };
    let number = StoredDatabase(random.below(store.count() as usize) as u32);
    if !instance.shards.shows(number) {
        return Ok(false);
    }
    // Creating a database may fail on a full disk.
    let Ok(Some(database)) = store.database(number) else {
        return Ok(false);
    };
    let (at, now) = ((at, number), instance.now(now_ms));
    let other = StoredDatabase(random.below(store.count() as usize) as u32);
    if other > number
        && random.below(3) == 0
        && instance.shards.shows(other)
        && let Ok(Some(other)) = store.database(other)
    {
        return add_jointly(at.0, [database, other], (life, now), ledger);
    }
    if random.below(3) == 0 {
        let number = ledger.next();
        let add = vec!["SADD".into(), key_of(life), number.to_string().into()];
        raise_level(instance, database, life);
        let receipt = run(database, (life, now), &[add], random)?;
        if let Some(receipt) = receipt {
            ledger.tried(at, life, number, receipt.lsn);
        }
        return Ok(receipt.is_some());
    }
    let receipt = match random.below(100) {
        0..95 => {
            raise_level(instance, database, life);
            run(database, (life, now), &commands::draw(random), random)?
        }
        95 if flushes => flush(database, now)?,
        _ => answered(database.append_heartbeat(now, false, &[]).map(Some))?,
    };
    Ok(receipt.is_some())
}
