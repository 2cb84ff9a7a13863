//! The value of `notify-keyspace-events`.

use crate::value::Expected;

/// A set of event classes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EventClasses(u32);

impl EventClasses {
    /// `g`: commands on keys of any type, such as DEL and EXPIRE.
    pub const GENERIC: Self = Self(1);
    /// `$`: commands on strings.
    pub const STRING: Self = Self(1 << 1);
    /// `l`: commands on lists.
    pub const LIST: Self = Self(1 << 2);
    /// `s`: commands on sets.
    pub const SET: Self = Self(1 << 3);
    /// `h`: commands on hashes.
    pub const HASH: Self = Self(1 << 4);
    /// `z`: commands on sorted sets.
    pub const ZSET: Self = Self(1 << 5);
    /// `x`: removal of expired keys.
    pub const EXPIRED: Self = Self(1 << 6);
    /// `e`: eviction of keys.
    pub const EVICTED: Self = Self(1 << 7);
    /// `t`: commands on streams.
    pub const STREAM: Self = Self(1 << 8);
    /// `d`: commands on JSON documents and Bloom filters.
    pub const MODULE: Self = Self(1 << 9);
    /// `a`: commands on arrays. Configurations of Redis name it, but no key has this type.
    const ARRAY: Self = Self(1 << 10);
    /// `n`: creation of keys.
    pub const NEW: Self = Self(1 << 11);
    /// `o`: replacement of the whole value of a key.
    pub const OVERWRITTEN: Self = Self(1 << 12);
    /// `c`: replacement of a value by one of another type.
    pub const TYPE_CHANGED: Self = Self(1 << 13);
    /// `K`: publish in channels named after the key.
    pub const BY_KEY: Self = Self(1 << 14);
    /// `E`: publish in channels named after the event.
    pub const BY_EVENT: Self = Self(1 << 15);
    /// `m`: reads of missing keys.
    pub const MISS: Self = Self(1 << 16);
    /// `S`: publish the fields of a hash in channels named after the key.
    pub const FIELDS_BY_KEY: Self = Self(1 << 17);
    /// `T`: publish the fields in channels named after the event.
    pub const FIELDS_BY_EVENT: Self = Self(1 << 18);
    /// `I`: publish in channels named after the key and one field.
    pub const BY_FIELD: Self = Self(1 << 19);
    /// `V`: publish the fields in channels named after the event and the key.
    pub const FIELDS_BY_EVENT_AND_KEY: Self = Self(1 << 20);

    /// The classes that depend on the previous type of a key.
    pub const TRANSITIONS: Self = Self(Self::NEW.0 | Self::OVERWRITTEN.0 | Self::TYPE_CHANGED.0);
    /// The kinds of channels that name fields.
    pub const FIELD_CHANNELS: Self = Self(
        Self::FIELDS_BY_KEY.0
            | Self::FIELDS_BY_EVENT.0
            | Self::BY_FIELD.0
            | Self::FIELDS_BY_EVENT_AND_KEY.0,
    );
    /// All kinds of channels.
    pub const CHANNELS: Self = Self(Self::BY_KEY.0 | Self::BY_EVENT.0 | Self::FIELD_CHANNELS.0);

    /// Letters in the order of their bits, in which Redis shows them.
    const LETTERS: &str = "g$lshzxetdanocKEmSTIV";
    /// `A`: all classes before `a`.
    const ALL: Self = Self(Self::ARRAY.0 - 1);

    /// Whether the set contains any of `other`.
    #[inline]
    pub fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Whether the set contains all of `other`.
    #[inline]
    pub fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns the set as bits for [`EventClasses::from_bits`].
    pub fn bits(self) -> u32 {
        self.0
    }

    /// Returns the set with these bits.
    pub fn from_bits(bits: u32) -> Self {
        Self(bits)
    }

    /// Parses the letters in any order.
    pub(crate) fn parse(text: &str) -> Result<Self, Expected> {
        let one = |letter: char| match Self::LETTERS.find(letter) {
            _ if letter == 'A' => Some(Self::ALL.0),
            found => found.map(|at| 1 << at),
        };
        let bits = text
            .chars()
            .map(one)
            .try_fold(0, |all, bits| Some(all | bits?));
        bits.map(Self).ok_or_else(|| {
            "letters of `Ag$lshzxetdanocKEmSTIV`, such as `KEA`, or `\"\"` for none".to_owned()
        })
    }

    /// Formats the set as Redis does.
    pub(crate) fn show(self) -> String {
        let has_all = self.contains(Self::ALL);
        let letters = Self::LETTERS.char_indices().filter(|(at, _)| {
            let bit = Self(1 << at);
            self.contains(bit) && !(has_all && bit.0 <= Self::ARRAY.0)
        });
        let all = has_all.then_some('A').into_iter();
        all.chain(letters.map(|(_, letter)| letter)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_shown_as_by_redis() {
        for (given, shown) in [
            ("", ""),
            ("gKE", "gKE"),
            ("$lshzxeKE", "$lshzxeKE"),
            ("KA", "AK"),
            ("VITScona", "anocSTIV"),
            ("EnmA", "AnEm"),
        ] {
            let classes = EventClasses::parse(given).expect("classes");
            assert_eq!(classes.show(), shown);
            assert_eq!(EventClasses::parse(shown), Ok(classes));
        }
        assert!(EventClasses::parse("KEq").is_err());
    }
}
