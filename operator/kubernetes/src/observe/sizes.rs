//! Sizes of volumes: which have to change, and what a new one gets. Pure.
//!
//! A volume grows and never shrinks. An expansion that did not happen can be taken back: the API server
//! compares with the capacity that a volume really has, and so does this file.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use tandem_api::instances::{Storage, bytes};
use tandem_plan::{Obstacle, ObstacleKind};

/// The size that has to be asked for, when a volume asks for another one.
pub(crate) fn change(volume: &PersistentVolumeClaim, storage: &Storage) -> Option<String> {
    let (asked, capacity) = sizes(volume)?;
    let size = &storage.size;
    let wanted_bytes = bytes(size)?;
    let grows = storage.expand && wanted_bytes > bytes(asked)?;
    // The volume has not grown to what it asks for.
    let is_taken_back = wanted_bytes < bytes(asked)? && wanted_bytes > bytes(capacity?)?;
    (grows || is_taken_back).then(|| size.clone())
}

/// The size of a new volume: at least that of the smallest one of the same storage, since all instances of
/// a resource hold the same data.
pub(crate) fn of_new<'a>(
    volumes: impl Iterator<Item = &'a PersistentVolumeClaim>,
    storage: &Storage,
) -> String {
    let size = &storage.size;
    match smallest(volumes) {
        Some(smallest) if bytes(smallest) > bytes(size) => smallest.into(),
        _ => size.clone(),
    }
}

/// Reports a requested size that is smaller than the existing volumes.
pub(crate) fn obstacle<'a>(
    volumes: impl Iterator<Item = &'a PersistentVolumeClaim>,
    storage: &Storage,
) -> Option<Obstacle> {
    let size = &storage.size;
    let smallest = smallest(volumes).filter(|smallest| bytes(smallest) > bytes(size))?;
    let message = format!(
        "spec.storage.size is {size}, but volumes have {smallest} and cannot shrink: new ones get \
         {smallest}, too. Set it to at least {smallest}."
    );
    Some(Obstacle {
        kind: ObstacleKind::VolumeNotResized,
        message,
        cuts_off: false,
    })
}

/// Returns the capacity of the smallest volume.
fn smallest<'a>(volumes: impl Iterator<Item = &'a PersistentVolumeClaim>) -> Option<&'a str> {
    let size = |volume: &'a PersistentVolumeClaim| {
        let (asked, capacity) = sizes(volume)?;
        // Storage may round up what it is asked for.
        let capacity = capacity.filter(|capacity| bytes(capacity) < bytes(asked));
        Some(capacity.unwrap_or(asked))
    };
    let sizes = volumes.filter_map(size);
    sizes.min_by(|a, b| {
        bytes(a)
            .partial_cmp(&bytes(b))
            .unwrap_or(std::cmp::Ordering::Equal)
    })
}

/// Returns the requested size and the capacity of a volume.
fn sizes(volume: &PersistentVolumeClaim) -> Option<(&str, Option<&str>)> {
    let resources = volume.spec.as_ref()?.resources.as_ref()?;
    let asked = &resources.requests.as_ref()?.get("storage")?.0;
    let capacity = volume
        .status
        .as_ref()
        .and_then(|status| status.capacity.as_ref());
    let capacity = capacity.and_then(|capacity| capacity.get("storage"));
    Some((asked, capacity.map(|capacity| capacity.0.as_str())))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn storage(size: &str) -> Storage {
        let size = size.into();
        Storage {
            size,
            ..Storage::default()
        }
    }

    fn volume(asked: &str, capacity: &str) -> PersistentVolumeClaim {
        serde_json::from_value(json!({
            "spec": {"resources": {"requests": {"storage": asked}}},
            "status": {"capacity": {"storage": capacity}},
        }))
        .unwrap()
    }

    #[test]
    fn a_volume_grows_and_an_expansion_that_did_not_happen_is_taken_back() {
        let change = |size: &str, asked: &str, capacity: &str| {
            super::change(&volume(asked, capacity), &storage(size))
        };
        assert_eq!(change("2Gi", "1Gi", "1Gi"), Some("2Gi".into()));
        assert_eq!(
            change("1Gi", "1Gi", "1Gi"),
            None,
            "it was refused, and set back"
        );
        assert_eq!(
            change("2Gi", "5Gi", "1Gi"),
            Some("2Gi".into()),
            "storage could not"
        );
        assert_eq!(
            change("1Gi", "5Gi", "1Gi"),
            None,
            "the API server does not take it"
        );
        assert_eq!(change("1Gi", "5Gi", "5Gi"), None, "it cannot shrink");
    }

    #[test]
    fn a_new_volume_holds_what_the_others_hold() {
        let of_new = |size: &str, others: &[PersistentVolumeClaim]| {
            let storage = storage(size);
            let told = obstacle(others.iter(), &storage).map(|told| told.message);
            (super::of_new(others.iter(), &storage), told)
        };
        assert_eq!(of_new("1Gi", &[]), ("1Gi".into(), None));
        let others = [volume("10Gi", "10Gi"), volume("20Gi", "20Gi")];
        assert_eq!(of_new("10Gi", &others), ("10Gi".into(), None));
        assert_eq!(of_new("15Gi", &others), ("15Gi".into(), None));
        let (size, told) = of_new("5Gi", &others);
        assert_eq!(size, "10Gi");
        assert!(told.unwrap().ends_with("Set it to at least 10Gi."));
        let refused = [volume("1Gi", "1Gi"), volume("2Gi", "1Gi")];
        assert_eq!(of_new("1Gi", &refused), ("1Gi".into(), None));
        let rounded = [volume("10G", "10Gi")];
        assert_eq!(of_new("10G", &rounded), ("10G".into(), None));
    }
}
