//! State of the keys of a command. It is compared before and after the command to find events.

use super::fields::FieldState;
use smallvec::SmallVec;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use tandem_execute::{NamedFields, has_consumer, stream_additions, stream_length};
use tandem_merge::{Draft, Kind};
use tandem_proto::command::CommandId;
use tandem_store::{KeyView, LockedView};

/// State of one key.
#[derive(Debug, Clone, Copy)]
pub struct KeyState {
    /// Type of the key, if it exists.
    pub kind: Option<Kind>,
    /// Whether it is a stream with the consumer that the command names.
    pub has_consumer: bool,
    /// Whether the key has an expiry. Read only for `INCREX`.
    pub has_expiry: bool,
    /// Number of existing fields among those that the command gives an expiry time, if it gives one.
    pub named_fields: Option<usize>,
    /// Number of entries, for the commands that may or may not delete any.
    pub entries: Option<usize>,
    /// Number of entries that were ever added. Read only for `XADD`.
    pub additions: Option<u64>,
    /// Digest of the members that a command names, if it can write a record without changing any.
    pub members: Option<u64>,
}

impl KeyState {
    pub(super) fn read(id: CommandId, args: &[&[u8]], key: &[u8], draft: &Draft<'_>) -> Self {
        Self {
            kind: draft.kind(key),
            has_consumer: has_consumer(id, args, key, draft),
            has_expiry: id == CommandId::IncrEx && draft.deadline(key).is_some(),
            named_fields: NamedFields::parse(id, args)
                .and_then(|named| named.count_expiring(key, draft)),
            entries: matches!(id, CommandId::XAdd | CommandId::XDelEx | CommandId::XAckDel)
                .then(|| stream_length(key, draft)),
            additions: (id == CommandId::XAdd).then(|| stream_additions(key, draft)),
            members: digest_members(id, args, key, draft),
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.kind.is_some()
    }
}

/// State of the keys and fields that a command names, in order.
#[derive(Debug)]
pub struct KeyStates {
    pub(super) keys: SmallVec<KeyState, 2>,
    /// Empty unless a channel names fields.
    pub(super) fields: Vec<FieldState>,
}

/// Read access to the keys of a command.
pub trait View {
    fn with_draft<T>(&self, read: impl FnOnce(&Draft<'_>) -> T) -> T;
}

/// See [`KeyState::members`].
fn digest_members(id: CommandId, args: &[&[u8]], key: &[u8], draft: &Draft<'_>) -> Option<u64> {
    let mut digest = DefaultHasher::new();
    let (kind, step) = match id {
        CommandId::SAdd => (Kind::Set, 1),
        CommandId::SMove => (Kind::Set, 2),
        CommandId::ZAdd => (Kind::Zset, 2),
        CommandId::GeoAdd => (Kind::Zset, 3),
        _ => return None,
    };
    for member in args.get(2..)?.iter().rev().step_by(step) {
        draft.element(key, kind, member).hash(&mut digest);
    }
    Some(digest.finish())
}

impl View for Draft<'_> {
    fn with_draft<T>(&self, read: impl FnOnce(&Draft<'_>) -> T) -> T {
        read(self)
    }
}

impl View for LockedView<'_, '_> {
    fn with_draft<T>(&self, read: impl FnOnce(&Draft<'_>) -> T) -> T {
        read(&self.draft())
    }
}

impl View for KeyView<'_> {
    fn with_draft<T>(&self, read: impl FnOnce(&Draft<'_>) -> T) -> T {
        read(&self.draft())
    }
}
