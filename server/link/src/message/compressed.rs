//! A compressed hello or welcome. All databases list nearly the same origins, which then take their room only once.

use super::frame::{FRAME_BYTES_MAX, FRAME_HEAD, put_frame};
use super::hello_codec::{take_hello, take_welcome};
use super::kind;
use super::{Message, MessageError};
use crate::version::Version;
use tandem_merge::codec::{Reader, put_varint};

/// The most bytes to which LZ4 expands one.
const RATIO_MAX: usize = 255;

impl Message<'_> {
    /// Returns the frame of a hello or welcome, for a link of this version.
    pub fn to_handshake(&self, version: Version) -> Vec<u8> {
        let mut frame = Vec::new();
        self.encode(&mut frame);
        if !version.is_previous() {
            let mut payload = vec![kind::COMPRESSED];
            put_varint(&mut payload, (frame.len() - FRAME_HEAD) as u64);
            payload.extend(lz4_flex::block::compress(&frame[FRAME_HEAD..]));
            frame.clear();
            put_frame(&mut frame, &payload);
        }
        frame
    }
}

pub(super) fn take_compressed(r: &mut Reader<'_>) -> Result<Message<'static>, MessageError> {
    let length = r.varint32("length of a handshake")? as usize;
    let compressed = r.rest();
    if length > FRAME_BYTES_MAX.min(RATIO_MAX * compressed.len()) {
        return Err(r.error("length of a handshake within bounds").into());
    }
    let payload = lz4_flex::block::decompress(compressed, length);
    let payload = payload.map_err(|_| r.error("compressed handshake"))?;
    let r = &mut Reader::new(&payload);
    let message = match r.byte("message type")? {
        kind::HELLO => Message::Hello(Box::new(take_hello(r)?)),
        kind::WELCOME => Message::Welcome(Box::new(take_welcome(r)?)),
        other => return Err(MessageError::Type(other)),
    };
    r.is_empty()
        .then_some(message)
        .ok_or_else(|| r.error("end of message").into())
}
