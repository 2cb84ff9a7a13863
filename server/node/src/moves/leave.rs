//! The old shard's part in a move: it sends the partition, and writes the marks that give it away.

use super::group;
use crate::instance::Instance;
use crate::instance::shards::Layout;
use crate::replication::shared::Shared;
use crate::replication::single::{self, Tunnel};
use anyhow::{Context as _, Result, bail, ensure};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tandem_link::Hello;
use tandem_link::shards::Place;
use tandem_link::source::{Receiver, answer_database};
use tandem_merge::Origin;
use tandem_proto::shards::Move;
use tandem_store::database::Tenancy;
use tandem_store::{Database, StoreError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Largest size of a reply.
pub(super) const PIECE_BYTES: usize = 1 << 20;
/// Longest wait for something to send. The receiver cannot acknowledge or ask for the partition meanwhile.
const PIECE_WAIT: Duration = Duration::from_millis(20);

/// Returns the layout and the new shard, if this is a master whose map orders the move.
pub(super) fn ordered(instance: &Instance, id: &Move) -> Result<(Arc<Layout>, u32)> {
    ensure!(instance.is_writable(), "this instance is not a master");
    let layout = instance.shards.layout();
    let layout = layout.filter(|it| it.move_of(id.partition).as_ref() == Some(id));
    let found = layout.and_then(|layout| {
        let entry = layout.assignment.map.partitions[id.partition as usize];
        let to = entry
            .to
            .filter(|_| entry.shard == layout.assignment.shard)?;
        Some((layout, to))
    });
    found.context("the map of this shard does not order the move yet")
}

/// Returns the size of a partition that is still served here.
pub(crate) fn size(instance: &Instance, id: &Move) -> Result<Option<u64>> {
    ordered(instance, id)?;
    let bytes = instance
        .store
        .get(id.partition)
        .map_or(0, |it| it.state_bytes());
    Ok(instance.shards.serves(id.partition).then_some(bytes))
}

/// Passes bytes of the receiver to its session, which begins with the first call, and returns the next bytes for it.
pub(crate) async fn pull(
    shared: &Arc<Shared>,
    tunnel: Option<Tunnel>,
    id: &Move,
    received: &[u8],
) -> Result<(Tunnel, Vec<u8>)> {
    let (_, to) = ordered(&shared.instance, id)?;
    let tunnel = tunnel.filter(|it| it.database == id.partition);
    let mut tunnel = tunnel.unwrap_or_else(|| begin(Arc::clone(shared), id.partition, to));
    ensure!(received.len() <= PIECE_BYTES, "the piece is too large");
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    // A failure shows as the end of the pipe.
    drop(tunnel.pipe.write_all(received).await);
    if let Ok(Ok(0) | Err(_)) = timeout(PIECE_WAIT, tunnel.pipe.read_buf(&mut piece)).await {
        tunnel.session.join_next().await.transpose()?.transpose()?;
        bail!("the session has ended");
    }
    Ok((tunnel, piece))
}

fn begin(shared: Arc<Shared>, database: u32, to: u32) -> Tunnel {
    let (pipe, far) = tokio::io::duplex(PIECE_BYTES);
    let receiver = Arc::new(OnceLock::new());
    let known = Arc::clone(&receiver);
    let session = async move {
        let answer = |hello: &Hello| {
            let theirs = hello.databases.first();
            let theirs = theirs.context("the hello names no database")?;
            let store = &shared.instance.store;
            Ok(answer_database(store, hello, database, theirs, false)?)
        };
        let attached = |receiver: &Arc<Receiver>| {
            shared
                .tunnels
                .lock()
                .entry(database)
                .or_default()
                .add(receiver);
            drop(known.set(Arc::clone(receiver)));
        };
        let (settings, name) = (single::settings(&shared), format!("shard {to}"));
        single::send(&shared, &settings, (&name, far), answer, attached).await
    };
    Tunnel {
        database,
        pipe,
        receiver,
        session: JoinSet::from_iter([session]),
        watches: Vec::new(),
    }
}

/// Stops serving a partition, unless its clients would have to wait long for the new shard. `version` is that of the
/// catalog of duplications in the new shard. Blocks.
pub(crate) fn give(
    shared: &Shared,
    tunnel: Option<&mut Tunnel>,
    id: &Move,
    version: u64,
) -> Result<()> {
    let instance = &shared.instance;
    let (layout, to) = ordered(instance, id)?;
    if !matches!(layout.places[id.partition as usize], Place::Here { .. }) {
        return Ok(());
    }
    let database = instance.store.open_stored(id.partition)?;
    let receiver = tunnel.as_ref().and_then(|it| it.receiver.get());
    ensure!(
        receiver.is_some_and(|it| it.is_near(database)),
        "the copy has not caught up with the writes"
    );
    ensure!(
        version >= instance.refresh_catalog()?.version(),
        "waiting until all instances of the new shard have the duplications of shard 0"
    );
    ensure!(
        !database.is_resyncing(),
        "waiting for a copy from another cluster"
    );
    if let Some(name) = group::straggler(shared, database) {
        bail!("waiting for {name}");
    }
    // This leaves less to sync while clients wait.
    database.sync()?;
    ensure!(
        !tunnel.is_some_and(Tunnel::take_change),
        "users or functions have just changed"
    );
    let masters = instance.meta().groups().len();
    mark(
        instance,
        database,
        layout.marks.leave(id.number, to, masters),
    )?;
    tracing::info!(partition = id.partition, to, "partition leaves");
    Ok(())
}

/// Syncs the partitions that are leaving. A master then writes its last record, once its group has the others.
pub(super) fn close_partitions(shared: &Shared) -> Result<(), StoreError> {
    let instance = &shared.instance;
    let Some(layout) = instance.shards.layout() else {
        return Ok(());
    };
    for (partition, place) in layout.numbered() {
        let (Place::Leaving { number, .. }, Some(database)) =
            (place, instance.store.get(partition))
        else {
            continue;
        };
        // Another thread may have published the layout, and not closed the database yet.
        if database.tenancy() != Tenancy::Closing {
            continue;
        }
        let durable = database.log.durable();
        if database.sync()? > durable {
            instance.logs.announce_durable();
        }
        if instance.is_writable() && group::agrees_on(shared, database) {
            let closed = layout.marks.closed(number, instance.meta().server_id);
            mark(instance, database, closed)?;
        }
    }
    Ok(())
}

fn mark(instance: &Instance, database: &Database, mark: Origin) -> Result<(), StoreError> {
    let receipt = database.append_heartbeat(instance.clock.now(), false, &[mark])?;
    database.flush(receipt.lsn)?;
    instance.announce_log();
    instance.refresh_shards()
}
