//! Writes the status to the API server: immediately after a material change, within seconds after a change of the lag,
//! and otherwise once a minute, which also shows that an operator is active.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use kube::api::{Patch, PatchParams};
use kube::{Api, Resource};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tandem_api::condition::rfc3339;
use tandem_api::{Condition, ConditionStatus, FleetStatus, Object};
use tandem_operator_core::error::chain;
use tandem_operator_core::reconcile::Publish;
use tandem_operator_core::system::clock::unix_ms;
use tandem_plan::Reach;
use tandem_plan::reach::ROLE_UNREACHABLE;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::metrics::Metrics;
use super::sight::Sight;
use crate::cache::store::Key;
use crate::names;
use crate::runtime::backend::KubernetesRuntime;
use crate::runtime::encryption;
use crate::watch::decoded::Decoded;

/// Interval between writes that update only times, ages and positions.
pub(super) const HEARTBEAT: Duration = Duration::from_mins(1);
/// Minimum interval between writes that update the lag.
const LAG_PAUSE: Duration = Duration::from_secs(3);
/// Minimum interval between writes that update the progress of a transfer.
pub(super) const PROGRESS_PAUSE: Duration = Duration::from_secs(10);
/// Under load, fewer records than this count as in flight rather than as lag.
const IN_FLIGHT_RECORDS_MAX: u64 = 1000;
/// Minimum interval between any two writes.
const PAUSE: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Receives the status of each reconcile.
pub(super) struct Publisher {
    pub(super) key: Key,
    pub(super) runtime: Arc<KubernetesRuntime>,
    pub(super) status: watch::Sender<FleetStatus>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) sight: Sight,
    /// Lease of the leading operator, `namespace/name`.
    pub(super) lease: Option<String>,
}

impl Publish for Publisher {
    fn publish(&self, status: &mut FleetStatus) {
        let desired = self.runtime.desired();
        for service in &mut status.services {
            if let Ok(name) = tandem_api::ServiceName::parse(&service.name) {
                service.address =
                    names::service_address(&desired.valid, &name, &self.key.namespace);
            }
        }
        keep_addresses(&self.status.borrow(), status);
        self.runtime.report_volumes(status);
        status.operator_lease.clone_from(&self.lease);
        status.password_by_default = desired.has_password_by_default();
        self.runtime.report_backups(&self.status.borrow(), status);
        encryption::report(self.runtime.own(&desired), &self.status.borrow(), status);
        self.runtime
            .report_reconciling(&self.status.borrow(), status);
        // A resource that was stopped on purpose must not raise alerts.
        if desired.valid.maintenance.hibernate {
            self.metrics.forget(&self.key);
        } else {
            self.metrics.status(&self.key, status);
        }
        self.status.send_if_modified(|current| {
            let is_new = current != status;
            current.clone_from(status);
            is_new
        });
    }

    fn reach(&self, reach: &Reach) {
        let kind = self.runtime.desired().kind;
        self.sight.note(&self.key, kind, reach);
    }

    fn round(&self, took: Duration, failed: bool) {
        self.metrics.round(&self.key, took, failed);
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.sight.forget(&self.key, self.runtime.desired().kind);
    }
}

/// Keeps the addresses of the instances that only a previous operator has reached. Clients of a shard depend on them.
fn keep_addresses(previous: &FleetStatus, status: &mut FleetStatus) {
    for member in &mut status.members {
        if member.role == ROLE_UNREACHABLE
            && member.instance_id.is_none()
            && let Some(known) = previous.member(&member.name)
            && known.address == member.address
        {
            member.instance_id.clone_from(&known.instance_id);
            member.internal_address.clone_from(&known.internal_address);
            member.external_address.clone_from(&known.external_address);
        }
    }
}

/// Writes changes of the status until the sender is dropped.
pub(super) async fn patch_all<K: Object>(
    api: Api<Decoded<K>>,
    name: String,
    mut latest: watch::Receiver<FleetStatus>,
    mut published: FleetStatus,
) {
    let mut status = published.clone();
    // Spread the status updates of all resources after a change of leader.
    let now = Instant::now();
    let mut written = now.checked_sub(share_of(&name, HEARTBEAT)).unwrap_or(now);
    loop {
        let due = {
            let before = std::mem::replace(&mut status, latest.borrow_and_update().clone());
            written + pause(&published, &before, &status)
        };
        if status == published {
            if latest.changed().await.is_err() {
                return;
            }
            continue;
        }
        if Instant::now() < due {
            match timeout_at(due, latest.changed()).await {
                Ok(Err(_)) => return,
                Ok(Ok(())) | Err(_) => continue,
            }
        }
        match Box::pin(patch(&api, &name, &status)).await {
            Ok(_) => {
                published.clone_from(&status);
                written = Instant::now();
            }
            Err(kube::Error::Api(status)) if status.is_not_found() => return,
            Err(error) => {
                tracing::warn!(resource = name, error = %chain(&error), "failed to write the status, retrying");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Writes the status of a resource.
pub(super) async fn patch<K: Resource<DynamicType = ()> + DeserializeOwned>(
    api: &Api<K>,
    name: &str,
    status: &(impl Serialize + std::fmt::Debug),
) -> Result<K, kube::Error> {
    // Not a `serde_json::Value`, which takes ten times the memory while the request is queued.
    #[derive(Debug, Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Body<'a, S> {
        api_version: &'a str,
        kind: &'a str,
        status: &'a S,
    }
    let patch = Body {
        api_version: &K::api_version(&()),
        kind: &K::kind(&()),
        status,
    };
    let params = PatchParams::apply(names::FIELD_OWNER).force();
    api.patch_status(name, &params, &Patch::Apply(&patch)).await
}

/// Returns a fraction of `whole` that depends on the hash of `name`.
fn share_of(name: &str, whole: Duration) -> Duration {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    whole.mul_f64((hasher.finish() % 1000) as f64 / 1000.0)
}

/// Returns the minimum time between the writes of `published` and `status`. `before` is the status of the previous
/// reconcile.
fn pause(published: &FleetStatus, before: &FleetStatus, status: &FleetStatus) -> Duration {
    if material(status) != material(published) {
        return PAUSE;
    }
    // Under write load, some records are always in flight.
    let positions = |status: &FleetStatus| -> Vec<String> {
        let members = status.members.iter();
        members.map(|member| member.position.clone()).collect()
    };
    let is_still = positions(before) == positions(status);
    let significant = |records: u64| match leading_digit(records) {
        small if small < IN_FLIGHT_RECORDS_MAX && !is_still => 0,
        rounded => rounded,
    };
    if significant(status.lag_records) != significant(published.lag_records) {
        return LAG_PAUSE;
    }
    if transfers(status).eq(transfers(published)) {
        HEARTBEAT
    } else {
        PROGRESS_PAUSE
    }
}

/// Iterates over the texts that show the progress of transfers.
fn transfers(status: &FleetStatus) -> impl Iterator<Item = &String> {
    let links = status.members.iter().flat_map(|member| &member.links);
    let remotes = status.duplication.iter().flat_map(|all| &all.remotes);
    let copies = remotes.filter(|remote| remote.state == "Syncing");
    links
        .filter_map(|link| link.progress.as_ref())
        .chain(copies.map(|remote| &remote.reason))
}

/// Rounds down to one significant digit.
fn leading_digit(number: u64) -> u64 {
    let unit = 10_u64.pow(number.checked_ilog10().unwrap_or(0));
    number / unit * unit
}

/// Sets `Ready` to false, for a resource that cannot be planned for.
pub(super) fn refuse(status: &mut FleetStatus, generation: i64, reason: &str, message: String) {
    let condition = Condition {
        kind: "Ready".into(),
        status: ConditionStatus::False,
        reason: reason.into(),
        message,
        observed_generation: generation,
        last_transition_time: rfc3339(unix_ms()),
    }
    .keep_transition(&status.conditions);
    status.conditions.retain(|old| old.kind != condition.kind);
    status.conditions.push(condition);
    status.observed_at = rfc3339(unix_ms());
}

/// Returns the status without values that change constantly.
fn material(status: &FleetStatus) -> FleetStatus {
    let mut status = status.clone();
    status.lag_records = 0;
    status.observed_at.clear();
    if let Some(period) = &mut status.archive {
        period.latest_at = None;
    }
    for text in &mut status.waits_for {
        *text = without_numbers(text);
    }
    for condition in &mut status.conditions {
        condition.message = without_numbers(&condition.message);
    }
    for group in &mut status.groups {
        (group.lag_records, group.lag_seconds) = (0, 0);
        group.reason = without_numbers(&group.reason);
    }
    for remote in status
        .duplication
        .iter_mut()
        .flat_map(|all| &mut all.remotes)
    {
        (remote.lag_records, remote.lag_seconds) = (0, 0);
        remote.reason = without_numbers(&remote.reason);
    }
    for member in &mut status.members {
        member.position.clear();
        member.lag_records = 0;
        member.silent_ms = member.silent_ms.map(|_| 0);
        member.copies_equal_at = None;
        member.reason = without_numbers(&member.reason);
        for link in &mut member.links {
            link.lag_records = 0;
            link.last_contact_ms = None;
            link.reason = without_numbers(&link.reason);
            if let Some(progress) = &mut link.progress {
                progress.clear();
                link.reason.clear();
            }
        }
    }
    status
}

/// Masks ages and counts in a text, but keeps digits that are part of a name.
pub(super) fn without_numbers(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        let is_in_name =
            out.ends_with(|last: char| last.is_alphanumeric() || "-_.:".contains(last));
        if !c.is_ascii_digit() || is_in_name {
            out.push(c);
        } else if !out.ends_with('#') {
            out.push('#');
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(lag_records: u64, position: &str, waits_for: &str) -> FleetStatus {
        FleetStatus {
            observed_at: format!("seen with {position}"),
            lag_records,
            waits_for: vec![waits_for.into()],
            members: vec![tandem_api::instances::MemberStatus {
                position: position.into(),
                silent_ms: Some(lag_records),
                ..Default::default()
            }],
            ..FleetStatus::default()
        }
    }

    #[test]
    fn changes_are_published_at_once_and_ages_once_a_minute() {
        let old = status(0, "0=3:77", "dm-a-0 to answer, 1200 ms");
        let later = status(0, "0=3:99", "dm-a-0 to answer, 90 ms");
        assert_eq!(pause(&old, &old, &later), HEARTBEAT);
        let other = status(0, "0=3:77", "dm-a-1 to answer, 1200 ms");
        assert_eq!(pause(&old, &old, &other), PAUSE, "another instance");
    }

    #[test]
    fn the_end_of_the_archive_is_published_once_a_minute_and_its_start_at_once() {
        let period = |earliest: &str, latest: &str| FleetStatus {
            archive: Some(tandem_api::instances::ArchivePeriod {
                earliest_at: Some(earliest.into()),
                latest_at: Some(latest.into()),
                unreviewed_since: None,
            }),
            ..FleetStatus::default()
        };
        let old = period("1", "5");
        assert_eq!(pause(&old, &old, &period("1", "6")), HEARTBEAT);
        assert_eq!(pause(&old, &old, &period("2", "6")), PAUSE);
    }

    #[test]
    fn lag_is_published_within_seconds_but_records_in_flight_are_not() {
        let at = |lag, position| status(lag, position, "");
        let cases = [
            // (published lag and position, previous position, current lag and position)
            (
                (0, "1"),
                "1",
                (500, "2"),
                HEARTBEAT,
                "records in flight under load",
            ),
            (
                (0, "1"),
                "2",
                (500, "2"),
                LAG_PAUSE,
                "no load, but the records do not arrive",
            ),
            ((37, "1"), "2", (0, "2"), LAG_PAUSE, "the load has ended"),
            ((0, "1"), "1", (1000, "2"), LAG_PAUSE, "too many"),
            (
                (21_000, "1"),
                "1",
                (29_000, "2"),
                HEARTBEAT,
                "about the same",
            ),
            ((21_000, "1"), "1", (31_000, "2"), LAG_PAUSE, "more"),
        ];
        for ((lag, position), before, (now, current), expected, why) in cases {
            let paused = pause(&at(lag, position), &at(lag, before), &at(now, current));
            assert_eq!(paused, expected, "{why}");
        }
    }

    #[test]
    fn the_progress_of_a_transfer_is_published_every_ten_seconds() {
        let at = |progress: &str| {
            let mut status = status(0, "", "");
            status.members[0].links = vec![tandem_api::instances::LinkSummary {
                progress: Some(progress.into()),
                reason: progress.into(),
                ..Default::default()
            }];
            status
        };
        let old = at("0 %");
        assert_eq!(pause(&old, &old, &old), HEARTBEAT);
        let later = at("2 %, 2 h 5 min left");
        assert_eq!(pause(&old, &old, &later), PROGRESS_PAUSE);
    }
}
