//! Events of records from other instances. A record contains no commands, only their effects, so
//! each key gets the event of the simplest command with the same effect.

use super::event::{Event, KeyEvent, class_of};
use tandem_config::EventClasses;
use tandem_execute::{Change, event_of};
use tandem_merge::{CellId, Deadline, Effect, EffectReader, End, Kind, NEVER, RecordHeader};

/// Returns the events of a record. An invalid record has none; the error is reported elsewhere.
pub(super) fn events(database: u32, record: &[u8]) -> Vec<KeyEvent<'_>> {
    let mut events: Vec<KeyEvent<'_>> = Vec::new();
    let Ok((_, effects)) = RecordHeader::decode(record) else {
        return events;
    };
    let mut effects = EffectReader::new(effects);
    let mut unmarked = None;
    while let Ok(Some(effect)) = effects.next_effect() {
        if matches!(effect, Effect::Remove { cell, .. } if cell.schedules_marker()) {
            unmarked = effect.key();
        }
        let mut found = event(&effect);
        // A change to the value of a field also changes its expiry, and keeps its own event.
        if found.is_none() && events.last().map(|last| last.key) != effect.key() {
            found = field_expiry_event(&effect, unmarked == effect.key());
        }
        let Some((key, event)) = effect.key().zip(found) else {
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

/// Returns the event of a change to an expiry. The sweep that removes the marker of `HPERSIST` has none.
fn field_expiry_event(effect: &Effect<'_>, removes_marker: bool) -> Option<Event> {
    let name = match effect {
        Effect::Put { cell, value, .. } if cell.expiring_field().is_some() => {
            match End::decode(value) {
                Some(_) => "hexpire",
                None => "hpersist",
            }
        }
        Effect::Remove { cell, .. } if cell.expiring_field().is_some() && !removes_marker => {
            "hpersist"
        }
        _ => return None,
    };
    Some(Event::new(EventClasses::HASH, name))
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
            if Deadline::of(end.deadline).is_repeated() {
                return None;
            }
            let persists = end.deadline == NEVER;
            let persist = Event::new(EventClasses::GENERIC, "persist");
            return Some(if persists { persist } else { Event::EXPIRE });
        }
        Effect::SetString { .. } => (Kind::String, "set"),
        Effect::Put {
            cell: CellId::Element(kind, name),
            ..
        } => (*kind, event_of(*kind, name, Change::Put)?),
        Effect::Remove {
            cell: CellId::Element(kind, name),
            ..
        } => (*kind, event_of(*kind, name, Change::Remove)?),
        Effect::Cut { .. } => (Kind::List, "lrem"),
        Effect::Add { kind, element, .. } => (*kind, event_of(*kind, element, Change::Add)?),
        Effect::Flush { .. }
        | Effect::Others { .. }
        | Effect::Put { .. }
        | Effect::Remove { .. } => {
            return None;
        }
    };
    Some(Event::new(class_of(kind), name))
}
