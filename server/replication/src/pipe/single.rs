//! A session for one database in one direction, over a pipe. It is that of two peers, without their agreement on a
//! data set and its members. Duplications and moves of partitions bring their own.

use super::pieces::SentPiece;
use crate::handshake::messages::{Adoption, Agreed, hello};
use crate::receiver::receive::pull;
use crate::source::sender::Sender;
use crate::state::downstream::Downstream;
use crate::state::shared::{Settings, Shared};
use crate::state::upstream::{LinkSpec, Upstream};
use crate::transport::medium::Medium;
use crate::transport::wire::{read_frame, write_message};
use anyhow::{Result, bail};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tandem_instance::base::machine::now;
use tandem_instance::identity::Target;
use tandem_link::freshness::Scope;
use tandem_link::message::{FRAME_BYTES_MAX, Hello, Lead, WelcomeDatabase};
use tandem_link::source::Receiver;
use tandem_link::{Decision, FullMode, Message, SourceSession, Verdict, Version, Welcome};
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::Lsn;
use tokio::io::DuplexStream;
use tokio::task::{JoinSet, block_in_place};

/// A session whose receiver is a client, which reads and writes the pipe by commands. Dropping it ends the session.
#[derive(Debug)]
pub struct Tunnel {
    pub database: StoredDatabase,
    pub pipe: DuplexStream,
    pub sent: SentPiece,
    /// Set after the handshake.
    pub receiver: Arc<OnceLock<Arc<Receiver>>>,
    pub session: JoinSet<Result<()>>,
    /// See [`tandem_link::shards::leave::give`].
    pub intent_lsn: Option<Lsn>,
    /// Watches on keys of another database that the receiver has read.
    pub watches: Vec<Arc<AtomicBool>>,
}

impl Tunnel {
    /// Whether a watched key has changed. If so, all watches end, and the receiver has to read the keys again.
    pub fn take_change(&mut self) -> bool {
        let has_changed = self.watches.iter().any(|it| it.load(Ordering::Relaxed));
        self.watches.retain(|_| !has_changed);
        has_changed
    }
}

/// Returns the settings of a session. It has no timeout: only the carrier of the pipe sees whether a large frame is
/// moving.
pub fn settings(shared: &Shared) -> Settings {
    Settings {
        timeout: Duration::MAX,
        ..shared.settings()
    }
}

/// Returns the run of a database's data.
fn run_of(shared: &Shared, number: Option<StoredDatabase>) -> u64 {
    let instance = &shared.instance;
    let served = number.and_then(|it| instance.shards.run_of(&instance.store, it, shared.own()));
    served.unwrap_or_else(|| shared.endpoint.run())
}

/// Sends the database that `answer` decides about to the receiver called `name`, until the session fails.
pub async fn send(
    shared: &Shared,
    settings: &Settings,
    (name, mut pipe): (&str, DuplexStream),
    answer: impl FnOnce(&Hello) -> Result<WelcomeDatabase>,
    attached: impl FnOnce(&Arc<Receiver>),
) -> Result<()> {
    let (store, meta) = (&shared.instance.store, shared.instance.meta());
    let mut buffer = Vec::new();
    read_frame(&mut pipe, &mut buffer, FRAME_BYTES_MAX, settings.timeout).await?;
    let Message::Hello(hello) = Message::decode(&buffer)? else {
        bail!("the session does not begin with a hello");
    };
    let run = run_of(shared, hello.databases.first().map(|it| it.number));
    let mut answer = block_in_place(|| answer(&hello))?;
    let admitted = block_in_place(|| shared.instance.level.check_receiver(store, hello.version));
    if let Err(refusal) = admitted {
        answer.verdict = Verdict::Refused(refusal);
    }
    let verdict = answer.verdict.clone();
    let scope = Scope::Database(answer.number);
    let welcome = Welcome {
        cluster_id: meta.cluster_id,
        server_id: meta.server_id,
        instance_id: meta.instance_id,
        run,
        epoch: meta.epoch,
        port: settings.port,
        databases: vec![answer],
        lead: Lead::Unknown,
    };
    let message = Message::Welcome(welcome.clone().into());
    write_message(&mut pipe, &message, settings.timeout).await?;
    if let Verdict::Refused(refusal) = verdict {
        bail!(refusal);
    }
    let receiver = Arc::new(Receiver::new(&hello, name.to_owned(), None, now()));
    let downstream = Downstream::new(&shared.instance, Arc::clone(&receiver), &hello, scope);
    let (endpoint, said) = (&shared.endpoint, (&Arc::from(hello), &welcome));
    let mut session =
        SourceSession::begin(store, endpoint, &receiver, said, settings.source, now())?;
    session.exclude_other_databases();
    attached(&receiver);
    let downstream = Arc::new(downstream);
    let mut sender = Sender::new(shared, settings, &downstream, session, Medium::Pipe(pipe));
    Box::pin(sender.run()).await?;
    bail!("{name} has ended the session; see its status")
}

/// Receives a database from the source called `name`, until the session ends. `requested` carries the need for a full
/// resync from one session to the next.
pub async fn receive(
    shared: &Arc<Shared>,
    number: StoredDatabase,
    (name, mut pipe): (&str, DuplexStream),
    requested: &mut Option<FullMode>,
    attached: impl FnOnce(&Arc<Upstream>),
) -> Result<()> {
    let settings = settings(shared);
    block_in_place(|| shared.instance.store.database(number))?;
    let mut hello = hello(
        shared,
        &settings,
        Version::CURRENT,
        LinkKind::Peer,
        false,
        *requested,
        Some(number),
    );
    hello.run = run_of(shared, Some(number));
    hello.merges_lost_place = true;
    let message = Message::Hello(hello.clone().into());
    write_message(&mut pipe, &message, settings.timeout).await?;
    let mut buffer = Vec::new();
    read_frame(&mut pipe, &mut buffer, FRAME_BYTES_MAX, settings.timeout).await?;
    let Message::Welcome(welcome) = Message::decode(&buffer)? else {
        bail!("the hello was not answered");
    };
    let wanted = LinkSpec {
        kind: LinkKind::Peer,
        target: Target {
            host: name.to_owned(),
            port: welcome.port,
        },
        expected: None,
        incarnation: hello.own.map_or(0, |own| own.incarnation),
        run: hello.run,
    };
    let upstream = Upstream::with_scope(wanted.clone(), Scope::Database(number), None);
    upstream.met(&welcome);
    upstream.record_message();
    let agreed = Agreed {
        adoption: Adoption::new(&wanted, &welcome, Decision::default()),
        hello,
        welcome: *welcome,
    };
    attached(&upstream);
    let ended = pull(shared, &upstream, &settings, agreed, pipe, None).await;
    *requested = *upstream.requested_resync.lock();
    Ok(ended?)
}
