//! Encoding and decoding of messages.

use super::compressed::take_compressed;
use super::frame::{close_frame, open_frame};
use super::hello_codec::{
    mode_byte, put_hello, put_refusal, put_welcome, take_hello, take_mode, take_refusal,
    take_welcome,
};
use super::text::{take_id, take_reason};
use super::{Ack, IDS_MAX, InstanceIds, Message, MessageError, Rows, kind};
use crate::freshness::Report;
use crate::proof::{Challenge, PROOFS_MAX, Proof};
use crate::reservations::{Frontier, Reservations};
use crate::version::Version;
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};
use tandem_merge::{ORIGINS_MAX, Origin, OriginIndex, SparseVector};
use tandem_proto::status::LevelStatus;
use tandem_proto::{Secret, StoredDatabase};
use tandem_store::Lsn;

impl Message<'_> {
    /// Appends the message as one frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let at = open_frame(out);
        self.put(out);
        close_frame(out, at);
    }

    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Hello(hello) => put_hello(hello, tagged(out, kind::HELLO)),
            Self::Welcome(welcome) => put_welcome(welcome, tagged(out, kind::WELCOME)),
            Self::Refuse(refusal) => put_refusal(refusal, tagged(out, kind::REFUSE)),
            Self::Origins {
                database,
                first,
                origins,
            } => put_announcement(*database, *first, origins, out),
            Self::Records {
                database,
                lsn,
                packed,
            } => {
                start(out, kind::RECORDS, *database);
                out.extend_from_slice(&lsn.0.to_le_bytes());
                out.extend_from_slice(packed);
            }
            Self::Part {
                database,
                lsn,
                is_last,
                record,
            } => put_part(*database, *lsn, *is_last, record, out),
            Self::Head {
                database,
                lsn,
                head,
                rows,
            } => {
                start(out, kind::HEAD, *database);
                put_varint(out, lsn.0);
                put_varint(out, head.0);
                put_rows(rows, out);
            }
            Self::Ack(ack) => {
                start(out, kind::ACK, ack.database);
                put_rows(&ack.applied, out);
                put_varint(out, ack.applied_lsn.0);
                put_varint(out, ack.durable_lsn.0);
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
            Self::Ping { clock_ms } => put_varint(tagged(out, kind::PING), *clock_ms),
            Self::Level(status) => put_level(status, tagged(out, kind::LEVEL)),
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
            Self::Bye { reason } => put_prefixed(tagged(out, kind::BYE), reason.as_bytes()),
            Self::Chain(names) => put_ids(names, tagged(out, kind::CHAIN)),
            Self::Conflicts { packed } => tagged(out, kind::CONFLICTS).extend_from_slice(packed),
            Self::Freshness(report) => report.encode(tagged(out, kind::FRESHNESS)),
            Self::AuditQuestion { .. } | Self::AuditAnswer { .. } => self.put_audit(out),
            Self::Challenge(_) | Self::Proofs(_) | Self::Proved(_) | Self::Password(_) => {
                self.put_proof(out);
            }
            Self::Beacon { .. } | Self::Vote { .. } | Self::Committed { .. } => {
                self.put_quorum(out);
            }
            _ => self.put_full(out),
        }
    }

    /// Encodes the messages that precede the hello.
    fn put_proof(&self, out: &mut Vec<u8>) {
        match self {
            Self::Challenge(challenge) => {
                out.push(kind::CHALLENGE);
                put_varint(out, u64::from(challenge.version.0));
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
            Self::Password(password) => {
                put_prefixed(tagged(out, kind::PASSWORD), password.expose().as_bytes());
            }
            _ => {}
        }
    }

    /// Encodes the messages of an audit.
    fn put_audit(&self, out: &mut Vec<u8>) {
        match *self {
            Self::AuditQuestion { database, question } => {
                start(out, kind::AUDIT_QUESTION, database);
                out.extend_from_slice(question);
            }
            Self::AuditAnswer { answer } => {
                tagged(out, kind::AUDIT_ANSWER).extend_from_slice(answer);
            }
            _ => {}
        }
    }

    /// Encodes the messages of quorum mode.
    fn put_quorum(&self, out: &mut Vec<u8>) {
        match *self {
            Self::Beacon {
                sent_ms,
                is_voter,
                is_durable,
            } => {
                out.extend([kind::BEACON, is_voter.into(), is_durable.into()]);
                put_varint(out, sent_ms);
            }
            Self::Vote {
                asked_ms,
                is_durable,
            } => {
                out.extend([kind::VOTE, is_durable.into()]);
                put_varint(out, asked_ms);
            }
            Self::Committed { database, lsn } => {
                start(out, kind::COMMITTED, database);
                put_varint(out, lsn.0);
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
            Self::FullQuery { database } => start(out, kind::FULL_QUERY, *database),
            Self::FullBookmark { database, bookmark } => {
                start(out, kind::FULL_BOOKMARK, *database);
                out.extend_from_slice(bookmark);
            }
            Self::FullResumed { database } => start(out, kind::FULL_RESUMED, *database),
            Self::FullOutline { database, outline } => {
                start(out, kind::FULL_OUTLINE, *database);
                out.extend_from_slice(outline);
            }
            Self::FullRequest { database, request } => {
                start(out, kind::FULL_REQUEST, *database);
                out.extend_from_slice(request);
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
                let database = take_database(r)?;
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
                let database = take_database(r)?;
                let lsn = Lsn(r.fixed64("lsn")?);
                return Ok(Message::Records {
                    database,
                    lsn,
                    packed: r.rest(),
                });
            }
            kind::PUBLICATION => {
                return Ok(Message::Publication {
                    database: take_database(r)?,
                    publisher: r.fixed64("publisher")?,
                    number: r.varint("number")?,
                    is_sharded: r.byte("sharded")? != 0,
                    channel: r.prefixed("channel")?,
                    payload: r.rest(),
                });
            }
            kind::HEAD => Message::Head {
                database: take_database(r)?,
                lsn: Lsn(r.varint("lsn")?),
                head: Lsn(r.varint("head")?),
                rows: take_rows(r)?,
            },
            kind::ACK => Message::Ack(Ack {
                database: take_database(r)?,
                applied: take_rows(r)?,
                applied_lsn: Lsn(r.varint("applied lsn")?),
                durable_lsn: Lsn(r.varint("durable lsn")?),
            }),
            kind::HELD => Message::Held {
                database: take_database(r)?,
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
            kind::CHAIN => Message::Chain(take_ids(r)?),
            kind::LEVEL => Message::Level(Box::new(take_level(r)?)),
            kind::BYE => Message::Bye {
                reason: take_reason(r)?,
            },
            kind::CHALLENGE => Message::Challenge(take_challenge(r)?),
            kind::PROOFS => Message::Proofs(take_proofs(r, PROOFS_MAX)?),
            kind::PROVED => Message::Proved(take_proofs(r, 1)?.pop()),
            kind::PASSWORD => Message::Password(take_password(r)?),
            kind::CONFLICTS => return Ok(Message::Conflicts { packed: r.rest() }),
            kind::FRESHNESS => Message::Freshness(Box::new(Report::decode(r)?)),
            kind::PART => return take_part(r),
            kind::COMPRESSED => return take_compressed(r),
            which @ (kind::AUDIT_QUESTION | kind::AUDIT_ANSWER) => return take_audit(which, r),
            which @ kind::BEACON..=kind::COMMITTED => take_quorum(which, r)?,
            other => return take_full(other, r),
        };
        if reader.is_empty() {
            Ok(message)
        } else {
            Err(reader.error("end of message").into())
        }
    }
}

fn put_announcement(database: StoredDatabase, first: u32, origins: &[Origin], out: &mut Vec<u8>) {
    start(out, kind::ORIGINS, database);
    put_varint(out, u64::from(first));
    put_varint(out, origins.len() as u64);
    for origin in origins {
        origin.encode(out);
    }
}

fn put_part(database: StoredDatabase, lsn: Lsn, is_last: bool, record: &[u8], out: &mut Vec<u8>) {
    start(out, kind::PART, database);
    put_varint(out, lsn.0);
    out.push(is_last.into());
    out.extend_from_slice(record);
}

fn take_part<'a>(r: &mut Reader<'a>) -> Result<Message<'a>, MessageError> {
    Ok(Message::Part {
        database: take_database(r)?,
        lsn: Lsn(r.varint("lsn")?),
        is_last: r.byte("last part")? != 0,
        record: r.rest(),
    })
}

fn take_audit<'a>(which: u8, r: &mut Reader<'a>) -> Result<Message<'a>, MessageError> {
    Ok(match which {
        kind::AUDIT_QUESTION => Message::AuditQuestion {
            database: take_database(r)?,
            question: r.rest(),
        },
        _ => Message::AuditAnswer { answer: r.rest() },
    })
}

fn take_quorum(which: u8, r: &mut Reader<'_>) -> Result<Message<'static>, DecodeError> {
    Ok(match which {
        kind::BEACON => Message::Beacon {
            is_voter: r.byte("voter")? != 0,
            is_durable: r.byte("durable")? != 0,
            sent_ms: r.varint("clock")?,
        },
        kind::VOTE => Message::Vote {
            is_durable: r.byte("durable")? != 0,
            asked_ms: r.varint("asked clock")?,
        },
        _ => Message::Committed {
            database: take_database(r)?,
            lsn: Lsn(r.varint("lsn")?),
        },
    })
}

fn take_full<'a>(which: u8, r: &mut Reader<'a>) -> Result<Message<'a>, MessageError> {
    if !matches!(
        which,
        kind::FULL_BEGIN..=kind::FULL_DONE | kind::FULL_OUTLINE..=kind::FULL_RESUMED
    ) {
        return Err(MessageError::Type(which));
    }
    let database = take_database(r)?;
    Ok(match which {
        kind::FULL_BEGIN => Message::FullBegin {
            database,
            mode: take_mode(r)?,
            bytes: r.varint("bytes")?,
            history: r.rest(),
        },
        kind::FULL_QUERY => Message::FullQuery { database },
        kind::FULL_BOOKMARK => Message::FullBookmark {
            database,
            bookmark: r.rest(),
        },
        kind::FULL_RESUMED => Message::FullResumed { database },
        kind::FULL_OUTLINE => Message::FullOutline {
            database,
            outline: r.rest(),
        },
        kind::FULL_REQUEST => Message::FullRequest {
            database,
            request: r.rest(),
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

fn tagged(out: &mut Vec<u8>, which: u8) -> &mut Vec<u8> {
    out.push(which);
    out
}

fn start(out: &mut Vec<u8>, which: u8, database: StoredDatabase) {
    out.push(which);
    put_varint(out, u64::from(database.0));
}

fn take_database(r: &mut Reader<'_>) -> Result<StoredDatabase, DecodeError> {
    r.varint32("database").map(StoredDatabase)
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
    out.push(u8::try_from(proofs.len()).expect("a message has at most PROOFS_MAX proofs"));
    for proof in proofs {
        out.extend_from_slice(proof);
    }
}

fn put_level(status: &LevelStatus, out: &mut Vec<u8>) {
    put_varint(out, u64::from(status.level));
    put_varint(out, status.remaining_ms);
    put_prefixed(out, status.awaited.as_bytes());
}

fn take_level(r: &mut Reader<'_>) -> Result<LevelStatus, DecodeError> {
    Ok(LevelStatus {
        level: r.varint32("level")?,
        remaining_ms: r.varint("remaining time")?,
        awaited: take_reason(r)?,
    })
}

fn take_challenge(r: &mut Reader<'_>) -> Result<Challenge, DecodeError> {
    Ok(Challenge {
        version: Version(r.varint32("version")?),
        nonce: take_fixed(r, "nonce")?,
        is_required: r.byte("proof required")? != 0,
    })
}

fn take_password(r: &mut Reader<'_>) -> Result<Secret, DecodeError> {
    let text = str::from_utf8(r.prefixed("password")?).ok();
    text.and_then(Secret::new)
        .ok_or_else(|| r.error("password"))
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

fn put_ids(names: &InstanceIds, out: &mut Vec<u8>) {
    for id in names {
        put_prefixed(out, id.as_bytes());
    }
}

fn take_ids(r: &mut Reader<'_>) -> Result<InstanceIds, DecodeError> {
    let mut names = InstanceIds::new();
    while !r.is_empty() {
        let is_new = names.insert(take_id(r, "instance id")?.into());
        if !is_new || names.len() > IDS_MAX {
            return Err(r.error("instances of a chain"));
        }
    }
    Ok(names)
}
