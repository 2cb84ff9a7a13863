//! Encoding and decoding of messages.

use super::frame::{close_frame, open_frame};
use super::hello::{
    FullMode, Hello, HelloDatabase, Refusal, RefuseCode, Verdict, Welcome, WelcomeDatabase,
};
use super::text::{take_host, take_id, take_reason};
use super::{Ack, DATABASES_MAX, Message, MessageError, Rows};
use crate::proof::{Challenge, PROOFS_MAX, Proof};
use crate::reservations::{Frontier, Reservations};
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};
use tandem_merge::{ORIGINS_MAX, Origin, OriginIndex, Origins, SparseVector, VersionVector};
use tandem_proto::status::LinkKind;

/// Type bytes. Their numbers are never reused.
pub(super) mod kind {
    pub(in crate::message) const HELLO: u8 = 1;
    pub(in crate::message) const WELCOME: u8 = 2;
    pub(in crate::message) const REFUSE: u8 = 3;
    pub(in crate::message) const ORIGINS: u8 = 4;
    pub(in crate::message) const RECORDS: u8 = 5;
    pub(in crate::message) const HEAD: u8 = 6;
    pub(in crate::message) const ACK: u8 = 7;
    pub(in crate::message) const PING: u8 = 8;
    pub(in crate::message) const PONG: u8 = 9;
    pub(in crate::message) const FULL_BEGIN: u8 = 10;
    pub(in crate::message) const FULL_PART: u8 = 11;
    pub(in crate::message) const FULL_SLICE: u8 = 12;
    pub(in crate::message) const FULL_END: u8 = 13;
    pub(in crate::message) const FULL_DONE: u8 = 14;
    pub(in crate::message) const BYE: u8 = 15;
    pub(in crate::message) const CHALLENGE: u8 = 16;
    pub(in crate::message) const PROOFS: u8 = 17;
    pub(in crate::message) const PROVED: u8 = 18;
    pub(in crate::message) const HELD: u8 = 19;
    pub(in crate::message) const RESERVATIONS: u8 = 20;
    pub(in crate::message) const PUBLICATION: u8 = 21;
}

impl Message<'_> {
    /// Appends the message as one frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let at = open_frame(out);
        self.put(out);
        close_frame(out, at);
    }

    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Hello(hello) => put_hello(hello, out),
            Self::Welcome(welcome) => put_welcome(welcome, out),
            Self::Refuse(refusal) => {
                out.push(kind::REFUSE);
                put_refusal(refusal, out);
            }
            Self::Origins {
                database,
                first,
                origins,
            } => {
                start(out, kind::ORIGINS, *database);
                put_varint(out, u64::from(*first));
                put_varint(out, origins.len() as u64);
                for origin in origins {
                    origin.encode(out);
                }
            }
            Self::Records {
                database,
                lsn,
                packed,
            } => {
                start(out, kind::RECORDS, *database);
                out.extend_from_slice(&lsn.to_le_bytes());
                out.extend_from_slice(packed);
            }
            Self::Head {
                database,
                lsn,
                head,
                rows,
            } => {
                start(out, kind::HEAD, *database);
                put_varint(out, *lsn);
                put_varint(out, *head);
                put_rows(rows, out);
            }
            Self::Ack(ack) => {
                start(out, kind::ACK, ack.database);
                put_rows(&ack.applied, out);
                put_varint(out, ack.applied_lsn);
                put_varint(out, ack.durable_lsn);
            }
            Self::Held { database, held } => {
                start(out, kind::HELD, *database);
                held.encode(out);
            }
            Self::Reservations { clock_ms, all } => {
                out.push(kind::RESERVATIONS);
                put_varint(out, *clock_ms);
                all.encode(out);
            }
            Self::Ping { clock_ms } => {
                out.push(kind::PING);
                put_varint(out, *clock_ms);
            }
            Self::Pong { clock_ms, asked_ms } => {
                out.push(kind::PONG);
                put_varint(out, *clock_ms);
                put_varint(out, *asked_ms);
            }
            Self::Publication {
                database,
                publisher,
                number,
                is_sharded,
                channel,
                payload,
            } => {
                start(out, kind::PUBLICATION, *database);
                out.extend_from_slice(&publisher.to_le_bytes());
                put_varint(out, *number);
                out.push(u8::from(*is_sharded));
                put_prefixed(out, channel);
                out.extend_from_slice(payload);
            }
            Self::Bye { reason } => {
                out.push(kind::BYE);
                put_prefixed(out, reason.as_bytes());
            }
            Self::Challenge(_) | Self::Proofs(_) | Self::Proved(_) => self.put_proof(out),
            _ => self.put_full(out),
        }
    }

    /// Encodes the messages that precede the hello.
    fn put_proof(&self, out: &mut Vec<u8>) {
        match self {
            Self::Challenge(challenge) => {
                out.push(kind::CHALLENGE);
                put_varint(out, u64::from(challenge.format));
                out.extend_from_slice(&challenge.nonce);
                out.push(u8::from(challenge.is_required));
            }
            Self::Proofs(proofs) => {
                out.push(kind::PROOFS);
                put_proofs(proofs, out);
            }
            Self::Proved(proof) => {
                out.push(kind::PROVED);
                put_proofs(proof.as_slice(), out);
            }
            _ => {}
        }
    }

    /// Encodes the messages of a full resync.
    fn put_full(&self, out: &mut Vec<u8>) {
        match self {
            Self::FullBegin {
                database,
                mode,
                bytes,
                history,
            } => {
                start(out, kind::FULL_BEGIN, *database);
                out.push(mode_byte(*mode));
                put_varint(out, *bytes);
                out.extend_from_slice(history);
            }
            Self::FullPart { database, packed } => {
                start(out, kind::FULL_PART, *database);
                out.extend_from_slice(packed);
            }
            Self::FullSlice {
                database,
                first,
                last,
                vv,
                packed,
            } => {
                start(out, kind::FULL_SLICE, *database);
                out.extend_from_slice(&first.to_le_bytes());
                out.extend_from_slice(&last.to_le_bytes());
                vv.encode(out);
                out.extend_from_slice(packed);
            }
            Self::FullEnd { database, vv } => {
                start(out, kind::FULL_END, *database);
                vv.encode(out);
            }
            Self::FullDone { database, vv } => {
                start(out, kind::FULL_DONE, *database);
                vv.encode(out);
            }
            _ => {}
        }
    }

    /// Decodes the type and body of a frame.
    pub fn decode(payload: &[u8]) -> Result<Message<'_>, MessageError> {
        let mut reader = Reader::new(payload);
        let r = &mut reader;
        let message = match r.byte("message type")? {
            kind::HELLO => Message::Hello(Box::new(take_hello(r)?)),
            kind::WELCOME => Message::Welcome(Box::new(take_welcome(r)?)),
            kind::REFUSE => Message::Refuse(take_refusal(r)?),
            kind::ORIGINS => {
                let database = r.varint32("database")?;
                let first = r.varint32("first origin")?;
                let count = r.varint("origin count")?;
                if count.saturating_add(first.into()) > ORIGINS_MAX as u64 {
                    return Err(r.error("origin count within bounds").into());
                }
                let origins = (0..count)
                    .map(|_| Origin::decode(r))
                    .collect::<Result<_, _>>()?;
                Message::Origins {
                    database,
                    first,
                    origins,
                }
            }
            kind::RECORDS => {
                let (database, lsn) = (r.varint32("database")?, r.fixed64("lsn")?);
                return Ok(Message::Records {
                    database,
                    lsn,
                    packed: r.rest(),
                });
            }
            kind::PUBLICATION => {
                return Ok(Message::Publication {
                    database: r.varint32("database")?,
                    publisher: r.fixed64("publisher")?,
                    number: r.varint("number")?,
                    is_sharded: r.byte("sharded")? != 0,
                    channel: r.prefixed("channel")?,
                    payload: r.rest(),
                });
            }
            kind::HEAD => Message::Head {
                database: r.varint32("database")?,
                lsn: r.varint("lsn")?,
                head: r.varint("head")?,
                rows: take_rows(r)?,
            },
            kind::ACK => Message::Ack(Ack {
                database: r.varint32("database")?,
                applied: take_rows(r)?,
                applied_lsn: r.varint("applied lsn")?,
                durable_lsn: r.varint("durable lsn")?,
            }),
            kind::HELD => Message::Held {
                database: r.varint32("database")?,
                held: Frontier::decode(r)?,
            },
            kind::RESERVATIONS => Message::Reservations {
                clock_ms: r.varint("clock")?,
                all: Box::new(Reservations::decode(r)?),
            },
            kind::PING => Message::Ping {
                clock_ms: r.varint("clock")?,
            },
            kind::PONG => Message::Pong {
                clock_ms: r.varint("clock")?,
                asked_ms: r.varint("asked clock")?,
            },
            kind::BYE => Message::Bye {
                reason: take_reason(r)?,
            },
            kind::CHALLENGE => Message::Challenge(Challenge {
                format: r.varint32("format")?,
                nonce: take_fixed(r, "nonce")?,
                is_required: r.byte("proof required")? != 0,
            }),
            kind::PROOFS => Message::Proofs(take_proofs(r, PROOFS_MAX)?),
            kind::PROVED => Message::Proved(take_proofs(r, 1)?.pop()),
            other => return take_full(other, r),
        };
        if reader.is_empty() {
            Ok(message)
        } else {
            Err(reader.error("end of message").into())
        }
    }
}

fn take_full<'a>(which: u8, r: &mut Reader<'a>) -> Result<Message<'a>, MessageError> {
    if !(kind::FULL_BEGIN..=kind::FULL_DONE).contains(&which) {
        return Err(MessageError::Type(which));
    }
    let database = r.varint32("database")?;
    Ok(match which {
        kind::FULL_BEGIN => Message::FullBegin {
            database,
            mode: take_mode(r)?,
            bytes: r.varint("bytes")?,
            history: r.rest(),
        },
        kind::FULL_PART => Message::FullPart {
            database,
            packed: r.rest(),
        },
        kind::FULL_SLICE => Message::FullSlice {
            database,
            first: r.fixed64("first hash")?,
            last: r.fixed64("last hash")?,
            vv: SparseVector::decode(r)?,
            packed: r.rest(),
        },
        kind::FULL_END => Message::FullEnd {
            database,
            vv: SparseVector::decode(r)?,
        },
        _ => Message::FullDone {
            database,
            vv: SparseVector::decode(r)?,
        },
    })
}

fn start(out: &mut Vec<u8>, which: u8, database: u32) {
    out.push(which);
    put_varint(out, u64::from(database));
}

fn put_rows(rows: &Rows, out: &mut Vec<u8>) {
    put_varint(out, rows.len() as u64);
    for (origin, high) in rows {
        put_varint(out, u64::from(origin.0));
        put_varint(out, *high);
    }
}

fn take_rows(r: &mut Reader<'_>) -> Result<Rows, DecodeError> {
    let count = r.varint("row count")?;
    (0..count)
        .map(|_| {
            Ok((
                OriginIndex(r.varint32("origin")?),
                r.varint("highest sequence")?,
            ))
        })
        .collect()
}

fn put_proofs(proofs: &[Proof], out: &mut Vec<u8>) {
    out.push(proofs.len() as u8);
    for proof in proofs {
        out.extend_from_slice(proof);
    }
}

fn take_proofs(r: &mut Reader<'_>, count_max: usize) -> Result<Vec<Proof>, DecodeError> {
    let count = usize::from(r.byte("proof count")?);
    if count > count_max {
        return Err(r.error("proof count within bounds"));
    }
    (0..count).map(|_| take_fixed(r, "proof")).collect()
}

fn take_fixed(r: &mut Reader<'_>, what: &'static str) -> Result<[u8; 32], DecodeError> {
    let bytes = r.bytes(32, what)?;
    bytes.try_into().map_err(|_| r.error(what))
}

fn put_refusal(refusal: &Refusal, out: &mut Vec<u8>) {
    out.push(refusal.code as u8);
    put_prefixed(out, refusal.reason.as_bytes());
}

fn take_refusal(r: &mut Reader<'_>) -> Result<Refusal, DecodeError> {
    // A later release may refuse for a reason that this one does not know. The text explains it.
    let code = RefuseCode::from_u8(r.byte("refusal code")?).unwrap_or(RefuseCode::Failed);
    Ok(Refusal {
        code,
        reason: take_reason(r)?,
    })
}

fn mode_byte(mode: FullMode) -> u8 {
    match mode {
        FullMode::Merge => 1,
        FullMode::Replace => 2,
        FullMode::Overwrite => 3,
    }
}

fn take_mode(r: &mut Reader<'_>) -> Result<FullMode, DecodeError> {
    match r.byte("mode")? {
        1 => Ok(FullMode::Merge),
        2 => Ok(FullMode::Replace),
        3 => Ok(FullMode::Overwrite),
        _ => Err(r.error("mode")),
    }
}

fn put_hello(hello: &Hello, out: &mut Vec<u8>) {
    out.push(kind::HELLO);
    put_varint(out, u64::from(hello.format));
    out.push(match hello.kind {
        LinkKind::Replica => 1,
        LinkKind::Peer => 2,
        LinkKind::Handover => 3,
    });
    put_prefixed(out, hello.cluster_id.as_bytes());
    out.push(u8::from(hello.cluster_agreed));
    put_varint(out, u64::from(hello.server_id));
    put_prefixed(out, hello.instance_id.as_bytes());
    out.extend_from_slice(&hello.run.to_le_bytes());
    out.push(u8::from(hello.own.is_some()));
    if let Some(own) = &hello.own {
        own.encode(out);
    }
    put_varint(out, hello.epoch);
    out.push(u8::from(hello.by_hand) | u8::from(hello.merges_lost_place) << 1);
    put_prefixed(out, hello.host.as_bytes());
    put_varint(out, u64::from(hello.port));
    put_prefixed(out, &hello.password);
    put_varint(out, hello.databases.len() as u64);
    for database in &hello.databases {
        put_varint(out, u64::from(database.number));
        database.origins.encode(out);
        database.vv.encode(out);
        out.push(database.requested_resync.map_or(0, mode_byte));
    }
}

fn take_hello(r: &mut Reader<'_>) -> Result<Hello, MessageError> {
    let format = r.varint32("format")?;
    let kind = match r.byte("link kind")? {
        1 => LinkKind::Replica,
        2 => LinkKind::Peer,
        3 => LinkKind::Handover,
        _ => return Err(r.error("link kind").into()),
    };
    let cluster_id = take_id(r, "cluster id")?;
    let cluster_agreed = r.byte("cluster agreed")? != 0;
    let server_id = r.varint32("server id")?;
    let instance_id = take_id(r, "instance id")?;
    let run = r.fixed64("run")?;
    let own = if r.byte("origin flag")? == 0 {
        None
    } else {
        Some(Origin::decode(r)?)
    };
    let epoch = r.varint("epoch")?;
    let flags = r.byte("flags")?;
    let host = take_host(r)?;
    let port = take_port(r)?;
    let password = r.prefixed("password")?.to_vec();
    let mut databases = Vec::new();
    for _ in 0..take_database_count(r)? {
        let (number, origins, vv) = take_held(r)?;
        let requested_resync = match r.byte("requested_resync")? {
            0 => None,
            1 => Some(FullMode::Merge),
            2 => Some(FullMode::Replace),
            3 => Some(FullMode::Overwrite),
            _ => return Err(r.error("requested_resync").into()),
        };
        databases.push(HelloDatabase {
            number,
            origins,
            vv,
            requested_resync,
        });
    }
    Ok(Hello {
        format,
        kind,
        cluster_id,
        cluster_agreed,
        server_id,
        instance_id,
        run,
        own,
        epoch,
        by_hand: flags & 1 != 0,
        merges_lost_place: flags & 2 != 0,
        host,
        port,
        password,
        databases,
    })
}

fn take_port(r: &mut Reader<'_>) -> Result<u16, DecodeError> {
    u16::try_from(r.varint("port")?).map_err(|_| r.error("port"))
}

fn take_database_count(r: &mut Reader<'_>) -> Result<u64, DecodeError> {
    let count = r.varint("database count")?;
    if count > DATABASES_MAX as u64 {
        return Err(r.error("database count within bounds"));
    }
    Ok(count)
}

/// Reads the number, origins and version vector of a database. Every row must refer to an origin in
/// the table.
fn take_held(r: &mut Reader<'_>) -> Result<(u32, Origins, VersionVector), DecodeError> {
    let number = r.varint32("database")?;
    let origins = Origins::decode(r)?;
    let vv = VersionVector::decode(r, origins.len())?;
    Ok((number, origins, vv))
}

fn put_welcome(welcome: &Welcome, out: &mut Vec<u8>) {
    out.push(kind::WELCOME);
    put_prefixed(out, welcome.cluster_id.as_bytes());
    put_varint(out, u64::from(welcome.server_id));
    put_prefixed(out, welcome.instance_id.as_bytes());
    out.extend_from_slice(&welcome.run.to_le_bytes());
    put_varint(out, welcome.epoch);
    put_varint(out, u64::from(welcome.port));
    put_varint(out, welcome.databases.len() as u64);
    for database in &welcome.databases {
        put_varint(out, u64::from(database.number));
        database.origins.encode(out);
        database.vv.encode(out);
        match &database.verdict {
            Verdict::Partial => out.push(1),
            Verdict::Full(mode) => {
                out.push(2);
                out.push(mode_byte(*mode));
            }
            Verdict::Refused(refusal) => {
                out.push(3);
                put_refusal(refusal, out);
            }
        }
    }
}

fn take_welcome(r: &mut Reader<'_>) -> Result<Welcome, MessageError> {
    let cluster_id = take_id(r, "cluster id")?;
    let server_id = r.varint32("server id")?;
    let instance_id = take_id(r, "instance id")?;
    let run = r.fixed64("run")?;
    let epoch = r.varint("epoch")?;
    let port = take_port(r)?;
    let mut databases = Vec::new();
    for _ in 0..take_database_count(r)? {
        let (number, origins, vv) = take_held(r)?;
        let verdict = match r.byte("verdict")? {
            1 => Verdict::Partial,
            2 => Verdict::Full(take_mode(r)?),
            3 => Verdict::Refused(take_refusal(r)?),
            _ => return Err(r.error("verdict").into()),
        };
        databases.push(WelcomeDatabase {
            number,
            origins,
            vv,
            verdict,
        });
    }
    Ok(Welcome {
        cluster_id,
        server_id,
        instance_id,
        run,
        epoch,
        port,
        databases,
    })
}
