//! Reads and writes frames, with limits in bytes and time.

use std::io;
use std::time::Duration;
use tandem_link::message::{
    FRAME_HEAD, FrameError, Message, MessageError, check_frame, frame_length,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time;

/// Reason why a connection cannot be used any more.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WireError {
    /// The socket has failed or was closed.
    #[error("connection lost: {0}")]
    Io(#[from] io::Error),
    /// The received bytes are not a frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The frame is not a message.
    #[error(transparent)]
    Message(#[from] MessageError),
    /// The other side does not send or receive.
    #[error("no answer for {} ms; check the other instance and the network", .0.as_millis())]
    Silent(Duration),
    /// A network partition is simulated.
    #[error("cut by DEBUG CUT-LINKS")]
    Cut,
    /// The message is not allowed in this state.
    #[error("unexpected message: {0}")]
    Unexpected(&'static str),
}

/// Reads the type and body of a frame. The timeout starts again whenever bytes arrive.
pub(crate) async fn read_frame(
    socket: &mut (impl AsyncRead + Unpin),
    buffer: &mut Vec<u8>,
    bytes_max: usize,
    timeout: Duration,
) -> Result<(), WireError> {
    let begun = within(timeout, begin_frame(socket, buffer, bytes_max, 0)).await??;
    begun.finish(socket, buffer, timeout, || ()).await
}

/// Fails if `work` takes longer than `timeout`.
pub(crate) async fn within<T>(
    timeout: Duration,
    work: impl Future<Output = T>,
) -> Result<T, WireError> {
    let done = time::timeout(timeout, work).await;
    done.map_err(|_| WireError::Silent(timeout))
}

/// A frame whose header and first bytes were read.
#[derive(Debug)]
pub(crate) struct Begun {
    head: [u8; FRAME_HEAD],
    length: usize,
}

/// Reads a frame's header and at most `beginning_max` bytes of its type and body.
pub(crate) async fn begin_frame(
    socket: &mut (impl AsyncRead + Unpin),
    buffer: &mut Vec<u8>,
    bytes_max: usize,
    beginning_max: usize,
) -> Result<Begun, WireError> {
    let mut head = [0; FRAME_HEAD];
    socket.read_exact(&mut head).await?;
    let length = frame_length(head, bytes_max)?;
    buffer.clear();
    read_up_to(
        socket,
        buffer,
        length.min(beginning_max),
        Duration::MAX,
        || (),
    )
    .await?;
    Ok(Begun { head, length })
}

impl Begun {
    /// Returns the announced size of the frame.
    pub(crate) fn length(&self) -> usize {
        self.length
    }

    /// Reads the rest of the frame and verifies the checksum. Calls `on_bytes` whenever some have arrived.
    pub(crate) async fn finish(
        self,
        socket: &mut (impl AsyncRead + Unpin),
        buffer: &mut Vec<u8>,
        timeout: Duration,
        on_bytes: impl FnMut(),
    ) -> Result<(), WireError> {
        read_up_to(socket, buffer, self.length, timeout, on_bytes).await?;
        check_frame(self.head, buffer)?;
        Ok(())
    }
}

/// Reads until `buffer` has this length. Memory is allocated for received bytes only, not for an
/// announced length.
async fn read_up_to(
    socket: &mut (impl AsyncRead + Unpin),
    buffer: &mut Vec<u8>,
    length: usize,
    timeout: Duration,
    mut on_bytes: impl FnMut(),
) -> Result<(), WireError> {
    while let missing @ 1.. = length.saturating_sub(buffer.len()) {
        buffer.reserve(missing.min(1 << 20));
        let mut part = (&mut *socket).take(missing as u64);
        if within(timeout, part.read_buf(buffer)).await?? == 0 {
            return Err(WireError::Io(io::ErrorKind::UnexpectedEof.into()));
        }
        on_bytes();
    }
    Ok(())
}

/// Writes all bytes. The timeout starts again whenever the other side takes some.
pub(crate) async fn write_bytes(
    socket: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    timeout: Duration,
) -> Result<(), WireError> {
    while !bytes.is_empty() {
        if within(timeout, socket.write_buf(&mut bytes)).await?? == 0 {
            return Err(WireError::Io(io::ErrorKind::WriteZero.into()));
        }
    }
    // TLS keeps what the kernel did not take until the next write.
    Ok(within(timeout, socket.flush()).await??)
}

pub(crate) async fn write_message(
    socket: &mut (impl AsyncWrite + Unpin),
    message: &Message<'_>,
    timeout: Duration,
) -> Result<(), WireError> {
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    write_bytes(socket, &bytes, timeout).await
}
