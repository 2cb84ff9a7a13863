//! Security contexts of all pods. They meet the restricted Pod Security Standard.

use k8s_openapi::api::core::v1::{
    Capabilities, PodSecurityContext, SeccompProfile, SecurityContext,
};
use tandem_api::instances::SecurityContext as Ids;

use crate::desired::Desired;

/// User and group of the image.
const USER: i64 = 65532;
/// Environment variable of the operator, which the chart sets to `true` on `OpenShift`.
const ASSIGNS_IDS_VARIABLE: &str = "TANDEM_CLUSTER_ASSIGNS_IDS";

pub(super) fn pod_security(desired: &Desired) -> PodSecurityContext {
    let ids = desired.valid.security_context.clone();
    let ids = ids.unwrap_or_else(default_ids);
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: ids.run_as_user,
        run_as_group: ids.run_as_group,
        fs_group: ids.fs_group,
        supplemental_groups: Some(ids.supplemental_groups).filter(|all| !all.is_empty()),
        fs_group_change_policy: Some("OnRootMismatch".into()),
        seccomp_profile: Some(SeccompProfile {
            type_: "RuntimeDefault".into(),
            ..SeccompProfile::default()
        }),
        ..PodSecurityContext::default()
    }
}

/// Returns the ids of a resource without `spec.securityContext`. They are not part of the revision of a pod.
fn default_ids() -> Ids {
    let is_assigned = std::env::var(ASSIGNS_IDS_VARIABLE).is_ok_and(|value| value == "true");
    let id = (!is_assigned).then_some(USER);
    Ids {
        run_as_user: id,
        run_as_group: id,
        fs_group: id,
        supplemental_groups: Vec::new(),
    }
}

pub(super) fn container_security() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".into()]),
            ..Capabilities::default()
        }),
        ..SecurityContext::default()
    }
}
