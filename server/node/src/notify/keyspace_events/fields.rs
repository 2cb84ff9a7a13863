//! Finds the fields that the events of a command on a hash concern.

use super::event::KeyEvent;
use std::collections::HashSet;
use tandem_config::EventClasses;
use tandem_execute::NamedFields;
use tandem_merge::{Draft, Kind, Stamp};
use tandem_proto::command::CommandId;

/// State of a field that a command names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldState {
    Missing,
    Persistent,
    Expiring(Stamp),
}

/// Returns the states of the fields that a write to a hash names, in order.
pub(super) fn states(id: CommandId, args: &[&[u8]], draft: &Draft<'_>) -> Vec<FieldState> {
    let Some(named) = NamedFields::parse(id, args) else {
        return Vec::new();
    };
    let state = |field: &[u8]| {
        if draft.element(args[1], Kind::Hash, field).is_none() {
            return FieldState::Missing;
        }
        let deadline = draft.field_deadline(args[1], field);
        deadline.map_or(FieldState::Persistent, FieldState::Expiring)
    };
    named.names().map(state).collect()
}

/// Adds the affected fields to the events of a completed command. `before` is the earlier result of [`states`].
pub(super) fn attach(
    id: CommandId,
    args: &[&[u8]],
    before: &[FieldState],
    draft: &Draft<'_>,
    events: &mut [KeyEvent<'_>],
) {
    let Some(named) = NamedFields::parse(id, args) else {
        return;
    };
    let after = states(id, args, draft);
    for happened in events
        .iter_mut()
        .filter(|one| one.event.class == EventClasses::HASH)
    {
        let mut changed = HashSet::new();
        for ((field, before), after) in named.names().zip(before).zip(&after) {
            let is_affected = match happened.event.name {
                "hexpire" if named.repeats_expiry() => matches!(after, FieldState::Expiring(_)),
                "hdel" | "hexpire" | "hpersist" if id != CommandId::HSetEx => {
                    before != after && changed.insert(field)
                }
                _ => true,
            };
            if is_affected {
                happened.fields.push(field.to_vec());
            }
        }
    }
}
