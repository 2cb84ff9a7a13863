//! Forgets the stored addresses that the configuration contradicts, or that belong to the original of a copy.
//!
//! A copy of a data directory remembers the group of its original. Without an operator, only the configuration can
//! say that it has moved, and still belongs there.

use crate::home::{Home, Relocation};
use crate::identity::{Meta, MetaFile, StoredRole, Target};
use std::io;
use std::path::Path;
use tandem_config::{BootRole, Config};
use tandem_store::log::is_out_of_space;
use tandem_store::{SYSTEM, Store};

/// Applies the configuration and the place of this start to the identity, and stores any change.
pub(crate) fn settle(
    file: &MetaFile,
    meta: &mut Meta,
    config: &mut Config,
    store: &Store,
    directory: &Path,
) -> io::Result<()> {
    let before = meta.clone();
    let is_copy = review(meta, config, Home::of(config, directory));
    // Duplications are in the system database, which is not read yet.
    meta.suspends_duplication |= is_copy && store.get(SYSTEM).is_some();
    config.duplication_enabled &= !meta.suspends_duplication;
    if *meta == before {
        return Ok(());
    }
    match file.store(meta) {
        // A full disk must not keep an instance from serving reads, and the next start decides the same.
        Err(error) if is_out_of_space(&error) => Ok(()),
        stored => stored,
    }
}

/// Returns whether the directory is a copy that belongs to no former address.
fn review(meta: &mut Meta, config: &Config, home: Home) -> bool {
    // The operator names the deployment instead.
    if config.boot_role != BootRole::Auto && config.sync_voters.is_empty() {
        meta.home = None;
        meta.suspends_duplication = false;
        return false;
    }
    let relocation = meta.home.as_ref().map(|it| it.relocation_to(&home));
    meta.home = Some(home);
    let is_copy = match relocation.unwrap_or(Relocation::Unclear) {
        Relocation::None => false,
        Relocation::Unclear => lists_no_former_address(meta, config),
        Relocation::Copy => !names_former_group(meta, config),
    };
    if is_copy {
        detach(meta, config);
    }
    forget_contradicted(meta, config);
    is_copy
}

/// Returns the stored addresses of the other instances of the group.
fn group_addresses(meta: &Meta) -> Vec<&Target> {
    let neighbours = meta.neighbours.iter();
    let neighbours = neighbours.filter(|it| it.server_id == meta.server_id);
    let siblings = meta.siblings.iter().filter_map(|it| it.target.as_ref());
    let others = neighbours.map(|it| &it.address).chain(siblings);
    others.chain(&meta.follow).collect()
}

fn lists_no_former_address(meta: &Meta, config: &Config) -> bool {
    let former = group_addresses(meta);
    let is_former = |it: &Target| former.contains(&it) || meta.listed_address.as_ref() == Some(it);
    let has_both = !former.is_empty() && !config.sync_voters.is_empty();
    has_both && !config.sync_voters.iter().any(is_former)
}

/// Whether the configuration makes this instance depend on its former group, or pairs it with a former peer.
fn names_former_group(meta: &Meta, config: &Config) -> bool {
    let former = group_addresses(meta);
    let listed = &config.sync_voters;
    if !listed.is_empty() {
        let new_count = listed.iter().filter(|it| !former.contains(it)).count();
        return 2 * new_count <= listed.len();
    }
    let is_peer = |target: &Target| meta.peers.iter().any(|it| it.target == *target);
    config.replicaof.iter().any(|it| former.contains(&it))
        || config.double_master().is_some_and(|it| is_peer(&it.target))
}

/// Forgets all addresses except those in `sync-voters`.
fn detach(meta: &mut Meta, config: &Config) {
    let peers = meta.peers.iter().chain(&meta.group_peers);
    let peers: Vec<String> = peers.map(|it| it.target.to_string()).collect();
    tracing::warn!(
        peers = peers.join(" "),
        "this directory is a copy or has moved, so it forgets the addresses of its original, and disables any \
         duplications; if it replaces the original, repeat REPLICAOF or TANDEM PEERS, and send CONFIG SET \
         duplication-enabled yes"
    );
    meta.peers.clear();
    forget_other_groups(meta);
    keep_listed(meta, config);
}

fn forget_contradicted(meta: &mut Meta, config: &Config) {
    if !config.sync_voters.is_empty() {
        keep_listed(meta, config);
    } else if let Some(primary) = &config.replicaof {
        if meta.yields_to(primary) && meta.follow.as_ref() != Some(primary) {
            keep_in_group(meta, |it| it == primary);
        }
    } else if let Some(peer) = config.double_master()
        && !meta.peers.iter().any(|it| it.target == peer.target)
    {
        forget_other_groups(meta);
    }
}

fn keep_listed(meta: &mut Meta, config: &Config) {
    let is_listed = |address: &Target| config.sync_voters.contains(address);
    keep_in_group(meta, is_listed);
    let is_named = |it: &Target| is_listed(it) || config.replicaof.as_ref() == Some(it);
    if meta.follow.take_if(|it| !is_named(it)).is_some() && meta.role == StoredRole::Replica {
        meta.role = StoredRole::Waiting;
    }
}

fn keep_in_group(meta: &mut Meta, is_kept: impl Fn(&Target) -> bool) {
    let own = meta.server_id;
    meta.neighbours
        .retain(|it| it.server_id != own || is_kept(&it.address));
    for sibling in &mut meta.siblings {
        sibling.target.take_if(|it| !is_kept(it));
    }
}

fn forget_other_groups(meta: &mut Meta) {
    let own = meta.server_id;
    meta.neighbours.retain(|it| it.server_id == own);
    meta.group_peers.clear();
}
