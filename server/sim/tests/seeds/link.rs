//! One link: the product's two sessions with two pipes between them, which delay whole frames and keep
//! their order.

use crate::dial::address;
use crate::failure::Failure;
use crate::handshake::{LinkEnd, answer, running};
use crate::instance::Instance;
use crate::sabotage::Sabotage;
use crate::settings::Settings;
use crate::tampering;
use std::collections::VecDeque;
use std::sync::Arc;
use tandem_link::handshake::check_welcome;
use tandem_link::message::{FRAME_BYTES_MAX, FRAME_HEAD, Lane, check_frame, frame_length};
use tandem_link::receiver::{
    ReceiveError, Switched, control, has_objects_to_compare, held_databases, reason_to_redial,
};
use tandem_link::source::{Backlog, Receiver, SourceSettings, check_not_cloned};
use tandem_link::{
    Announcements, FullMode, Hello, Host, Message, ReceiverSession, Refusal, RefuseCode,
    SourceSession, Version, Welcome,
};
use tandem_proto::status::{LinkKind, LinkState};
use tandem_proto::{InstanceId, StoredDatabase};
use tandem_sim::random::Random;
use tandem_sim::scan::scan_inline;
use tandem_store::SYSTEM;

/// Delay before a link reconnects after some of its databases were refused.
const REFUSED_RETRY_DELAY_MS: u64 = 300;

/// One direction of a link.
#[derive(Default)]
struct FramePipe {
    frames: VecDeque<(u64, Vec<u8>)>,
    last_ms: u64,
}

impl FramePipe {
    fn send(&mut self, bytes: Vec<u8>, due_ms: u64) {
        if !bytes.is_empty() {
            self.last_ms = self.last_ms.max(due_ms);
            self.frames.push_back((self.last_ms, bytes));
        }
    }

    fn receive(&mut self, now_ms: u64) -> Option<Vec<u8>> {
        let arrived = self.frames.pop_front_if(|(due, _)| *due <= now_ms)?;
        Some(arrived.1)
    }
}

/// Progress of a link since the last check.
#[derive(Debug, Default)]
pub(crate) struct LinkProgress {
    pub(crate) applied: u64,
    pub(crate) switched: Vec<Switched>,
    /// Received records that were already held, without a full resync to explain that.
    pub(crate) duplicates: u64,
    /// Parts of chunks.
    pub(crate) parts: u64,
    pub(crate) continued: u64,
    pub(crate) repeated_merges: u64,
    /// Set if the receiver had records that its leader lacks: whether only a full resync can discard them.
    pub(crate) diverged: Option<bool>,
}

pub(crate) struct Link {
    pub(crate) kind: LinkKind,
    pub(crate) receiver: usize,
    pub(crate) source: usize,
    /// Set if it leads to another shard, and carries this partition.
    partition: Option<StoredDatabase>,
    /// The state that the receiver shows.
    pub(crate) state: LinkState,
    hello: Arc<Hello>,
    /// Instance id and run in the welcome.
    pub(crate) met: Option<(InstanceId, u64)>,
    to_source: FramePipe,
    to_receiver: FramePipe,
    sending: Option<(Arc<Receiver>, SourceSession)>,
    receiving: Option<ReceiverSession>,
    announcements: Option<Announcements>,
    /// A database was refused, and is asked for again at this time.
    refused: Option<(Refusal, u64)>,
    has_switched: bool,
    /// Whether the receiver has closed the link. Frames that it had sent still arrive.
    is_closed: bool,
    pub(crate) progress: LinkProgress,
}

/// Context of a step of a link.
pub(crate) struct LinkContext<'w> {
    pub(crate) settings: &'w Settings,
    pub(crate) now_ms: u64,
    pub(crate) sabotage: Sabotage,
    pub(crate) random: &'w mut Random,
}

impl LinkContext<'_> {
    pub(crate) fn due(&mut self) -> u64 {
        self.now_ms + self.random.below(self.settings.delay_ms_max as usize + 1) as u64
    }
}

/// The payload of a frame, and the bytes after it.
type Split<'b> = (&'b [u8], &'b [u8]);

/// Splits off the first frame.
fn split_frame(bytes: &[u8]) -> Result<Option<Split<'_>>, LinkEnd> {
    let Some((head, more)) = bytes.split_first_chunk::<FRAME_HEAD>() else {
        return Ok(None);
    };
    let length =
        frame_length(*head, FRAME_BYTES_MAX).map_err(|error| LinkEnd::broken("wire", &error))?;
    let (payload, rest) = more.split_at(length);
    check_frame(*head, payload).map_err(|error| LinkEnd::broken("wire", &error))?;
    Ok(Some((payload, rest)))
}

fn decode(payload: &[u8]) -> Result<Message<'_>, LinkEnd> {
    Message::decode(payload).map_err(|error| LinkEnd::broken("wire", &error))
}

/// Returns the sum of the highest sequences of all origins on an instance, except the one under which it writes.
fn sequences(instance: &Instance) -> u64 {
    let all = instance.databases().chain(instance.store().leftovers());
    let passed = all.map(|database| {
        let commit = database.commit();
        let rows = commit.history.vv.rows();
        let rows = rows.filter(|(origin, _)| Some(*origin) != commit.own());
        rows.map(|(_, row)| row.high).sum::<u64>()
    });
    passed.sum()
}

impl Link {
    /// Opens a link by sending the receiver's hello.
    pub(crate) fn dial(
        kind: LinkKind,
        receiver: usize,
        source: usize,
        partition: Option<StoredDatabase>,
        instance: &Instance,
        context: &mut LinkContext<'_>,
    ) -> Option<Self> {
        let running = instance.running()?;
        let dial = instance.dials.get(&source).filter(|dial| dial.kind == kind);
        let requested = dial.and_then(|dial| dial.requested_resync);
        let unfinished = running.has_unfinished_resync();
        let requested = requested.or(unfinished.then_some(FullMode::Overwrite));
        // The relay runs with `binlog-offset-absolute-consistency no`, which makes the hub merge by itself.
        let settings = context.settings;
        let merges = settings.merges_lost_place || (settings.has_relay && instance.group == 0);
        let mut hello = Hello {
            version: Version::CURRENT,
            kind,
            cluster_id: "world".to_owned(),
            cluster_agreed: true,
            server_id: instance.identity.server_id(),
            instance_id: instance.name.clone(),
            run: instance.endpoint.run(),
            own: instance.own(),
            epoch: instance.identity.epoch(),
            by_hand: false,
            merges_lost_place: kind == LinkKind::Peer && merges,
            host: address(receiver).host,
            port: address(receiver).port,
            databases: held_databases(running.store, kind, requested),
            compares: has_objects_to_compare(running.store, None),
        };
        if let Some(number) = partition {
            hello.merges_lost_place = true;
            hello.databases.retain(|held| held.number == number);
        }
        let mut link = Self {
            kind,
            partition,
            state: LinkState::Connecting,
            receiver,
            source,
            hello: Arc::new(hello.clone()),
            met: None,
            to_source: FramePipe::default(),
            to_receiver: FramePipe::default(),
            sending: None,
            receiving: None,
            announcements: None,
            refused: None,
            has_switched: false,
            is_closed: false,
            progress: LinkProgress::default(),
        };
        let mut bytes = Vec::new();
        Message::Hello(Box::new(hello)).encode(&mut bytes);
        link.to_source.send(bytes, context.due());
        Some(link)
    }

    /// Whether it is the open link of this kind between two instances.
    pub(crate) fn is(&self, kind: LinkKind, receiver: usize, source: usize) -> bool {
        !self.is_closed && (self.kind, self.receiver, self.source) == (kind, receiver, source)
    }

    /// Returns how many records of the source the receiver is known to lack.
    pub(crate) fn lag_records(&self) -> u64 {
        let session = self.receiving.as_ref();
        session.map_or(0, ReceiverSession::lag_records)
    }

    /// Returns the source's state of the receiver, after the handshake.
    pub(crate) fn attached(&self) -> Option<&Arc<Receiver>> {
        self.sending.as_ref().map(|(receiver, _)| receiver)
    }

    /// Closes the receiver's end, because it reconnects, has changed its role or has died.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.receiving = None;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Delivers the frames that have arrived, and sends new ones.
    pub(crate) fn step(
        &mut self,
        source: &mut Instance,
        receiver: &mut Instance,
        context: &mut LinkContext<'_>,
    ) -> Result<(), LinkEnd> {
        let is_source_halted = source.is_halted();
        while !is_source_halted && let Some(bytes) = self.to_source.receive(context.now_ms) {
            let mut rest = &*bytes;
            while let Some((payload, more)) = split_frame(rest)? {
                self.at_source(payload, source, context)?;
                rest = more;
            }
        }
        if self.is_closed {
            let is_drained = self.to_source.frames.is_empty();
            let drained = || LinkEnd::Transient("closed".to_owned());
            return if is_drained { Err(drained()) } else { Ok(()) };
        }
        if !is_source_halted {
            self.ship(source, context)?;
        }
        if receiver.pause.is_some() {
            return Ok(());
        }
        while let Some(bytes) = self.to_receiver.receive(context.now_ms) {
            let mut rest = &*bytes;
            while let Some((payload, more)) = split_frame(rest)? {
                self.at_receiver(payload, receiver, context)?;
                // A leader wants nothing from another member, and does not read beyond the welcome.
                if receiver.is_voter() && self.has_handed_over() {
                    return Err(LinkEnd::Complete);
                }
                rest = more;
            }
        }
        self.acknowledge(receiver, context)
    }

    fn at_source(
        &mut self,
        payload: &[u8],
        source: &mut Instance,
        context: &mut LinkContext<'_>,
    ) -> Result<(), LinkEnd> {
        let (message, now) = (decode(payload)?, source.clocks(context.now_ms));
        if let Some((receiver, _)) = &self.sending {
            let heard = receiver.message(&source.endpoint, message, now);
            return heard
                .map(drop)
                .map_err(|error| LinkEnd::broken("confused", &error));
        }
        let Message::Hello(mut hello) = message else {
            return Err(LinkEnd::Broken(Failure::new("confused", "no hello")));
        };
        let mut out = Vec::new();
        match answer(source, &hello, self.partition, context.sabotage)? {
            Err(refusal) => {
                if refusal.code == RefuseCode::Superseded {
                    source.identity.appointment.get_mut().see(hello.epoch);
                }
                Message::Refuse(refusal).encode(&mut out);
            }
            Ok(welcome) => {
                Message::Welcome(Box::new(welcome.clone())).encode(&mut out);
                if context.sabotage == Sabotage::BlindView {
                    hello.own = None;
                }
                let mut owner = None;
                if self.partition.is_none() {
                    self.note_receiver(source, &hello, &welcome);
                    owner = source
                        .endpoint
                        .reservations
                        .attach(source.store(), &hello, &welcome);
                }
                let (endpoint, store) = (&source.endpoint, running(source)?.store);
                let receiver = Arc::new(Receiver::new(&hello, hello.host.clone(), owner, now));
                let hello = Arc::new(*hello);
                let settings = SourceSettings {
                    window_bytes: context.settings.window_bytes,
                    sizes: context.settings.sizes,
                    begin_scan: scan_inline,
                };
                let handshake = (&hello, &welcome);
                let mut session =
                    SourceSession::begin(store, endpoint, &receiver, handshake, settings, now)?;
                if self.partition.is_some() {
                    session.exclude_other_databases();
                }
                tampering::view(source, &hello, context.sabotage);
                self.sending = Some((receiver, session));
            }
        }
        self.to_receiver.send(out, context.due());
        Ok(())
    }

    /// Registers a receiver at the source, and starts a handover if it is a replica that is ahead.
    fn note_receiver(&self, source: &mut Instance, hello: &Hello, welcome: &Welcome) {
        match self.kind {
            LinkKind::Handover => return,
            LinkKind::Peer => return source.identity.assume_members(hello.server_id),
            LinkKind::Replica => source.identity.siblings.insert(hello.instance_id.clone()),
        };
        let is_ahead = hello.databases.iter().any(|theirs| {
            let mut answers = welcome.databases.iter();
            let own = answers.find(|own| own.number == theirs.number);
            theirs.requested_resync != Some(FullMode::Overwrite)
                && own.is_some_and(|own| theirs.is_ahead_of(own))
        });
        if is_ahead && (source.own().is_some() || source.quorum().leading().is_some()) {
            source.ahead.insert(self.receiver);
            source.begin_handovers();
        }
    }

    fn ship(&mut self, source: &Instance, context: &mut LinkContext<'_>) -> Result<(), LinkEnd> {
        let Some((receiver, session)) = &mut self.sending else {
            return Ok(());
        };
        let (store, now) = (running(source)?.store, source.clocks(context.now_ms));
        for _ in 0..context.random.below(context.settings.batches_max) {
            if !session.is_ready(store) {
                break;
            }
            let mut out = Vec::new();
            let mut stepped = session
                .step_in_memory(store, now, &mut out)
                .map(|it| it == Backlog::OnDisk);
            if matches!(stepped, Ok(true)) {
                stepped = session.step(store, now, &mut out);
            }
            if stepped.is_ok() {
                session.pulse(now, &mut out)?;
            }
            self.to_receiver.send(out, context.due());
            stepped?;
        }
        let mut out = Vec::new();
        if session.pulse(now, &mut out)?.is_some() {
            self.to_receiver.send(out, context.due());
        }
        if receiver.echoes() > 0 {
            let text = format!("{} sends {} its own", source.name, receiver.instance_id);
            return Err(LinkEnd::Broken(Failure::new("echo", text)));
        }
        if context.random.below(8) == 0 {
            let mut out = Vec::new();
            session.tick(now, &mut out)?;
            self.to_receiver.send(out, context.due());
        }
        Ok(())
    }

    fn at_receiver(
        &mut self,
        payload: &[u8],
        receiver: &mut Instance,
        context: &mut LinkContext<'_>,
    ) -> Result<(), LinkEnd> {
        let (message, now) = (decode(payload)?, receiver.clocks(context.now_ms));
        let mut out = Vec::new();
        let (Some(session), Some(announcements)) = (&mut self.receiving, &mut self.announcements)
        else {
            return self.welcomed(message, receiver, context);
        };
        let lane = Lane::of(payload);
        self.progress.parts += u64::from(matches!(message, Message::FullPart { .. }));
        self.progress.continued += u64::from(matches!(message, Message::FullResumed { .. }));
        let taken = if lane == Lane::Control {
            let heard = control(&receiver.endpoint, announcements, message, now, &mut out);
            heard.map_err(|ended| LinkEnd::Transient(ended.to_string()))?;
            if session.awaits_replicas() {
                let host = running(receiver)?;
                let waited = session.work_off_backlog(&host, now, &mut out);
                waited.map_err(LinkEnd::from)
            } else {
                Ok(())
            }
        } else {
            let host = running(receiver)?;
            let mut lossy = Vec::new();
            let message = match context.sabotage {
                Sabotage::LostRecords => {
                    tampering::lose_record(message, &mut lossy, context.random)
                }
                _ => message,
            };
            let before = sequences(receiver);
            let mut taken = session.message(&host, message, now, &mut out);
            while taken.is_ok() && session.has_backlog() {
                taken = session.work_off_backlog(&host, now, &mut out);
            }
            if lane == Lane::State {
                session.settle();
            }
            // Each record is the next one of its origin.
            let passed = sequences(receiver).saturating_sub(before);
            let progress = session.progress();
            if progress.switched.is_empty()
                && !progress.has_repeated_merge
                && passed != progress.applied
            {
                let text = format!("{}: {passed} passed by {}", receiver.name, progress.applied);
                return Err(LinkEnd::Broken(Failure::new("order", text)));
            }
            taken.map_err(LinkEnd::from)
        };
        let progress = session.take_progress();
        self.state = progress.status.as_ref().map_or(self.state, |it| it.0);
        let switched = progress.switched.iter().map(|it| it.database);
        if switched
            .chain(progress.appended.iter().copied())
            .any(|it| it == SYSTEM)
        {
            receiver
                .refresh()
                .map_err(|error| LinkEnd::at_store(&error))?;
        }
        let dial = receiver.dials.get_mut(&self.source);
        if let Some(dial) = dial.filter(|dial| dial.kind == self.kind) {
            dial.heard_ms = Some(now.uptime_ms);
            if let Some((state, reason)) = progress.status {
                dial.state = state;
                dial.reason = reason.render(progress.transfer);
            }
            if !progress.switched.is_empty() && !session.is_resyncing() {
                dial.requested_resync = None;
            }
            dial.requested_resync = dial.requested_resync.or(progress.needed_resync);
        }
        self.has_switched |= !progress.switched.is_empty();
        self.progress.applied += progress.applied;
        self.progress.repeated_merges += u64::from(progress.has_repeated_merge);
        if !self.has_switched {
            self.progress.duplicates += progress.duplicates;
        }
        self.progress.switched.extend(progress.switched);
        self.to_source.send(out, context.due());
        taken
    }

    /// Handles the source's answer to the hello.
    fn welcomed(
        &mut self,
        message: Message<'_>,
        receiver: &mut Instance,
        context: &mut LinkContext<'_>,
    ) -> Result<(), LinkEnd> {
        let welcome = match message {
            Message::Welcome(welcome) => welcome,
            Message::Refuse(refusal) => return Err(LinkEnd::Refused(refusal)),
            other => {
                let text = format!("{other:?} for a welcome");
                return Err(LinkEnd::Broken(Failure::new("confused", text)));
            }
        };
        if self.partition.is_none() {
            self.check_source(receiver, &welcome)?;
        }
        let now = receiver.clocks(context.now_ms);
        let endpoint = tampering::endpoint(receiver, context.sabotage);
        let (host, handshake) = (running(receiver)?, (&*self.hello, &*welcome));
        self.announcements = Some(welcome.announcements(self.hello.version));
        let mut begun = ReceiverSession::begin(&host, &endpoint, handshake, now);
        if let Err(ReceiveError::Diverged { needs_resync }) = begun {
            self.progress.diverged = Some(needs_resync);
            receiver
                .refresh()
                .map_err(|error| LinkEnd::at_store(&error))?;
        }
        let progress = begun.as_mut().map(ReceiverSession::take_progress);
        let progress = progress.unwrap_or_default();
        self.state = progress.status.as_ref().map_or(self.state, |it| it.0);
        let dial = receiver.dials.get_mut(&self.source);
        if let Some(dial) = dial.filter(|dial| dial.kind == self.kind) {
            if self.progress.diverged == Some(true) {
                // The server keeps the link, and with it the request, although a new run has begun.
                dial.under.1 = endpoint.run();
                dial.requested_resync = Some(FullMode::Overwrite);
            }
            if begun.is_ok() {
                dial.source_epoch = welcome.epoch;
                (dial.heard_ms, dial.source_id) =
                    (Some(now.uptime_ms), welcome.instance_id.clone());
                if let Some((state, reason)) = progress.status {
                    dial.state = state;
                    dial.reason = reason.render(progress.transfer);
                }
            }
        }
        self.receiving = Some(begun?);
        self.met = Some((welcome.instance_id.clone(), welcome.run));
        let redial_ms = context.now_ms + REFUSED_RETRY_DELAY_MS;
        self.refused = reason_to_redial(&self.hello, &welcome).map(|reason| (reason, redial_ms));
        Ok(())
    }

    /// Checks and notes a source in the same data set.
    fn check_source(&self, receiver: &mut Instance, welcome: &Welcome) -> Result<(), LinkEnd> {
        let reservations = &receiver.endpoint.reservations;
        let held = welcome.databases.iter();
        let held = held.map(|answer| (answer.number, &answer.origins, &answer.vv));
        let checked = reservations.check_removed(welcome.server_id, held.clone());
        checked.map_err(LinkEnd::Refused)?;
        check_welcome(&self.hello, welcome, None).map_err(LinkEnd::Refused)?;
        check_not_cloned(running(receiver)?.store, receiver.own(), held)
            .map_err(|refusal| LinkEnd::broken("cloned", &refusal))?;
        let identity = &mut receiver.identity;
        if self.kind == LinkKind::Peer {
            identity.assume_members(welcome.server_id);
        } else if identity.follows(self.source) {
            identity.appointment.get_mut().see(welcome.epoch);
            identity.siblings.insert(welcome.instance_id.clone());
        }
        Ok(())
    }

    fn has_handed_over(&self) -> bool {
        let session = self.receiving.as_ref();
        self.kind == LinkKind::Handover && session.is_some_and(ReceiverSession::is_complete)
    }

    /// Sends acknowledgements, and ends a handover that is complete.
    fn acknowledge(
        &mut self,
        receiver: &Instance,
        context: &mut LinkContext<'_>,
    ) -> Result<(), LinkEnd> {
        let Some(session) = &self.receiving else {
            return Ok(());
        };
        let now = receiver.clocks(context.now_ms);
        let (acks, mut out) = (session.acks(), Vec::new());
        let is_writer = receiver.identity.is_writer();
        acks.tick(&receiver.endpoint, is_writer, now, &mut out);
        if receiver.may_sync {
            if acks.wants_sync(now) || session.must_sync() {
                drop(receiver.store().make_durable());
            }
            drop(receiver.quorum().settle_exposure(receiver.store()));
        }
        self.to_source.send(out, context.due());
        if self.has_handed_over() {
            return Err(LinkEnd::Complete);
        }
        match &self.refused {
            Some((refusal, until)) if context.now_ms >= *until => {
                Err(LinkEnd::Refused(refusal.clone()))
            }
            _ => Ok(()),
        }
    }
}
