//! Shares users and functions with other clusters, by the rules by which shards merge their
//! [definitions](super::definitions). It runs on the gateway, whose control connections carry them.

use super::definitions::{Definitions, KEYS, Kind};
use crate::sharing;
use crate::state::server::Server;
use anyhow::{Context as _, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tandem_acl::DEFAULT_USER;
use tandem_proto::reply::{Protocol, encoded};
use tandem_proto::status::duplication::DefinitionKind;
use tandem_proto::value::decode;
use tandem_replication::duplication::Gateway;
use tandem_replication::duplication::definitions::{BYTES_MAX, Local, to_text};
use tandem_script::digest;
use tandem_store::SYSTEM;
use tokio::task::block_in_place;

/// Interval at which the gateway looks for changes.
const PERIOD: Duration = Duration::from_millis(100);

/// The conditions under which the published definitions were read.
struct Published {
    /// Flags that are set when the stored definitions change.
    watches: Vec<Arc<AtomicBool>>,
    users_generation: u64,
    is_stamping: bool,
}

impl Published {
    fn is_current(&self, server: &Server) -> bool {
        !self.watches.iter().any(|it| it.load(Ordering::Relaxed))
            && self.users_generation == server.frontend.users.generation()
            && self.is_stamping == sharing::is_stamping(server)
    }
}

/// Publishes the local definitions, and merges those that arrive, until the runtime stops.
pub(crate) async fn run(server: Arc<Server>) {
    let Some(gateway) = server.gateway() else {
        return;
    };
    let mut published = None;
    loop {
        gateway.until_in_use().await;
        if let Err(error) = block_in_place(|| round(&server, gateway, &mut published)) {
            // Failures of the disk and of the quorum are reported elsewhere, and the sender repeats its definitions.
            tracing::debug!(%error, "failed to share the definitions with other clusters");
        }
        tokio::time::sleep(PERIOD).await;
    }
}

fn round(server: &Server, gateway: &Gateway, published: &mut Option<Published>) -> Result<()> {
    let catalog = server.instance.catalog.known();
    for (kind, bytes) in gateway.definitions.take(&catalog) {
        let (reply, _) = decode(&bytes)?.context("the definitions are incomplete")?;
        let theirs = Definitions::decode(&reply).context("these are not definitions")?;
        sharing::merge(server, &shared_part(server, &theirs, kind))?;
    }
    if !published.as_ref().is_some_and(|it| it.is_current(server)) {
        *published = Some(publish(server, gateway)?);
    }
    Ok(())
}

/// Gives the gateway the definitions that a majority has. Blocks.
fn publish(server: &Server, gateway: &Gateway) -> Result<Published> {
    let instance = &server.instance;
    let users = &server.frontend.users;
    users.load_stored(instance)?;
    // Before the reading, so that no change falls between the two.
    let system = instance.store.open_stored(SYSTEM)?;
    let mut locked = system.lock_keys(KEYS.into_iter(), instance.clock.now())?;
    let watches = KEYS.map(|key| locked.watch(key)).into();
    drop(locked);
    let published = Published {
        watches,
        users_generation: users.generation(),
        is_stamping: sharing::is_stamping(server),
    };
    let all = sharing::committed(server)?;
    let describe = |kind| {
        let mut local = Local {
            contents: contents(server, &all, kind),
            version: None,
            encoded: None,
        };
        if published.is_stamping {
            let part = shared_part(server, &all, kind);
            local.version = Some(part.digest());
            local.encoded = to_text(&encoded(Protocol::Resp2, |reply| part.encode(reply)));
            if local.encoded.is_none() {
                tracing::warn!(
                    kind = kind.as_str(),
                    bytes_max = BYTES_MAX,
                    "definitions are too large to be shared with other clusters"
                );
            }
        }
        (kind, local)
    };
    let local = DefinitionKind::ALL.map(describe);
    gateway.definitions.publish(local.into());
    Ok(published)
}

/// Returns the names of the users with which the operator and the instances of this cluster log in.
fn own_users(server: &Server) -> Vec<String> {
    let replication = server.instance.config.read().masteruser.clone();
    replication
        .into_iter()
        .chain([DEFAULT_USER.to_owned()])
        .collect()
}

/// Returns the definitions of a kind that may leave this cluster, or enter it.
fn shared_part(server: &Server, all: &Definitions, kind: DefinitionKind) -> Definitions {
    match kind {
        DefinitionKind::Functions => all.only(Kind::Library, &[]),
        DefinitionKind::Users => {
            let own = own_users(server);
            let excluded: Vec<_> = own.iter().map(String::as_bytes).collect();
            all.only(Kind::User, &excluded)
        }
    }
}

/// Returns a digest of the definitions that clients can use, wherever and whenever they were defined.
fn contents(server: &Server, all: &Definitions, kind: DefinitionKind) -> String {
    let mut digests = Vec::new();
    match kind {
        DefinitionKind::Functions => {
            digests.extend(all.libraries.values().flat_map(|code| digest(code)));
        }
        DefinitionKind::Users => {
            let own = own_users(server);
            let accounts = server.frontend.users.all();
            for account in accounts.iter().filter(|it| !own.contains(&it.name)) {
                digests.extend(digest(account.name.as_bytes()));
                digests.extend(digest(&account.user.rules().join(&b'\n')));
            }
        }
    }
    digest(&digests).escape_ascii().to_string()
}
