//! Determines the role of an instance at start.
//!
//! An instance with an operator waits for the operator to assign its role. An instance that was
//! started manually resumes its last role, unless another instance has claimed that role since, or
//! `replicaof` has a new value.

use crate::base::tasks::boxed;
use crate::caller::Caller;
use crate::identity::{Meta, Peer, StoredRole, Target};
use crate::state::Instance;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tandem_config::BootRole;
use tandem_link::neighbours::Neighbour;
use tandem_link::role::{RoleError, known_epoch};
use tandem_proto::status::InstanceStatus;
use tandem_proto::{Epoch, ServerId};
use tandem_store::log::is_out_of_space;

/// Timeout for status requests to other instances.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Interval at which a writer with incomplete data checks whether it has been repaired.
const REPAIR_POLL_PERIOD: Duration = Duration::from_millis(200);

/// Takes the role that follows from the configuration and the stored identity. Other instances are
/// asked on `runtime`.
pub fn take_role(
    instance: &Arc<Instance>,
    runtime: &tokio::runtime::Runtime,
) -> anyhow::Result<()> {
    let boot_role = instance.config.read().boot_role;
    let moved = runtime.block_on(moved_master(instance));
    take_configuration(instance, moved.as_ref())?;
    let meta = instance.meta();
    let is_new = meta.epoch == Epoch::NONE && meta.writer_epoch == Epoch::NONE;
    let must_wait = match boot_role {
        BootRole::Waiting => true,
        BootRole::Resume => is_new,
        BootRole::Auto => false,
    };
    if must_wait {
        return Ok(instance.demote(None)?);
    }
    // The primary of a quorum needs its voters to resume; see `quorum::elector` and `quorum::resume`.
    if instance.has_listed_voters() || instance.is_managed_voter() {
        return Ok(());
    }
    match meta.role {
        StoredRole::Replica if meta.follow.is_some() => return Ok(()),
        StoredRole::Waiting if !is_new => {
            tracing::warn!("no role is assigned; promote this instance with `SLAVEOF NO ONE`");
            return Ok(());
        }
        StoredRole::Writer | StoredRole::Replica | StoredRole::Waiting => {}
    }
    runtime.block_on(resume(instance, is_new))?;
    if instance.meta().role == StoredRole::Writer && !instance.is_writable() {
        tracing::error!("not writable until the data is complete and the disk has free space");
        runtime.spawn(boxed(resume_when_repaired(Arc::downgrade(instance))));
    }
    Ok(())
}

/// Resumes the role of a writer, unless another instance has claimed it or the data is incomplete.
/// A new instance starts with a higher epoch than the lost instance that it replaces.
async fn resume(instance: &Arc<Instance>, is_new: bool) -> anyhow::Result<()> {
    let meta = instance.meta();
    let higher = higher_claim(instance, &meta).await;
    let least = match &higher {
        Some((claimed, _)) if is_new => claimed.next(),
        // A primary that leaves quorum mode needs a new epoch.
        _ => instance.quorum.promised().epoch.next(),
    };
    if !is_new && let Some((claimed, by)) = higher {
        let primary = instance.config.read().replicaof.clone();
        tracing::warn!(
            %claimed,
            epoch = %meta.epoch,
            %by,
            "another instance was promoted meanwhile, giving up the role of primary"
        );
        instance.role.reassign(&**instance, |appointment, meta| {
            appointment.see(claimed);
            appointment.role = match primary {
                Some(_) => StoredRole::Replica,
                None => StoredRole::Waiting,
            };
            meta.follow = primary;
            meta.discards_for = None;
        })?;
        return Ok(());
    }
    match instance.resume_writer(meta.epoch.max(least)) {
        Ok(_) => Ok(()),
        Err(RoleError::NotEligible(reason)) => {
            tracing::error!(
                reason = reason.as_str(),
                "not writable, waiting for a full resync"
            );
            Ok(())
        }
        // Without free space it serves reads until `resume_when_repaired` succeeds.
        Err(RoleError::Persist(error)) if is_out_of_space(&error) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Resumes the role of a writer after a full resync has repaired the data, or when there is free
/// space again.
async fn resume_when_repaired(instance: Weak<Instance>) {
    loop {
        tokio::time::sleep(REPAIR_POLL_PERIOD).await;
        let Some(instance) = instance.upgrade() else {
            return;
        };
        if instance.meta().role != StoredRole::Writer || instance.is_writable() {
            return;
        }
        if instance.not_eligible().is_some() {
            continue;
        }
        if let Err(error) = resume(&instance, false).await {
            tracing::error!(%error, "failed to resume the role of primary");
            return;
        }
        if instance.is_writable() {
            tracing::info!("resumed the role of primary");
        }
    }
}

/// Returns the stored peer, if a command has moved it away from the address that the configuration still names, and
/// that address has not become the primary of the other group again.
async fn moved_master(instance: &Arc<Instance>) -> Option<Peer> {
    let configured = instance.config.read().double_master()?;
    let meta = instance.meta();
    let mut peers = meta.peers.iter();
    let stored = peers.find(|it| it.server_id == configured.server_id)?;
    if stored.target == configured.target || !meta.configured_masters.contains(&configured.target) {
        return None;
    }
    let epoch_at = async |peer: &Peer| {
        let mut caller = Caller::new(peer.target.clone(), None);
        let status = caller.status(instance, TIMEOUT).await.ok()??;
        let is_in_group =
            status.cluster_id == meta.cluster_id && status.server_id == peer.server_id;
        (is_in_group && status.writable).then_some(status.epoch)
    };
    let (at_configured, at_stored) = tokio::join!(epoch_at(&configured), epoch_at(stored));
    if at_configured.is_some() && at_configured >= at_stored {
        return None;
    }
    tracing::warn!(
        configured = %configured.target,
        stored = %stored.target,
        "the configured address of the other master is unchanged and no longer its primary, so the stored one applies; \
         to change it, use TANDEM PEERS"
    );
    Some(stored.clone())
}

/// Stores the ids, the primary and the peer that the configuration names. `moved` overrides the address of that peer.
fn take_configuration(instance: &Instance, moved: Option<&Peer>) -> std::io::Result<()> {
    let named = instance.config.read().double_master();
    instance.config.write().move_double_master(moved);
    let config = instance.config.read().clone();
    if config.server_id != ServerId::NONE {
        instance.change_group(config.server_id, &[])?;
    }
    let configure = |meta: &mut Meta| {
        if let Some(cluster_id) = &config.cluster_id {
            meta.cluster_id.clone_from(cluster_id);
            meta.cluster_agreed = true;
        }
        if let Some(peer) = config.double_master() {
            meta.members = vec![meta.server_id, peer.server_id];
            meta.peers = vec![peer];
        }
        meta.configured_masters = named.iter().map(|peer| peer.target.clone()).collect();
        meta.configured_primaries = Some(config.replicaof.iter().cloned().collect());
    };
    let Some(primary) = &config.replicaof else {
        return instance.update(configure);
    };
    let stored = instance.meta();
    if stored.yields_to(primary) {
        return instance.role.reassign(instance, |appointment, meta| {
            configure(meta);
            meta.follow = Some(primary.clone());
            meta.discards_for.take_if(|source| source != primary);
            appointment.role = StoredRole::Replica;
        });
    }
    if stored.follow.as_ref() != Some(primary) {
        tracing::warn!(
            %primary,
            "`replicaof` is unchanged, so the stored role applies; to follow this primary again, use REPLICAOF"
        );
    }
    instance.update(configure)
}

/// Asks the reachable instances for a higher epoch of this group than the local one. Returns the highest, with the
/// instance that knows it.
async fn higher_claim(instance: &Arc<Instance>, meta: &Meta) -> Option<(Epoch, Target)> {
    let names = meta.neighbours.iter().filter_map(Neighbour::named_address);
    let questions: Vec<_> = meta
        .other_addresses()
        .chain(names)
        .map(|target| {
            let instance = Arc::clone(instance);
            tokio::spawn(async move {
                let answer = Caller::new(target.clone(), None)
                    .status(&instance, TIMEOUT)
                    .await;
                (target, answer)
            })
        })
        .collect();
    let mut highest = None;
    for question in questions {
        let Ok((target, answer)) = question.await else {
            continue;
        };
        let status = match answer {
            Ok(status) => status,
            Err(error) => {
                tracing::info!(
                    error = &error as &dyn std::error::Error,
                    "failed to check an instance for a higher epoch"
                );
                None
            }
        };
        // The address of a pod can belong to another data set by now.
        let status = status.filter(|it| !instance.is_managed() || it.cluster_id == meta.cluster_id);
        // A linked master with the same server id is not a lost instance to be replaced but a
        // configuration error.
        let is_new = meta.epoch == Epoch::NONE;
        let status = status.filter(|status| !is_new || !is_linked(status, meta.server_id));
        let Some(epoch) = status.map(|status| known_epoch(&status, meta.server_id)) else {
            continue;
        };
        if epoch > meta.epoch && highest.as_ref().is_none_or(|(best, _)| epoch > *best) {
            highest = Some((epoch, target));
        }
    }
    highest
}

/// Whether an instance currently pulls from a master with this server id.
fn is_linked(status: &InstanceStatus, server_id: ServerId) -> bool {
    let mut links = status.links.iter();
    links.any(|link| link.server_id == server_id && link.state.is_up())
}
