//! The first frame of the dialling side, which is all that a source reads before authentication.
//!
//! Every release reads its version, so two that cannot be linked can say so. It has the layout of a hello.

use super::MessageError;
use super::frame::{close_frame, open_frame};
use super::kind;
use crate::proof::Greeting;
use crate::version::Version;
use tandem_merge::Origin;
use tandem_merge::codec::{Reader, put_prefixed, put_varint};

/// Largest part of the first frame that is read before the sender is authenticated.
pub const OPENING_BYTES_MAX: usize = 64 << 10;

impl Greeting {
    /// Appends the greeting as one frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let at = open_frame(out);
        out.push(kind::HELLO);
        put_varint(out, u64::from(self.version.0));
        // Kind, cluster id, its flag, server id, instance id, run.
        out.extend_from_slice(&[1, 0, 0, 0, 0]);
        out.extend_from_slice(&[0; 8]);
        // Origin, epoch, flags, host, port.
        out.extend_from_slice(&[0; 5]);
        put_prefixed(out, &self.nonce);
        out.push(0);
        close_frame(out, at);
    }

    /// Decodes up to [`OPENING_BYTES_MAX`] bytes of the first frame's type and body.
    pub fn decode(beginning: &[u8]) -> Result<Self, MessageError> {
        let mut reader = Reader::new(beginning);
        let r = &mut reader;
        let which = r.byte("message type")?;
        if which != kind::HELLO {
            return Err(MessageError::Type(which));
        }
        let version = Version(r.varint32("version")?);
        r.byte("link kind")?;
        r.prefixed("cluster id")?;
        r.byte("cluster agreed")?;
        r.varint32("server id")?;
        r.prefixed("instance id")?;
        r.fixed64("run")?;
        if r.byte("origin flag")? != 0 {
            Origin::decode(r)?;
        }
        r.varint("epoch")?;
        r.byte("by hand")?;
        r.prefixed("host")?;
        r.varint("port")?;
        // The first version has no nonce, and is refused.
        let nonce = r.prefixed("nonce")?.try_into().unwrap_or_default();
        Ok(Self { version, nonce })
    }
}

#[cfg(test)]
mod tests {
    use super::super::frame::FRAME_HEAD;
    use super::*;

    const GREETING: Greeting = Greeting {
        version: Version(3),
        nonce: [7; 32],
    };

    fn frame() -> Vec<u8> {
        let mut frame = Vec::new();
        GREETING.encode(&mut frame);
        frame.split_off(FRAME_HEAD)
    }

    #[test]
    fn a_greeting_round_trips_and_fails_to_decode_if_truncated() {
        let frame = frame();
        assert_eq!(Greeting::decode(&frame), Ok(GREETING));
        for cut in 0..frame.len() - 1 {
            assert!(Greeting::decode(&frame[..cut]).is_err(), "cut at {cut}");
        }
    }

    /// Another release must be able to decode these bytes, or it could not report the version conflict.
    #[test]
    fn the_layout_of_a_greeting_never_changes() {
        let mut golden = vec![1, 3, 1, 0, 0, 0, 0];
        golden.extend([0; 13]);
        golden.push(32);
        golden.extend([7; 32]);
        golden.push(0);
        assert_eq!(frame(), golden);
    }
}
