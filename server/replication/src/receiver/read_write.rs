//! The reader and the writer of a receiver's connection. Neither waits for the disk.

use crate::state::shared::{Settings, Shared};
use crate::state::upstream::Upstream;
use crate::transport::buffers::Buffers;
use crate::transport::queue::{Received, TransportError};
use crate::transport::wire::{WireError, begin_frame, within, write_bytes};
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_instance::base::memory;
use tandem_link::freshness::SiteState;
use tandem_link::message::{FRAME_BYTES_MAX, Lane, RECEIVING, STANDING, SYNC_WANTED};
use tandem_link::quorum::BEACON_PERIOD_MS;
use tandem_link::{Announcements, Message, Throttle, receiver};
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::sync::{Mutex, Semaphore, mpsc};
use tokio::time::sleep;

/// The parties between which the reader and the writer pass frames.
pub(crate) struct Transport {
    pub(crate) shared: Arc<Shared>,
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) settings: Settings,
    /// Frames for the applying thread.
    pub(crate) incoming: mpsc::Sender<Received>,
    /// Questions of an audit.
    pub(crate) asked: mpsc::Sender<(StoredDatabase, Vec<u8>)>,
    /// Frames for the source.
    pub(crate) outgoing: mpsc::UnboundedSender<Vec<u8>>,
    /// The other end of `outgoing`.
    pub(crate) to_send: mpsc::UnboundedReceiver<Vec<u8>>,
    pub(crate) announcements: Announcements,
}

impl Transport {
    /// Reads and writes until the connection fails or the applying thread has ended.
    pub(crate) async fn run(
        self,
        reading: impl AsyncRead + Unpin,
        writing: Arc<Mutex<impl AsyncWrite + Unpin>>,
    ) -> Result<(), TransportError> {
        let Self {
            shared,
            upstream,
            settings,
            incoming,
            asked,
            outgoing,
            to_send,
            announcements,
        } = self;
        let mut reading = BufReader::new(reading);
        let mut writing = writing.lock().await;
        tokio::select! {
            biased;
            ended = write(&settings, &mut *writing, to_send) => ended,
            ended = read(&shared, &upstream, &settings, (&mut reading, announcements), incoming, &outgoing, &asked) => ended,
        }
    }
}

/// Returns the frame which says that a long one is still arriving.
fn report_of_progress() -> Vec<u8> {
    let mut bytes = Vec::new();
    Message::Pong {
        asked_ms: RECEIVING,
        clock_ms: now().wall_ms,
    }
    .encode(&mut bytes);
    bytes
}

async fn read(
    shared: &Shared,
    upstream: &Upstream,
    settings: &Settings,
    (socket, mut announcements): (&mut (impl AsyncRead + Unpin), Announcements),
    queue: mpsc::Sender<Received>,
    outgoing: &mpsc::UnboundedSender<Vec<u8>>,
    asked: &mpsc::Sender<(StoredDatabase, Vec<u8>)>,
) -> Result<(), TransportError> {
    let total = memory::total_bytes(shared.instance.config.read().maxmemory);
    let room_kib = memory::queue_bytes(total) >> 10;
    let room = Arc::new(Semaphore::new(room_kib));
    let mut throttle = Throttle::default();
    let mut buffers = Buffers::new();
    let note_bytes = || {
        upstream.record_message();
        if upstream.wanted.kind == LinkKind::Replica {
            shared.endpoint.hearing.note_bytes(uptime_ms());
        }
    };
    loop {
        let mut nothing = Vec::new();
        let head = begin_frame(socket, &mut nothing, FRAME_BYTES_MAX, 0);
        let begun = within(settings.timeout, head).await??;
        let mut payload = buffers.take(begun.length());
        // Nothing else can arrive during a long frame, so its progress stands in for heartbeats and votes.
        let mut told_ms = uptime_ms();
        let tell = || {
            if uptime_ms() >= told_ms + BEACON_PERIOD_MS {
                told_ms = uptime_ms();
                note_bytes();
                drop(outgoing.send(report_of_progress()));
            }
        };
        begun
            .finish(socket, &mut payload, settings.timeout, tell)
            .await?;
        shared.check_not_cut()?;
        note_bytes();
        match Lane::of(&payload) {
            Lane::Control => {
                let message = Message::decode(&payload).map_err(WireError::from)?;
                if let Message::Level(status) = message {
                    shared.instance.level.hear(&status, uptime_ms());
                    continue;
                }
                if let Message::AuditQuestion { database, question } = message {
                    let sent = asked.try_send((database, question.to_vec()));
                    sent.map_err(|_| WireError::Unexpected("a question before the last answer"))?;
                    continue;
                }
                if let Message::Pong {
                    asked_ms: STANDING,
                    clock_ms,
                } = message
                {
                    upstream.answers.lock().standing = Some(SiteState::decode(clock_ms));
                    continue;
                }
                // A request to sync has to wait for the records before it.
                if !matches!(
                    message,
                    Message::Pong {
                        asked_ms: SYNC_WANTED,
                        ..
                    }
                ) {
                    let mut answer = Vec::new();
                    receiver::control(
                        &shared.endpoint,
                        &mut announcements,
                        message,
                        now(),
                        &mut answer,
                    )?;
                    if !answer.is_empty() {
                        drop(outgoing.send(answer));
                    }
                    continue;
                }
            }
            Lane::State => {
                let rate = shared.settings().throttle;
                let wait = throttle.take(payload.len() as u64, rate, uptime_ms());
                if wait > 0 {
                    sleep(Duration::from_millis(wait)).await;
                }
            }
            Lane::Log => {}
        }
        let kib = payload.len().div_ceil(1 << 10).clamp(1, room_kib) as u32;
        let Ok(permit) = Arc::clone(&room).acquire_many_owned(kib).await else {
            return Ok(());
        };
        let received = Received::new(payload, permit, buffers.returns());
        if queue.send(received).await.is_err() {
            // The applying thread has ended and returns the reason.
            return Ok(());
        }
    }
}

async fn write(
    settings: &Settings,
    socket: &mut (impl AsyncWrite + Unpin),
    mut to_send: mpsc::UnboundedReceiver<Vec<u8>>,
) -> Result<(), TransportError> {
    loop {
        let Some(mut bytes) = to_send.recv().await else {
            return Ok(());
        };
        while let Ok(more) = to_send.try_recv() {
            bytes.extend_from_slice(&more);
        }
        write_bytes(socket, &bytes, settings.timeout).await?;
    }
}
