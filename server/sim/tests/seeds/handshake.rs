//! The source's answer to a hello, and the ways in which a link ends.

use crate::failure::Failure;
use crate::instance::{Instance, Running};
use crate::sabotage::Sabotage;
use crate::tampering;
use tandem_link::handshake::decide;
use tandem_link::message::Lead;
use tandem_link::receiver::ReceiveError;
use tandem_link::shards::leave;
use tandem_link::source::{FeedError, answer_databases, check_not_cloned, check_server_ids};
use tandem_link::{Hello, Local, Refusal, Welcome};
use tandem_merge::Refused;
use tandem_proto::StoredDatabase;
use tandem_store::StoreError;
use tandem_store::log::ReadError;

/// The reason why a link has ended.
#[derive(Debug)]
pub(crate) enum LinkEnd {
    /// A handover has transferred all records.
    Complete,
    /// A transient failure, after which the receiver reconnects.
    Transient(String),
    /// The source refused the link, or no longer has the missing records.
    Refused(Refusal),
    /// A guarantee was violated.
    Broken(Failure),
}

/// Class of the failure of a primary whose origin another one has closed.
pub(crate) const CLOSED: &str = "closed elsewhere";

impl LinkEnd {
    pub(crate) fn broken(class: &'static str, error: &dyn std::error::Error) -> Self {
        Self::Broken(Failure::new(class, error.to_string()))
    }

    pub(crate) fn at_store(error: &StoreError) -> Self {
        match error {
            StoreError::Log(_) | StoreError::Resync(_) | StoreError::Io { .. } => {
                Self::Transient(error.to_string())
            }
            StoreError::Refused(Refused::ClosedElsewhere { .. }) => Self::broken(CLOSED, error),
            StoreError::Refused(_) => Self::broken("refused", error),
            _ => Self::broken("store", error),
        }
    }
}

impl From<FeedError> for LinkEnd {
    fn from(error: FeedError) -> Self {
        match &error {
            FeedError::Store(cause) => Self::at_store(cause),
            FeedError::LostPlace
            | FeedError::Replaced
            | FeedError::Returned
            | FeedError::TermOver
            | FeedError::Hole
            | FeedError::Read(ReadError::Io { .. }) => Self::Transient(error.to_string()),
            FeedError::Read(_) | FeedError::Decode(_) => Self::broken("read", &error),
        }
    }
}

impl From<ReceiveError> for LinkEnd {
    fn from(error: ReceiveError) -> Self {
        match &error {
            ReceiveError::Store(cause) => Self::at_store(cause),
            ReceiveError::Refused(refusal) => Self::Refused(refusal.clone()),
            ReceiveError::Role(text) => Self::Transient(text.clone()),
            ReceiveError::Quorum(_)
            | ReceiveError::NotLeader(_)
            | ReceiveError::Fenced
            | ReceiveError::LateWrites
            | ReceiveError::Diverged { .. } => Self::Transient(error.to_string()),
            ReceiveError::Unexpected(_) => Self::broken("confused", &error),
        }
    }
}

pub(crate) fn running(instance: &Instance) -> Result<Running<'_>, LinkEnd> {
    let down = || LinkEnd::Transient("down".to_owned());
    instance.running().ok_or_else(down)
}

/// The source's answer to a hello. `partition` is set if that comes from another shard.
pub(crate) fn answer(
    source: &Instance,
    hello: &Hello,
    partition: Option<StoredDatabase>,
    sabotage: Sabotage,
) -> Result<Result<Welcome, Refusal>, LinkEnd> {
    let store = running(source)?.store;
    let welcome = Welcome {
        cluster_id: hello.cluster_id.clone(),
        server_id: source.identity.server_id(),
        instance_id: source.name.clone(),
        run: source.endpoint.run(),
        epoch: source.identity.epoch(),
        port: 0,
        databases: Vec::new(),
        lead: source.quorum().lead_of(source.own().map(|own| own.epoch)),
    };
    if let Some(number) = partition {
        let answer = leave::answer(store, hello, number)
            .map_err(|error| LinkEnd::Transient(error.to_string()))?;
        return Ok(Ok(Welcome {
            run: source
                .shards
                .run_of(store, number, source.own())
                .unwrap_or(welcome.run),
            databases: vec![answer],
            lead: Lead::Unknown,
            ..welcome
        }));
    }
    let peers = source.identity.peer_ids();
    let local = Local {
        cluster_id: "world",
        cluster_agreed: true,
        server_id: source.identity.server_id(),
        instance_id: &source.name,
        epoch: source.identity.epoch(),
        peers: &peers,
        members: &source.identity.members,
    };
    let reservations = &source.endpoint.reservations;
    let held = hello.databases.iter();
    let held = held.map(|held| (held.number, &held.origins, &held.vv));
    if let Err(refusal) = reservations.check_removed(hello.server_id, held.clone()) {
        return Ok(Err(refusal));
    }
    let decision = match decide(hello, &local) {
        Ok(decision) => decision,
        Err(refusal) => return Ok(Err(refusal)),
    };
    if let Err(refusal) = check_server_ids(store, local.server_id, hello) {
        return Ok(Err(refusal));
    }
    check_not_cloned(store, source.own(), held)
        .map_err(|refusal| LinkEnd::broken("cloned", &refusal))?;
    let databases = answer_databases(store, &source.endpoint, hello, decision.same_cluster);
    let mut databases = databases.map_err(|error| LinkEnd::at_store(&error))?;
    tampering::answers(&mut databases, sabotage);
    Ok(Ok(Welcome {
        cluster_id: decision.cluster_id,
        databases,
        ..welcome
    }))
}
