//! Types for names, with length limits that leave room for the suffixes that the operator appends.
//!
//! ```text
//! resource      demo            ResourceName  <= 40, a DNS label
//! group         a               GroupName     <= 12, a DNS label without `-`
//! instance      demo-a-1        InstanceName  resource, group, ordinal   <= 63
//! service       demo-rw         ServiceName   resource, suffix           <= 63
//! ```
//!
//! Objects of two resources in one namespace never have the same name, because every name is that of the resource,
//! alone or with a suffix. Some objects exist in both forms (the Services `demo` and `demo-a`), so the name of a
//! resource must not end in one of the [`SERVICE_SUFFIXES`]. A new kind of resource needs its own suffixes. An existing
//! object that belongs to another owner is never changed.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Distance of a successor's ordinal from that of its predecessor.
const SUCCESSOR_OFFSET: u8 = 100;

/// Maximum length of a resource name. It leaves room for `-<group>-<ordinal>` and a volume's suffix in a DNS label.
pub const RESOURCE_NAME_MAX: usize = 40;

/// Suffixes of the Services of a resource. The name of a resource must not end in one of them.
pub const SERVICE_SUFFIXES: [&str; 4] = ["rw", "ro", "a", "b"];

/// Maximum length of a group name.
pub const GROUP_NAME_MAX: usize = 12;

/// Reason why a name is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The name is empty.
    #[error("the name is empty")]
    Empty,
    /// The name leaves no room for suffixes.
    #[error("name `{name}` has {length} characters, at most {max} leave room for suffixes")]
    TooLong {
        /// The invalid name.
        name: String,
        /// Length of the name.
        length: usize,
        /// Maximum length.
        max: usize,
    },
    /// The name is not a DNS label.
    #[error(
        "name `{name}` is not a DNS label: lower-case letters, digits and `-`, beginning with a \
         letter and ending with a letter or digit"
    )]
    NotALabel {
        /// The invalid name.
        name: String,
    },
    /// A group's name has a `-`, which separates the parts of an instance's name.
    #[error("name `{name}` of a group has a `-`; give letters and digits")]
    ContainsHyphen {
        /// The invalid name.
        name: String,
    },
    /// An instance's name does not end in `-<group>-<ordinal>`.
    #[error("name `{name}` is not `<resource>-<group>-<ordinal>`")]
    NotAnInstance {
        /// The invalid name.
        name: String,
    },
}

fn check_label(name: &str, max: usize) -> Result<(), NameError> {
    if name.is_empty() {
        return Err(NameError::Empty);
    }
    if name.len() > max {
        return Err(NameError::TooLong {
            name: name.into(),
            length: name.len(),
            max,
        });
    }
    let inside = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let begins = name.starts_with(|c: char| c.is_ascii_lowercase());
    if !begins || name.ends_with('-') || !name.chars().all(inside) {
        return Err(NameError::NotALabel { name: name.into() });
    }
    Ok(())
}

macro_rules! name_type {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(String);

        impl $name {
            /// Returns the name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> String {
                name.0
            }
        }

        impl TryFrom<String> for $name {
            type Error = NameError;

            fn try_from(text: String) -> Result<Self, NameError> {
                Self::parse(&text)
            }
        }
    };
}

name_type! {
    /// Name of a resource: a DNS label of at most [`RESOURCE_NAME_MAX`] characters.
    ResourceName
}
name_type! {
    /// Name of a group inside its resource: `a` in a `SingleMaster`, `a` and `b` in a `DoubleMaster`.
    GroupName
}
name_type! {
    /// Name of an instance: `<resource>-<group>-<ordinal>`. It does not indicate the role.
    InstanceName
}
name_type! {
    /// Name of a Service: `<resource>-<suffix>`.
    ServiceName
}

impl ResourceName {
    /// Parses a resource's name.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        check_label(text, RESOURCE_NAME_MAX).map(|()| Self(text.into()))
    }

    /// Returns the name of the instance with this ordinal in `group`.
    pub fn instance(&self, group: &GroupName, ordinal: u8) -> InstanceName {
        InstanceName(format!("{self}-{group}-{ordinal}"))
    }

    /// Returns the name of the Service with this suffix.
    pub fn service(&self, suffix: &str) -> ServiceName {
        ServiceName(format!("{self}-{suffix}"))
    }
}

impl GroupName {
    /// Parses a group's name.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        check_label(text, GROUP_NAME_MAX)?;
        if text.contains('-') {
            return Err(NameError::ContainsHyphen { name: text.into() });
        }
        Ok(Self(text.into()))
    }

    /// The only group of a `SingleMaster`, or group `a` of a `DoubleMaster`.
    pub fn a() -> Self {
        Self("a".into())
    }

    /// Group `b` of a `DoubleMaster`.
    pub fn b() -> Self {
        Self("b".into())
    }
}

impl InstanceName {
    /// Parses an instance's name.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        check_label(text, 63)?;
        let well_formed = text.rsplit_once('-').is_some_and(|(rest, ordinal)| {
            ordinal.parse::<u8>().is_ok() && rest.rsplit_once('-').is_some()
        });
        if well_formed {
            Ok(Self(text.into()))
        } else {
            Err(NameError::NotAnInstance { name: text.into() })
        }
    }

    /// Returns the name of its resource.
    pub fn resource(&self) -> &str {
        let mut parts = self.0.rsplitn(3, '-');
        parts.nth(2).unwrap_or_default()
    }

    /// Returns the name of its group.
    pub fn group(&self) -> &str {
        let mut parts = self.0.rsplitn(3, '-');
        parts.nth(1).unwrap_or_default()
    }

    /// Returns the number at the end of the name. It is stable and independent of the role.
    pub fn ordinal(&self) -> u8 {
        self.0
            .rsplit_once('-')
            .and_then(|(_, ordinal)| ordinal.parse().ok())
            .unwrap_or(0)
    }

    /// Returns the name of the temporary instance that fills the next volume of this one.
    #[must_use]
    pub fn successor(&self) -> Self {
        self.with_ordinal(self.ordinal().saturating_add(SUCCESSOR_OFFSET))
    }

    /// Whether it names a successor.
    pub fn is_successor(&self) -> bool {
        (SUCCESSOR_OFFSET..2 * SUCCESSOR_OFFSET).contains(&self.ordinal())
    }

    /// Returns the instance whose successor this is.
    pub fn predecessor(&self) -> Option<Self> {
        self.is_successor()
            .then(|| self.with_ordinal(self.ordinal() - SUCCESSOR_OFFSET))
    }

    fn with_ordinal(&self, ordinal: u8) -> Self {
        Self(format!("{}-{}-{ordinal}", self.resource(), self.group()))
    }
}

impl ServiceName {
    /// Parses a service's name.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        check_label(text, 63).map(|()| Self(text.into()))
    }

    /// Returns the part after the last `-`: `rw`, `ro`, `a`, `b`.
    pub fn suffix(&self) -> &str {
        self.0
            .rsplit_once('-')
            .map_or(self.0.as_str(), |(_, suffix)| suffix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_resource_name_leaves_room_for_every_suffix() {
        let name = ResourceName::parse(&"x".repeat(RESOURCE_NAME_MAX)).unwrap();
        let group = GroupName::parse(&"g".repeat(GROUP_NAME_MAX)).unwrap();
        let instance = name.instance(&group, u8::MAX);
        assert!(instance.as_str().len() <= 63 - "-data".len());
        assert_eq!(InstanceName::parse(instance.as_str()), Ok(instance));
    }

    #[test]
    fn names_that_are_not_dns_labels_are_refused() {
        for bad in [
            "",
            "Upper",
            "9lives",
            "under_score",
            "end-",
            "-start",
            "spa ce",
        ] {
            assert!(ResourceName::parse(bad).is_err(), "{bad}");
        }
        let long = "y".repeat(RESOURCE_NAME_MAX + 1);
        assert!(
            ResourceName::parse(&long)
                .unwrap_err()
                .to_string()
                .contains("at most 40")
        );
        assert!(InstanceName::parse("dm-a").is_err());
        assert!(GroupName::parse("a-b").is_err());
    }

    #[test]
    fn an_instance_name_splits_into_resource_group_and_ordinal() {
        let name = ResourceName::parse("demo")
            .unwrap()
            .instance(&GroupName::b(), 3);
        assert_eq!((name.as_str(), name.ordinal()), ("demo-b-3", 3));
        let other = InstanceName::parse("my-demo-b-3").unwrap();
        assert_eq!((other.resource(), other.group()), ("my-demo", "b"));
        assert_eq!(
            ResourceName::parse("a-b").unwrap().service("rw").suffix(),
            "rw"
        );
    }
}
