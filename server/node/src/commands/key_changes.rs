//! `TANDEM HANDOVER FOLLOW`, `READ` and `CHANGES`, with which a client uses its [key changes](crate::feed::key_changes).

use super::flow::Flow;
use crate::feed::key_changes::Entries;
use crate::state::server::Server;
use anyhow::{Context as _, Result};
use std::sync::Arc;
use tandem_execute::{Env, KeyState, Style, execute};
use tandem_merge::Objects as _;
use tandem_proto::admin::KeyChangesCommand;
use tandem_proto::command::lookup;
use tandem_proto::reply::{Protocol, Reply, encoded};
use tandem_store::{Database, Observer, read_copies};
use tokio::task::block_in_place;

/// The commands with which `tandem copy` reads a key.
const READS: [&str; 13] = [
    "TYPE",
    "PEXPIRETIME",
    "GETRANGE",
    "LRANGE",
    "HSCAN",
    "SSCAN",
    "ZSCAN",
    "HPEXPIRETIME",
    "XRANGE",
    "XINFO",
    "XPENDING",
    "JSON.GET",
    "BF.SCANDUMP",
];

pub(super) fn run(server: &Arc<Server>, client: u64, command: KeyChangesCommand) -> Flow {
    let server = Arc::clone(server);
    let current = server.instance.store.numberings().current().stored(0);
    // The job can outlast the session, which stops following, so the job must not begin to follow.
    let stored = server.feed.key_followers.open(client, current);
    Flow::Spawn(Box::pin(async move {
        let answer = block_in_place(|| -> Result<Vec<u8>> {
            let database = server.instance.store.open_stored(stored)?;
            match &command {
                KeyChangesCommand::Follow(keys) => follow(&server, client, database, keys),
                KeyChangesCommand::Read(words) => read(&server, client, database, words),
                KeyChangesCommand::Changes => {
                    let entries = server.feed.key_followers.take(client, current);
                    Ok(encoded(Protocol::Resp2, |reply| write(&entries, reply)))
                }
            }
        });
        answer.unwrap_or_else(|error| {
            encoded(Protocol::Resp2, |reply| {
                reply.error_display(format_args!("ERR {error:#}"));
            })
        })
    }))
}

fn follow(server: &Server, client: u64, database: &Database, keys: &[Vec<u8>]) -> Result<Vec<u8>> {
    let instance = &server.instance;
    instance
        .store
        .observe(Arc::clone(&server.feed) as Arc<dyn Observer>);
    for key in keys {
        let time = instance.clock.present();
        let locked = database.lock_one(key, time.now)?;
        let expiry_ms = locked.read(|view| {
            let state = KeyState {
                key,
                object: view.object(key),
                origins: view.origins(),
                now: time.now,
                wall_ms: time.wall_ms,
            };
            state.expiry_ms()
        })?;
        server.feed.key_followers.follow(client, key, expiry_ms);
        drop(locked);
    }
    Ok(b"+OK\r\n".to_vec())
}

fn read(server: &Server, client: u64, database: &Database, words: &[Vec<u8>]) -> Result<Vec<u8>> {
    let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let name = args.first().copied().unwrap_or_default();
    let is_read = READS
        .iter()
        .any(|it| name.eq_ignore_ascii_case(it.as_bytes()));
    anyhow::ensure!(is_read, "READ takes one of {}", READS.join(", "));
    let spec = lookup(name).filter(|spec| spec.accepts(args.len()));
    let spec = spec.context("wrong number of arguments")?;
    let key = spec.keys_in(&args).next().context("READ needs a key")?;
    let present = server.instance.clock.present();
    let locked = database.lock_one(key, present.now)?;
    let base = server.feed.key_followers.base(client, key);
    let time = base.as_ref().map_or(present, |base| base.time);
    let answer = locked.read(|view| {
        let state = KeyState {
            key,
            object: match &base {
                Some(base) => base.object.as_ref(),
                None => view.object(key),
            },
            origins: view.origins(),
            now: time.now,
            wall_ms: time.wall_ms,
        };
        let mut env = Env {
            now: time.now,
            wall_ms: time.wall_ms,
            concurrency: tandem_merge::Concurrency::Excluded,
            writer: 0,
            style: Style::USUAL,
            random: &mut || fastrand::u64(..),
        };
        read_copies(|| {
            encoded(Protocol::Resp2, |reply| {
                execute(spec, &args, &mut state.draft(), &mut env, reply);
            })
        })
    })?;
    if answer.is_err() {
        // A checkpoint may have removed a page of the base.
        server.feed.key_followers.give_up(client, key);
    }
    Ok(answer?)
}

fn write(entries: &Entries, reply: &mut Reply<'_>) {
    reply.array(entries.len());
    for (key, entry) in entries {
        reply.array(3);
        reply.bulk(key);
        match entry {
            Some(entry) => reply.bulk(&entry.commands),
            None => reply.null(),
        }
        match entry.as_ref().and_then(|it| it.expiry_ms) {
            Some(unix_ms) => reply.integer(unix_ms.cast_signed()),
            None => reply.null(),
        }
    }
}
