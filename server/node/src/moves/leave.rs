//! The old shard's answers to the commands of the new one.

use crate::state::server::Server;
use anyhow::{Result, bail, ensure};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::memory;
use tandem_link::Hello;
use tandem_link::shards::{MoveError, leave, require};
use tandem_link::source::Receiver;
use tandem_proto::shards::Move;
use tandem_proto::{ShardId, StoredDatabase};
use tandem_replication::pipe::pieces::{PIECE_BYTES, PIECE_BYTES_MAX, SentPiece};
use tandem_replication::pipe::single::{self, Tunnel};
use tandem_replication::state::shared::Shared;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Longest wait for something to send. The receiver cannot acknowledge or ask for the partition meanwhile.
const PIECE_WAIT: Duration = Duration::from_millis(20);

/// Creates the pipe of a session. It holds a whole piece, so that the session keeps working during a round trip. With
/// little memory, it limits the size of the pieces.
pub(super) fn new_pipe(shared: &Shared) -> (DuplexStream, DuplexStream) {
    let maxmemory = shared.instance.config.read().maxmemory;
    let bytes = memory::queue_bytes(memory::total_bytes(maxmemory)) / 4;
    tokio::io::duplex(bytes.clamp(PIECE_BYTES, PIECE_BYTES_MAX))
}

/// Returns the size of a partition that is still served here.
pub(crate) fn size(shared: &Shared, id: &Move) -> Result<Option<u64>> {
    leave::ordered(shared, id)?;
    let instance = &shared.instance;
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
    let (_, to) = leave::ordered(&**shared, id)?;
    let tunnel = tunnel.filter(|it| it.database == id.partition);
    let mut tunnel = tunnel.unwrap_or_else(|| begin(Arc::clone(shared), id.partition, to));
    ensure!(received.len() <= PIECE_BYTES, "the piece is too large");
    let mut piece = Vec::with_capacity(tunnel.sent.next_bytes_max(uptime_ms()));
    // A failure shows as the end of the pipe.
    drop(tunnel.pipe.write_all(received).await);
    let read = timeout(PIECE_WAIT, tunnel.pipe.read_buf(&mut piece)).await;
    if let Ok(Ok(0) | Err(_)) = read {
        tunnel.session.join_next().await.transpose()?.transpose()?;
        bail!("the session has ended");
    }
    tunnel.sent = SentPiece {
        bytes: piece.len(),
        uptime_ms: uptime_ms(),
    };
    Ok((tunnel, piece))
}

/// Starts the session that sends a partition to the shard `to`.
fn begin(shared: Arc<Shared>, database: StoredDatabase, to: ShardId) -> Tunnel {
    let (pipe, far) = new_pipe(&shared);
    let receiver = Arc::new(OnceLock::new());
    let known = Arc::clone(&receiver);
    let session = async move {
        let answer = |hello: &Hello| Ok(leave::answer(&shared.instance.store, hello, database)?);
        let attached = |receiver: &Arc<Receiver>| {
            shared
                .tunnels
                .lock()
                .entry(database)
                .or_default()
                .add(receiver);
            drop(known.set(Arc::clone(receiver)));
        };
        let settings = single::settings(&shared);
        let name = format!("shard {to}");
        single::send(&shared, &settings, (&name, far), answer, attached).await
    };
    Tunnel {
        database,
        pipe,
        sent: SentPiece::default(),
        receiver,
        session: JoinSet::from_iter([session]),
        intent_lsn: None,
        watches: Vec::new(),
    }
}

/// Answers the request for a partition. `version` is that of the catalog of duplications in the new shard. Blocks.
pub(crate) fn give(
    server: &Server,
    shared: &Shared,
    mut tunnel: Option<&mut Tunnel>,
    id: &Move,
    version: u64,
) -> Result<()> {
    let receiver = tunnel.as_ref().and_then(|it| it.receiver.get().cloned());
    let mut intent_lsn = tunnel.as_ref().and_then(|it| it.intent_lsn);
    let confirm = || require_inherited(server, shared, tunnel.as_deref_mut(), version);
    let given = leave::give(shared, id, receiver.as_deref(), &mut intent_lsn, confirm);
    if let Some(tunnel) = tunnel {
        tunnel.intent_lsn = intent_lsn;
    }
    Ok(given?)
}

/// Refuses the switch unless the new shard has the duplications and definitions under which the partition is served
/// here. They are in the system database, so they do not travel with the partition's log.
fn require_inherited(
    server: &Server,
    shared: &Shared,
    tunnel: Option<&mut Tunnel>,
    version: u64,
) -> Result<(), MoveError> {
    let catalog = shared.instance.refresh_catalog()?;
    require(
        version >= catalog.version(),
        "waiting until all instances of the new shard have the duplications of shard 0",
    )?;

    // The tunnel notices an edit only once it is stored, so the edits are checked first.
    let reason = "users, functions, scripts or settings have just changed";
    require(server.sharing.is_stored(), reason)?;
    let has_changed = tunnel.is_some_and(Tunnel::take_change);
    require(!has_changed, reason)
}
