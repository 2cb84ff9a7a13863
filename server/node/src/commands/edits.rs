//! Finds the changes of users, functions and imports in a record of the system database, for an archive.

use crate::auth::account::Account;
use crate::auth::hashes::USERS;
use crate::state::functions;
use tandem_instance::import_state::{MARKER_KEY, Marker};
use tandem_link::backup::{BackupError, Change, Word};
use tandem_merge::{CellId, Effect, EffectReader, Kind};

/// Returns the changes that these effects make.
pub(super) fn describe(effects: &[u8]) -> Result<Vec<Change>, BackupError> {
    let (mut reader, mut changes) = (EffectReader::new(effects), Vec::new());
    while let Some(effect) = reader.next_effect()? {
        changes.extend(match effect {
            Effect::Put {
                key,
                cell: CellId::Element(Kind::Hash, name),
                value,
                ..
            } => of_field(key, name, Some(value)),
            Effect::Remove {
                key,
                cell: CellId::Element(Kind::Hash, name),
                ..
            } => of_field(key, name, None),
            Effect::Clear { key: USERS, .. } => Some(Change::NoUsers),
            Effect::Clear {
                key: functions::KEY,
                ..
            } => Some(Change::NoLibraries),
            Effect::Clear {
                key: MARKER_KEY, ..
            } => Some(Change::Partial(false)),
            Effect::SetString {
                key: MARKER_KEY,
                value,
                ..
            } => {
                let marker = serde_json::from_slice::<Marker>(value).ok();
                marker.map(|it| Change::Partial(it.is_incomplete))
            }
            _ => None,
        });
    }
    Ok(changes)
}

fn of_field(key: &[u8], name: &[u8], value: Option<&[u8]>) -> Option<Change> {
    let name = String::from_utf8_lossy(name).into_owned();
    match key {
        USERS => {
            let rules = value.map(|it| Account::decode(&name, it).user.rules());
            let rules = rules.map(|it| it.into_iter().map(Word::new).collect());
            Some(Change::User(name, rules))
        }
        functions::KEY => Some(Change::Library(
            name,
            value.map(|it| Word::new(it.to_vec())),
        )),
        _ => None,
    }
}
