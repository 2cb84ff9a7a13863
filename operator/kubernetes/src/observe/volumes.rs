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

/// Pause after a move that may not have helped, and has left no volume behind.
const MOVE_PAUSE_MS: u64 = 15_000;
/// Time for which such a move lengthens later pauses: 30 days.
const MOVE_MEMORY_MS: u64 = 30 * 86_400_000;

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

/// Returns the claims of an instance by their numbers.
fn numbered<'a>(
    volumes: &'a Volumes,
    instance: &InstanceName,
) -> BTreeMap<u32, &'a PersistentVolumeClaim> {
    let first = names::volume(instance);
    let own = volumes.iter().filter_map(|(name, volume)| {
        let number = match name.strip_prefix(&first)? {
            "" => 0,
            suffix => suffix.strip_prefix('.')?.parse::<u32>().ok()?,
        };
        Some((number, volume.as_ref()))
    });
    own.collect()
}

/// Returns the name of the claim at `index` among those of an instance that are not retired, or else a new name.
fn unretired(volumes: &Volumes, instance: &InstanceName, index: usize) -> String {
    let own = numbered(volumes, instance);
    let new = own
        .last_key_value()
        .map_or(0, |(last, _)| last.saturating_add(1));
    let mut usable = own.iter().filter(|(_, volume)| !is_retired(volume));
    let first = names::volume(instance);
    match usable.nth(index).map_or(new, |(number, _)| *number) {
        0 => first,
        number => format!("{first}.{number}"),
    }
}

/// Returns the name of the claim for the next pod of an instance: its first one that is not retired, or a new one.
pub(crate) fn current(volumes: &Volumes, instance: &InstanceName) -> String {
    unretired(volumes, instance, 0)
}

/// Returns the name of the claim for the successor of an instance. Retiring the current claim makes this one current,
/// so a move takes effect with a single write.
pub(crate) fn of_successor(volumes: &Volumes, instance: &InstanceName) -> String {
    unretired(volumes, instance, 1)
}

/// Whether a claim has a volume.
pub(crate) fn is_bound(volume: &PersistentVolumeClaim) -> bool {
    volume
        .spec
        .as_ref()
        .is_some_and(|it| it.volume_name.is_some())
}

/// Whether a claim has never had a volume, and was created for another class or size than the specified one. Neither
/// can be changed before a claim is bound, so only a new claim helps.
pub(crate) fn is_superseded(volume: &PersistentVolumeClaim, desired: &Desired) -> bool {
    let name = volume.metadata.name.as_deref().unwrap_or_default();
    let (Some(spec), Some(storage)) = (&volume.spec, storage_of(name, desired)) else {
        return false;
    };
    let phase = volume.status.as_ref().and_then(|it| it.phase.as_deref());
    let is_pending = phase == Some("Pending") && !is_bound(volume);
    // A claim of the user, or a restored one, may be about to get a volume with data.
    let has_source =
        spec.data_source.is_some() || spec.data_source_ref.is_some() || spec.selector.is_some();
    let is_unused_own = annotation(volume, labels::SERVER_ID).is_some()
        && annotation(volume, labels::EPOCH).is_none();
    if !is_pending || has_source || !is_unused_own {
        return false;
    }
    // Admission can set or change the class of a claim, so it counts only for one of a release without the annotation.
    match annotation(volume, names::REQUESTED) {
        Some(requested) => requested != storage.request(),
        None => storage.class_name.is_some() && storage.class_name != spec.storage_class_name,
    }
}

/// Returns the time since a claim took part in a move that may not have helped.
pub(crate) fn since_move_ms(volume: &PersistentVolumeClaim, now_ms: u64) -> Option<u64> {
    let at_ms: u64 = annotation(volume, names::MOVED_AT)?.parse().ok()?;
    Some(now_ms.saturating_sub(at_ms))
}

/// Whether an instance pauses after such a move. The operator cannot delete volumes, so each one that these moves have
/// left behind makes the pause four times as long.
pub(crate) fn is_move_paused(volumes: &Volumes, instance: &InstanceName, now_ms: u64) -> bool {
    let mut pause_ms = MOVE_PAUSE_MS;
    let mut latest_ms = u64::MAX;
    for volume in numbered(volumes, instance).into_values() {
        let Some(age_ms) = since_move_ms(volume, now_ms) else {
            continue;
        };
        latest_ms = latest_ms.min(age_ms);
        if is_retired(volume) && age_ms < MOVE_MEMORY_MS {
            pause_ms = pause_ms.saturating_mul(4);
        }
    }
    latest_ms < pause_ms
}

/// Returns the time since an unmerged claim was replaced.
pub(crate) fn unmerged_ms(volume: &PersistentVolumeClaim, now_ms: u64) -> Option<u64> {
    annotation(volume, names::UNMERGED)?;
    let at_ms: u64 = annotation(volume, names::REPLACED_AT)?.parse().ok()?;
    Some(now_ms.saturating_sub(at_ms))
}

/// Returns the instance of each unmerged claim, with the time since the claim was replaced.
pub(crate) fn unmerged(volumes: &Volumes, now_ms: u64) -> Vec<(InstanceName, u64)> {
    let with_age = |(name, volume): (&String, &Arc<PersistentVolumeClaim>)| {
        let age_ms = unmerged_ms(volume, now_ms)?;
        Some((names::instance_of_volume(name)?, age_ms))
    };
    volumes.iter().filter_map(with_age).collect()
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
    status.unmerged_volumes = volumes
        .iter()
        .filter(|(_, volume)| annotation(volume, names::UNMERGED).is_some())
        .map(|(name, _)| name.clone())
        .collect();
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
