//! Frames: length and checksum around a message.

/// Maximum length of a frame without its header: the largest record, plus room for the message around it.
pub const FRAME_BYTES_MAX: usize = 80 << 20;
/// Length of the header.
pub const FRAME_HEAD: usize = 8;

/// Reason why a frame is invalid. The connection cannot be used any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The length is zero or too large.
    #[error("frame of {length} bytes is not within 1..={max}")]
    Length {
        /// Length in the header.
        length: usize,
        /// Largest allowed length.
        max: usize,
    },
    /// The checksum does not match.
    #[error("frame checksum mismatch, sent {sent:08x}, computed {computed:08x}")]
    Checksum {
        /// Checksum in the header.
        sent: u32,
        /// Checksum of the received bytes.
        computed: u32,
    },
}

/// Returns the length of the payload after a header: at least 1, at most `max`.
pub fn frame_length(head: [u8; FRAME_HEAD], max: usize) -> Result<usize, FrameError> {
    let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
    if length == 0 || length > max {
        return Err(FrameError::Length { length, max });
    }
    Ok(length)
}

/// Compares a payload with the checksum in its header.
pub fn check_frame(head: [u8; FRAME_HEAD], payload: &[u8]) -> Result<(), FrameError> {
    let sent = u32::from_le_bytes([head[4], head[5], head[6], head[7]]);
    let computed = crc32c::crc32c(payload);
    if sent == computed {
        Ok(())
    } else {
        Err(FrameError::Checksum { sent, computed })
    }
}

/// Appends a frame with this payload.
pub fn put_frame(out: &mut Vec<u8>, payload: &[u8]) {
    let at = open_frame(out);
    out.extend_from_slice(payload);
    close_frame(out, at);
}

/// Reserves space for a header and returns its position.
pub(super) fn open_frame(out: &mut Vec<u8>) -> usize {
    let at = out.len();
    out.extend_from_slice(&[0; FRAME_HEAD]);
    at
}

/// Fills in the header of the frame that begins at `at`.
pub(super) fn close_frame(out: &mut [u8], at: usize) {
    let payload = &out[at + FRAME_HEAD..];
    let length = u32::try_from(payload.len()).expect("records and tables of origins are bounded");
    let crc = crc32c::crc32c(payload);
    out[at..at + 4].copy_from_slice(&length.to_le_bytes());
    out[at + 4..at + FRAME_HEAD].copy_from_slice(&crc.to_le_bytes());
}
