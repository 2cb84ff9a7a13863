//! The source's end of a link, which carries frames and never blocks.

use super::medium::Medium;
use super::wire::WireError;
use std::io::{self, Read, Write};
use std::task::{Context, Poll, ready};
use tandem_link::message::{FRAME_HEAD, check_frame, frame_length};

/// Usual size of the input buffer. It grows with the received bytes of a larger frame.
const INPUT_BYTES: usize = 32 << 10;
/// Size above which the output buffer is released.
const OUTPUT_KEPT_BYTES: usize = 8 << 20;

/// The result of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arrival {
    Nothing,
    /// Some bytes, which were all that the socket had.
    All,
    /// The buffer is full, and more may be waiting.
    Part,
}

/// A socket or a pipe with its buffers.
///
/// ```text
/// input    │ consumed │ frames, and the beginning of one │ space │
///                                                        ▲ filled
/// output   │ written  │ unsent │
/// ```
pub(crate) struct Line {
    pub(crate) medium: Medium,
    input: Vec<u8>,
    consumed: usize,
    filled: usize,
    /// Whether a wait has read bytes that no read has reported yet.
    has_read_ahead: bool,
    output: Vec<u8>,
    written: usize,
}

/// Turns the refusal of a non-blocking socket into `None`.
fn unless_blocked<T>(result: io::Result<T>) -> Result<Option<T>, WireError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error.into()),
    }
}

impl Line {
    pub(crate) fn new(medium: Medium) -> Self {
        Self {
            medium,
            input: vec![0; INPUT_BYTES],
            consumed: 0,
            filled: 0,
            has_read_ahead: false,
            output: Vec::new(),
            written: 0,
        }
    }

    /// Waits until there may be input.
    pub(crate) fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.make_room();
        let count = ready!(
            self.medium
                .poll_input(context, &mut self.input[self.filled..])
        )?;
        self.filled += count;
        self.has_read_ahead |= count > 0;
        Poll::Ready(Ok(()))
    }

    /// Waits until a flush may get further.
    pub(crate) fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.written += ready!(self.medium.poll_room(context, &self.output[self.written..]))?;
        Poll::Ready(Ok(()))
    }

    /// Reads once. The end of the connection is an error.
    pub(crate) fn read(&mut self) -> Result<Arrival, WireError> {
        if std::mem::take(&mut self.has_read_ahead) {
            return Ok(Arrival::All);
        }
        self.make_room();
        let read = self.medium.read(&mut self.input[self.filled..]);
        match unless_blocked(read)? {
            None => Ok(Arrival::Nothing),
            Some(0) => Err(WireError::Io(io::ErrorKind::UnexpectedEof.into())),
            Some(count) => {
                self.filled += count;
                let is_full = self.filled == self.input.len();
                Ok(if is_full { Arrival::Part } else { Arrival::All })
            }
        }
    }

    fn make_room(&mut self) {
        if self.consumed > 0 {
            self.input.copy_within(self.consumed..self.filled, 0);
            self.filled -= std::mem::take(&mut self.consumed);
        }
        if self.filled == self.input.len() {
            self.input.resize(2 * self.filled, 0);
        } else if self.filled < INPUT_BYTES && self.input.len() > INPUT_BYTES {
            self.input.truncate(INPUT_BYTES);
            self.input.shrink_to_fit();
        }
    }

    /// Returns the type and body of the next frame, once all of it was read.
    pub(crate) fn frame(&self, bytes_max: usize) -> Result<Option<&[u8]>, WireError> {
        let unread = &self.input[self.consumed..self.filled];
        let Some((head, rest)) = unread.split_first_chunk::<FRAME_HEAD>() else {
            return Ok(None);
        };
        let Some(payload) = rest.get(..frame_length(*head, bytes_max)?) else {
            return Ok(None);
        };
        check_frame(*head, payload)?;
        Ok(Some(payload))
    }

    /// Moves past the frame for which [`frame`](Self::frame) has returned this many bytes.
    pub(crate) fn consume(&mut self, payload_bytes: usize) {
        self.consumed += FRAME_HEAD + payload_bytes;
        debug_assert!(self.consumed <= self.filled, "the frame was read");
    }

    /// Lets `append` add frames to the output. If it fails, none of them is sent.
    pub(crate) fn queue<T, E>(
        &mut self,
        append: impl FnOnce(&mut Vec<u8>) -> Result<T, E>,
    ) -> Result<T, E> {
        let before = self.output.len();
        let outcome = append(&mut self.output);
        if outcome.is_err() {
            self.output.truncate(before);
        }
        outcome
    }

    /// Returns the number of queued bytes that the socket or the TLS session has not taken.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.output.len() - self.written
    }

    /// Writes as much as the socket takes. Returns whether that was everything.
    pub(crate) fn flush(&mut self) -> Result<bool, WireError> {
        while let unsent @ [_, ..] = &self.output[self.written..] {
            match unless_blocked(self.medium.write(unsent))? {
                None => return Ok(false),
                Some(0) => return Err(WireError::Io(io::ErrorKind::WriteZero.into())),
                Some(count) => self.written += count,
            }
        }
        self.output.clear();
        self.output.shrink_to(OUTPUT_KEPT_BYTES);
        self.written = 0;
        Ok(unless_blocked(self.medium.flush())?.is_some())
    }
}
