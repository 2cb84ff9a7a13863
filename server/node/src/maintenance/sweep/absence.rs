//! Lets keys expire without an absent master if it cannot have them (merge-model.md, rule 11). All others wait for its
//! return or its removal, however long that takes, because it may have renewed them.

use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::machine::now;
use tandem_merge::Stamp;
use tandem_merge::stamp::ms_of;
use tandem_proto::{ServerId, StoredDatabase};

/// Bounds of the margin for the skew of clocks, which is `member-absence-bound` otherwise.
const MARGIN_MIN: Duration = Duration::from_secs(4);
const MARGIN_MAX: Duration = Duration::from_mins(1);
/// Age of its last report above which a member is absent, unless the margin is shorter.
const PRESENCE_MS: u64 = 10_000;

/// The members of a database while some are absent.
#[derive(Debug)]
pub(super) struct Absence {
    /// The others, which have to confirm every expiry.
    pub(super) present: Vec<ServerId>,
    /// No absent member has a key that was created after these Unix milliseconds, and has expired before those.
    pub(super) created_after_ms: u64,
    pub(super) ended_before_ms: u64,
}

impl Absence {
    /// Returns `None` if all members are present, or this instance does not write.
    pub(super) fn find(
        instance: &Instance,
        database: StoredDatabase,
        members: &[ServerId],
        bound: Duration,
    ) -> Option<Self> {
        let own = instance.current_origin()?;
        let margin_ms = bound.clamp(MARGIN_MIN, MARGIN_MAX).as_millis() as u64;
        // So the present members have reported after such a key has expired, and named all to whom they had sent it.
        let presence_ms = PRESENCE_MS.min(margin_ms);
        let now = now();
        let freshness = &instance.freshness;
        let found =
            freshness.with_table(|it| it.absence((database, members), own, presence_ms, now))?;
        Some(Self {
            present: found.present,
            created_after_ms: found.cut_off_ms.saturating_add(margin_ms),
            ended_before_ms: now.wall_ms.saturating_sub(margin_ms),
        })
    }

    /// Whether no absent member can have seen a key or field that has lived between these times.
    pub(super) fn has_missed(&self, created: Stamp, end: Stamp) -> bool {
        ms_of(created) > self.created_after_ms && ms_of(end) < self.ended_before_ms
    }
}
