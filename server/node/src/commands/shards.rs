//! `TANDEM SHARDS`, which the operator and other shards send. Its subcommands run outside of the workers.

use super::flow::{Flow, Successor};
use super::pubsub::publish_in_group;
use crate::moves::{self, announce, leave};
use crate::sharing;
use crate::state::server::Server;
use crate::state::session::Session;
use anyhow::{Result, bail, ensure};
use std::net::IpAddr;
use std::sync::Arc;
use tandem_instance::base::publication::Topic;
use tandem_link::shards::map;
use tandem_lock::{Mutex, order};
use tandem_proto::admin::ShardsCommand;
use tandem_proto::reply::{Protocol, Reply};
use tandem_replication::backup::session::Transfer;
use tandem_replication::duplication;
use tandem_replication::state::shared::Shared;
use tandem_store::SYSTEM;
use tokio::task::block_in_place;

pub(super) fn run(
    server: &Arc<Server>,
    shared: &Arc<Shared>,
    session: &mut Session,
    command: ShardsCommand,
    reply: &mut Reply<'_>,
) -> Flow {
    if let (ShardsCommand::Relay(cluster, shard), Some(gateway)) = (&command, server.gateway())
        && gateway.stands_for(cluster, *shard)
    {
        reply.ok();
        let gateway = Arc::clone(gateway);
        return Flow::PassSocket(Successor(Box::new(|socket| {
            duplication::serve_gateway(gateway, socket);
        })));
    }
    let (server, shared) = (Arc::clone(server), Arc::clone(shared));
    let transfer = Arc::clone(session.transfer.get_or_insert_default());
    let sender = session.peer.ip();
    Flow::Spawn(Box::pin(async move {
        let mut bytes = Vec::new();
        let mut reply = Reply::new(&mut bytes, Protocol::Resp2);
        if let Err(error) = answer(&server, &shared, &transfer, sender, command, &mut reply).await {
            reply.rewind(0);
            reply.error_display(format_args!("ERR {error:#}"));
        }
        bytes
    }))
}

async fn answer(
    server: &Server,
    shared: &Arc<Shared>,
    transfer: &Mutex<Transfer, order::Transfer>,
    sender: IpAddr,
    command: ShardsCommand,
    reply: &mut Reply<'_>,
) -> Result<()> {
    ensure!(
        server.instance.shards.is_enabled(),
        "this instance is not part of a shard; start it with `cluster-enabled yes`"
    );
    match command {
        ShardsCommand::Status => match moves::status(server, shared).await {
            Some(status) => reply.bulk(&serde_json::to_vec(&status)?),
            None => reply.error("TRYAGAIN no majority of the shard has confirmed its map yet"),
        },
        ShardsCommand::Set(new) => {
            block_in_place(|| map::assign(&**shared, &new))?;
            reply.ok();
        }
        ShardsCommand::Directory(new) => {
            block_in_place(|| map::keep(&**shared, &new))?;
            reply.ok();
        }
        ShardsCommand::Announce(recipient, announcement) => {
            ensure!(
                recipient == server.instance.meta().instance_id,
                "this is not the instance {recipient}; its address has changed"
            );
            announce::receive(server, *announcement, sender);
            reply.ok();
        }
        ShardsCommand::Size(id) => match block_in_place(|| leave::size(shared, &id))? {
            Some(bytes) => reply.integer(bytes as i64),
            None => reply.null(),
        },
        ShardsCommand::Definitions(id) => {
            block_in_place(|| sharing::list(server, shared, transfer.lock().tunnel(), &id, reply))?;
        }
        ShardsCommand::Share(cluster, digest, theirs) => {
            ensure_primary_of(server, &cluster)?;
            block_in_place(|| sharing::answer(server, &digest, &theirs, reply))?;
        }
        ShardsCommand::Pull(id, received) => {
            let begun = match std::mem::take(&mut *transfer.lock()) {
                Transfer::Partition(tunnel) => Some(*tunnel),
                _ => None,
            };
            let (tunnel, piece) = leave::pull(shared, begun, &id, &received).await?;
            *transfer.lock() = Transfer::Partition(tunnel.into());
            reply.bulk(&piece);
        }
        ShardsCommand::Publish(cluster, messages) => {
            ensure_primary_of(server, &cluster)?;
            for (channel, payload) in &messages {
                publish_in_group(server, SYSTEM, Topic::Channel, channel, payload);
            }
            reply.ok();
        }
        ShardsCommand::Give(id, version) => {
            block_in_place(|| leave::give(server, shared, transfer.lock().tunnel(), &id, version))?;
            reply.ok();
        }
        ShardsCommand::Relay(cluster, shard) => bail!(
            "this instance does not take the writes of shard {shard} in the cluster {cluster}"
        ),
    }
    Ok(())
}

fn ensure_primary_of(server: &Server, cluster: &str) -> Result<()> {
    let layout = server.instance.shards.layout();
    ensure!(
        layout.is_some_and(|it| it.assignment.map.id == cluster) && server.instance.is_writable(),
        "this instance is not a primary of that cluster; send the command to one"
    );
    Ok(())
}
