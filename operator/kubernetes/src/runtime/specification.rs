//! The desired state with precomputed pod revisions.

use std::collections::BTreeMap;
use std::sync::Arc;

use tandem_api::{GroupName, InstanceName};

use crate::desired::Desired;
use crate::objects;
use crate::observe::pods::Revision;

/// A specification with the precomputed revisions of its pods.
#[derive(Debug, Clone)]
pub(crate) struct Specification {
    pub(crate) desired: Arc<Desired>,
    /// Revision of the pods of each group.
    revisions: Arc<BTreeMap<GroupName, Revision>>,
}

impl Specification {
    pub(crate) fn of(desired: Desired) -> Self {
        // An invalid configuration does not make pods outdated.
        let is_usable = desired.refused_config.is_none();
        let revisions = desired.valid.groups.iter().map(|group| {
            let parts = objects::revision_parts(&desired, &group.template);
            let parts = serde_json::to_value(parts).unwrap_or_default();
            let revision = Revision {
                whole: if is_usable {
                    objects::revision(&desired, &group.template)
                } else {
                    String::new()
                },
                image: group
                    .template
                    .image
                    .as_ref()
                    .unwrap_or(&desired.image)
                    .clone(),
                memory_limit: group
                    .template
                    .resources
                    .as_ref()
                    .and_then(|all| Some(all.limits.get("memory")?.0.clone())),
                parts: parts.as_object().cloned().unwrap_or_default(),
            };
            (group.name.clone(), revision)
        });
        Self {
            revisions: Arc::new(revisions.collect()),
            desired: Arc::new(desired),
        }
    }

    /// Returns the current revision of the pod of an instance.
    pub(crate) fn revision(&self, name: &InstanceName) -> Option<&Revision> {
        let group = self.desired.valid.group_of(name)?;
        self.revisions.get(&group.name)
    }
}
