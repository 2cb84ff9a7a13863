//! A `DoubleMaster` on the cluster: its writer, and how it heals after a failover.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::{Value, json};
use tandem_api::DoubleMaster;
use tandem_api::double_master::DoubleMasterStatus;
use tandem_api::instances::{FailoverSummary, MemberStatus};

use super::deployed::{Deployable, Deployed, is_later};
use crate::wait::wait_until;

pub use super::deployed::{HEAL_LIMIT, master, member, usual_spec};

/// Name of the resource.
pub const NAME: &str = "dm";

/// A pair in the story's namespace.
pub type Pair<'a> = Deployed<'a, DoubleMaster>;

impl Deployable for DoubleMaster {
    const NAME: &'static str = NAME;

    fn instance_count(&self) -> usize {
        2 * (1 + usize::from(self.spec.replicas_per_master))
    }
}

impl Pair<'_> {
    /// The member that `-rw` points at.
    pub fn writer(&self) -> Result<MemberStatus> {
        let status = self.status()?;
        let name = target(&status, "rw").context("-rw has no target")?;
        member(&status, &name).cloned()
    }

    /// Waits until a slot has a primary with an epoch above `epoch`, its failover is complete and the pair is ready.
    /// Returns the summary of the failover.
    pub fn wait_until_restored(&self, slot: &str, epoch: u64) -> Result<FailoverSummary> {
        let what = format!("slot {slot} restored beyond epoch {epoch}");
        self.wait_until(&what, HEAL_LIMIT, |status| {
            master(status, slot).is_ok_and(|master| master.epoch > epoch)
                && self.has_closed_failover(status, slot, epoch)
        })?;
        let status = self.wait_until_ready()?;
        let last = status.last_failover.context("no failover is reported")?;
        self.report_agrees(&last)?;
        Ok(last)
    }

    /// Waits until a slot is served again and the pair is ready. Returns the failover, on which status and report must
    /// agree, or `None` if the primary recovered without one.
    pub fn wait_until_healed(&self, before: &MemberStatus) -> Result<Option<FailoverSummary>> {
        let what = format!("a closed failover of slot {}", before.slot);
        self.wait_until(&what, HEAL_LIMIT, |status| {
            master(status, &before.slot).is_ok_and(|now| {
                is_later(now, before)
                    && (now.epoch == before.epoch
                        || self.has_closed_failover(status, &before.slot, before.epoch))
            })
        })?;
        let status = self.wait_until_ready()?;
        if master(&status, &before.slot)?.epoch == before.epoch {
            return Ok(None);
        }
        let last = status.last_failover.context("no failover is reported")?;
        self.report_agrees(&last)?;
        Ok(Some(last))
    }

    /// Whether a failover of a slot beyond `epoch` is closed. If a node had both masters, the status may name only that
    /// of the other slot.
    fn has_closed_failover(&self, status: &DoubleMasterStatus, slot: &str, epoch: u64) -> bool {
        let is_wanted = |report: &Value| {
            report["group"] == slot
                && report["epoch"].as_u64() > Some(epoch)
                && report["closed"] == true
        };
        let last = status.last_failover.as_ref();
        last.is_some_and(|last| last.total_ms.is_some())
            && self.reports().is_ok_and(|all| all.values().any(is_wanted))
    }

    fn reports(&self) -> Result<BTreeMap<String, Value>> {
        let map: ConfigMap = self.stage().get(&format!("{NAME}-failovers"))?;
        let entries = map.data.into_iter().flatten();
        let parse = |(key, text): (String, String)| Some((key, serde_json::from_str(&text).ok()?));
        Ok(entries.filter_map(parse).collect())
    }

    fn report_agrees(&self, summary: &FailoverSummary) -> Result<()> {
        let place = summary.report.rsplit_once('/');
        let key = place.context("the status names no report")?.1;
        wait_until("the report is written", HEAL_LIMIT, || {
            let report = self.reports()?.remove(key).context("no report")?;
            let told = [&report["group"], &report["epoch"], &report["closed"]];
            let wanted = [json!(summary.slot), json!(summary.epoch), json!(true)];
            ensure!(told == wanted.each_ref(), "the report is {report}");
            Ok(())
        })
    }
}

/// Returns the first target of a Service.
pub fn target(status: &DoubleMasterStatus, suffix: &str) -> Option<String> {
    let name = format!("{NAME}-{suffix}");
    let service = status
        .services
        .iter()
        .find(|service| service.name == name)?;
    service.targets.first().cloned()
}

/// The other slot.
pub fn other(slot: &str) -> &'static str {
    if slot == "a" { "b" } else { "a" }
}
