//! Decides which volumes to resize, and the size of a new one. Pure.
//!
//! A volume never shrinks, but a failed expansion can be withdrawn. Like the API server, this module compares with the
//! actual capacity.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use tandem_api::instances::{Storage, bytes};
use tandem_plan::{Obstacle, ObstacleKind};

/// Returns the size to request, if it differs from the current request of the volume.
pub(crate) fn change(volume: &PersistentVolumeClaim, storage: &Storage) -> Option<String> {
    let (asked, capacity) = sizes(volume)?;
    let size = &storage.size;
    let desired_bytes = bytes(size)?;
    let grows = storage.expand && desired_bytes > bytes(asked)?;
    // The requested expansion has not happened.
    let is_withdrawn = !is_grown(asked, storage)
        && desired_bytes < bytes(asked)?
        && desired_bytes > bytes(capacity?)?;
    (grows || is_withdrawn).then(|| size.clone())
}

/// Returns the size to request for a volume that should have `wanted_bytes`, within `maxSize`.
pub(crate) fn growth(
    volume: &PersistentVolumeClaim,
    storage: &Storage,
    wanted_bytes: u64,
) -> Option<String> {
    let (asked, _) = sizes(volume)?;
    let (wanted, limit) = (
        format!("{}Mi", wanted_bytes >> 20),
        storage.max_size.as_ref()?,
    );
    let size = if bytes(&wanted)? < bytes(limit)? {
        wanted
    } else {
        limit.clone()
    };
    (bytes(&size)? > bytes(asked)?).then_some(size)
}

/// Whether the operator may have chosen this size itself.
fn is_grown(size: &str, storage: &Storage) -> bool {
    storage
        .max_size
        .as_ref()
        .is_some_and(|limit| bytes(size) <= bytes(limit))
}

/// Returns the size of a new volume: at least that of the smallest volume with the same settings, because all instances
/// of a resource hold the same data.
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
    let smallest =
        smallest(volumes).filter(|it| bytes(it) > bytes(size) && !is_grown(it, storage))?;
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
        // The provisioner may round the request up.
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
    // A claim cannot be resized before it is bound, and that of a successor may never be.
    if volume.status.as_ref().and_then(|it| it.phase.as_deref()) == Some("Pending") {
        return None;
    }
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
    use crate::decode::from_json;

    fn storage(size: &str) -> Storage {
        let size = size.into();
        Storage {
            size,
            ..Storage::default()
        }
    }

    fn volume(asked: &str, capacity: &str) -> PersistentVolumeClaim {
        from_json(&json!({
            "spec": {"resources": {"requests": {"storage": asked}}},
            "status": {"capacity": {"storage": capacity}},
        }))
        .unwrap()
    }

    #[test]
    fn a_volume_grows_and_a_failed_expansion_is_withdrawn() {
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
            "the expansion failed"
        );
        assert_eq!(
            change("1Gi", "5Gi", "1Gi"),
            None,
            "the API server would reject it"
        );
        assert_eq!(change("1Gi", "5Gi", "5Gi"), None, "it cannot shrink");
    }

    #[test]
    fn a_new_volume_is_as_large_as_the_existing_ones() {
        let of_new = |size: &str, others: &[PersistentVolumeClaim]| {
            let storage = storage(size);
            let reported = obstacle(others.iter(), &storage).map(|reported| reported.message);
            (super::of_new(others.iter(), &storage), reported)
        };
        assert_eq!(of_new("1Gi", &[]), ("1Gi".into(), None));
        let others = [volume("10Gi", "10Gi"), volume("20Gi", "20Gi")];
        assert_eq!(of_new("10Gi", &others), ("10Gi".into(), None));
        assert_eq!(of_new("15Gi", &others), ("15Gi".into(), None));
        let (size, reported) = of_new("5Gi", &others);
        assert_eq!(size, "10Gi");
        assert!(reported.unwrap().ends_with("Set it to at least 10Gi."));
        let refused = [volume("1Gi", "1Gi"), volume("2Gi", "1Gi")];
        assert_eq!(of_new("1Gi", &refused), ("1Gi".into(), None));
        let rounded = [volume("10G", "10Gi")];
        assert_eq!(of_new("10G", &rounded), ("10G".into(), None));
    }

    #[test]
    fn a_volume_grows_up_to_its_maximum_and_is_not_too_large_then() {
        let limited = Storage {
            max_size: Some("2Gi".into()),
            ..storage("1Gi")
        };
        let grown =
            |asked, wanted_mib: u64| growth(&volume(asked, "1Gi"), &limited, wanted_mib << 20);
        assert_eq!(grown("1Gi", 1536).as_deref(), Some("1536Mi"));
        assert_eq!(grown("1536Mi", 1536), None);
        assert_eq!(grown("1536Mi", 2304).as_deref(), Some("2Gi"));
        assert_eq!(
            growth(&volume("1Gi", "1Gi"), &storage("1Gi"), 2 << 30),
            None
        );
        assert!(obstacle([volume("2Gi", "2Gi")].iter(), &limited).is_none());
    }
}
