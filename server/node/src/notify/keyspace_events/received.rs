//! Events of records from other instances. A record contains no commands, only their effects, so
//! each key gets the event of the simplest command with the same effect.

use super::event::{Event, KeyEvent};
use tandem_config::EventClasses;
use tandem_execute::is_entry;
use tandem_merge::{CellId, Effect, EffectReader, End, Kind, NEVER, RecordHeader};

/// Returns the events of a record. An invalid record has none; the error is reported elsewhere.
pub(super) fn events(database: u32, record: &[u8]) -> Vec<KeyEvent<'_>> {
    let mut events: Vec<KeyEvent<'_>> = Vec::new();
    let Ok((_, effects)) = RecordHeader::decode(record) else {
        return events;
    };
    let mut effects = EffectReader::new(effects);
    while let Ok(Some(effect)) = effects.next_effect() {
        let Some((key, event)) = effect.key().zip(event(&effect)) else {
            continue;
        };
        let happened = KeyEvent {
            database,
            event,
            key,
        };
        // A record lists removals before writes to the same key.
        match events.last_mut() {
            Some(last) if last.key == key => *last = happened,
            _ => events.push(happened),
        }
    }
    events
}

fn event(effect: &Effect<'_>) -> Option<Event> {
    let (kind, name) = match effect {
        Effect::Clear { .. } => return Some(Event::DEL),
        Effect::Copy { moves, .. } => {
            let name = if *moves { "rename_to" } else { "copy_to" };
            return Some(Event::new(EventClasses::GENERIC, name));
        }
        Effect::Expire { .. } => return Some(Event::EXPIRED),
        Effect::Put {
            cell: CellId::Ttl,
            value,
            ..
        } => {
            let end = End::decode(value)?;
            let persists = end.deadline == NEVER;
            let persist = Event::new(EventClasses::GENERIC, "persist");
            return Some(if persists { persist } else { Event::EXPIRE });
        }
        Effect::SetString { .. } => (Kind::String, "set"),
        Effect::Put {
            cell: CellId::Element(Kind::Stream, name),
            ..
        } => (Kind::Stream, is_entry(name).then_some("xadd")?),
        Effect::Remove {
            cell: CellId::Element(Kind::Stream, name),
            ..
        } => (Kind::Stream, is_entry(name).then_some("xdel")?),
        Effect::Put {
            cell: CellId::Element(kind, _),
            ..
        } => {
            let names = ["set", "hset", "sadd", "zadd", "linsert"];
            (*kind, names.get(*kind as usize).copied()?)
        }
        Effect::Remove {
            cell: CellId::Element(kind, _),
            ..
        } => (
            *kind,
            ["del", "hdel", "srem", "zrem", "lrem"]
                .get(*kind as usize)
                .copied()?,
        ),
        Effect::Cut { .. } => (Kind::List, "lrem"),
        Effect::Add { kind, .. } => {
            let names = ["incrby", "hincrby", "sadd", "zincr", "lset"];
            (*kind, names.get(*kind as usize).copied()?)
        }
        Effect::Flush { .. }
        | Effect::Others { .. }
        | Effect::Put { .. }
        | Effect::Remove { .. } => {
            return None;
        }
    };
    let class = match kind {
        Kind::String => EventClasses::STRING,
        Kind::Hash | Kind::FieldExpiry => EventClasses::HASH,
        Kind::Set => EventClasses::SET,
        Kind::Zset => EventClasses::ZSET,
        Kind::List => EventClasses::LIST,
        Kind::Stream => EventClasses::STREAM,
    };
    Some(Event::new(class, name))
}
