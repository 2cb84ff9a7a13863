//! The volume claim of an instance. Annotations identify its data, so that a recreated resource adopts it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use tandem_api::instances::ReclaimPolicy;
use tandem_api::labels;
use tandem_plan::outcome::DesiredInstance;

use super::super::names::{self, slot_labels};
use super::super::wanted::Wanted;

/// The claim, for a volume of this size.
pub fn volume(wanted: &Wanted, instance: &DesiredInstance, size: String) -> PersistentVolumeClaim {
    let class = &wanted.template(&instance.group).storage.class_name;
    let annotations = [
        (labels::SERVER_ID, instance.server_id.to_string()),
        (labels::KIND, wanted.kind.to_string()),
        (labels::OWNER, wanted.owner.uid.clone()),
    ];
    let annotations = annotations.map(|(key, value)| (key.to_string(), value));
    let request = BTreeMap::from([("storage".to_string(), Quantity(size))]);
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(names::volume(&instance.name)),
            namespace: Some(wanted.key.namespace.clone()),
            labels: Some(slot_labels(&wanted.valid.name, &instance.group)),
            annotations: Some(annotations.into()),
            // Goes with the resource only where that is asked for.
            owner_references: (wanted.valid.reclaim_policy == ReclaimPolicy::Delete)
                .then(|| vec![wanted.owner.clone()]),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".into()]),
            storage_class_name: class.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some(request),
                ..VolumeResourceRequirements::default()
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        ..PersistentVolumeClaim::default()
    }
}
