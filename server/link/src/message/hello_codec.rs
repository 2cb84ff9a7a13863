//! Encoding and decoding of the bodies of hello, welcome and refusal.

use super::hello::{
    FullMode, Hello, HelloDatabase, Lead, Refusal, RefuseCode, Verdict, Welcome, WelcomeDatabase,
};
use super::text::{take_host, take_id, take_reason};
use super::{DATABASES_MAX, MessageError};
use crate::version::Version;
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};
use tandem_merge::{Origin, Origins, VersionVector};
use tandem_proto::status::LinkKind;
use tandem_proto::status::quorum::Term;
use tandem_proto::{Epoch, ServerId, StoredDatabase};

// The flags of a hello. Release 0.3.0 sets the other five bits, which have no meaning.
const BY_HAND: u8 = 1;
const MERGES_LOST_PLACE: u8 = 1 << 1;
const COMPARES: u8 = 1 << 5;

pub(super) fn put_refusal(refusal: &Refusal, out: &mut Vec<u8>) {
    out.push(refusal.code as u8);
    put_prefixed(out, refusal.reason.as_bytes());
}

pub(super) fn take_refusal(r: &mut Reader<'_>) -> Result<Refusal, DecodeError> {
    // A later release may refuse for a reason that this one does not know. The text explains it.
    let code = RefuseCode::from_u8(r.byte("refusal code")?).unwrap_or(RefuseCode::Failed);
    Ok(Refusal {
        code,
        reason: take_reason(r)?,
    })
}

pub(super) fn mode_byte(mode: FullMode) -> u8 {
    match mode {
        FullMode::Merge => 1,
        FullMode::Rescue => 2,
        FullMode::Overwrite => 3,
    }
}

pub(super) fn take_mode(r: &mut Reader<'_>) -> Result<FullMode, DecodeError> {
    match r.byte("mode")? {
        1 => Ok(FullMode::Merge),
        2 => Ok(FullMode::Rescue),
        3 => Ok(FullMode::Overwrite),
        _ => Err(r.error("mode")),
    }
}

fn flags_of(hello: &Hello) -> u8 {
    let mut flags = 0;
    if hello.by_hand {
        flags |= BY_HAND;
    }
    if hello.merges_lost_place {
        flags |= MERGES_LOST_PLACE;
    }
    if hello.compares {
        flags |= COMPARES;
    }
    flags
}

pub(super) fn put_hello(hello: &Hello, out: &mut Vec<u8>) {
    put_varint(out, u64::from(hello.version.0));
    out.push(match hello.kind {
        LinkKind::Replica => 1,
        LinkKind::Peer => 2,
        LinkKind::Handover => 3,
    });
    put_prefixed(out, hello.cluster_id.as_bytes());
    out.push(u8::from(hello.cluster_agreed));
    put_varint(out, u64::from(hello.server_id.0));
    put_prefixed(out, hello.instance_id.as_bytes());
    out.extend_from_slice(&hello.run.to_le_bytes());
    out.push(u8::from(hello.own.is_some()));
    if let Some(own) = &hello.own {
        own.encode(out);
    }
    put_varint(out, hello.epoch.0);
    out.push(flags_of(hello));
    put_prefixed(out, hello.host.as_bytes());
    put_varint(out, u64::from(hello.port));
    // The place of a greeting's nonce.
    put_prefixed(out, &[]);
    put_varint(out, hello.databases.len() as u64);
    for database in &hello.databases {
        put_varint(out, u64::from(database.number.0));
        database.origins.encode(out);
        database.vv.encode(out);
        out.push(database.requested_resync.map_or(0, mode_byte));
    }
}

pub(super) fn take_hello(r: &mut Reader<'_>) -> Result<Hello, MessageError> {
    let version = Version(r.varint32("version")?);
    let kind = match r.byte("link kind")? {
        1 => LinkKind::Replica,
        2 => LinkKind::Peer,
        3 => LinkKind::Handover,
        _ => return Err(r.error("link kind").into()),
    };
    let cluster_id = take_id(r, "cluster id")?;
    let cluster_agreed = r.byte("cluster agreed")? != 0;
    let server_id = ServerId(r.varint32("server id")?);
    let instance_id = take_id(r, "instance id")?.into();
    let run = r.fixed64("run")?;
    let own = if r.byte("origin flag")? == 0 {
        None
    } else {
        Some(Origin::decode(r)?)
    };
    let epoch = Epoch(r.varint("epoch")?);
    let flags = r.byte("flags")?;
    let host = take_host(r)?;
    let port = take_port(r)?;
    r.prefixed("nonce")?;
    let mut databases = Vec::new();
    for _ in 0..take_database_count(r)? {
        let (number, origins, vv) = take_held(r)?;
        let requested_resync = match r.byte("requested_resync")? {
            0 => None,
            1 => Some(FullMode::Merge),
            2 => Some(FullMode::Rescue),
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
        version,
        kind,
        cluster_id,
        cluster_agreed,
        server_id,
        instance_id,
        run,
        own,
        epoch,
        by_hand: flags & BY_HAND != 0,
        merges_lost_place: flags & MERGES_LOST_PLACE != 0,
        compares: flags & COMPARES != 0,
        host,
        port,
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
fn take_held(r: &mut Reader<'_>) -> Result<(StoredDatabase, Origins, VersionVector), DecodeError> {
    let number = StoredDatabase(r.varint32("database")?);
    let origins = Origins::decode(r)?;
    let vv = VersionVector::decode(r, origins.len())?;
    Ok((number, origins, vv))
}

pub(super) fn put_welcome(welcome: &Welcome, out: &mut Vec<u8>) {
    put_prefixed(out, welcome.cluster_id.as_bytes());
    put_varint(out, u64::from(welcome.server_id.0));
    put_prefixed(out, welcome.instance_id.as_bytes());
    out.extend_from_slice(&welcome.run.to_le_bytes());
    put_varint(out, welcome.epoch.0);
    put_varint(out, u64::from(welcome.port));
    put_varint(out, welcome.databases.len() as u64);
    for database in &welcome.databases {
        put_varint(out, u64::from(database.number.0));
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
    let numbers: &[u64] = match welcome.lead {
        Lead::Unknown => &[],
        Lead::Member => &[1],
        Lead::Async { epoch } => &[2, epoch.0],
        Lead::Quorum(term) => &[3, term.epoch.0, term.round],
    };
    for number in numbers {
        put_varint(out, *number);
    }
}

fn take_lead(r: &mut Reader<'_>) -> Result<Lead, DecodeError> {
    if r.is_empty() {
        return Ok(Lead::Unknown);
    }
    Ok(match r.varint("lead")? {
        1 => Lead::Member,
        2 => Lead::Async {
            epoch: Epoch(r.varint("epoch")?),
        },
        3 => Lead::Quorum(Term {
            epoch: Epoch(r.varint("epoch")?),
            round: r.varint("round")?,
        }),
        _ => return Err(r.error("lead")),
    })
}

pub(super) fn take_welcome(r: &mut Reader<'_>) -> Result<Welcome, MessageError> {
    let cluster_id = take_id(r, "cluster id")?;
    let server_id = ServerId(r.varint32("server id")?);
    let instance_id = take_id(r, "instance id")?.into();
    let run = r.fixed64("run")?;
    let epoch = Epoch(r.varint("epoch")?);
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
        lead: take_lead(r)?,
    })
}
