//! Isolates a copied data directory from its original.
//!
//! An operator names the *deployment* that an instance belongs to: namespace and name of the resource, or the
//! directory of `tandem local`. The data directory stores that name, so a copy finds another one there. It then
//! forgets all addresses and becomes a data set of its own. Keys of duplications are bound to the deployment by
//! the catalog.

use crate::identity::{Meta, MetaFile, StoredRole};
use siphasher::sip::SipHasher;
use std::io;
use tandem_config::deployment::{LINK_SECRET_VARIABLE, PASSWORD_VARIABLE, name};
use tandem_store::log::is_out_of_space;

const FILE: &str = "deployment";
/// Number of digits of the cluster id that a copy keeps. The other 16 are a hash of its deployment, so all
/// instances of the copy get the same id, however often a start is interrupted.
const KEPT_DIGITS: usize = 24;

/// Moves a data directory into the deployment of this process, unless it is there already. Must be called before the
/// identity is loaded.
pub(crate) fn enter(file: &MetaFile) -> io::Result<()> {
    let (own, stored) = (name().unwrap_or_default(), file.read_other(FILE)?);
    if !own.is_empty() {
        check_secrets()?;
    }
    // Older directories have the name in a file of its own.
    let named = String::from_utf8_lossy(stored.as_deref().unwrap_or_default());
    let Some(mut meta) = file.load()? else {
        return Ok(());
    };
    let stored = meta.deployment.clone();
    let stored = stored.unwrap_or_else(|| named.to_string());
    if stored == own {
        return Ok(());
    }
    // A directory of an older release has no name. It may be a copy, but it has to remain in its data set.
    let is_copy = !stored.is_empty() && !own.is_empty();
    meta.deployment = Some(own.clone());
    forget_addresses(&mut meta);
    if is_copy {
        tracing::warn!(from = %stored, to = %own, "the data was copied or moved, and becomes a data set of its own");
        meta.cluster_id = cluster_id_of_copy(&meta.cluster_id, &own);
    }
    match file.store(&meta) {
        // A full disk must not keep an upgraded instance from serving reads.
        Err(error) if stored.is_empty() && is_out_of_space(&error) => Ok(()),
        changed => changed,
    }
}

/// An operator passes a secret only if it is required, so an instance must not start with one that was emptied.
fn check_secrets() -> io::Result<()> {
    for variable in [PASSWORD_VARIABLE, LINK_SECRET_VARIABLE] {
        let value = std::env::var_os(variable);
        if value.is_some_and(|value| value.to_str().is_none_or(|text| text.trim().is_empty())) {
            let text = format!("`{variable}` is empty or not text; restore its Secret");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
    }
    Ok(())
}

/// Makes the instance wait until it is given a role and new addresses.
fn forget_addresses(meta: &mut Meta) {
    meta.role = StoredRole::Waiting;
    meta.follow = None;
    meta.discards_for = None;
    meta.peers.clear();
    meta.group_peers.clear();
    meta.neighbours.clear();
    for sibling in &mut meta.siblings {
        sibling.target = None;
    }
}

fn cluster_id_of_copy(original: &str, deployment: &str) -> String {
    let hash = SipHasher::new().hash(deployment.as_bytes());
    format!("{original:.KEPT_DIGITS$}{hash:016x}")
}
