//! Builds the messages of the handshake, and stores what was agreed on.

use crate::state::shared::{Settings, Shared};
use crate::state::upstream::LinkSpec;
use std::io;
use tandem_instance::Instance;
use tandem_instance::identity::{Meta, Sibling, StoredRole};
use tandem_link::handshake::Local;
use tandem_link::receiver::{has_objects_to_compare, held_databases};
use tandem_link::source::answer_databases;
use tandem_link::{Decision, FullMode, Hello, RefuseCode, Verdict, Version, Welcome};
use tandem_proto::status::LinkKind;
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_store::StoreError;

/// Builds the receiver's hello in the common protocol version. `only` limits it to one database.
pub(crate) fn hello(
    shared: &Shared,
    settings: &Settings,
    version: Version,
    kind: LinkKind,
    by_hand: bool,
    requested: Option<FullMode>,
    only: Option<StoredDatabase>,
) -> Hello {
    // The run is read first, see `welcome`.
    let run = shared.endpoint.run();
    let meta = shared.instance.meta();
    let own = shared.own();
    let mut databases = held_databases(&shared.instance.store, kind, requested);
    if let Some(number) = only {
        databases.retain(|held| held.number == number);
    }
    Hello {
        version,
        kind,
        cluster_id: meta.cluster_id,
        cluster_agreed: meta.cluster_agreed,
        server_id: meta.server_id,
        instance_id: meta.instance_id,
        run,
        own,
        epoch: meta.epoch,
        by_hand,
        merges_lost_place: kind == LinkKind::Peer && settings.merges_lost_place,
        compares: has_objects_to_compare(&shared.instance.store, only),
        host: settings.announce_host.clone(),
        port: settings.announce_port,
        databases,
    }
}

/// Returns the identity of the source for the handshake.
pub(crate) fn local<'m>(meta: &'m Meta, peers: &'m [ServerId]) -> Local<'m> {
    Local {
        cluster_id: &meta.cluster_id,
        cluster_agreed: meta.cluster_agreed,
        server_id: meta.server_id,
        instance_id: &meta.instance_id,
        epoch: meta.epoch,
        peers,
        members: &meta.members,
    }
}

/// Builds the source's answer.
pub(crate) fn welcome(
    shared: &Shared,
    settings: &Settings,
    hello: &Hello,
    decision: &Decision,
) -> Result<Welcome, StoreError> {
    // The run is read before the databases: data of a later run may be announced with an earlier
    // run id, but not the reverse.
    let run = shared.endpoint.run();
    // The role is also read first, so that the databases include all records with which a leader's term began.
    let lead = shared
        .instance
        .quorum
        .lead_of(shared.own().map(|own| own.epoch));
    // So are the lost databases, whose refill may end meanwhile.
    let lost = shared.instance.meta().lost_databases;
    let mut databases = answer_databases(
        &shared.instance.store,
        &shared.endpoint,
        hello,
        decision.same_cluster,
    )?;
    super::lost::withhold(&lost, hello.kind, &mut databases);
    let meta = shared.instance.meta();
    Ok(Welcome {
        cluster_id: decision.cluster_id.clone(),
        server_id: meta.server_id,
        instance_id: meta.instance_id,
        run,
        epoch: meta.epoch,
        port: settings.port,
        databases,
        lead,
    })
}

/// Stores the decision of the source.
pub(crate) fn remember_as_source(
    instance: &Instance,
    hello: &Hello,
    decision: &Decision,
) -> io::Result<()> {
    instance.update(|meta| {
        if decision.agree {
            meta.cluster_id.clone_from(&decision.cluster_id);
            meta.cluster_agreed = true;
        }
        if hello.kind == LinkKind::Peer {
            meta.assume_members(hello.server_id);
        }
        if hello.kind == LinkKind::Replica && hello.by_hand && hello.server_id == meta.server_id {
            meta.epoch = meta.epoch.max(hello.epoch);
        }
    })
}

/// The messages of both sides.
#[derive(Debug)]
pub(crate) struct Agreed {
    pub(crate) hello: Hello,
    pub(crate) welcome: Welcome,
    pub(crate) adoption: Adoption,
}

/// The data set and group that the receiver stores after the handshake.
#[derive(Debug)]
pub(crate) struct Adoption {
    kind: LinkKind,
    cluster_id: Option<String>,
    server_id: ServerId,
    source: Sibling,
    epoch: Epoch,
    waits: bool,
}

impl Adoption {
    pub(crate) fn new(wanted: &LinkSpec, welcome: &Welcome, decision: Decision) -> Self {
        let kind = wanted.kind;
        let waits = welcome
            .databases
            .iter()
            .any(|answer| match &answer.verdict {
                Verdict::Refused(refusal) => refusal.code == RefuseCode::Foreign,
                Verdict::Full(mode) => *mode == FullMode::Overwrite,
                Verdict::Partial => false,
            });
        Self {
            kind,
            cluster_id: decision.agree.then_some(decision.cluster_id),
            server_id: welcome.server_id,
            source: Sibling {
                instance_id: welcome.instance_id.clone(),
                target: Some(wanted.target.clone()),
            },
            epoch: welcome.epoch,
            waits: waits && kind == LinkKind::Replica,
        }
    }

    /// Whether the instance joins the data set only after it has discarded its own state. Until
    /// then, also after a crash, its data does not belong there.
    pub(crate) fn waits(&self) -> bool {
        self.waits
    }

    /// Whether the instance discards its state for that of another data set.
    pub(crate) fn replaces_data_set(&self, meta: &Meta) -> bool {
        let joined = self.cluster_id.as_ref();
        self.waits && joined.is_some_and(|id| *id != meta.cluster_id)
    }

    /// Stores the changes.
    pub(crate) fn remember(&self, instance: &Instance) -> io::Result<()> {
        instance.update(|meta| {
            if let Some(cluster_id) = &self.cluster_id {
                meta.cluster_id.clone_from(cluster_id);
                meta.cluster_agreed = true;
            }
            match self.kind {
                LinkKind::Peer => meta.assume_members(self.server_id),
                LinkKind::Replica if meta.role == StoredRole::Replica => {
                    let is_source = |known: &Sibling| known.instance_id == self.source.instance_id;
                    if meta.server_id != self.server_id {
                        if !meta.siblings.iter().any(is_source) {
                            // The source belongs to another group. If only the number had changed,
                            // it would be a known sibling.
                            meta.siblings.clear();
                        }
                        meta.server_id = self.server_id;
                        meta.epoch = Epoch::NONE;
                    }
                    meta.epoch = meta.epoch.max(self.epoch);
                    // Stored at once: if this replica is promoted, it must know that its former
                    // primary may still have records.
                    if !meta.siblings.contains(&self.source) {
                        meta.siblings.retain(|known| !is_source(known));
                        meta.siblings.push(self.source.clone());
                    }
                }
                LinkKind::Replica | LinkKind::Handover => {}
            }
        })
    }
}
