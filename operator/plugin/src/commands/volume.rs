//! `kubectl tandem delete-volume`: deletes a volume that no instance uses. The operator has no permission to delete
//! volumes.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use tandem_operator_core::view;

use crate::cluster::api::{Cluster, Resource, status_of};
use crate::error::Error;

/// Deletes a volume claim if the status lists it as unused.
pub(crate) async fn run(cluster: &Cluster, name: &str, volume: &str) -> Result<(), Error> {
    let object = cluster.resource(name).await?;
    check(&object, volume)?;
    let claim = cluster.volume(volume).await?;
    cluster.delete_volume(&claim).await?;
    let size = size(&claim).unwrap_or_default();
    view::put(&format!("deleted {volume} {size}\n"));
    let unmerged = &status_of(&object)?.unmerged_volumes;
    if unmerged.iter().any(|it| it == volume) {
        view::put("any writes that only this volume had are given up\n");
    }
    Ok(())
}

fn size(claim: &PersistentVolumeClaim) -> Option<&str> {
    let capacity = claim.status.as_ref()?.capacity.as_ref()?;
    Some(&capacity.get("storage")?.0)
}

/// Checks that the status for the current generation lists the volume as unused.
fn check(object: &Resource, volume: &str) -> Result<(), Error> {
    let status = status_of(object)?;
    if Some(status.observed_generation) != object.metadata.generation {
        return Err(Error::invalid(
            "the operator has not processed the latest change of the resource",
            "try again in a moment",
        ));
    }
    if status.unused_volumes.iter().any(|unused| unused == volume) {
        return Ok(());
    }
    let remedy = if status.unused_volumes.is_empty() {
        "there is no unused volume; lower the number of replicas first".into()
    } else {
        format!("unused volumes: {}", status.unused_volumes.join(", "))
    };
    Err(Error::invalid(
        format!("`{volume}` is in use, or does not belong to this resource"),
        remedy,
    ))
}

#[cfg(test)]
mod tests {
    use tandem_api::instances::FleetStatus;

    use super::*;
    use crate::cluster::api::Specification;
    use tandem_operator_core::resource::kinds;

    #[test]
    fn only_a_volume_that_the_current_status_lists_as_unused_is_deleted() {
        let kind = kinds::resources().next().unwrap();
        let mut object = Resource::new("dm", &kind, Specification::default());
        assert!(matches!(
            check(&object, "data-dm-a-2"),
            Err(Error::NoStatus(_))
        ));
        object.metadata.generation = Some(4);
        let mut status = FleetStatus {
            observed_generation: 4,
            unused_volumes: vec!["data-dm-a-2".into()],
            ..FleetStatus::default()
        };
        object.status = Some(status.clone());
        assert!(check(&object, "data-dm-a-2").is_ok());
        let refused = check(&object, "data-dm-a-0").unwrap_err();
        assert_eq!(
            refused.remedy().as_deref(),
            Some("unused volumes: data-dm-a-2")
        );
        status.observed_generation = 3;
        object.status = Some(status);
        let refused = check(&object, "data-dm-a-2").unwrap_err();
        assert!(
            refused.to_string().contains("has not processed"),
            "{refused}"
        );
    }
}
