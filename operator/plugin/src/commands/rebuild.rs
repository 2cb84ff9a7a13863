//! `kubectl tandem rebuild`: fences an instance, deletes its volume and starts it again. The volume is deleted with
//! the permissions of the user, because the operator has none for that.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use tandem_api::hub_cluster::HUB;
use tandem_api::instances::MemberStatus;
use tandem_api::instances::SyncMode;
use tandem_api::{FleetStatus, InstanceName};
use tandem_kubernetes::names;
use tandem_operator_core::view;
use tandem_plan::report::Phase;
use tandem_proto::status::quorum::majority_of;

use super::maintenance::{fence, is_in_service, running, unfence, wait};
use super::request::known;
use crate::args::OfInstance;
use crate::cluster::api::{Cluster, status_of};
use crate::cluster::snapshot::Snapshot;
use crate::error::Error;

/// Lag up to which an instance has caught up. Under write load, some records are always in flight.
const LAG_RECORDS_MAX: u64 = 1000;

pub(crate) async fn run(cluster: &Cluster, target: &OfInstance, force: bool) -> Result<(), Error> {
    let (name, instance) = (&target.resource.name, &target.instance);
    let object = cluster.resource(name).await?;
    let before = status_of(&object)?;
    running(&object)?;
    known(instance.as_str(), None, &object.spec, before)?;
    check_copy(before, instance, force)?;
    if !force && !is_in_service(before, instance.as_str()) && !has_quorum_without(before, instance)
    {
        return Err(may_lose(instance, "it is not replicating"));
    }
    check_not_awaited(before, instance)?;
    let deleting = async {
        fence(cluster, target).await?;
        // Anything can have failed in the meantime.
        let snapshot = Snapshot::take_with_operator(cluster, name).await?;
        if let Some(since) = snapshot.no_operator_since {
            return Err(Error::NoOperator(since));
        }
        check_copy(&snapshot.status, instance, force)?;
        if !force
            && !has_handed_over(before, &snapshot, instance)
            && !has_quorum_without(&snapshot.status, instance)
        {
            return Err(may_lose(
                instance,
                "the new primary was not seen to merge its last writes",
            ));
        }
        delete_volume(cluster, target, volume_of(&snapshot.status, instance)).await
    };
    deleting.await.inspect_err(|_| {
        view::complain(&format!(
            "{instance} may still be fenced; `kubectl tandem unfence` starts it\n"
        ));
    })?;
    unfence(cluster, target).await?;
    let look = async || {
        let status = cluster.resource(name).await?.status.unwrap_or_default();
        let behind = status
            .member(instance.as_str())
            .filter(|one| !has_caught_up(&status, one));
        Ok(behind.map(|_| format!("{instance} copies the data")))
    };
    wait(&target.resource, look).await?;
    view::put("done\n");
    Ok(())
}

/// Whether an instance has the data of its sources. The only instance of a group is its master even while it is empty.
fn has_caught_up(status: &FleetStatus, member: &MemberStatus) -> bool {
    let has_link = |state: &str| member.links.iter().any(|link| link.state == state);
    is_in_service(status, &member.name)
        && has_link("streaming")
        && !has_link("full_resync")
        && member.lag_records <= LAG_RECORDS_MAX
}

/// Refuses a master that the others still copy from, even with `--force`: it may have the only copy of everything.
fn check_not_awaited(status: &FleetStatus, instance: &InstanceName) -> Result<(), Error> {
    let is_copy = |one: &MemberStatus| {
        one.name != instance.as_str()
            && (one.slot == instance.group() || status.is_master(&one.name))
            && has_caught_up(status, one)
    };
    if status.is_master(instance.as_str()) && !status.members.iter().any(is_copy) {
        return Err(Error::invalid(
            format!("no other instance has caught up with {instance}"),
            "wait until one has; `kubectl tandem status` shows the links",
        ));
    }
    Ok(())
}

/// Checks that another instance has the data. Only with `force` may that be one of another group.
fn check_copy(status: &FleetStatus, instance: &InstanceName, force: bool) -> Result<(), Error> {
    let others = status
        .members
        .iter()
        .filter(|one| one.name != instance.as_str());
    let copies: Vec<_> = others
        .filter(|one| is_in_service(status, &one.name))
        .collect();
    if copies.is_empty() {
        return Err(Error::invalid(
            "no other instance has the data",
            "repair another instance first",
        ));
    }
    if !force && copies.iter().all(|one| one.slot != instance.group()) {
        return Err(may_lose(
            instance,
            "no other instance of its group is in service",
        ));
    }
    let is_intact = |one: &&MemberStatus| one.slot == instance.group() && one.eligible;
    if !force && !copies.iter().any(is_intact) {
        return Err(may_lose(
            instance,
            "no other instance of its group reports complete and undamaged data",
        ));
    }
    Ok(())
}

/// Whether the group has kept its master, or has a new one that merged the writes of this instance.
fn has_handed_over(before: &FleetStatus, now: &Snapshot, instance: &InstanceName) -> bool {
    let epoch = |status: &FleetStatus| {
        let mut groups = status.groups.iter();
        groups
            .find(|group| group.name == instance.group())
            .map(|group| group.epoch)
    };
    let report = now.last_failover_report.as_ref();
    match report.filter(|report| report.start.old.as_ref() == Some(instance)) {
        Some(report) => report.reached(Phase::TailTaken).is_some(),
        None => epoch(before) == epoch(&now.status),
    }
}

/// Whether a majority of the group is in service without this instance. It then has every acknowledged write.
fn has_quorum_without(status: &FleetStatus, instance: &InstanceName) -> bool {
    let group = || {
        status
            .members
            .iter()
            .filter(|it| it.slot == instance.group())
    };
    let others = group().filter(|it| {
        it.name != instance.as_str() && it.eligible && is_in_service(status, &it.name)
    });
    status.sync_mode == Some(SyncMode::Quorum)
        && instance.group() != HUB
        && !status.is_master(instance.as_str())
        && others.count() >= majority_of(group().count())
}

/// Returns the name of the claim that an instance uses.
pub(super) fn volume_of(status: &FleetStatus, instance: &InstanceName) -> String {
    let named = status
        .member(instance.as_str())
        .and_then(|it| it.volume.clone());
    named.unwrap_or_else(|| names::volume(instance))
}

fn may_lose(instance: &InstanceName, why: &str) -> Error {
    Error::invalid(
        format!("the volume of {instance} may hold writes that no other instance has: {why}"),
        "add --force to give them up; `kubectl tandem explain` shows what the last failover left behind",
    )
}

async fn delete_volume(cluster: &Cluster, target: &OfInstance, name: String) -> Result<(), Error> {
    let get = async || {
        let found = cluster.api::<PersistentVolumeClaim>().get_opt(&name).await;
        found.map_err(Error::api(format!("get persistentvolumeclaims/{name}")))
    };
    if let Some(claim) = get().await? {
        cluster.delete_volume(&claim).await?;
    }
    let look = async || Ok(get().await?.map(|_| format!("{name} is being deleted")));
    wait(&target.resource, look).await?;
    view::put(&format!("deleted {name}\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use tandem_api::instances::{GroupStatus, LinkSummary};

    use super::*;

    #[test]
    fn a_replica_of_a_damaged_master_is_rebuilt_only_by_force() {
        let is_allowed = |eligible, force| {
            let status = FleetStatus {
                groups: vec![GroupStatus {
                    primary: Some("dm-a-0".into()),
                    ..GroupStatus::default()
                }],
                members: vec![MemberStatus {
                    name: "dm-a-0".into(),
                    slot: "a".into(),
                    eligible,
                    ..MemberStatus::default()
                }],
                ..FleetStatus::default()
            };
            check_copy(&status, &InstanceName::parse("dm-a-1").unwrap(), force).is_ok()
        };
        assert!(is_allowed(true, false));
        assert!(!is_allowed(false, false));
        assert!(is_allowed(false, true));
    }

    #[test]
    fn a_master_is_not_rebuilt_while_the_other_still_copies_from_it() {
        for (state, lag_records, is_allowed) in [
            ("connecting", 0, false),
            ("full_resync", 0, false),
            ("streaming", 3000, false),
            ("streaming", 5, true),
        ] {
            let group = |name: &str| GroupStatus {
                primary: Some(name.into()),
                ..GroupStatus::default()
            };
            let status = FleetStatus {
                groups: vec![group("dm-a-0"), group("dm-b-0")],
                members: vec![MemberStatus {
                    name: "dm-a-0".into(),
                    lag_records,
                    links: vec![LinkSummary {
                        state: state.into(),
                        ..LinkSummary::default()
                    }],
                    ..MemberStatus::default()
                }],
                ..FleetStatus::default()
            };
            let checked = check_not_awaited(&status, &InstanceName::parse("dm-b-0").unwrap());
            assert_eq!(checked.is_ok(), is_allowed, "{state}, {lag_records}");
        }
    }
}
