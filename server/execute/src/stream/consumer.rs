//! The consumers of a group.

use super::layout::{FieldReader, FieldWriter, GroupRef, Name};
use super::request::ReadRequest;
use super::view::Stream;
use crate::refusal::Refusal;
use tandem_merge::{Draft, Kind};
use tandem_proto::CommandId;

/// Precision of the idle time of a consumer that receives nothing. It bounds the records that polling writes.
const SEEN_PRECISION_MS: u64 = 100;

/// Activity of a consumer, as Unix times in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Consumer {
    /// Time of the last attempt to read or claim.
    pub(super) seen_ms: u64,
    /// Time at which the consumer last received an entry, or 0.
    pub(super) active_ms: u64,
}

impl Consumer {
    fn read(value: &[u8]) -> Self {
        let mut fields = FieldReader::of(value);
        Self {
            seen_ms: fields.number(),
            active_ms: fields.number(),
        }
    }

    /// Stores the consumer.
    pub(super) fn write(self, group: GroupRef<'_>, name: &[u8], draft: &mut Draft<'_>) {
        let value = FieldWriter::default()
            .number(self.seen_ms)
            .number(self.active_ms);
        let name = Name::consumer(group.name, name);
        draft.put(group.key, Kind::Stream, &name, &value.0);
    }
}

impl Stream<'_> {
    /// Finds a consumer.
    pub(super) fn consumer(&self, group: &[u8], name: &[u8]) -> Option<Consumer> {
        self.value(&Name::consumer(group, name)).map(Consumer::read)
    }

    /// The consumers of a group by name.
    pub(super) fn consumers(
        &self,
        group: &[u8],
    ) -> impl ExactSizeIterator<Item = (&[u8], Consumer)> {
        let start = Name::consumers(group);
        let consumers = self.range(self.prefixed(&start));
        consumers.map(move |(name, value)| (&name[start.len()..], Consumer::read(value)))
    }
}

/// Creates a consumer unless it exists, and returns whether it is new.
pub(super) fn create(
    group: GroupRef<'_>,
    name: &[u8],
    now_ms: u64,
    draft: &mut Draft<'_>,
) -> Result<bool, Refusal> {
    let found = Stream::open(draft, group.key)?.consumer(group.name, name);
    if found.is_none() {
        record_activity(group, name, None, now_ms, false, draft);
    }
    Ok(found.is_none())
}

/// Notes an attempt to read or claim, so that a waiting consumer does not look abandoned. Creates the consumer.
pub(super) fn record_attempt(group: GroupRef<'_>, name: &[u8], now_ms: u64, draft: &mut Draft<'_>) {
    let before = Stream::of(draft, group.key).consumer(group.name, name);
    if before.is_none_or(|known| now_ms.saturating_sub(known.seen_ms) >= SEEN_PRECISION_MS) {
        record_activity(group, name, before, now_ms, false, draft);
    }
}

/// Updates the times of a consumer after a request, which may have made new entries pending for it.
pub(super) fn record_activity(
    group: GroupRef<'_>,
    name: &[u8],
    before: Option<Consumer>,
    now_ms: u64,
    has_received: bool,
    draft: &mut Draft<'_>,
) {
    let active_ms = before.unwrap_or_default().active_ms;
    let consumer = Consumer {
        seen_ms: now_ms,
        active_ms: if has_received { now_ms } else { active_ms },
    };
    if before != Some(consumer) {
        consumer.write(group, name, draft);
    }
}

/// Whether a stream has the consumer that `XREADGROUP`, `XCLAIM` or `XAUTOCLAIM` would create.
pub fn has_consumer(id: CommandId, args: &[&[u8]], key: &[u8], draft: &Draft<'_>) -> bool {
    let named = match id {
        CommandId::XReadGroup => ReadRequest::parse(args, true)
            .ok()
            .and_then(|one| one.group),
        CommandId::XClaim | CommandId::XAutoClaim => Some((args[2], args[3])),
        _ => None,
    };
    named.is_some_and(|(group, name)| {
        Stream::open(draft, key).is_ok_and(|stream| stream.consumer(group, name).is_some())
    })
}
