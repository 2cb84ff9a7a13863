//! Evaluates the volumes of a resource: sizes, unused volumes, and the ids in their annotations.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use tandem_api::instances::FleetStatus;
use tandem_api::instances::Storage;
use tandem_api::{GroupName, InstanceName, labels};
use tandem_plan::Obstacle;
use tandem_plan::observed::VolumeIdentity;
use tandem_proto::{Epoch, ServerId};

use super::sizes;
use crate::desired::Desired;
use crate::names;

/// Volume claims by name.
pub(crate) type Volumes = BTreeMap<String, Arc<PersistentVolumeClaim>>;

/// Returns an annotation of a claim.
pub(crate) fn annotation<'a>(volume: &'a PersistentVolumeClaim, key: &str) -> Option<&'a str> {
    Some(volume.metadata.annotations.as_ref()?.get(key)?)
}

/// Whether its instance has left a volume for good.
pub(crate) fn is_retired(volume: &PersistentVolumeClaim) -> bool {
    annotation(volume, names::RETIRED).is_some()
}

/// Returns the name of the claim for the next pod of an instance: its latest one, or a new one if that is retired.
pub(crate) fn current(volumes: &Volumes, instance: &InstanceName) -> String {
    let first = names::volume(instance);
    let numbered = volumes.iter().filter_map(|(name, volume)| {
        let number = match name.strip_prefix(&first)? {
            "" => 0,
            suffix => suffix.strip_prefix('.')?.parse::<u32>().ok()?,
        };
        Some(number.saturating_add(u32::from(is_retired(volume))))
    });
    match numbered.max() {
        None | Some(0) => first,
        Some(number) => format!("{first}.{number}"),
    }
}

/// Names the volume of each member in a status, and lists the other volumes as unused.
pub(crate) fn report(mut volumes: Volumes, status: &mut FleetStatus) {
    for member in &mut status.members {
        member.volume = InstanceName::parse(&member.name)
            .ok()
            .map(|it| current(&volumes, &it));
    }
    volumes.retain(|name, _| {
        status
            .members
            .iter()
            .all(|it| it.volume.as_ref() != Some(name))
    });
    status.unused_volumes = volumes.into_keys().collect();
}

/// Returns the server id and epoch in the annotations of each volume.
pub(crate) fn retained(volumes: &Volumes) -> BTreeMap<InstanceName, VolumeIdentity> {
    let noted = |(name, volume): (&String, &Arc<PersistentVolumeClaim>)| {
        let annotations = volume.metadata.annotations.as_ref()?;
        let number = |key: &str| annotations.get(key)?.parse::<u64>().ok();
        let retained = VolumeIdentity {
            server_id: ServerId(number(labels::SERVER_ID)? as u32),
            epoch: number(labels::EPOCH).map_or(Epoch::NONE, Epoch),
        };
        Some((names::instance_of_volume(name)?, retained))
    };
    volumes.iter().filter_map(noted).collect()
}

/// Returns the size of a new volume for this group.
pub(crate) fn size_of_new(volumes: &Volumes, desired: &Desired, group: &GroupName) -> String {
    let storage = &desired.template(group).storage;
    sizes::of_new(alike(volumes, desired, storage), storage)
}

/// Whether all volumes have the requested size.
pub(crate) fn are_resized(volumes: &Volumes, desired: &Desired) -> bool {
    let due = |(name, volume): (&String, &Arc<PersistentVolumeClaim>)| {
        sizes::change(volume, storage_of(name, desired)?)
    };
    volumes.iter().find_map(due).is_none()
}

/// Reports requested sizes that are smaller than the existing volumes.
pub(crate) fn obstacles(volumes: &Volumes, desired: &Desired) -> Vec<Obstacle> {
    let storages = desired.valid.storages().into_iter();
    storages
        .filter_map(|storage| sizes::obstacle(alike(volumes, desired, storage), storage))
        .collect()
}

/// Returns the volumes of the groups with these volume settings.
fn alike<'a>(
    volumes: &'a Volumes,
    desired: &'a Desired,
    storage: &'a Storage,
) -> impl Iterator<Item = &'a PersistentVolumeClaim> {
    volumes
        .iter()
        .filter(move |(name, _)| storage_of(name, desired) == Some(storage))
        .map(|(_, volume)| volume.as_ref())
}

fn storage_of<'a>(volume: &str, desired: &'a Desired) -> Option<&'a Storage> {
    let group = desired
        .valid
        .group_of(&names::instance_of_volume(volume)?)?;
    Some(&group.template.storage)
}
