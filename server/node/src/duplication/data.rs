//! The session of one database in one direction. It is that of two peers, without the agreement on a
//! data set and its members, which the catalog has replaced.

use super::gateway::Gateway;
use super::tunnel;
use super::tunnel::Line;
use crate::base::machine::now;
use crate::instance::identity::Target;
use crate::replication::accept::read_receiver;
use crate::replication::downstream::Downstream;
use crate::replication::handshake::{Adoption, Agreed, hello};
use crate::replication::receive::pull;
use crate::replication::send::send_frames;
use crate::replication::shared::Settings;
use crate::replication::upstream::{LinkSpec, Upstream};
use crate::replication::wire::{read_frame, write_message};
use anyhow::{Context as _, Result, bail};
use std::sync::Arc;
use std::time::Duration;
use tandem_link::duplication::{Flow, Pace};
use tandem_link::message::{FORMAT, FRAME_BYTES_MAX, Hello, WelcomeDatabase};
use tandem_link::source::{Receiver, answer_database};
use tandem_link::{Decision, Frontier, FullMode, Message, SourceSession, Verdict, Welcome};
use tandem_proto::status::LinkKind;
use tandem_proto::status::duplication::{FailMode, Phase};
use tokio::io::DuplexStream;
use tokio::task::block_in_place;

const PIPE_BYTES: usize = 256 << 10;
/// Size of the pipe on a rate-limited connection. It is small so that pings do not queue behind data.
const PACED_PIPE_BYTES: usize = 4 << 10;
/// Batches per second on a rate-limited connection.
const PACED_BATCHES: u64 = 10;

/// Runs a session until it fails or the plan ends it.
pub(super) async fn run(gateway: &Gateway, flow: &Flow, line: Line) -> Result<()> {
    let wanted_pace = || {
        let catalog = gateway.shared.instance.catalog.known();
        let theirs = catalog
            .summaries
            .get(&flow.remote)
            .filter(|_| flow.is_outgoing);
        theirs.map(|one| one.pace).unwrap_or_default()
    };
    let pace = wanted_pace();
    let (near, far) = tokio::io::duplex(if pace == Pace::default() {
        PIPE_BYTES
    } else {
        PACED_PIPE_BYTES
    });
    let session = async {
        if flow.is_outgoing {
            send(gateway, flow, pace, near).await
        } else {
            receive(gateway, flow, near).await
        }
    };
    let both = async { tokio::join!(session, tunnel::run(gateway, flow, pace, line, far)) };
    tokio::select! {
        (session, tunnel) = both => tunnel.and(session),
        () = gateway.until(|plan| !plan.flows.contains(flow) || wanted_pace() != pace) => Ok(()),
    }
}

/// Records why a session has failed, and logs a new reason.
pub(super) fn note_failure(gateway: &Gateway, flow: &Flow, error: &anyhow::Error) {
    let (reason, remote) = (error.to_string(), flow.remote.as_str());
    gateway.with_sessions(flow.id, |all| {
        all.traffic.failures += 1;
        if all.failure != reason {
            tracing::info!(
                remote,
                database = flow.database,
                reason,
                "duplication interrupted"
            );
            all.failure = reason;
        }
    });
}

/// Returns the settings of a session. It has no timeout: only the tunnel sees whether a large frame is moving.
fn settings(gateway: &Gateway) -> Settings {
    Settings {
        timeout: Duration::MAX,
        ..gateway.shared.settings()
    }
}

async fn send(gateway: &Gateway, flow: &Flow, pace: Pace, mut pipe: DuplexStream) -> Result<()> {
    let (shared, mut settings) = (&gateway.shared, settings(gateway));
    let sizes = &mut settings.source.sizes;
    if pace.records > 0 {
        sizes.records = sizes.records.min(pace.records.div_ceil(PACED_BATCHES));
    }
    if pace.bytes > 0 {
        sizes.bytes = sizes.bytes.min(pace.bytes.div_ceil(PACED_BATCHES) as usize);
        sizes.part_bytes = sizes.bytes;
    }
    let (store, meta) = (&shared.instance.store, shared.instance.meta());
    let mut buffer = Vec::new();
    read_frame(&mut pipe, &mut buffer, FRAME_BYTES_MAX, settings.timeout).await?;
    let Message::Hello(hello) = Message::decode(&buffer)? else {
        bail!("the session does not begin with a hello");
    };
    let run = shared.endpoint.run();
    let answer = block_in_place(|| answer(gateway, flow, &hello))?;
    let verdict = answer.verdict.clone();
    let welcome = Welcome {
        cluster_id: meta.cluster_id,
        server_id: meta.server_id,
        instance_id: meta.instance_id,
        run,
        epoch: meta.epoch,
        port: settings.port,
        databases: vec![answer],
        lead: tandem_link::message::Lead::Unknown,
    };
    write_message(
        &mut pipe,
        &Message::Welcome(welcome.clone().into()),
        settings.timeout,
    )
    .await?;
    if let Verdict::Refused(refusal) = verdict {
        bail!(refusal);
    }
    let receiver = Arc::new(Receiver::new(&hello, flow.remote.clone(), None, now()));
    let downstream = Downstream::new(Arc::clone(&receiver), &hello);
    let said = (&Arc::from(hello), &welcome);
    let mut session = SourceSession::begin(
        store,
        &shared.endpoint,
        &receiver,
        said,
        settings.source,
        now(),
    )?;
    session.exclude_other_databases();
    gateway.with_sessions(flow.id, |all| all.outgoing.add(&receiver));
    let (mut reading, mut writing) = tokio::io::split(pipe);
    tokio::select! {
        ended = send_frames(shared, &settings, &downstream, &mut session, &mut writing) => ended?,
        ended = read_receiver(shared, &settings, &downstream, &mut reading) => ended?,
    }
    bail!("{} has ended the session; see its status", flow.remote)
}

/// Chooses between a partial and a full resync.
fn answer(gateway: &Gateway, flow: &Flow, hello: &Hello) -> Result<WelcomeDatabase> {
    let instance = &gateway.shared.instance;
    let (store, catalog) = (&instance.store, instance.catalog.known());
    let theirs = hello.databases.first().cloned();
    let mut theirs = theirs.context("the hello names no database")?;
    let mut answer = answer_database(store, hello, flow.database, &theirs, false)?;
    let here = Frontier::new(&answer.vv, &answer.origins);
    let there = Frontier::new(&theirs.vv, &theirs.origins);
    let wants_copy = gateway.with_sessions(flow.id, |all| {
        all.observe(&there);
        all.backlog.begin_session(&here, &there);
        all.backlog.wants_copy()
    });
    if wants_copy && catalog.fail_mode(flow.id) == FailMode::Skip {
        theirs.requested_resync = Some(FullMode::Merge);
        answer = answer_database(store, hello, flow.database, &theirs, false)?;
    }
    if matches!(answer.verdict, Verdict::Full(_)) && catalog.phase(flow.id) == Phase::Log {
        gateway.with_sessions(flow.id, |all| all.backlog.skip());
    }
    Ok(answer)
}

async fn receive(gateway: &Gateway, flow: &Flow, mut pipe: DuplexStream) -> Result<()> {
    let (shared, settings) = (&gateway.shared, settings(gateway));
    block_in_place(|| shared.instance.store.database(flow.database))?;
    let requested = gateway.with_sessions(flow.id, |all| all.requested_resync.take());
    let mut hello = hello(shared, &settings, FORMAT, LinkKind::Peer, false, requested);
    hello.merges_lost_place = true;
    hello.databases.retain(|held| held.number == flow.database);
    write_message(
        &mut pipe,
        &Message::Hello(hello.clone().into()),
        settings.timeout,
    )
    .await?;
    let mut buffer = Vec::new();
    read_frame(&mut pipe, &mut buffer, FRAME_BYTES_MAX, settings.timeout).await?;
    let Message::Welcome(welcome) = Message::decode(&buffer)? else {
        bail!("the hello was not answered");
    };
    let wanted = LinkSpec {
        kind: LinkKind::Peer,
        target: Target {
            host: flow.remote.clone(),
            port: welcome.port,
        },
        expected: None,
        incarnation: hello.own.map_or(0, |own| own.incarnation),
        run: hello.run,
    };
    let agreed = Agreed {
        adoption: Adoption::new(&wanted, &welcome, Decision::default()),
        hello,
        welcome: *welcome,
    };
    let upstream = Upstream::new(wanted, None);
    gateway.with_sessions(flow.id, |all| all.incoming.add(&upstream));
    let ended = pull(shared, &upstream, &settings, agreed, pipe).await;
    gateway.with_sessions(flow.id, |all| {
        all.requested_resync = *upstream.requested_resync.lock();
    });
    Ok(ended?)
}
