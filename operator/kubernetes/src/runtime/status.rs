//! The parts of a status that the planner does not know: volume claims, backups, the archive, the restore, and
//! whether the specification is in effect.

use tandem_api::FleetStatus;
use tandem_operator_core::runtime::Runtime as _;

use super::backend::KubernetesRuntime;
use crate::observe::volumes;
use crate::{archive, reconciling, restore};

impl KubernetesRuntime {
    /// Adds the volume claims to `status`.
    pub fn report_volumes(&self, status: &mut FleetStatus) {
        volumes::report(self.own(&self.desired()).all_volumes(), status);
        let is_unused = |claim: &String| !self.own(&self.desired()).is_used_by_successor(claim);
        status.unused_volumes.retain(is_unused);
    }

    /// Adds the backups, the archive and the restore to `status`. `previous` is the status that was published last.
    pub fn report_backups(&self, previous: &FleetStatus, status: &mut FleetStatus) {
        let desired = self.desired();
        self.backups
            .report(self.world(), &desired, previous, status);
        let stage = self.restore_stage(&desired);
        // The plan may be older than the specification, and needs the condition to end the archive.
        let is_archived = desired.valid.is_archived() || status.archive.is_some();
        if is_archived && !stage.is_unfinished() {
            archive::report(previous, status, self.own(&desired).archiver().as_deref());
        }
        if desired.valid.restore_from.is_some() {
            restore::report(stage, previous, status);
        }
    }

    /// Adds the condition `Reconciling` to `status`, unless the resource is paused or hibernates.
    pub(crate) fn report_reconciling(&self, previous: &FleetStatus, status: &mut FleetStatus) {
        let valid = &self.desired().valid;
        if valid.pause || valid.maintenance.hibernate {
            return;
        }
        reconciling::report(previous, status, |status| {
            self.instances().into_iter().find_map(|(name, seen)| {
                let is_member = !name.is_successor() && status.member(name.as_str()).is_some();
                let due = valid.settings_to_apply(&seen.settings?);
                (is_member && !due.is_empty()).then(|| name.to_string())
            })
        });
    }

    /// Continues from the status that an earlier operator has published.
    pub fn resume(&self, status: &FleetStatus) {
        self.restore.resume(status);
    }
}
