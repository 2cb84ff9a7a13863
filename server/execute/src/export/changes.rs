//! Turns the difference between two states of a key into commands.
//!
//! The commands state results, never operations: a concurrent write may have won, or several increments may have been
//! merged. Effects only tell which elements to look at. Where no command expresses a difference, the key is written
//! again as a whole.

use super::key::KeyState;
use super::list;
use crate::dump::encode::Dialect;
use crate::dump::payload;
use crate::redis::buffer::{Commands, word};
use crate::redis::commands::{KeyCommand, addition};
use crate::{bloom, json, stream};
use std::collections::BTreeSet;
use tandem_merge::patch::LONG_BYTES;
use tandem_merge::{CellId, Dot, Effect, Kind, Object, located};

/// Appends the commands that turn `before` into `after`, which the effects of the record `dot` have led to. `marker` is
/// a value that no list contains.
pub fn describe_change(
    (before, after): (&KeyState<'_>, &KeyState<'_>),
    (effects, dot): (&[Effect<'_>], Dot),
    marker: &[u8],
    out: &mut Commands,
) {
    let key = after.key;
    // A follower keeps expired content until it is told to delete it.
    let is_held = before.object.is_some_and(Object::has_content);
    let Some(kind) = after.kind() else {
        if is_held {
            out.push(&[b"DEL", key]);
        }
        return;
    };
    if !describe_content((before, after), (effects, dot), marker, out) {
        if is_held && kind != Kind::String {
            out.push(&[b"DEL", key]);
        }
        return write_whole(after, kind, out);
    }
    match after.expiry_ms() {
        expiry_ms if expiry_ms == before.expiry_ms() => {}
        Some(unix_ms) => out.push(&[b"PEXPIREAT", key, &word(unix_ms)]),
        None => out.push(&[b"PERSIST", key]),
    }
}

/// Like [`describe_change`], but leaves out the expiry of the key. Returns false, and appends nothing, if the key has
/// to be deleted or written as a whole.
pub fn describe_content(
    (before, after): (&KeyState<'_>, &KeyState<'_>),
    (effects, dot): (&[Effect<'_>], Dot),
    marker: &[u8],
    out: &mut Commands,
) -> bool {
    let key = after.key;
    let Some(kind) = after.kind() else {
        return false;
    };
    let is_continued =
        before.kind() == Some(kind) && !before.hides_content() && !after.hides_content();
    let mut positions = vec![[Vec::new(), Vec::new()]; effects.len()];
    let pairs = effects.iter().zip(&mut positions);
    let effects: Option<Vec<_>> = pairs
        .map(|(effect, names)| located(effect, dot, after.origins, names).ok())
        .collect();
    let is_continued = is_continued && effects.is_some();
    let effects = effects.as_deref().unwrap_or_default();
    let touched = touched_elements(effects, kind).filter(|_| is_continued);
    touched.is_some_and(|names| match kind {
        Kind::String => names.is_empty() || change_string(before, after, out),
        Kind::List => {
            let lists = (&before.draft(), &after.draft());
            list::describe(lists, key, (&names, effects), marker, out)
        }
        Kind::Stream => {
            stream::changes::describe(&before.draft(), &after.draft(), key, &names, out)
        }
        Kind::Json => {
            json::follower::describe(&before.draft(), &after.draft(), key, &names, out);
            true
        }
        Kind::Bloom => bloom::chunks::describe(&before.draft(), &after.draft(), key, &names, out),
        _ => {
            change_elements(after, kind, &names, out);
            true
        }
    })
}

/// Appends the commands for a change of the hash that has the code of each library of functions.
pub fn describe_libraries(before: &KeyState<'_>, after: &KeyState<'_>, out: &mut Commands) {
    let code = |state: &KeyState<'_>, name: &[u8]| {
        Some(state.draft().element(state.key, Kind::Hash, name)?.to_vec())
    };
    // Removals come first, because a function may have moved to another library.
    before.visit(Kind::Hash, |name, old| {
        if code(after, name).as_deref() != Some(old) {
            out.push(&[b"FUNCTION", b"DELETE", name]);
        }
    });
    after.visit(Kind::Hash, |name, new| {
        if code(before, name).as_deref() != Some(new) {
            out.push(&[b"FUNCTION", b"LOAD", new]);
        }
    });
}

/// Returns the names of the elements that the effects can have changed, or `None` if that is all of them.
fn touched_elements<'e>(effects: &[Effect<'e>], shown: Kind) -> Option<BTreeSet<&'e [u8]>> {
    let mut names = BTreeSet::new();
    for effect in effects {
        let (kind, name) = match *effect {
            Effect::Put { cell, .. } | Effect::Remove { cell, .. } => match cell {
                CellId::Element(kind, name) => (kind, name),
                CellId::Type(_) | CellId::Ttl | CellId::Absence => continue,
            },
            Effect::Add { kind, element, .. } => (kind, element),
            Effect::Others { kind, .. } if kind == shown => continue,
            Effect::Cut { .. } if shown == Kind::List => continue,
            _ => return None,
        };
        match (kind, name) {
            // The expiry of a field, as `object/fields.rs` in `merge` names it.
            (Kind::FieldExpiry, [1, field @ ..]) if shown == Kind::Hash => names.insert(field),
            _ => kind == shown && names.insert(name),
        };
    }
    Some(names)
}

/// Size of the blocks in which long strings are compared.
const COMPARED_BYTES: usize = 1024;

/// Describes the change of a long string by the range that differs. Returns false for other strings.
fn change_string(before: &KeyState<'_>, after: &KeyState<'_>, out: &mut Commands) -> bool {
    let (before, key, after) = (before.draft(), after.key, after.draft());
    let (old, new) = (before.string(key), after.string(key));
    let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
    // A follower caches the count of a HyperLogLog in its own copy of the header.
    if old.starts_with(b"HYLL") {
        return old == new;
    }
    if old.len() < LONG_BYTES || new.len() < old.len() {
        return false;
    }
    // Comparing blocks is many times faster than comparing bytes, and the key is locked meanwhile.
    let block = |at: usize| at..new.len().min(at + COMPARED_BYTES);
    let blocks = (0..new.len()).step_by(COMPARED_BYTES).map(block);
    let mut changed = blocks.filter(|block| old.get(block.clone()) != new.get(block.clone()));
    if let Some(head) = changed.next() {
        let tail = changed.next_back().unwrap_or_else(|| head.clone());
        let differs = |at: &usize| old.get(*at) != new.get(*at);
        if let Some((first, last)) = head
            .into_iter()
            .find(differs)
            .zip(tail.into_iter().rfind(differs))
        {
            out.push(&[b"SETRANGE", key, &word(first), &new[first..=last]]);
        }
    }
    true
}

/// Describes some elements of a hash, set or sorted set.
fn change_elements(after: &KeyState<'_>, kind: Kind, names: &BTreeSet<&[u8]>, out: &mut Commands) {
    let (draft, key) = (after.draft(), after.key);
    let has_order = names.len() > 1 && draft.has_insertion_order(key, kind);
    // Additions come first, so that the key never becomes empty and loses its expiry.
    add_elements(after, kind, out, |add| {
        if has_order {
            return after.visit(kind, |name, value| {
                if names.contains(name) {
                    add(name, value);
                }
            });
        }
        for name in names {
            if let Some(value) = draft.element(key, kind, name) {
                add(name, &value);
            }
        }
    });
    let command = match kind {
        Kind::Hash => b"HDEL",
        Kind::Set => b"SREM",
        _ => b"ZREM",
    };
    out.push_many((command, key), |remove| {
        for name in names {
            if draft.element(key, kind, name).is_none() {
                remove(&[name]);
            }
        }
    });
}

/// Adds the elements that `fill` passes to its argument. `HSET` also removes the former expiry of a field.
fn add_elements(
    state: &KeyState<'_>,
    kind: Kind,
    out: &mut Commands,
    fill: impl Fn(&mut dyn FnMut(&[u8], &[u8])),
) {
    out.push_many((KeyCommand::adding(kind).as_bytes(), state.key), |add| {
        fill(&mut |name, value| addition(kind, name, value, add));
    });
    if kind == Kind::Hash && state.object.is_some_and(Object::has_field_expiry) {
        fill(&mut |field, _| {
            if let Some(unix_ms) = state.field_expiry_ms(field) {
                out.push_optional(&KeyCommand::expire_field(field, unix_ms).words(state.key));
            }
        });
    }
}

/// Writes a key that the follower does not have, or a string.
fn write_whole(state: &KeyState<'_>, kind: Kind, out: &mut Commands) {
    let (draft, key, expiry) = (state.draft(), state.key, state.expiry_ms().map(word));
    match kind {
        Kind::String => {
            let value = draft.string(key).unwrap_or_default();
            return match expiry {
                Some(at) => out.push(&[b"SET", key, &value, b"PXAT", &at]),
                None => out.push(&[b"SET", key, &value]),
            };
        }
        Kind::Stream => {
            let mut bytes = 0;
            state.visit(kind, |_, value| bytes += value.len());
            if out.admit(bytes) && !stream::changes::create(&draft, key, out) {
                let dump = payload(&draft, key, state.present(), Dialect::Redis);
                out.push(&[b"RESTORE", key, b"0", &dump.unwrap_or_default()]);
            }
        }
        Kind::Json => out.push(&[b"JSON.SET", key, b"$", &json::render::whole(&draft, key)]),
        Kind::Bloom => bloom::chunks::create(&draft, key, out),
        _ => add_elements(state, kind, out, |add| state.visit(kind, add)),
    }
    if let Some(at) = expiry {
        out.push(&[b"PEXPIREAT", key, &at]);
    }
}
