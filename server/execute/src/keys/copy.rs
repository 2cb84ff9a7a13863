//! COPY, inside a database and from one to another, and MOVE.
//!
//! A draft covers one database. The server calls [`CopyRequest::parse`] to find the target database. If that is not the
//! selected one, it runs [`copy_across`] with the drafts of both.

use crate::argument::{integer_between, is};
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use std::borrow::Cow;
use tandem_merge::{Draft, Kind, NEVER, Side};
use tandem_proto::{CommandId, Reply};

/// Arguments of COPY or MOVE.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyRequest<'a> {
    /// The key to copy.
    pub source: &'a [u8],
    /// The destination key.
    pub target: &'a [u8],
    /// Destination database, not yet checked against the number of databases. `None` for the selected one.
    pub database: Option<i32>,
    /// Whether an existing destination is replaced.
    pub replaces: bool,
    /// Whether the source is deleted, as by MOVE.
    pub moves: bool,
}

impl<'a> CopyRequest<'a> {
    /// Parses `COPY source target [DB n] [REPLACE]` or `MOVE key n`. Returns `None` for other commands and for invalid
    /// arguments, which [`execute`](crate::execute) reports.
    pub fn parse(id: CommandId, args: &[&'a [u8]]) -> Option<Self> {
        match id {
            CommandId::Copy => Self::read(args).ok(),
            CommandId::Move => Self::read_move(args).ok(),
            _ => None,
        }
    }

    /// Reads `MOVE key n`.
    fn read_move(args: &[&'a [u8]]) -> Result<Self, Refusal> {
        let &[_, key, number] = args else {
            return Err(Refusal::Arity("move"));
        };
        Ok(Self {
            source: key,
            target: key,
            database: Some(database_number(number)?),
            replaces: false,
            moves: true,
        })
    }

    pub(super) fn read(args: &[&'a [u8]]) -> Result<Self, Refusal> {
        let [_, source, target, options @ ..] = args else {
            return Err(Refusal::Arity("copy"));
        };
        let mut request = Self {
            source,
            target,
            database: None,
            replaces: false,
            moves: false,
        };
        let mut options = options.iter();
        while let Some(option) = options.next() {
            if is(option, "replace") {
                request.replaces = true;
            } else if is(option, "db") {
                let number = options.next().ok_or(Refusal::Syntax)?;
                request.database = Some(database_number(number)?);
            } else {
                return Err(Refusal::Syntax);
            }
        }
        Ok(request)
    }
}

fn database_number(text: &[u8]) -> Result<i32, Refusal> {
    Ok(integer_between(text, i32::MIN.into(), i32::MAX.into())? as i32)
}

/// `MOVE key n`, where `n` is the selected database or invalid. Always fails.
pub(crate) fn move_here(args: &[&[u8]]) -> Done {
    CopyRequest::read_move(args)?;
    Err(Refusal::SameKey)
}

/// `COPY source target [DB n] [REPLACE]` within the selected database.
pub(crate) fn copy(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let request = CopyRequest::read(args)?;
    if request.source == request.target {
        return Err(Refusal::SameKey);
    }
    let may_write = request.replaces || draft.kind(request.target).is_none();
    if may_write {
        super::admit_copy(request.source, request.target, draft)?;
    }
    let refers = may_write
        && env.concurrency.allows_references()
        && draft.refer(request.source, request.target, false);
    reply.integer((refers || may_write && draft.copy(request.source, request.target)).into());
    Ok(())
}

/// Copies or moves a key to another database, and writes the reply. The caller ensures that `request.database` exists
/// and differs from the source database. The two keys may be equal.
pub fn copy_across(
    request: &CopyRequest<'_>,
    source: &mut Draft<'_>,
    target: &mut Draft<'_>,
    reply: &mut Reply<'_>,
) {
    let kind = source.kind(request.source);
    let may_write = request.replaces || target.kind(request.target).is_none();
    if let Some(kind) = kind.filter(|_| may_write) {
        if let Err(refusal) = target.admit(request.target, source.shown_bytes(request.source)) {
            reply.error_display(Refusal::TooLarge(refusal));
            return;
        }
        transfer(request, kind, source, target);
        if request.moves {
            source.delete(request.source);
        }
    }
    reply.integer((kind.is_some() && may_write).into());
}

fn transfer(request: &CopyRequest<'_>, kind: Kind, source: &Draft<'_>, target: &mut Draft<'_>) {
    let deadline = source.deadline(request.source);
    if kind == Kind::String {
        let value: Cow<'_, [u8]> = source.string(request.source).unwrap_or_default();
        target.set(request.target, &value, deadline.unwrap_or(NEVER));
        return;
    }
    target.delete(request.target);
    let salt = target.change_hash();
    for (element, value) in source.by_insertion(request.source, kind) {
        if kind == Kind::List {
            target.push(request.target, Side::Right, &value);
        } else if kind == Kind::Json {
            let mut name = element.to_vec();
            let mut value = value.into_owned();
            tandem_merge::document::renew(&mut name, &mut value, salt);
            target.put(request.target, kind, &name, &value);
        } else {
            target.put(request.target, kind, element, &value);
        }
    }
    for (field, deadline) in source.field_deadlines(request.source) {
        target.expire_field(request.target, &field, deadline);
    }
    if let Some(deadline) = deadline {
        target.expire(request.target, deadline);
    }
}
