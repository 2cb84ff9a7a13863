//! Keys that bound the memory of clients, the journal of conflicts, and the reads of the scrub and the audit.

use super::Change::AtRunTime;
use super::{Key, Read, key, show};
use crate::output::ClientsBound;
use crate::value::{self, Expected};

pub(super) static KEYS: &[Key] = &[
    key!(
        "maxmemory-clients",
        AtRunTime,
        One,
        |c, v| c.maxmemory_clients = clients_bound(v)?,
        |c| match c.maxmemory_clients {
            ClientsBound::Auto => "auto".to_owned(),
            ClientsBound::Percent(percent) => format!("{percent}%"),
            ClientsBound::Bytes(bytes) => bytes.to_string(),
        }
    ),
    key!(
        "scrub-rate",
        AtRunTime,
        One,
        |c, v| c.scrub_rate = value::size(v, 0..=u64::MAX / 2)?,
        |c| c.scrub_rate.to_string()
    ),
    key!(
        "audit-rate",
        AtRunTime,
        One,
        |c, v| c.audit_rate = value::size(v, 0..=u64::MAX / 2)?,
        |c| c.audit_rate.to_string()
    ),
    key!(
        "conflict-journal-entries",
        AtRunTime,
        One,
        |c, v| c.conflict_journal_entries = value::number(v, 0..=1_000_000)?,
        |c| c.conflict_journal_entries.to_string()
    ),
    key!(
        "conflict-journal-values",
        AtRunTime,
        One,
        |c, v| c.conflict_journal_values = value::flag(v)?,
        |c| show::yes_no(c.conflict_journal_values)
    ),
];

fn clients_bound(text: &str) -> Result<ClientsBound, Expected> {
    let bound = match text.strip_suffix('%') {
        _ if text.eq_ignore_ascii_case("auto") => Ok(ClientsBound::Auto),
        Some(percent) => value::number(percent, 0..=100).map(ClientsBound::Percent),
        None => value::size(text, 0..=u64::MAX / 2).map(ClientsBound::Bytes),
    };
    bound.map_err(|_| "a size such as 256mb, a percentage of `maxmemory` up to 100%, 0 for no bound, or `auto`".to_owned())
}
