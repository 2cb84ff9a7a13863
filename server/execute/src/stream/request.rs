//! Arguments of XREAD and XREADGROUP.

use super::id::StreamId;
use super::state::State;
use super::view::Stream;
use crate::argument::{integer, is, or_unlimited};
use crate::refusal::Refusal;
use std::time::Duration;
use tandem_merge::Draft;
use tandem_proto::number::parse_i64;

/// Longest timeout. Redis refuses one that overflows when the Unix time, which exceeds 2^40 ms, is added.
const BLOCK_MS_MAX: u64 = i64::MAX as u64 - (1 << 40);

/// `[COUNT count] [BLOCK milliseconds] [GROUP group consumer] [CLAIM min-idle-time] [NOACK] STREAMS key... id...`
#[derive(Debug)]
pub(super) struct ReadRequest<'r, 'a> {
    /// Most entries to return for each stream.
    pub(super) count: usize,
    /// Index of the argument of BLOCK.
    limit_at: Option<usize>,
    /// CLAIM: pending entries that have been idle for this long are delivered, too.
    pub(super) claim_idle_ms: Option<u64>,
    /// Group and consumer.
    pub(super) group: Option<(&'a [u8], &'a [u8])>,
    /// NOACK: delivered entries do not become pending.
    pub(super) needs_no_ack: bool,
    pub(super) keys: &'r [&'a [u8]],
    pub(super) ids: &'r [&'a [u8]],
}

impl<'r, 'a> ReadRequest<'r, 'a> {
    pub(super) fn parse(args: &'r [&'a [u8]], is_group: bool) -> Result<Self, Refusal> {
        let (mut count, mut group, mut needs_no_ack) = (usize::MAX, None, false);
        let (mut limit_at, mut claim_idle_ms) = (None, None);
        let mut rest = &args[1..];
        let streams = loop {
            let [word, tail @ ..] = rest else {
                return Err(Refusal::Syntax);
            };
            rest = match tail {
                [limit, tail @ ..] if is(word, "block") => {
                    parse_limit(limit)?;
                    limit_at = Some(args.len() - tail.len() - 1);
                    tail
                }
                [idle, tail @ ..] if is(word, "claim") => {
                    if !is_group {
                        return Err(Refusal::Message(
                            "The CLAIM option is only supported by XREADGROUP. You called XREAD instead.",
                        ));
                    }
                    claim_idle_ms = Some(parse_idle(idle)?);
                    tail
                }
                [value, tail @ ..] if is(word, "count") => {
                    count = or_unlimited(usize::try_from(integer(value)?).unwrap_or(0));
                    tail
                }
                [_, ..] if is(word, "streams") => break tail,
                [name, consumer, tail @ ..] if is(word, "group") => {
                    if !is_group {
                        return Err(Refusal::Message(
                            "The GROUP option is only supported by XREADGROUP. You called XREAD instead.",
                        ));
                    }
                    group = Some((*name, *consumer));
                    tail
                }
                _ if is(word, "noack") => {
                    if !is_group {
                        return Err(Refusal::Message(
                            "The NOACK option is only supported by XREADGROUP. You called XREAD instead.",
                        ));
                    }
                    needs_no_ack = true;
                    tail
                }
                _ => return Err(Refusal::Syntax),
            };
        };
        if streams.len() % 2 == 1 {
            return Err(Refusal::Message(if is_group {
                "Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified."
            } else {
                "Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified."
            }));
        }
        if is_group && group.is_none() {
            return Err(Refusal::Message("Missing GROUP option for XREADGROUP"));
        }
        let (keys, ids) = streams.split_at(streams.len() / 2);
        Ok(Self {
            count,
            limit_at,
            claim_idle_ms,
            group,
            needs_no_ack,
            keys,
            ids,
        })
    }
}

fn parse_limit(text: &[u8]) -> Result<Option<Duration>, Refusal> {
    let refusal = Refusal::Message("timeout is not an integer or out of range");
    let ms = parse_i64(text).ok_or(refusal)?;
    let ms = u64::try_from(ms).map_err(|_| Refusal::Message("timeout is negative"))?;
    if ms > BLOCK_MS_MAX {
        return Err(Refusal::Message("timeout is out of range"));
    }
    Ok((ms > 0).then(|| Duration::from_millis(ms)))
}

fn parse_idle(text: &[u8]) -> Result<u64, Refusal> {
    let refusal = Refusal::Message("min-idle-time is not an integer or out of range");
    let ms = parse_i64(text).ok_or(refusal)?;
    u64::try_from(ms).map_err(|_| Refusal::Message("min-idle-time must be a positive integer"))
}

/// Returns the index of the argument of BLOCK. The options of XREAD are a subset of those of XREADGROUP.
fn limit_at(args: &[&[u8]]) -> Option<usize> {
    let request = ReadRequest::parse(args, true).or_else(|_| ReadRequest::parse(args, false));
    request.ok()?.limit_at
}

/// Whether XREAD or XREADGROUP blocks if there are no entries.
pub(crate) fn blocks(args: &[&[u8]]) -> bool {
    limit_at(args).is_some()
}

/// Returns the timeout of BLOCK, or `None` to wait forever.
pub(crate) fn time_limit(args: &[&[u8]]) -> Option<Duration> {
    parse_limit(args[limit_at(args)?]).ok()?
}

/// Returns the arguments of XREAD or XREADGROUP with another timeout, rounded up. `None` waits forever.
pub(crate) fn with_time_limit(args: &[Vec<u8>], limit: Option<Duration>) -> Vec<Vec<u8>> {
    let mut words = args.to_vec();
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    if let Some(at) = limit_at(&args) {
        let ms = limit.map_or(0, |limit| limit.as_micros().div_ceil(1000).max(1));
        words[at] = ms.to_string().into_bytes();
    }
    words
}

/// Returns the arguments with each `$` replaced by the current last id of its stream.
pub(crate) fn with_last_ids(args: &[&[u8]], draft: &Draft<'_>) -> Vec<Vec<u8>> {
    let mut words: Vec<Vec<u8>> = args.iter().map(|word| word.to_vec()).collect();
    if let Ok(request) = ReadRequest::parse(args, false) {
        let first = args.len() - request.ids.len();
        for (at, (key, id)) in request.keys.iter().zip(request.ids).enumerate() {
            if *id == b"$" {
                let stream = Stream::open(draft, key);
                let last = stream.map_or(StreamId::MIN, |stream| State::read(&stream, 0).last);
                words[first + at] = last.to_string().into_bytes();
            }
        }
    }
    words
}
