//! Events on keys.

use tandem_config::EventClasses;
use tandem_merge::Kind;
use tandem_proto::StoredDatabase;

/// A kind of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event {
    pub class: EventClasses,
    /// Name in Redis.
    pub name: &'static str,
}

impl Event {
    /// A key was created.
    pub const NEW: Self = Self::new(EventClasses::NEW, "new");
    /// The whole value of a key was replaced.
    const OVERWRITTEN: Self = Self::new(EventClasses::OVERWRITTEN, "overwritten");
    /// The new value has another type.
    const TYPE_CHANGED: Self = Self::new(EventClasses::TYPE_CHANGED, "type_changed");
    /// A key was removed.
    pub const DEL: Self = Self::new(EventClasses::GENERIC, "del");
    /// A key got an expiry.
    pub const EXPIRE: Self = Self::new(EventClasses::GENERIC, "expire");
    /// An expired key was removed.
    pub const EXPIRED: Self = Self::new(EventClasses::EXPIRED, "expired");
    /// A cache has removed a key to make room.
    pub const EVICTED: Self = Self::new(EventClasses::EVICTED, "evicted");
    /// Expired fields of a hash were removed.
    pub const FIELDS_EXPIRED: Self = Self::new(EventClasses::HASH, "hexpired");
    /// A read found no key.
    pub const MISS: Self = Self::new(EventClasses::MISS, "keymiss");

    pub const fn new(class: EventClasses, name: &'static str) -> Self {
        Self { class, name }
    }

    /// Returns the events of replacing a whole value, given the types of the key before and afterwards.
    pub(super) fn of_replacement(before: Option<Kind>, after: Option<Kind>) -> &'static [Self] {
        match before.zip(after) {
            None => &[],
            Some((before, after)) if before == after => &[Self::OVERWRITTEN],
            Some(_) => &[Self::OVERWRITTEN, Self::TYPE_CHANGED],
        }
    }
}

/// An event on a specific key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyEvent<'k> {
    pub database: StoredDatabase,
    pub event: Event,
    pub key: &'k [u8],
    /// The affected fields of a hash. They are collected only for the channels that name fields.
    pub fields: Vec<Vec<u8>>,
}

impl<'k> KeyEvent<'k> {
    /// Creates an event without fields.
    pub fn new(database: StoredDatabase, event: Event, key: &'k [u8]) -> Self {
        Self {
            database,
            event,
            key,
            fields: Vec::new(),
        }
    }
}

/// Returns the class of the events of a type.
pub(super) fn class_of(kind: Kind) -> EventClasses {
    match kind {
        Kind::String => EventClasses::STRING,
        Kind::Hash | Kind::FieldExpiry => EventClasses::HASH,
        Kind::Set => EventClasses::SET,
        Kind::Zset => EventClasses::ZSET,
        Kind::List => EventClasses::LIST,
        Kind::Stream => EventClasses::STREAM,
        Kind::Json | Kind::Bloom => EventClasses::MODULE,
    }
}
