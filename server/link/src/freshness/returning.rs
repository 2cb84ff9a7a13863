//! Decides when an instance that has just started may serve clients. Other sites may have gone on without it.
//!
//! ```text
//! Waiting ─ has caught up with a site that serves, or with all groups ─▶ Current
//!  │   ▲                                                                    ▲
//!  │   └─ becomes the primary ─┐                                            │
//!  └─ no site answers in time ─▶ Unconfirmed, but serving ──────────────────┘
//! ```
//!
//! A current instance stays so, which is why a failover within a running site does not wait. All times are uptimes.

use super::report::{CURRENT_MS, Scope, SiteState};
use super::table::Table;
use crate::clock::Now;
use tandem_proto::ServerId;

/// Silence after which a source no longer counts as reachable.
const SILENCE_MS: u64 = 5_000;
/// Longest wait for other sites while a replica of this instance serves, and so shows that this site was running.
const RUNNING_SITE_MS: u64 = 2_000;

/// A link over which this instance receives.
#[derive(Debug, Clone, Copy)]
pub struct Source {
    /// The databases that it carries.
    pub scope: Scope,
    /// Time of its last message.
    pub heard_ms: u64,
    /// The last standing of the source. Until it has sent one, it may be serving.
    pub standing: Option<SiteState>,
    /// Time up to which all is held that the source had while it was serving.
    pub current_ms: Option<u64>,
}

impl Source {
    fn is_caught_up(&self, now: Now) -> bool {
        self.current_ms
            .is_some_and(|it| now.since(it) <= CURRENT_MS)
    }

    /// Whether the source may serve newer data than this instance has, and is sending it.
    fn is_ahead(&self, now: Now) -> bool {
        let is_heard = now.since(self.heard_ms) <= SILENCE_MS;
        let may_serve = self.standing.is_none_or(|it| it == SiteState::Serving);
        may_serve && is_heard && !self.is_caught_up(now)
    }

    /// Returns when this link, or one before it, was last catching up with a site that is known to serve.
    fn busy_ms(&self, now: Now) -> Option<u64> {
        match self.standing? {
            SiteState::Serving => self.is_ahead(now).then_some(now.uptime_ms),
            SiteState::Returning { busy_age_ms } => self.heard_ms.checked_sub(busy_age_ms?),
        }
    }
}

/// Other groups that write to some databases.
#[derive(Debug, Clone)]
pub struct Need {
    /// The databases.
    pub scope: Scope,
    /// Server ids of the groups.
    pub groups: Vec<ServerId>,
}

/// The state of the instance at one moment.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent observations")]
pub struct Evidence {
    /// The writes of other groups that arrive here.
    pub needs: Vec<Need>,
    /// Its connected sources.
    pub sources: Vec<Source>,
    /// The longest wait for sites that do not answer; `None` for no limit. With 0, it waits for no site at all.
    pub timeout_ms: Option<u64>,
    /// Whether it has been told its role and its members. Until then, it may still learn of other sites.
    pub is_introduced: bool,
    /// Whether it accepts writes as the primary.
    pub is_primary: bool,
    /// Whether it began without keys, and the first copy of a duplication is not complete.
    pub is_unfilled: bool,
    /// Whether its data directory has never served, and its group may have had a primary before.
    pub is_rebuilt: bool,
    /// Whether it is a replica to which no operator names the other sites.
    pub is_untold: bool,
    /// Whether its data has writes of several groups.
    pub has_foreign_writes: bool,
    /// Whether a replica of this instance serves clients.
    pub has_serving_replica: bool,
}

/// What an instance waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// The first copy of a duplication.
    Copy,
    /// Any other site, to replace the data that this one has lost.
    Data,
    /// The writes that a serving site is sending.
    Writes,
    /// The end of its primary's wait.
    Primary,
    /// Any answer of another site.
    Answer {
        /// Time after which it serves anyway.
        left_ms: Option<u64>,
    },
}

impl std::fmt::Display for Wait {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Copy => {
                "it has no data yet, and waits for the first copy of its duplication; to serve without it, pause or \
                 remove the duplication"
            }
            Self::Data => {
                "its site is new or has lost its data, and waits for another; to serve an empty database, set \
                 `return-timeout` to 0"
            }
            Self::Writes => "it is receiving the writes that it has missed from another site",
            Self::Primary => "its primary waits for another site, and says why",
            Self::Answer { left_ms: Some(_) } => {
                "it waits for another site, which may have newer data, until `return-timeout` has passed"
            }
            Self::Answer { left_ms: None } => {
                "it waits for another site, which may have newer data; to serve without it, lower `return-timeout`"
            }
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Waiting,
    Unconfirmed,
    Current,
}

/// The progress of a process towards serving clients.
#[derive(Debug)]
pub struct Return {
    phase: Phase,
    /// Start of the process, or its last promotion.
    since_ms: u64,
    /// When it, or an instance that it receives from, was last catching up with a site that serves.
    busy_ms: Option<u64>,
    was_primary: bool,
    /// Whether a source has waited for other sites.
    has_seen_wait: bool,
}

impl Return {
    /// Begins with the start of the process.
    pub fn new(now: Now) -> Self {
        Self {
            phase: Phase::Waiting,
            since_ms: now.uptime_ms,
            busy_ms: None,
            was_primary: false,
            has_seen_wait: false,
        }
    }

    /// Whether no later review can make the instance wait.
    pub fn is_over(&self) -> bool {
        self.phase == Phase::Current
    }

    /// Whether the instance serves although it has not heard from the other sites.
    pub fn is_unconfirmed(&self) -> bool {
        self.phase == Phase::Unconfirmed
    }

    /// Returns what the instance tells others about itself.
    pub fn standing(&self, now: Now) -> SiteState {
        match self.phase {
            Phase::Waiting => SiteState::Returning {
                busy_age_ms: self.busy_ms.map(|it| now.since(it)),
            },
            Phase::Unconfirmed | Phase::Current => SiteState::Serving,
        }
    }

    /// Returns what the instance waits for, or `None` if it may serve.
    pub fn review(&mut self, evidence: &Evidence, table: &Table, now: Now) -> Option<Wait> {
        if self.is_over() {
            return None;
        }
        if evidence.is_primary && !self.was_primary {
            self.phase = Phase::Waiting;
            self.since_ms = now.uptime_ms;
        }
        self.was_primary = evidence.is_primary;
        if evidence.is_untold && evidence.needs.is_empty() {
            return self.follow(evidence, now);
        }
        let is_behind = evidence.sources.iter().any(|it| it.is_ahead(now));
        let of_sources = evidence.sources.iter().filter_map(|it| it.busy_ms(now));
        self.busy_ms = self.busy_ms.max(of_sources.max());

        let may_wait = evidence.timeout_ms != Some(0);
        let is_own_cluster = |it: &Source| it.scope == Scope::All && it.is_caught_up(now);
        if may_wait && evidence.is_unfilled && !evidence.sources.iter().any(is_own_cluster) {
            return Some(Wait::Copy);
        }
        let is_met = |need: &Need| is_met(need, &evidence.sources, table, now);
        if evidence.needs.is_empty() || (!is_behind && evidence.needs.iter().all(is_met)) {
            if evidence.is_introduced {
                self.phase = Phase::Current;
            }
            return None;
        }
        if self.is_unconfirmed() {
            return None;
        }
        if is_behind && may_wait {
            return Some(Wait::Writes);
        }
        if evidence.is_rebuilt && may_wait {
            return Some(Wait::Data);
        }
        let left_ms = self.left_ms(evidence, now);
        if left_ms == Some(0) {
            self.phase = Phase::Unconfirmed;
            return None;
        }
        Some(Wait::Answer { left_ms })
    }

    /// Decides for a replica that knows of other sites only by its data, and by the standing of its primary.
    fn follow(&mut self, evidence: &Evidence, now: Now) -> Option<Wait> {
        let primary = (evidence.sources.iter()).find(|it| now.since(it.heard_ms) <= SILENCE_MS);
        let standing = primary.and_then(|it| it.standing);
        self.has_seen_wait |= matches!(standing, Some(SiteState::Returning { .. }));
        let may_be_stale = self.has_seen_wait || evidence.has_foreign_writes;
        if standing.is_some() {
            self.since_ms = now.uptime_ms;
        }
        let left_ms = self.left_ms(evidence, now);
        let wait = match standing {
            _ if !may_be_stale || left_ms == Some(0) => None,
            Some(SiteState::Returning { .. }) => Some(Wait::Primary),
            Some(SiteState::Serving) => primary
                .filter(|it| !it.is_caught_up(now))
                .map(|_| Wait::Writes),
            None => Some(Wait::Answer { left_ms }),
        };
        let is_final = standing.is_some() || (!may_be_stale && left_ms == Some(0));
        self.phase = match wait {
            Some(_) => Phase::Waiting,
            None if is_final => Phase::Current,
            None => Phase::Unconfirmed,
        };
        wait
    }

    /// Returns how much longer to wait for an answer.
    fn left_ms(&self, evidence: &Evidence, now: Now) -> Option<u64> {
        let timeout_ms = match evidence.timeout_ms {
            Some(ms) if evidence.has_serving_replica => ms.min(RUNNING_SITE_MS),
            None if evidence.has_serving_replica => RUNNING_SITE_MS,
            timeout_ms => timeout_ms?,
        };
        let since_ms = self.since_ms.max(self.busy_ms.unwrap_or(0));
        Some(timeout_ms.saturating_sub(now.since(since_ms)))
    }
}

/// Whether the instance is as current as a site that serves, or has the writes of all groups.
fn is_met(need: &Need, sources: &[Source], table: &Table, now: Now) -> bool {
    let vouches = |source: &Source| source.scope.includes(need.scope) && source.is_caught_up(now);
    let is_held = |group: &ServerId| {
        let age_ms = table.age_ms(need.scope, *group, now);
        age_ms.is_some_and(|it| it <= CURRENT_MS)
    };
    sources.iter().any(vouches) || need.groups.iter().all(is_held)
}

#[cfg(test)]
mod tests;
