//! Commands that change links: primary, peers and full resyncs.

use super::handle::Links;
use crate::receiver::dialer;
use crate::state::upstream::Request;
use std::sync::atomic::Ordering;
use tandem_instance::RoleError;
use tandem_instance::identity::{StoredRole, Target};
use tandem_link::FullMode;
use tandem_proto::status::LinkState;
use tandem_proto::{Epoch, Refusal, ServerId};
use tandem_store::StoreError;

/// Reason why a command was rejected. The text is the complete RESP error.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The address belongs to this instance.
    #[error("ERR The master ip:port and the slave ip:port are the same")]
    Itself,
    /// A master can only take the state of one of its peers.
    #[error("ERR In double master mode, can not set other server as the peer-master")]
    OtherPeer,
    /// The voters would bring the discarded data back.
    #[error(
        "ERR a master in quorum mode cannot discard its data, which its voters keep; leave quorum mode first"
    )]
    DiscardInQuorum,
    /// Two peers have the same server id.
    #[error("ERR server id {0} is named twice; each group has an id of its own")]
    Twice(ServerId),
    /// No link can be resynced with `TANDEM RESYNC`.
    #[error("ERR {}", nothing_to_resync(*.0))]
    NothingToResync(Option<ServerId>),
    /// There is no link to this address.
    #[error("ERR no link to {0}; it is neither followed nor the other master")]
    NoLink(Target),
    /// The change of role was rejected.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// A record could not be written.
    #[error("ERR {0}")]
    Store(#[from] StoreError),
    /// The change could not be stored.
    #[error("ERR failed to persist the change: {0}")]
    Persist(#[from] std::io::Error),
}

impl From<CommandError> for Refusal {
    fn from(error: CommandError) -> Self {
        Self::parse(&error.to_string())
    }
}

fn nothing_to_resync(server_id: Option<ServerId>) -> String {
    match server_id {
        Some(id) => {
            format!("server id {id} is not a peer of this master; TANDEM STATUS lists the links")
        }
        None => "no peer has purged log that is needed here; to merge a peer's state anyway, give \
                 its server id"
            .to_owned(),
    }
}

impl Links {
    /// Runs `SLAVEOF host port [force]`. If the address is a peer, this requests a full resync
    /// (`force` discards the local state). Otherwise this instance becomes a replica.
    pub fn slaveof(&self, host: &str, port: u16, force: bool) -> Result<(), CommandError> {
        let instance = &self.shared.instance;
        let target = Target {
            host: host.to_owned(),
            port,
        };
        if self.is_self(&target) {
            return Err(CommandError::Itself);
        }
        let meta = instance.meta();
        if meta.role == StoredRole::Writer && !meta.peers.is_empty() {
            let mut peers = meta.peers.iter().map(|peer| &peer.target);
            let peer = peers.find(|peer| is_same(peer, &target));
            let peer = peer.ok_or(CommandError::OtherPeer)?;
            if force {
                return self.discard_for(peer);
            }
            instance.cancel_discard()?;
            return self.request_full(peer, FullMode::Merge);
        }
        *instance.import.requested.lock() = Some(target.clone());
        let same = meta.role == StoredRole::Replica && meta.follow.as_ref() == Some(&target);
        // The change of the role may begin the link before this thread does.
        let request = Request {
            target: target.clone(),
        };
        *self.shared.requested.lock() = Some(request);
        let followed = match (same, force) {
            (true, false) => Ok(()),
            (true, true) => instance
                .update(|meta| meta.discards_for = Some(target))
                .map_err(RoleError::Persist),
            (false, _) => instance.follow_discarding(meta.epoch, target, force),
        };
        let dials = dialer::adjust(&self.shared);
        let unused = self.shared.requested.lock().take();
        followed?;
        for dial in dials {
            if unused.as_ref().is_some_and(|request| request.apply(&dial)) && (!same || force) {
                dialer::begin(&dial, &self.shared);
            }
        }
        Ok(())
    }

    /// Stops the writes of this master, and replaces its data with that of a peer.
    fn discard_for(&self, peer: &Target) -> Result<(), CommandError> {
        let instance = &self.shared.instance;
        if instance.quorum.is_member() {
            return Err(CommandError::DiscardInQuorum);
        }
        instance.discard_for_peer(peer.clone())?;
        for dial in dialer::adjust(&self.shared) {
            if dial.wanted.target == *peer {
                dialer::begin(&dial, &self.shared);
            }
        }
        Ok(())
    }

    /// Runs `SLAVEOF NO ONE`: separates a pair, or promotes a replica with the next epoch. Either keeps the data that was
    /// about to be discarded.
    pub fn slaveof_no_one(&self) -> Result<(), CommandError> {
        let instance = &self.shared.instance;
        instance.cancel_discard()?;
        let meta = instance.meta();
        match meta.role {
            StoredRole::Writer if !meta.peers.is_empty() => instance.pair(None)?,
            StoredRole::Writer => {}
            StoredRole::Replica | StoredRole::Waiting => {
                instance.become_writer(meta.epoch.max(instance.quorum.promised().epoch).next())?;
            }
        }
        dialer::adjust(&self.shared);
        Ok(())
    }

    /// Runs `TANDEM FOLLOW`: follows a primary of the local group.
    pub fn follow(&self, epoch: Epoch, target: Target) -> Result<(), CommandError> {
        if self.is_self(&target) {
            return Err(CommandError::Itself);
        }
        let instance = &self.shared.instance;
        let is_unchanged = instance.meta().follow.as_ref() == Some(&target);
        instance.follow(epoch, target)?;
        instance.elections.is_barred.store(false, Ordering::SeqCst);
        let term = instance.quorum.promised();
        for dial in dialer::adjust(&self.shared) {
            let is_repeated = std::mem::replace(&mut *dial.ordered_term.lock(), term) == term;
            // The same primary has begun a new term, and waits for this voter.
            let is_awaited = is_unchanged && term.epoch == epoch;
            if !is_awaited || dial.status().state != LinkState::Connecting {
                continue;
            }
            // Both the elector and a command may name the winner, and a leader repeats its order until the link is up.
            // Neither must abort the handshake.
            if instance.quorum.is_bound() || is_repeated {
                dial.retry_wanted.notify_one();
            } else {
                dialer::begin(&dial, &self.shared);
            }
        }
        Ok(())
    }

    /// Requests a full resync over the link to `target`.
    pub fn request_full(&self, target: &Target, mode: FullMode) -> Result<(), CommandError> {
        let dials = dialer::adjust(&self.shared);
        let dial = dials
            .iter()
            .find(|dial| is_same(&dial.wanted.target, target));
        let Some(dial) = dial else {
            return Err(CommandError::NoLink(target.clone()));
        };
        *dial.requested_resync.lock() = Some(mode);
        dialer::begin(dial, &self.shared);
        Ok(())
    }

    pub(crate) fn is_self(&self, target: &Target) -> bool {
        let config = self.shared.instance.config.read();
        let announced = config.replica_announce_ip.as_deref();
        let loopback = |host: &str| {
            host.eq_ignore_ascii_case("localhost")
                || host
                    .parse::<std::net::IpAddr>()
                    .is_ok_and(|ip| ip.is_loopback())
        };
        let bound = config.bind.iter().any(|bind| {
            target.host.parse() == Ok(bind.ip)
                || (loopback(&target.host) && (bind.ip.is_loopback() || bind.ip.is_unspecified()))
        });
        target.port == config.client_port() && (bound || announced == Some(target.host.as_str()))
    }
}

/// Whether two addresses are the same. Names are not resolved.
fn is_same(a: &Target, b: &Target) -> bool {
    let plain = |host: &str| {
        if host.eq_ignore_ascii_case("localhost") {
            "127.0.0.1".to_owned()
        } else {
            host.to_lowercase()
        }
    };
    a.port == b.port && plain(&a.host) == plain(&b.host)
}
