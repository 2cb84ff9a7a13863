//! The encoding of reservations, in messages to replicas and in the file. It contains full origins, so it does not
//! depend on a table of origins.

use super::frontier::Frontier;
use super::{Owner, Removed, Reservation, Reservations};
use std::collections::BTreeMap;
use tandem_merge::Origin;
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};
use tandem_proto::{ServerId, StoredDatabase};

const MEMBER: u8 = 1;
const REPLICA: u8 = 2;

impl Frontier {
    /// Appends the encoded form.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.0.len() as u64);
        for (origin, high) in &self.0 {
            origin.encode(out);
            put_varint(out, *high);
        }
    }

    /// Reads the encoded form.
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = r.varint("origin count")?;
        let row = |_| Ok((Origin::decode(r)?, r.varint("highest sequence")?));
        (0..count).map(row).collect::<Result<_, _>>().map(Self)
    }
}

fn encode_frontiers(frontiers: &BTreeMap<StoredDatabase, Frontier>, out: &mut Vec<u8>) {
    put_varint(out, frontiers.len() as u64);
    for (database, frontier) in frontiers {
        put_varint(out, u64::from(database.0));
        frontier.encode(out);
    }
}

fn decode_frontiers(r: &mut Reader<'_>) -> Result<BTreeMap<StoredDatabase, Frontier>, DecodeError> {
    let count = r.varint("place count")?;
    let frontier = |_| {
        Ok((
            StoredDatabase(r.varint32("database")?),
            Frontier::decode(r)?,
        ))
    };
    (0..count).map(frontier).collect()
}

impl Reservations {
    /// Appends the encoded form.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.by_owner.len() as u64);
        for (owner, one) in &self.by_owner {
            match owner {
                Owner::Member(server_id) => {
                    out.push(MEMBER);
                    put_varint(out, u64::from(server_id.0));
                }
                Owner::Replica(instance_id) => {
                    out.push(REPLICA);
                    put_prefixed(out, instance_id.as_bytes());
                }
            }
            out.push(u8::from(one.has_ended));
            out.push(u8::from(one.is_announced));
            // 0: the owner is linked.
            put_varint(out, one.away_since_ms.map_or(0, |since| since.max(1)));
            encode_frontiers(&one.frontiers, out);
        }
        put_varint(out, self.removed.len() as u64);
        for (server_id, frontiers) in &self.removed {
            put_varint(out, u64::from(server_id.0));
            encode_frontiers(frontiers, out);
        }
    }

    /// Reads the encoded form.
    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut by_owner = BTreeMap::new();
        for _ in 0..r.varint("reservation count")? {
            let owner = match r.byte("kind of owner")? {
                MEMBER => Owner::Member(ServerId(r.varint32("server id")?)),
                REPLICA => {
                    let bytes = r.prefixed("instance id")?.to_vec();
                    let id = String::from_utf8(bytes).map_err(|_| r.error("instance id"))?;
                    Owner::Replica(id.into())
                }
                _ => return Err(r.error("kind of owner")),
            };
            let (has_ended, is_announced) = (r.byte("end")? != 0, r.byte("source")? != 0);
            let away_since_ms = Some(r.varint("absence")?).filter(|since| *since > 0);
            let frontiers = decode_frontiers(r)?;
            let one = Reservation {
                frontiers,
                away_since_ms,
                has_ended,
                is_announced,
                ..Reservation::default()
            };
            by_owner.insert(owner, one);
        }
        let mut removed = Removed::new();
        for _ in 0..r.varint("removed count")? {
            let server_id = ServerId(r.varint32("removed server id")?);
            removed.insert(server_id, decode_frontiers(r)?);
        }
        Ok(Self { by_owner, removed })
    }
}
