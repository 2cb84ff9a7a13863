//! Maintains the failover reports. A claim opens a report, and each phase that is reached updates and stores it. Events
//! announce when clients are served again and when the group is fully restored.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tandem_api::{FleetStatus, InstanceName, ResourceName, ServiceName};
use tandem_plan::events::{Event, Reason};
use tandem_plan::failover_start::{FailoverKind, FailoverStart};
use tandem_plan::outcome::GroupPlan;
use tandem_plan::report::{FailoverReport, Phase, completed_phases};
use tandem_plan::suffix::SUFFIX_RW;

use crate::instance_client::Promotion;
use crate::system::clock::unix_ms;
use crate::view::Announcer;

/// Targets of the services.
pub type Services = BTreeMap<ServiceName, Vec<InstanceName>>;

/// Number of reports that are kept in memory, for the live page. The latest failure is always among them.
const RECENT: usize = 10;

/// The latest reports with their names, oldest first.
pub type Recent = Vec<(FailoverReport, String)>;

/// Storage for failover reports.
pub trait ReportStore: std::fmt::Debug + Send + Sync + 'static {
    /// Creates or replaces a report without blocking.
    fn save(&self, name: &str, report: &FailoverReport);

    /// Describes the location of a report.
    fn location(&self, name: &str) -> String;
}

/// Reports of one resource.
#[derive(Debug)]
pub struct FailoverReports {
    resource: ResourceName,
    store: Box<dyn ReportStore>,
    announcer: Announcer,
    inner: Mutex<Reports>,
}

#[derive(Debug, Default)]
struct Reports {
    number: u32,
    open: Vec<Entry>,
    /// In the order of their last change.
    recent: Recent,
    /// The last target of `-rw`.
    rw_target: Option<InstanceName>,
    /// The target before it, and the Unix time in milliseconds at which `-rw` left that.
    rw_left: Option<(InstanceName, u64)>,
}

impl Reports {
    fn note_rw_target(&mut self, target: &InstanceName, now_ms: u64) {
        if self.rw_target.as_ref() != Some(target) {
            let former = self.rw_target.replace(target.clone());
            self.rw_left = former.map(|name| (name, now_ms));
        }
    }

    /// Completes the report of an election, which is opened after `-rw` may have moved to `target`.
    fn add_rw_switch(&self, report: &mut FailoverReport, target: &InstanceName) {
        if target.group() == report.start.group.as_str() {
            report.rw_affected = true;
        } else if let Some((former, at_ms)) = &self.rw_left
            && report.start.old.as_ref() == Some(former)
            && *at_ms >= report.lost_at_ms
        {
            report.rw_affected = true;
            report.mark(Phase::RwSwitched, *at_ms);
        }
    }

    fn remember(&mut self, report: FailoverReport, name: String) {
        self.recent.retain(|(_, known)| *known != name);
        self.recent.push((report, name));
        trim(&mut self.recent, RECENT, |(report, _)| report.is_failure());
    }
}

#[derive(Debug)]
struct Entry {
    report: FailoverReport,
    name: String,
    served: bool,
    /// The sentences of the outcome that have been announced.
    announced: Vec<String>,
}

impl Entry {
    /// Returns the part of the outcome that has not been announced yet, and counts it as announced.
    fn take_news(&mut self) -> Option<String> {
        let mut news = self.report.outcome();
        news.retain(|sentence| !self.announced.contains(sentence));
        if news.is_empty() {
            return None;
        }
        let line = format!("Group {}: {}", self.report.start.group, news.join(" "));
        self.announced.extend(news);
        Some(line)
    }
}

impl FailoverReports {
    /// Creates reports that continue the numbering of the `recent` reports.
    pub fn new(
        resource: ResourceName,
        store: Box<dyn ReportStore>,
        recent: Recent,
        announcer: Announcer,
    ) -> Arc<Self> {
        let inner = Reports {
            number: recent.last().map_or(0, |(_, name)| number_of(name)),
            recent,
            ..Reports::default()
        };
        Arc::new(Self {
            resource,
            store,
            announcer,
            inner: Mutex::new(inner),
        })
    }

    /// Opens the report for a new claim. `before` holds the targets of the services before the claim.
    pub fn open(&self, start: FailoverStart, before: &Services, now_ms: u64) {
        if start.kind == FailoverKind::First {
            return;
        }
        let rw = before
            .get(&self.resource.service(SUFFIX_RW))
            .and_then(|targets| targets.first());
        let rw_affected = rw.is_some() && rw == start.old.as_ref();
        let mut report = FailoverReport::open(start, rw_affected, now_ms);
        report.mark(Phase::Claimed, unix_ms());
        let mut inner = self.inner.lock();
        if let Some(target) = rw
            && report.start.outage_ms.is_some()
        {
            inner.add_rw_switch(&mut report, target);
        }
        inner.number += 1;
        let name = format!(
            "{:04}-{}-epoch-{}.json",
            inner.number, report.start.group, report.start.epoch
        );
        inner
            .open
            .retain(|entry| entry.report.start.group != report.start.group);
        self.store.save(&name, &report);
        inner.remember(report.clone(), name.clone());
        inner.open.push(Entry {
            // The event of the claim has said what may be missing.
            announced: report.missing().into_iter().collect(),
            report,
            name,
            served: false,
        });
    }

    /// Opens the report of an election whose claim an earlier operator has written, unless it has one or is not the
    /// latest. What happened to `-rw` is not known any more.
    pub fn open_if_missing(&self, start: &FailoverStart, now_ms: u64) {
        let lost_at_ms = now_ms.saturating_sub(start.lost_ms_ago);
        let inner = self.inner.lock();
        let reports = || inner.recent.iter().map(|(report, _)| report);
        let is_known =
            reports().any(|it| it.start.group == start.group && it.start.epoch >= start.epoch);
        let is_latest = reports().all(|it| it.lost_at_ms <= lost_at_ms);
        drop(inner);
        if !is_known && is_latest {
            self.open(start.clone(), &Services::new(), now_ms);
        }
    }

    /// Records the reply to a promotion.
    pub fn promoted(&self, instance: &InstanceName, promotion: &Promotion) {
        let now_ms = unix_ms();
        self.update(|report| {
            let is_match = report.start.new == *instance && report.start.epoch == promotion.epoch;
            if !is_match {
                return false;
            }
            report.collected_records = Some(promotion.collected_records);
            report.mark(Phase::Promoted, now_ms)
        });
    }

    /// Marks the phases that have been reached according to an executed plan.
    pub fn advance(&self, groups: &[GroupPlan], services: &Services) {
        let now_ms = unix_ms();
        let resource = self.resource.clone();
        let rw = services.get(&resource.service(SUFFIX_RW));
        if let Some(target) = rw.and_then(|targets| targets.first()) {
            self.inner.lock().note_rw_target(target, now_ms);
        }
        self.update(|report| {
            let holds = completed_phases(&report.start, groups, &resource, services);
            report.is_single = groups.len() == 1;
            report.advance(&holds, now_ms)
        });
    }

    /// Adds the latest report and the latest failure to a status.
    pub fn summarize(&self, status: &mut FleetStatus) {
        summarize(
            &self.inner.lock().recent,
            |name| self.store.location(name),
            status,
        );
    }

    pub fn recent(&self) -> Recent {
        self.inner.lock().recent.clone()
    }

    fn update(&self, change: impl Fn(&mut FailoverReport) -> bool) {
        let mut inner = self.inner.lock();
        let mut changed = Vec::new();
        let mut events = Vec::new();
        for entry in &mut inner.open {
            if !change(&mut entry.report) {
                continue;
            }
            self.store.save(&entry.name, &entry.report);
            if entry.report.is_served() && !entry.served {
                entry.served = true;
                let served = Event::new(Reason::FailoverServed, entry.report.headline());
                events.push((served, entry.take_news()));
            }
            if entry.report.closed {
                let restored = Event::new(Reason::FailoverRestored, entry.report.headline());
                events.push((restored, entry.take_news()));
            }
            changed.push((entry.report.clone(), entry.name.clone()));
        }
        inner.open.retain(|entry| !entry.report.closed);
        for (report, name) in changed {
            inner.remember(report, name);
        }
        drop(inner);
        for (event, news) in &events {
            self.announcer.sequel(event, news.as_deref());
        }
    }
}

/// Returns the sequence number at the start of a report's name.
pub fn number_of(name: &str) -> u32 {
    name.split('-')
        .next()
        .and_then(|number| number.parse().ok())
        .unwrap_or(0)
}

/// Adds the latest report and the latest failure to a status. `location` describes where a report is stored.
pub fn summarize(recent: &Recent, location: impl Fn(&str) -> String, status: &mut FleetStatus) {
    let summary = |(report, name): &(FailoverReport, String)| report.summary(&location(name));
    status.last_failover = recent.last().map(summary);
    let failure = recent.iter().rfind(|(report, _)| report.is_failure());
    status.last_failure = failure.map(summary);
}

/// Removes and returns the oldest entries beyond `count`, except the latest failure.
pub fn trim<T>(entries: &mut Vec<T>, count: usize, is_failure: impl Fn(&T) -> bool) -> Vec<T> {
    let excess = entries.len().saturating_sub(count);
    if let Some(failure) = entries
        .iter()
        .rposition(is_failure)
        .filter(|at| *at < excess)
    {
        entries.swap(failure, excess);
    }
    entries.drain(..excess).collect()
}

/// Parses the latest reports and the latest failure, skipping unreadable reports.
pub fn latest(mut names: Vec<String>, read: impl Fn(&str) -> Option<String>) -> Recent {
    names.sort_by_key(|name| number_of(name));
    let parse = |name: String| Some((serde_json::from_str(&read(&name)?).ok()?, name));
    let is_failure = |(report, _): &(FailoverReport, String)| report.is_failure();
    let mut newest_first = names.into_iter().rev().filter_map(parse);
    let mut recent: Recent = newest_first.by_ref().take(RECENT).collect();
    if !recent.iter().any(is_failure) {
        recent.extend(newest_first.find(is_failure));
    }
    recent.reverse();
    trim(&mut recent, RECENT, is_failure);
    recent
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[derive(Debug)]
    struct Nowhere;

    impl ReportStore for Nowhere {
        fn save(&self, _: &str, _: &FailoverReport) {}

        fn location(&self, name: &str) -> String {
            name.into()
        }
    }

    #[test]
    fn the_report_of_an_election_is_added_once_if_an_earlier_operator_has_lost_it() {
        let election = |epoch: u64| -> FailoverStart {
            let start = json!({
                "group": "a", "kind": "failover", "cause": null, "witnesses": [], "candidates": [],
                "old": "sm-a-0", "oldEpoch": 1, "new": "sm-a-1", "epoch": epoch, "lostMsAgo": 0,
                "loss": {"knownMissingRecords": 0, "unseenMs": 0},
            });
            serde_json::from_value(start).unwrap()
        };
        let resource = ResourceName::parse("sm").unwrap();
        let (announcer, _announcements) = Announcer::channel();
        let failovers = FailoverReports::new(resource, Box::new(Nowhere), Vec::new(), announcer);
        for epoch in [3, 3, 2] {
            failovers.open_if_missing(&election(epoch), 1000);
        }
        let names: Vec<String> = failovers.recent().into_iter().map(|it| it.1).collect();
        assert_eq!(names, ["0001-a-epoch-3.json"]);
    }

    #[test]
    fn a_terminal_shows_only_what_the_later_events_of_a_failover_add() {
        let start = json!({
            "group": "a", "kind": "failover", "cause": null, "witnesses": [], "candidates": [],
            "old": "sm-a-0", "oldEpoch": 1, "new": "sm-a-1", "epoch": 2, "lostMsAgo": 0,
            "loss": {"knownMissingRecords": 0, "unseenMs": 0},
        });
        let resource = ResourceName::parse("sm").unwrap();
        let old = InstanceName::parse("sm-a-0").unwrap();
        let before = Services::from([(resource.service(SUFFIX_RW), vec![old])]);
        let (announcer, mut announcements) = Announcer::channel();
        let failovers = FailoverReports::new(resource, Box::new(Nowhere), Vec::new(), announcer);
        failovers.open(serde_json::from_value(start).unwrap(), &before, 1000);
        failovers.update(|report| {
            report.is_single = true;
            let phases = [
                Phase::Promoted,
                Phase::RwSwitched,
                Phase::Repointed,
                Phase::TailTaken,
            ];
            report.advance(&phases, 1400)
        });

        let served = announcements.try_recv().unwrap();
        assert_eq!(served.reason, Some(Reason::FailoverServed));
        assert!(served.message.starts_with("sm-a-1 replaces sm-a-0"));
        let line = served.line().unwrap();
        let news =
            "Group a: The operator switched -rw after 400 ms; clients need more time to reconnect.";
        assert!(line.ends_with(news), "{line}");

        let restored = announcements.try_recv().unwrap();
        assert_eq!(restored.reason, Some(Reason::FailoverRestored));
        assert_eq!(restored.message, served.message);
        assert_eq!(restored.line(), None);
    }
}
