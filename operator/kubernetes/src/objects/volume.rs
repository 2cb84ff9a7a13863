//! The volume claim of an instance. Annotations identify its data, so that a recreated resource adopts it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use tandem_api::{GroupName, labels};
use tandem_plan::outcome::DesiredInstance;

use super::meta::{meta_with, retained};
use crate::desired::Desired;
use crate::names::{self, slot_labels};

/// Returns the metadata of a claim that does not depend on its data.
pub fn volume_meta(desired: &Desired, name: &str, group: &GroupName) -> ObjectMeta {
    let mut meta = meta_with(desired, name, &desired.template(group).storage.metadata);
    let labels = meta.labels.get_or_insert_default();
    labels.extend(slot_labels(&desired.valid.name, group));
    retained(desired, meta)
}

/// Builds the claim for a volume of this size.
pub fn volume(
    desired: &Desired,
    instance: &DesiredInstance,
    size: String,
) -> PersistentVolumeClaim {
    let storage = &desired.template(&instance.group).storage;
    let mut metadata = volume_meta(desired, &names::volume(&instance.name), &instance.group);
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.insert(labels::SERVER_ID.into(), instance.server_id.to_string());
    annotations.insert(names::REQUESTED.into(), storage.request());
    let request = BTreeMap::from([("storage".to_string(), Quantity(size))]);
    PersistentVolumeClaim {
        metadata,
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".into()]),
            storage_class_name: storage.class_name.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some(request),
                ..VolumeResourceRequirements::default()
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        ..PersistentVolumeClaim::default()
    }
}
