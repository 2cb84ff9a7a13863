//! The answers of a source to the question how current it is.

use std::collections::BTreeMap;
use tandem_merge::codec::{DecodeError, Reader, put_varint};
use tandem_proto::{ServerId, StoredDatabase};

/// Interval between the questions on a link.
pub const QUESTION_PERIOD_MS: u64 = 1_000;
/// Age up to which an instance counts as current. It includes the interval between questions.
pub const CURRENT_MS: u64 = 3_000;
/// Largest number of entries in a list of a report, and in a table.
pub(super) const ENTRIES_MAX: usize = 1 << 16;

/// The databases that a link carries, or that a statement is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All databases, as between the instances of one cluster.
    All,
    /// One database, as between clusters.
    Database(StoredDatabase),
}

impl Scope {
    /// Whether a statement about this scope also holds for `other`.
    pub fn includes(self, other: Self) -> bool {
        self == Self::All || self == other
    }
}

/// Whether an instance serves clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SiteState {
    /// It does.
    Serving,
    /// It [waits](super::Return) for other sites.
    Returning {
        /// Time since it, or an instance that it receives from, was last catching up with a site that serves.
        busy_age_ms: Option<u64>,
    },
}

impl SiteState {
    /// Returns the number that a marked `Pong` carries.
    pub fn encode(self) -> u64 {
        match self {
            Self::Serving => 0,
            Self::Returning { busy_age_ms: None } => 1,
            Self::Returning {
                busy_age_ms: Some(age_ms),
            } => age_ms.saturating_add(2),
        }
    }

    /// The inverse of [`Self::encode`].
    pub fn decode(number: u64) -> Self {
        match number {
            0 => Self::Serving,
            _ => Self::Returning {
                busy_age_ms: number.checked_sub(2),
            },
        }
    }
}

/// The latest moments at which writes may have been sent to other groups, by any instance that has reported here.
///
/// The times are Unix milliseconds, because they are compared with the stamps of records. Ages would also grow by the
/// delay of each link while they circle.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sent {
    /// Up to this time, they may have been sent to any group.
    pub to_any_ms: u64,
    /// By receiving group.
    pub to_group_ms: BTreeMap<ServerId, u64>,
}

/// The state of a source at the moment at which a question arrived.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Time in the question.
    pub asked_ms: u64,
    /// Whether the source was serving clients.
    pub is_serving: bool,
    /// The age of the latest moment up to which it held the writes of a group. Scopes are relative to that of the link.
    pub ages_ms: BTreeMap<(Scope, ServerId), u64>,
    /// What it knew of the writes sent to other groups.
    pub sent: Sent,
}

impl Report {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.asked_ms);
        out.push(self.is_serving.into());
        put_varint(out, self.ages_ms.len() as u64);
        for ((scope, group), age_ms) in &self.ages_ms {
            let scope = match scope {
                Scope::All => 0,
                Scope::Database(number) => u64::from(number.0) + 1,
            };
            put_varint(out, scope);
            put_varint(out, group.0.into());
            put_varint(out, *age_ms);
        }
        put_varint(out, self.sent.to_any_ms);
        put_varint(out, self.sent.to_group_ms.len() as u64);
        for (group, at_ms) in &self.sent.to_group_ms {
            put_varint(out, group.0.into());
            put_varint(out, *at_ms);
        }
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut report = Self {
            asked_ms: r.varint("asked clock")?,
            is_serving: r.byte("serving")? != 0,
            ..Self::default()
        };
        for _ in 0..take_count(r)? {
            let number = r.varint32("scope")?.checked_sub(1);
            let scope = number
                .map(StoredDatabase)
                .map_or(Scope::All, Scope::Database);
            let group = ServerId(r.varint32("server id")?);
            report.ages_ms.insert((scope, group), r.varint("age")?);
        }
        report.sent.to_any_ms = r.varint("clock")?;
        for _ in 0..take_count(r)? {
            let group = ServerId(r.varint32("server id")?);
            report.sent.to_group_ms.insert(group, r.varint("clock")?);
        }
        Ok(report)
    }
}

fn take_count(r: &mut Reader<'_>) -> Result<u64, DecodeError> {
    let count = r.varint("entry count")?;
    if count > ENTRIES_MAX as u64 {
        return Err(r.error("entry count within bounds"));
    }
    Ok(count)
}
