//! Frames between clusters. Each is compressed with LZ4, and each that arrives for a session passes
//! [`admit`].
//!
//! ```text
//! session ◀─ pipe ─▶ admit, count ◀─ LZ4 ─▶ TLS
//! ```

use super::gateway::Gateway;
use super::traffic;
use crate::transport::wire::{WireError, read_frame, write_bytes, write_message};
use anyhow::{Context as _, Result, bail, ensure};
use std::io::ErrorKind;
use std::time::Duration;
use tandem_client::Stream;
use tandem_instance::base::machine::{uptime_ms, wall_ms};
use tandem_link::duplication::{Flow, Pace, admit};
use tandem_link::message::{FRAME_BYTES_MAX, put_frame};
use tandem_link::{Message, Throttle};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, split};

/// Timeout for connecting and for the handshake.
pub(super) const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// An authenticated connection to another cluster or shard.
pub(super) type Line = Box<dyn Stream>;

/// Sends a frame. Returns its size on the wire.
pub(super) async fn send(
    line: &mut (impl AsyncWrite + Unpin),
    payload: &[u8],
    timeout: Duration,
) -> Result<usize> {
    let mut frame = Vec::new();
    put_frame(&mut frame, &lz4_flex::block::compress_prepend_size(payload));
    write_bytes(line, &frame, timeout).await?;
    Ok(frame.len())
}

/// Receives a frame with a payload of at most `bytes_max`.
pub(super) async fn receive(
    line: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
    timeout: Duration,
) -> Result<Vec<u8>> {
    let mut frame = Vec::new();
    let frame_max = lz4_flex::block::get_maximum_output_size(bytes_max);
    match read_frame(line, &mut frame, frame_max, timeout).await {
        Err(WireError::Io(error)) if error.kind() == ErrorKind::UnexpectedEof => {
            bail!("the other side has closed the connection")
        }
        read => read?,
    }
    let (size, block) = lz4_flex::block::uncompressed_size(&frame).map_err(anyhow::Error::msg)?;
    ensure!(size <= bytes_max, "a frame of {size} bytes is too large");
    lz4_flex::block::decompress(block, size).map_err(anyhow::Error::msg)
}

/// Relays between a session and the connection until either ends. Only a failure of the connection is an error.
pub(super) async fn run(
    gateway: &Gateway,
    flow: &Flow,
    pace: Pace,
    line: Line,
    pipe: DuplexStream,
) -> Result<()> {
    let timeout = gateway.shared.settings().timeout;
    let ((mut from_line, mut to_line), (mut from_pipe, mut to_pipe)) = (split(line), split(pipe));
    let outbound = async {
        let (mut by_records, mut by_bytes) = (Throttle::default(), Throttle::default());
        loop {
            let mut payload = Vec::new();
            if read_frame(&mut from_pipe, &mut payload, FRAME_BYTES_MAX, timeout)
                .await
                .is_err()
            {
                return Ok(());
            }
            let bytes = send(&mut to_line, &payload, timeout).await?;
            let (message, now_ms) = (Message::decode(&payload)?, wall_ms());
            let records = gateway.with_sessions(flow.id, |all| {
                traffic::sent(&mut all.traffic, &message, payload.len(), bytes, now_ms)
            });
            let wait_ms = by_records
                .take(records, pace.records, uptime_ms())
                .max(by_bytes.take(payload.len() as u64, pace.bytes, uptime_ms()));
            if wait_ms > 0 {
                // The rest of a longer pause follows later frames, so that neither side times out.
                tokio::time::sleep(Duration::from_millis(wait_ms).min(timeout / 4)).await;
            }
        }
    };
    let inbound = async {
        loop {
            let payload = receive(&mut from_line, FRAME_BYTES_MAX, timeout).await?;
            let message = admit(Message::decode(&payload)?, flow.database)
                .context("it sent a message that is not allowed between clusters")?;
            gateway.with_sessions(flow.id, |all| traffic::received(&mut all.traffic, &message));
            if write_message(&mut to_pipe, &message, timeout)
                .await
                .is_err()
            {
                return Ok(());
            }
        }
    };
    tokio::select! {
        ended = outbound => ended,
        ended = inbound => ended,
    }
}
