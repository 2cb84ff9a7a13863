//! Exchanges cards with the [neighbours](tandem_link::neighbours), stores their addresses, and moves links to them.

use super::call_transport::{card_only, send};
use crate::handshake::authenticate::HandshakeError;
use crate::state::shared::Shared;
use crate::state::upstream::Upstream;
use crate::transport::wire::{WireError, within};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tandem_config::{LINK_PORT_OFFSET, deployment};
use tandem_instance::Instance;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::tasks::boxed;
use tandem_instance::identity::{Meta, StoredRole, Target};
use tandem_link::message::Call;
use tandem_link::neighbours::{Card, LinkView, Search};
use tandem_proto::status::LinkKind;
use tokio::net::lookup_host;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{sleep, timeout};

/// Interval at which the own card and the links are reviewed. Changes of role and new cards do not wait for it.
const REVIEW_PERIOD: Duration = Duration::from_millis(250);
/// Interval at which the stored neighbours are compared with the known ones, besides after news.
const STORE_PERIOD: Duration = Duration::from_secs(1);
/// Timeout for an exchange of cards.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(3);
/// Silence after which a link counts as down, because it has missed a ping. A lost node closes no connection.
const LINK_SILENT_MS: u64 = 1_500;

/// Updates the card of this instance. `run` is the random id of this process.
pub(crate) fn update_card(shared: &Shared, run: u64) {
    let instance = &shared.instance;
    let meta = instance.meta();
    let settings = shared.settings();
    let is_primary = meta.role == StoredRole::Writer;
    let mut peers = meta.peers;
    peers.retain(|peer| is_primary && peer.password.is_none());
    let card = Card {
        instance_id: meta.instance_id,
        cluster_id: meta.cluster_id,
        deployment: meta.deployment.unwrap_or_default(),
        server_id: meta.server_id,
        run,
        host: settings.announce_host,
        port: settings.announce_port,
        contacts: instance.contacts(),
        primary_of: is_primary.then_some(meta.writer_epoch),
        leads: instance.quorum.leading(),
        is_writing: is_primary && instance.is_writable(),
        route: instance.routing.announced(),
        peers,
        tells_status: shared.describe.get().is_some(),
        voters: instance.config.read().sync_voters.iter().cloned().collect(),
        ..Card::default()
    };
    instance.neighbours.with(|it| it.set_card(card));
}

/// Makes the calls that are due, until the task is dropped.
pub(crate) async fn supervise(shared: Arc<Shared>, run: u64) {
    let instance = &shared.instance;
    let mut calls = JoinSet::new();
    loop {
        let generation = instance.generation();
        update_card(&shared, run);
        shared.calls.close_unused();
        for target in due(&shared) {
            calls.spawn(boxed(visit(Arc::clone(&shared), target)));
        }
        tokio::select! {
            () = instance.changed(generation) => {}
            () = instance.neighbours.review_wanted.notified() => {}
            Some(_) = calls.join_next() => {}
            () = sleep(REVIEW_PERIOD) => {}
        }
    }
}

fn due(shared: &Shared) -> Vec<Target> {
    let instance = &shared.instance;
    let meta = instance.meta();
    if !meta.members.is_empty() {
        let groups = meta.groups();
        instance
            .neighbours
            .with(|it| it.retain(|one| groups.contains(&one.server_id)));
    }
    if !shared.seeks_neighbours() {
        return Vec::new();
    }
    let peers = meta.peers.iter().chain(&meta.group_peers);
    let sources = peers.map(|peer| &peer.target).chain(&meta.follow);
    let mut search = Search {
        sources: sources.cloned().collect(),
        groups: Vec::new(),
    };
    let dials = shared.dials.lock().clone();
    for link in dials.iter().map(|dial| view_of(dial, &meta)) {
        if instance.neighbours.with(|it| it.is_astray(&link)) {
            search.groups.push(link.server_id);
        }
    }
    instance.neighbours.with(|it| it.due(&search, uptime_ms()))
}

fn view_of(dial: &Upstream, meta: &Meta) -> LinkView {
    let status = dial.status();
    let is_heard = status.last_contact_ms.is_some_and(|ms| ms < LINK_SILENT_MS);
    let mut link = LinkView {
        kind: status.kind,
        server_id: meta.server_id,
        epoch: meta.epoch,
        source: (status.state.is_up() && is_heard).then_some(status.instance_id),
    };
    if link.kind == LinkKind::Peer {
        link.server_id = status.server_id;
        link.epoch = dial.source_epoch();
    }
    link
}

/// Exchanges cards with whichever instance runs at an address.
async fn visit(shared: Arc<Shared>, target: Target) {
    let neighbours = &shared.instance.neighbours;
    let call = card_only(&shared);
    let reached = reach(&shared, &target, &call).await;
    if call.card.voters.contains(&target) {
        report_voter(&shared, &target, reached.as_ref().err());
    }
    let (at, card) = match reached {
        Ok(answer) => answer,
        Err(error) => {
            tracing::debug!(%target, error = &error as &dyn std::error::Error, "no card received");
            neighbours.with(|it| it.ended(&target, false, uptime_ms()));
            return;
        }
    };
    let is_neighbour = card.shares_data_with(&call.card);
    tracing::debug!(%at, instance = %card.instance_id, is_neighbour, "cards exchanged");
    neighbours.learn(|it| {
        it.ended(&target, is_neighbour, uptime_ms());
        it.answered(&at, &card, call.card.serial, uptime_ms())
    });
    check_twin(&shared.instance);
    if is_neighbour && let Err(error) = redirect_links(&shared, &card) {
        tracing::warn!(%at, error = &error as &dyn std::error::Error, "failed to store the new address of a link");
    }
}

/// Keeps the outcome of a call to a listed address for the status, and logs when it begins or ceases to fail.
fn report_voter(shared: &Shared, target: &Target, failure: Option<&HandshakeError>) {
    let link_port = u32::from(target.port) + u32::from(LINK_PORT_OFFSET);
    let describe = |failure: &HandshakeError| match failure {
        HandshakeError::Wire(WireError::Io(error)) => error.to_string(),
        other => other.to_string(),
    };
    let error = failure.map(describe);
    let error = error.map(|it| format!("failed to call {target}: {it} (link port {link_port})"));
    if !shared.peer_table.note_link_error(target, error.clone()) {
        return;
    }
    if let Some(error) = error {
        tracing::warn!(error, "an address in sync-voters does not answer");
    } else {
        tracing::info!(%target, "an address in sync-voters answers again");
    }
}

/// Ends the process if its directory is a copy of that of another voter, which still runs at its address.
fn check_twin(instance: &Instance) {
    let found = instance
        .neighbours
        .with(|it| it.twin().cloned().zip(it.own_address().cloned()));
    let Some((twin, own)) = found else { return };
    if instance.meta().listed_address.as_ref() == Some(&twin) {
        drop(instance.failure.set(format!(
            "the data directory of {own} is a copy of that of the voter at {twin}; empty it and start again, and the \
             group fills it"
        )));
    }
}

/// Returns the card of the instance at an address, and the address to remember.
///
/// The name of a pod is resolved here, so that links and elections need no DNS. That has no timeout, because a lookup
/// cannot be cancelled, and further ones would pile up behind it.
async fn reach(
    shared: &Shared,
    target: &Target,
    call: &Call,
) -> Result<(Target, Card), HandshakeError> {
    let mut at = target.clone();
    if deployment::host().is_some() {
        let found = lookup_host((target.host.as_str(), target.port)).await;
        if let Some(first) = found.map_err(WireError::from)?.next() {
            at.host = first.ip().to_string();
        }
    }
    let reply = within(EXCHANGE_TIMEOUT, send(shared, &at, call)).await??;
    let reply = reply.ok_or(WireError::Unexpected("the end of the connection"))?;
    Ok((at, reply.card))
}

/// Points the links that belong to an instance at it, after it has answered.
fn redirect_links(shared: &Shared, card: &Card) -> io::Result<()> {
    let instance = &shared.instance;
    let Some(address) = instance.neighbours.address_of(&card.instance_id) else {
        return Ok(());
    };
    let meta = instance.meta();
    let dials = shared.dials.lock().clone();
    for dial in dials {
        let link = view_of(&dial, &meta);
        if !instance
            .neighbours
            .with(|it| it.redirects(&link, &card.instance_id))
        {
            continue;
        }
        let former = &dial.wanted.target;
        // An address that an administrator has given yields only to an election.
        let is_successor = card.leads.is_some() && dial.source().0 != card.instance_id;
        let may_move = (instance.is_managed() || is_successor) && !dial.is_newly_requested();
        if *former == address || !may_move {
            dial.retry_wanted.notify_one();
            continue;
        }
        block_in_place(|| instance.update(|meta| move_link(meta, &link, former, &address)))?;
        tracing::info!(kind = ?link.kind, %former, %address, instance = %card.instance_id, "link redirected");
    }
    Ok(())
}

/// Changes the address of a link, unless a command has changed the link since the decision.
fn move_link(meta: &mut Meta, link: &LinkView, former: &Target, address: &Target) {
    let target = if link.kind == LinkKind::Peer {
        let peer = meta
            .peers
            .iter_mut()
            .find(|it| it.server_id == link.server_id);
        peer.map(|it| &mut it.target)
    } else if meta.epoch == link.epoch {
        meta.follow.as_mut()
    } else {
        None
    };
    if let Some(target) = target
        && *target == *former
    {
        target.clone_from(address);
    }
}

/// Stores the neighbours and the peers of the primary. It is a task of its own, so that a slow disk delays no call.
pub(crate) async fn keep_stored(instance: Arc<Instance>) {
    let mut news = instance.neighbours.subscribe();
    let warnings = LogLimiter::new();
    let listed = instance.config.read().sync_voters.clone();
    loop {
        _ = timeout(STORE_PERIOD, news.changed()).await;
        let stored = instance.meta();
        let mut known = stored.clone();
        copy_known(&instance, &listed, &mut known);
        if known != stored
            && let Err(error) =
                block_in_place(|| instance.update(|meta| copy_known(&instance, &listed, meta)))
            && let Some(omitted) = warnings.admit()
        {
            let error = &error as &dyn std::error::Error;
            tracing::warn!(
                error,
                omitted,
                "failed to store the addresses of other instances"
            );
        }
    }
}

fn copy_known(instance: &Instance, listed: &[Target], meta: &mut Meta) {
    meta.set_neighbours(instance.neighbours.all());
    // While the stored address is listed and has no other instance, this directory may be a copy of the one there.
    instance.neighbours.with(|it| {
        let stored = meta.listed_address.as_ref();
        let is_free = stored.is_none_or(|at| !listed.contains(at) || it.is_taken(at));
        if is_free
            && it.twin().is_none()
            && let Some(own) = it.own_address()
        {
            meta.listed_address = Some(own.clone());
        }
    });
    let primary = instance
        .neighbours
        .with(|it| it.primary_of(meta.server_id).cloned());
    if let Some(primary) = primary
        && meta.role != StoredRole::Writer
        && primary.cluster_id == meta.cluster_id
        && primary.primary_of >= Some(meta.epoch)
    {
        meta.group_peers = primary.peers;
    }
}
