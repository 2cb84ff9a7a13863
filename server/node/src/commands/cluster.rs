//! `CLUSTER`, `ASKING`, `READONLY` and `READWRITE`.

use super::context::Context;
use super::keyspace::FoundKeys;
use super::long_read::{Attempt, LongRead};
use super::resolve::NO_MAP;
use super::step::Step;
use crate::report::topology::Topology;
use crate::state::read_slots::Extent;
use tandem_proto::command::{CommandId, Named, Rules};
use tandem_proto::number::parse_i64;
use tandem_proto::reply::{NOT_INTEGER, Reply};
use tandem_proto::shards::{SLOTS, slot_of};
use tandem_store::StoreError;

/// `COUNTKEYSINSLOT` and `GETKEYSINSLOT` outside of a transaction.
pub(super) const KEYS_IN_SLOT: LongRead = LongRead {
    extent: Extent::Whole,
    answer: keys_in_slot,
};

pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let server = context.server;
    let session = &mut *context.session;
    let args = step.args;
    let id = step.spec.id;
    match id {
        _ if !server.speaks_cluster() => {
            reply.error("ERR This instance has cluster support disabled");
        }
        CommandId::Cluster if reads_keys(step) => {
            let attempt = Attempt {
                server,
                session,
                args,
                now: context.turn.now,
                goes_on: &|| true,
            };
            return keys_in_slot(attempt, reply);
        }
        CommandId::Cluster if args[1].eq_ignore_ascii_case(b"keyslot") => {
            reply.integer(slot_of(args[2]).into());
        }
        CommandId::Cluster => describe(&Topology::of(server, session.route.side), args, reply),
        CommandId::Asking => reply.ok(),
        _ => {
            session.route.reads_replicas = id == CommandId::ReadOnly;
            reply.ok();
        }
    }
    Ok(())
}

/// Whether a subcommand of `CLUSTER` reads the keys of a partition.
pub(super) fn reads_keys(step: Step<'_>) -> bool {
    Named::of(step.spec, step.args).has_rule(Rules::READS_SLOT)
}

fn describe(topology: &Topology, args: &[&[u8]], reply: &mut Reply<'_>) {
    let name = args[1].to_ascii_lowercase();
    match name.as_slice() {
        b"info" => reply.verbatim(*b"txt", topology.summary().as_bytes()),
        b"nodes" => reply.verbatim(*b"txt", topology.lines().as_bytes()),
        b"slots" => topology.write_slots(reply),
        b"shards" => topology.write_shards(reply),
        b"links" => reply.array(0),
        b"myid" | b"myshardid" => match topology.myself() {
            Some((_, node)) if name == b"myid" => reply.bulk(&node.id),
            Some((shard, _)) => reply.bulk(&shard.id),
            None => reply.refusal(&NO_MAP),
        },
        b"replicas" | b"slaves" | b"count-failure-reports" => match topology.shard_of(args[2]) {
            None => {
                let id = String::from_utf8_lossy(&args[2][..args[2].len().min(128)]);
                reply.error_display(format_args!("ERR Unknown node {}", id.escape_debug()));
            }
            Some(_) if name == b"count-failure-reports" => reply.integer(0),
            Some(shard) if shard.nodes[0].id != args[2] => {
                reply.error("ERR The specified node is not a master");
            }
            Some(shard) => {
                reply.array(shard.nodes.len() - 1);
                for node in &shard.nodes[1..] {
                    reply.bulk(topology.line(shard, node).as_bytes());
                }
            }
        },
        b"failover" => reply.error(
            "ERR the operator chooses the primary of a shard; switch over its SingleMaster or DoubleMaster",
        ),
        _ => reply.error(
            "ERR the operator manages the nodes and slots of this cluster; change `spec.shards` of the ShardedCluster",
        ),
    }
}

/// Runs `COUNTKEYSINSLOT` or `GETKEYSINSLOT`. There is no index by slot, so both read the partition.
fn keys_in_slot(attempt: Attempt<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
    let Attempt { server, args, .. } = attempt;
    let Ok((slot, wanted)) = parse_slot(args).inspect_err(|refusal| reply.error(refusal)) else {
        return Ok(());
    };
    let mut found = FoundKeys::for_reply(reply);
    let mut count = 0;
    if wanted != Some(0)
        && let stored = server.instance.shards.partition_of(slot)
        && server.instance.shards.shows(stored)
        && let Some(database) = server.instance.store.get(stored)
    {
        database.visit_keys(attempt.now, attempt.goes_on, |key| {
            if slot_of(key) == slot {
                count += 1;
                if wanted.is_some() {
                    found.push(key);
                }
            }
            Some(count) != wanted && !found.is_full()
        })?;
    }
    match wanted {
        Some(_) => found.answer(reply),
        None => reply.integer(count),
    }
    Ok(())
}

/// Returns the slot, and the number of keys if the subcommand takes one.
fn parse_slot(args: &[&[u8]]) -> Result<(u16, Option<i64>), &'static str> {
    let slot = parse_i64(args[2]).ok_or(NOT_INTEGER)?;
    let wanted = args.get(3).map(|word| parse_i64(word).ok_or(NOT_INTEGER));
    let is_slot = (0..i64::from(SLOTS)).contains(&slot);
    match wanted.transpose()? {
        None if !is_slot => Err("ERR Invalid slot"),
        Some(wanted) if !is_slot || wanted < 0 => Err("ERR Invalid slot or number of keys"),
        wanted => Ok((slot as u16, wanted)),
    }
}
