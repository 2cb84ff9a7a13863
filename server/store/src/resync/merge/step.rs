//! The steps of a merge, which records of the primary carry to its replicas.
//!
//! ```text
//! Piece    1 | number | bytes        the pieces together are the entries, each with its length; piece 0 begins a merge
//! Switch   2 | number of pieces | (origin, highest sequence) ...
//! Cancel   3
//! ```

use tandem_merge::Origin;
use tandem_merge::codec::{DecodeError, Reader, put_varint};

const PIECE: u8 = 1;
const SWITCH: u8 = 2;
const CANCEL: u8 = 3;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    Piece {
        number: u64,
        bytes: &'a [u8],
    },
    /// All later records of the primary have observed the merged state.
    Switch {
        pieces: u64,
        /// The rows of the version vector that the merge raises.
        gained: Vec<(Origin, u64)>,
    },
    /// The primary has given up.
    Cancel,
}

impl<'a> Step<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Piece { number, bytes } => {
                out.push(PIECE);
                put_varint(&mut out, *number);
                out.extend_from_slice(bytes);
            }
            Self::Switch { pieces, gained } => {
                out.push(SWITCH);
                put_varint(&mut out, *pieces);
                for (origin, high) in gained {
                    origin.encode(&mut out);
                    put_varint(&mut out, *high);
                }
            }
            Self::Cancel => out.push(CANCEL),
        }
        out
    }

    pub(super) fn decode(step: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(step);
        match reader.byte("kind of step")? {
            PIECE => Ok(Self::Piece {
                number: reader.varint("number of a piece")?,
                bytes: reader.rest(),
            }),
            SWITCH => {
                let pieces = reader.varint("number of pieces")?;
                let mut gained = Vec::new();
                while !reader.is_empty() {
                    gained.push((Origin::decode(&mut reader)?, reader.varint("sequence")?));
                }
                Ok(Self::Switch { pieces, gained })
            }
            CANCEL => Ok(Self::Cancel),
            _ => Err(reader.error("kind of step")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tandem_proto::{Epoch, ServerId};

    #[test]
    fn steps_keep_their_encoding() {
        let origin = Origin {
            server_id: ServerId(2),
            epoch: Epoch(1),
            incarnation: 7,
        };
        let gained = vec![(origin, 9)];
        let switch = [2, 4, 2, 1, 7, 0, 0, 0, 0, 0, 0, 0, 9];
        for (step, encoded) in [
            (
                Step::Piece {
                    number: 3,
                    bytes: b"ab",
                },
                &[1, 3, b'a', b'b'][..],
            ),
            (Step::Switch { pieces: 4, gained }, &switch),
            (Step::Cancel, &[3]),
        ] {
            assert_eq!(step.encode(), encoded);
            assert_eq!(Step::decode(encoded), Ok(step));
        }
    }
}
