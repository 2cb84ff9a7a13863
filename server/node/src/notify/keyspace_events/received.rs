//! Events of records from other instances. A record contains no commands, only their effects, so
//! each key gets the event of the simplest command with the same effect.

use super::event::{Event, KeyEvent, class_of};
use std::collections::HashSet;
use tandem_config::EventClasses;
use tandem_execute::{Change, event_of};
use tandem_link::PreviousKinds;
use tandem_merge::{
    CellId, Deadline, Effect, EffectReader, End, Kind, NEVER, Object, Objects as _, RecordHeader,
    Stamp,
};
use tandem_store::Database;

/// Returns the effects of a record. An invalid record has none; the error is reported elsewhere.
fn effects_of(record: &[u8]) -> Vec<Effect<'_>> {
    let mut effects = Vec::new();
    if let Ok((_, encoded)) = RecordHeader::decode(record) {
        let mut reader = EffectReader::new(encoded);
        while let Ok(Some(effect)) = reader.next_effect() {
            effects.push(effect);
        }
    }
    effects
}

/// Reads the types of the keys of a record that is about to be applied. A key that cannot be read is omitted.
pub(super) fn previous_kinds(database: &Database, record: &[u8], now: Stamp) -> PreviousKinds {
    let mut kinds = PreviousKinds::new();
    for effect in effects_of(record) {
        if let Some(key) = effect.key()
            && !kinds.contains_key(key)
            && let Ok(locked) = database.lock_one(key, now)
            && let Ok(kind) = locked.read(|view| view.draft().kind(key))
        {
            kinds.insert(key.to_vec(), kind);
        }
    }
    kinds
}

/// Returns the events of a record.
pub(super) fn events<'r>(
    database: &Database,
    record: &'r [u8],
    previous: &PreviousKinds,
    classes: EventClasses,
) -> Vec<KeyEvent<'r>> {
    let mut events = Vec::new();
    for effects in effects_of(record).chunk_by(|one, next| one.key() == next.key()) {
        let Some(key) = effects[0].key() else {
            continue;
        };
        let on_key = |event| KeyEvent::new(database.number, event, key);
        let removes = effects.iter().any(is_absence);
        if (removes || effects.iter().any(is_replacement)) && has_lost(database, key) {
            // A removal has no other effect if its writer lacked the key.
            events.extend(removes.then(|| on_key(Event::DEL)));
            continue;
        }
        if let Some(before) = previous.get(key) {
            events.extend(transition(*before, effects).iter().copied().map(on_key));
        }
        let removes_marker = effects
            .iter()
            .any(|effect| matches!(effect, Effect::Remove { cell, .. } if cell.schedules_marker()));
        let expiry_event = |effect: &Effect<'_>| field_expiry_event(effect, removes_marker);
        // A record lists removals before writes. A change to the value of a field also changes its expiry.
        let last = effects.iter().rev().find_map(event);
        let Some(main) = last.or_else(|| effects.iter().find_map(expiry_event)) else {
            continue;
        };
        let mut own = vec![on_key(main)];
        if classes.intersects(EventClasses::FIELD_CHANNELS) {
            attach_fields(effects, removes_marker, &mut own);
        }
        events.append(&mut own);
    }
    events
}

fn is_absence(effect: &Effect<'_>) -> bool {
    matches!(
        effect,
        Effect::Put {
            cell: CellId::Absence,
            ..
        }
    )
}

fn is_replacement(effect: &Effect<'_>) -> bool {
    match effect {
        Effect::SetString { generation, .. } => *generation != 0,
        Effect::Put {
            cell: CellId::Type(_),
            value,
            ..
        } => !value.is_empty(),
        _ => false,
    }
}

/// Whether all that a key holds has lost against a removal.
fn has_lost(database: &Database, key: &[u8]) -> bool {
    let has_lost = |it: &Object| it.has_absence() && it.holds_content() && !it.shows_any(0);
    let locked = database.lock_one(key, 0);
    let read = locked.and_then(|it| it.read(|view| view.object(key).is_some_and(has_lost)));
    read.unwrap_or(false)
}

/// Adds each changed field of a hash to its event. `events` begins with the main event of the key, and gets further
/// ones if a transaction has changed fields in several ways.
fn attach_fields(effects: &[Effect<'_>], removes_marker: bool, events: &mut Vec<KeyEvent<'_>>) {
    let written: HashSet<&[u8]> = effects.iter().filter_map(written_field).collect();
    for effect in effects {
        let expiring = expiring_field(effect).filter(|field| !written.contains(field));
        let of_expiry = expiring.zip(field_expiry_event(effect, removes_marker));
        let of_value = written_field(effect).zip(event(effect));
        let Some((field, found)) = of_value.or(of_expiry) else {
            continue;
        };
        if let Some(known) = events.iter_mut().find(|known| known.event == found) {
            known.fields.push(field.to_vec());
        } else {
            let mut further = KeyEvent::new(events[0].database, found, events[0].key);
            further.fields.push(field.to_vec());
            events.push(further);
        }
    }
}

/// Returns the events of a key that its effects create or replace. `before` is its previous type.
fn transition(before: Option<Kind>, effects: &[Effect<'_>]) -> &'static [Event] {
    let after = effects.iter().find_map(|effect| match effect {
        Effect::SetString { .. } => Some(Kind::String),
        Effect::Put {
            cell: CellId::Element(kind, _),
            ..
        }
        | Effect::Add { kind, .. }
        | Effect::Copy { kind, .. }
            if *kind != Kind::FieldExpiry =>
        {
            Some(*kind)
        }
        _ => None,
    });
    let clears = |effect: &Effect<'_>| {
        matches!(
            effect,
            Effect::Clear { .. } | Effect::Copy { .. } | Effect::SetString { .. }
        )
    };
    if before.is_none() && after.is_some() {
        &[Event::NEW]
    } else if effects.iter().any(clears) {
        Event::of_replacement(before, after)
    } else {
        &[]
    }
}

/// Returns the field of a hash whose value an effect changes.
fn written_field<'r>(effect: &Effect<'r>) -> Option<&'r [u8]> {
    match *effect {
        Effect::Put {
            cell: CellId::Element(Kind::Hash, field),
            ..
        }
        | Effect::Remove {
            cell: CellId::Element(Kind::Hash, field),
            ..
        }
        | Effect::Add {
            kind: Kind::Hash,
            element: field,
            ..
        } => Some(field),
        _ => None,
    }
}

/// Returns the field of a hash whose expiry an effect changes.
fn expiring_field<'r>(effect: &Effect<'r>) -> Option<&'r [u8]> {
    match effect {
        Effect::Put { cell, .. } | Effect::Remove { cell, .. } => cell.expiring_field(),
        _ => None,
    }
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
        | Effect::Discard { .. }
        | Effect::Others { .. }
        | Effect::Put { .. }
        | Effect::Remove { .. } => {
            return None;
        }
    };
    Some(Event::new(class_of(kind), name))
}
