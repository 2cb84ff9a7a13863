//! XADD.

use super::entry::encode;
use super::id::StreamId;
use super::idempotence::Idempotence;
use super::layout::Name;
use super::producers::{Receipt, Tally, configure_limits};
use super::retire::{WRITERS_KEPT, is_retirement_due, retire_writers};
use super::source::Source;
use super::state::State;
use super::trim::{Trim, TrimOptions};
use super::view::Stream;
use crate::argument::is;
use crate::env::Env;
use crate::refusal::{Done, Refusal};
use crate::single_key::SingleKey;
use tandem_merge::rules::{Rule, off};
use tandem_merge::{Draft, EffectWriter, Kind};
use tandem_proto::Reply;

/// The id that a client asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestedId {
    /// `*`
    Any,
    /// `ms-*`
    At(u64),
    This(StreamId),
}

impl RequestedId {
    fn parse(text: &[u8]) -> Result<Self, Refusal> {
        if text == b"*" {
            return Ok(Self::Any);
        }
        if let Some(ms) = text.strip_suffix(b"-*") {
            return Ok(Self::At(StreamId::parse(ms, 0)?.ms));
        }
        StreamId::parse(text, 0).map(Self::This)
    }

    /// Chooses an id greater than `last`.
    fn choose(self, last: StreamId, env: &Env<'_>) -> Result<StreamId, Refusal> {
        let now_ms = env.wall_ms;
        let writer = env.stream_writer();
        let next = match self {
            Self::This(id) => Some(id),
            Self::At(ms) => Some(StreamId {
                ms,
                number: if ms == last.ms {
                    next_number(last.number, env).unwrap_or(0)
                } else {
                    writer.into()
                },
            }),
            Self::Any if now_ms > last.ms => Some(StreamId {
                ms: now_ms,
                number: writer.into(),
            }),
            Self::Any => match next_number(last.number, env) {
                Some(number) => Some(StreamId { number, ..last }),
                None => last.ms.checked_add(1).map(|ms| StreamId {
                    ms,
                    number: writer.into(),
                }),
            },
        };
        let refusal = Refusal::Message(
            "The ID specified in XADD is equal or smaller than the target stream top item",
        );
        next.filter(|id| *id > last).ok_or(refusal)
    }
}

/// Returns the next sequence part of an id. With several writers, its lower 32 bits identify the writer, so that no two
/// choose the same id.
fn next_number(last: u64, env: &Env<'_>) -> Option<u64> {
    if !env.concurrency.numbers_stream_entries() || off(Rule::StreamIds) {
        return last.checked_add(1);
    }
    let higher = u32::try_from((last >> 32) + 1).ok()?;
    Some(u64::from(higher) << 32 | u64::from(env.stream_writer()))
}

/// `[NOMKSTREAM] [idempotence] [trimming] (* | id) field value...`
struct AddRequest<'r, 'a> {
    creates: bool,
    idempotence: Option<Idempotence<'a>>,
    trim: Option<Trim>,
    id: RequestedId,
    fields: &'r [&'a [u8]],
}

impl<'r, 'a> AddRequest<'r, 'a> {
    fn parse(source: Source, mut rest: &'r [&'a [u8]]) -> Result<Self, Refusal> {
        let (mut options, mut creates) = (TrimOptions::default(), true);
        let mut idempotence = None;
        let (id, fields) = loop {
            let [word, tail @ ..] = rest else {
                return Err(Refusal::Arity("xadd"));
            };
            if is(word, "nomkstream") {
                (creates, rest) = (false, tail);
                continue;
            }
            let taken = match options.take(rest)? {
                0 => Idempotence::take(&mut idempotence, rest)?,
                taken => taken,
            };
            if taken == 0 {
                break (RequestedId::parse(word)?, tail);
            }
            rest = &rest[taken..];
        };
        if idempotence.is_some() && id != RequestedId::Any && source == Source::Client {
            return Err(Refusal::Message(
                "syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
            ));
        }
        let trim = options.finish()?;
        if fields.is_empty() || fields.len() % 2 == 1 {
            return Err(Refusal::Arity("xadd"));
        }
        if id == RequestedId::This(StreamId::MIN) {
            let text = "The ID specified in XADD must be greater than 0-0";
            return Err(Refusal::Message(text));
        }
        Ok(Self {
            creates,
            idempotence,
            trim,
            id,
            fields,
        })
    }
}

/// `XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO producer-id | IDMP producer-id idempotent-id]
/// [(MAXLEN | MINID) [= | ~] threshold [LIMIT count]] (* | id) (field value)...`
pub(super) fn xadd(
    source: Source,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let key = args[1];
    let writer = env.stream_writer();
    let request = AddRequest::parse(source, &args[2..])?;
    let idempotent = request
        .idempotence
        .map(|one| (one.producer, one.message(request.fields)));
    if let Some((producer, message)) = &idempotent {
        let original = match source {
            Source::Client => {
                let stream = Stream::open(draft, key)?;
                let found = stream.added_as(producer, message, env.wall_ms);
                found.filter(|_| stream.is_created())
            }
            // Redis replicates a duplicate with `*`, and a new entry with its id. The reply is not read.
            Source::Import => (request.id == RequestedId::Any).then_some(StreamId::MIN),
        };
        if let Some(id) = original {
            Tally::DUPLICATE.count(key, writer, draft);
            id.answer(reply);
            return Ok(());
        }
    }
    let (is_created, mut state, id, mut trimmed) = {
        let stream = Stream::open(draft, key)?;
        if !stream.exists() && !request.creates {
            reply.null();
            return Ok(());
        }
        let state = State::read(&stream, writer);
        if state.last == StreamId::MAX {
            return Err(Refusal::Message(
                "The stream has exhausted the last possible ID, unable to add more items",
            ));
        }
        let id = request.id.choose(state.last, env)?;
        let trimmed = request
            .trim
            .map(|trim| trim.choose(&stream, &state, Some((id, env.concurrency)), env.style));
        (stream.is_created(), state, id, trimmed.unwrap_or_default())
    };
    if !is_created {
        // Remove the remains of a deleted stream.
        draft.drain(key);
        configure_limits(key, env.style, draft);
    }
    if is_retirement_due(&state) {
        retire_writers(key, &state, WRITERS_KEPT, env, draft);
    }
    let fields = (!trimmed.has_new).then_some(request.fields);
    append(&mut state, env, id, fields, |name, value| {
        draft.put(key, Kind::Stream, name, value);
    });
    trimmed.removal.apply(key, draft);
    if let Some((producer, message)) = &idempotent {
        let receipt = Receipt {
            producer,
            message,
            id,
        };
        receipt.issue(key, draft, env)?;
    }
    id.answer(reply);
    Ok(())
}

/// Runs XADD without trimming or idempotence on an existing stream. Returns `None` if a draft is needed.
pub(crate) fn xadd_fast(
    target: &SingleKey<'_>,
    args: &[&[u8]],
    env: &Env<'_>,
    out: &mut EffectWriter,
    reply: &mut Reply<'_>,
) -> Option<()> {
    let request = AddRequest::parse(Source::Client, args.get(2..)?)
        .ok()
        .filter(|request| request.trim.is_none() && request.idempotence.is_none())?;
    let stream = Stream::without_authors(target.elements(Kind::Stream)?);
    let mut state = State::read(&stream, env.stream_writer());
    if state.numbers.is_empty() || is_retirement_due(&state) {
        return None;
    }
    let id = request.id.choose(state.last, env).ok()?;
    append(&mut state, env, id, Some(request.fields), |name, value| {
        target.put(args[1], Kind::Stream, name, value, out);
    });
    id.answer(reply);
    Some(())
}

/// Writes the elements of a new entry in the order of their names. An entry that is trimmed at once
/// has no `fields`.
fn append(
    state: &mut State,
    env: &Env<'_>,
    id: StreamId,
    fields: Option<&[&[u8]]>,
    mut put: impl FnMut(&[u8], &[u8]),
) {
    let writer = env.stream_writer();
    let is_numbered = env.concurrency.numbers_stream_entries();
    let number = state.add(id, env.now);
    if let Some(fields) = fields {
        let number = if is_numbered { number } else { 0 };
        put(&Name::entry(id), &encode(writer, number, fields));
    }
    put(&Name::writer(writer), &state.own_value());
    if fields.is_some() && is_numbered {
        put(&Name::written(writer, number), &id.to_bytes());
    }
}
