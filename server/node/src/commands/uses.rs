//! Counts the uses of keys for a cache, shows them in `OBJECT`, and takes them from `RESTORE`.

use super::step::Step;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use std::sync::atomic::Ordering;
use tandem_config::EvictionOrder;
use tandem_merge::Stamp;
use tandem_proto::StoredDatabase;
use tandem_proto::command::{CommandId, CommandSpec, Mode, Rules};
use tandem_proto::number::parse_i64;
use tandem_proto::reply::Reply;
use tandem_store::hash::hash_key;
use tandem_store::usage::{FREQUENCY_NEW, PastUse};

const NO_IDLE_TIME: &str = "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when \
    switching between policies at runtime LRU and LFU data will take some time to adjust.";

/// Counts a use of each key of a command that is about to run.
#[inline]
pub(super) fn count(server: &Server, session: &Session, step: Step<'_>, turn: &mut Turn) {
    if server.eviction.counts_reads.load(Ordering::Relaxed)
        && is_use(session, step.spec)
        && let Some(database) = server.instance.store.get(step.database)
    {
        for key in step.spec.keys_in(step.args) {
            let usage = &database.cells.usage;
            usage.touch(hash_key(key), turn.now, turn.random.f64());
        }
    }
}

/// Whether a command uses its keys, and does not merely inspect them. The commands of a script count one by one.
fn is_use(session: &Session, spec: &CommandSpec) -> bool {
    let is_ignored = session.is_no_touch && spec.id != CommandId::Touch;
    spec.mode == Mode::Data && !spec.rules.contains(Rules::INSPECTS) && !is_ignored
}

/// Completes a command whose reply begins at `start`. Returns the use that has to be set after its commit.
#[inline]
pub(super) fn complete(
    server: &Server,
    step: Step<'_>,
    now: Stamp,
    reply: &mut Reply<'_>,
    start: usize,
) -> Option<Restored> {
    match step.spec.id {
        CommandId::Object => {
            show(server, step, now, reply, start);
            None
        }
        CommandId::Restore | CommandId::RestoreAsking => {
            Restored::of(step.database, step.args, reply.written().get(start..)?)
        }
        _ => None,
    }
}

/// Replaces the reply to `OBJECT IDLETIME` or `FREQ` of an existing key, which begins at `start`, if uses are counted.
#[cold]
fn show(server: &Server, step: Step<'_>, now: Stamp, reply: &mut Reply<'_>, start: usize) {
    let (&[_, subcommand, key], Some(b':' | b'-')) = (step.args, reply.written().get(start)) else {
        return;
    };
    let known = server.instance.store.get(step.database);
    let known = known.and_then(|database| database.cells.usage.of(hash_key(key), now));
    let (idle_ms, frequency) = known.unwrap_or((0, FREQUENCY_NEW));
    let answer = match (subcommand.to_ascii_lowercase().as_slice(), is_lfu(server)) {
        (b"idletime", false) => Ok((idle_ms / 1_000) as i64),
        (b"idletime", true) => Err(NO_IDLE_TIME),
        (b"freq", true) => Ok(frequency.into()),
        _ => return,
    };
    reply.rewind(start);
    match answer {
        Ok(number) => reply.integer(number),
        Err(text) => reply.error(text),
    }
}

fn is_lfu(server: &Server) -> bool {
    server.instance.config.read().eviction.policy.order() == Some(EvictionOrder::Lfu)
}

/// The use that `RESTORE` states for its key.
#[derive(Debug)]
pub(super) struct Restored {
    database: StoredDatabase,
    hash: u64,
    past: PastUse,
}

impl Restored {
    /// Returns the last `IDLETIME` or `FREQ` of a `RESTORE` that has succeeded, and so has valid options.
    #[cold]
    fn of(database: StoredDatabase, args: &[&[u8]], answer: &[u8]) -> Option<Self> {
        if answer.first() != Some(&b'+') {
            return None;
        }
        let past = args[4..].windows(2).rev().find_map(|pair| {
            let number = parse_i64(pair[1])?;
            if pair[0].eq_ignore_ascii_case(b"freq") {
                number.try_into().ok().map(PastUse::Frequency)
            } else {
                number.try_into().ok().map(PastUse::IdleSeconds)
            }
        })?;
        let hash = hash_key(args[1]);
        Some(Self {
            database,
            hash,
            past,
        })
    }

    /// Sets the use once the key is committed. As in Redis, an LFU policy takes only `FREQ`, and others only `IDLETIME`.
    pub(super) fn apply(&self, server: &Server) {
        if matches!(self.past, PastUse::Frequency(_)) == is_lfu(server)
            && let Some(database) = server.instance.store.get(self.database)
        {
            database.cells.usage.restore(self.hash, self.past);
        }
    }
}
