//! The clients of one round.
//!
//! Some connect to the Service, and connect again when a reply is late. The *pinned* ones connect to the port behind the
//! Service on the round's first primary, like clients with a stale route, and never give up a connection. Only they
//! can hear from a primary that has been replaced.
//!
//! Without an operator, the former ask a Sentinel instead of connecting to the Service. The pinned ones check the role
//! after connecting, as the guidelines for Sentinel clients demand.
//!
//! After a failure, a client reads until that succeeds. This keeps the writes with an unknown outcome few, each of
//! which doubles the checker's search.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread::{JoinHandle, sleep};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use fastrand::Rng;

use super::record::{Call, History, Outcome, reply_text};
use super::runtime::{Group, Runtime};
use super::workload::{Object, Request};
use crate::client::{Client, wait_for};

/// Time after which a client of the Service gives up its connection.
const REPLY_TIMEOUT: Duration = Duration::from_millis(400);
/// Time after which a pinned reader sends another read behind the unanswered ones. A read can only be stale if it is
/// sent after a write of the next primary.
const REPEAT_INTERVAL: Duration = Duration::from_millis(25);
const RECONNECT_PAUSE: Duration = Duration::from_millis(20);
/// Longest pause between a reply and the next request.
const PAUSE_US_MAX: u64 = 20_000;
/// Number of acknowledged writes that count as progress.
const PROGRESS: usize = 40;
/// Number of writes with an unknown outcome after which a pinned writer only reads.
const DOUBTS_MAX: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Writer,
    Reader,
    /// Writes one object, so that a primary that is cut off gets ahead of its replicas on each.
    PinnedWriter(Object),
    PinnedReader,
}

#[derive(Debug, Default)]
struct Shared {
    history: History,
    round: u64,
    is_over: AtomicBool,
    /// Whether the clients of the Service connect to any voter instead.
    bypasses_service: AtomicBool,
    rw_ports: Vec<SocketAddr>,
    sentinels: Vec<SocketAddr>,
    writers_wait: AtomicBool,
    pinned_writers_wait: AtomicBool,
    /// Number of writers that have a connection.
    writers_connected: AtomicUsize,
    /// Number of clients that have had an operation acknowledged.
    working: AtomicUsize,
    /// Number of writes that were acknowledged through the Service.
    writes: AtomicUsize,
}

/// Running clients. Drop stops them.
#[derive(Debug)]
pub(super) struct Clients {
    shared: Arc<Shared>,
    service: SocketAddr,
    /// Time limit of each wait.
    limit: Duration,
    threads: Vec<JoinHandle<()>>,
}

impl Clients {
    /// Starts clients on the keys of `round`.
    pub(super) fn start(
        round: u64,
        runtime: &dyn Runtime,
        group: &Group,
        random: &mut Rng,
    ) -> Self {
        let service = runtime.service().address();
        let limit = runtime.recovery_limit();
        let shared = Arc::new(Shared {
            round,
            rw_ports: group.rw_ports.iter().map(|it| it.address()).collect(),
            sentinels: runtime.sentinels(),
            ..Shared::default()
        });
        let roles = [Role::Writer; 4]
            .into_iter()
            .chain([Role::Reader, Role::PinnedReader, Role::PinnedReader])
            .chain(Object::ALL.map(Role::PinnedWriter));
        let start = |(number, role): (usize, Role)| {
            let address = if role.is_pinned() {
                group.rw_port
            } else {
                service
            };
            let worker = Worker::new(&shared, number, role, random.fork());
            std::thread::spawn(move || worker.run(address))
        };
        Self {
            threads: (1..).zip(roles).map(start).collect(),
            shared,
            service,
            limit,
        }
    }

    pub(super) fn history(&self) -> &History {
        &self.shared.history
    }

    /// Waits until every client has been served.
    pub(super) fn wait_until_all_work(&self) -> Result<()> {
        wait_for("an operation of every client", self.limit, || {
            Ok((self.shared.working.load(SeqCst) == self.threads.len()).then_some(()))
        })
    }

    /// Waits until more writes have been acknowledged through the Service.
    pub(super) fn wait_for_progress(&self) -> Result<()> {
        let wanted = self.shared.writes.load(SeqCst) + PROGRESS;
        wait_for("more writes through -rw", self.limit, || {
            Ok((self.shared.writes.load(SeqCst) >= wanted).then_some(()))
        })
    }

    /// Lets all writers finish their request and disconnect. The pinned ones write no more in this round.
    pub(super) fn hold_writes(&self) -> Result<()> {
        self.shared.writers_wait.store(true, SeqCst);
        self.shared.pinned_writers_wait.store(true, SeqCst);
        wait_for("the end of all writes", self.limit, || {
            Ok((self.shared.writers_connected.load(SeqCst) == 0).then_some(()))
        })
    }

    /// Sends the new connections of the Service's clients to random voters, or to the Service again.
    pub(super) fn bypass_service(&self, bypasses: bool) {
        self.shared.bypasses_service.store(bypasses, SeqCst);
    }

    pub(super) fn bypasses_service(&self) -> bool {
        self.shared.bypasses_service.load(SeqCst)
    }

    /// Lets the clients of the Service write again.
    pub(super) fn resume_writes(&self) {
        self.shared.writers_wait.store(false, SeqCst);
    }

    /// Stops the clients. Their unanswered requests have an unknown outcome.
    pub(super) fn stop(&mut self) -> Result<()> {
        self.shared.is_over.store(true, SeqCst);
        for thread in self.threads.drain(..) {
            thread.join().map_err(|_| anyhow!("a client panicked"))?;
        }
        self.history().check_errors()
    }

    /// Reads every object through the Service, as client 0.
    pub(super) fn read_all(&self) -> Result<()> {
        let mut worker = Worker::new(&self.shared, 0, Role::Reader, Rng::new());
        Object::ALL.into_iter().try_for_each(|object| {
            wait_for("a last read", self.limit, || {
                let mut connection = worker.connect(self.service)?;
                worker.pending.clear();
                worker.send(&mut connection, object.read())?;
                worker.receive(&mut connection)?;
                ensure!(worker.is_served, "the reply was an error");
                Ok(Some(()))
            })
        })
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.stop().ok();
    }
}

impl Role {
    fn is_pinned(self) -> bool {
        matches!(self, Self::PinnedWriter(_) | Self::PinnedReader)
    }

    fn writes(self) -> bool {
        matches!(self, Self::Writer | Self::PinnedWriter(_))
    }
}

/// Asks a Sentinel for the address of the primary.
pub(super) fn named_primary(sentinel: SocketAddr) -> Result<SocketAddr> {
    let mut client = Client::connect(sentinel)?;
    client.stream().set_read_timeout(Some(REPLY_TIMEOUT))?;
    let reply = client.ask(["SENTINEL", "get-master-addr-by-name", "mymaster"])?;
    let port = reply.as_elements().and_then(|it| it.get(1)?.as_str());
    let port = port.ok_or_else(|| anyhow!("the Sentinel names no primary"))?;
    Ok(SocketAddr::new(sentinel.ip(), port.parse()?))
}

/// One client.
struct Worker {
    shared: Arc<Shared>,
    number: usize,
    role: Role,
    random: Rng,
    /// The unanswered requests, oldest first.
    pending: VecDeque<Call>,
    /// Whether the latest reply on this connection was a success.
    is_served: bool,
    has_worked: bool,
    values_written: u64,
    /// Number of its writes that got no reply.
    doubts: usize,
}

impl Worker {
    fn new(shared: &Arc<Shared>, number: usize, role: Role, random: Rng) -> Self {
        Self {
            shared: Arc::clone(shared),
            number,
            role,
            random,
            pending: VecDeque::new(),
            is_served: false,
            has_worked: false,
            values_written: 0,
            doubts: 0,
        }
    }

    fn run(mut self, address: SocketAddr) {
        let writers = usize::from(self.role.writes());
        while !self.shared.is_over.load(SeqCst) {
            // Counted before it looks at `must_wait`, so that `hold_writes` misses no writer.
            self.shared.writers_connected.fetch_add(writers, SeqCst);
            let cause = match self.use_connection(address) {
                Ok(()) => "no reply".to_owned(),
                Err(error) => format!("{error:#}"),
            };
            for call in self.pending.drain(..) {
                self.doubts += usize::from(call.request.is_write());
                let history = &self.shared.history;
                history.record(call, Outcome::Unknown, cause.clone());
            }
            self.shared.writers_connected.fetch_sub(writers, SeqCst);
            sleep(RECONNECT_PAUSE);
        }
    }

    fn must_wait(&self) -> bool {
        match self.role {
            Role::Writer => self.shared.writers_wait.load(SeqCst),
            Role::PinnedWriter(_) => self.shared.pinned_writers_wait.load(SeqCst),
            Role::Reader | Role::PinnedReader => false,
        }
    }

    fn connect(&mut self, mut address: SocketAddr) -> Result<Client> {
        if !self.role.is_pinned() && self.shared.bypasses_service.load(SeqCst) {
            let ports = &self.shared.rw_ports;
            address = ports[self.random.usize(..ports.len())];
        }
        let sentinel = self.random.choice(&self.shared.sentinels).copied();
        if let Some(sentinel) = sentinel
            && !self.role.is_pinned()
        {
            address = named_primary(sentinel)?;
        }
        let mut connection = Client::connect(address)?;
        if sentinel.is_some() && self.role.is_pinned() {
            connection.stream().set_read_timeout(Some(REPLY_TIMEOUT))?;
            let role = connection.ask(["ROLE"])?;
            let role = role.as_elements().and_then(|it| it.first()?.as_str());
            ensure!(role == Some("master"), "it is a replica");
        }
        let timeout = if self.role.is_pinned() {
            REPEAT_INTERVAL
        } else {
            REPLY_TIMEOUT
        };
        connection.stream().set_read_timeout(Some(timeout))?;
        self.is_served = false;
        Ok(connection)
    }

    /// Connects, and sends requests until it has to connect again.
    fn use_connection(&mut self, address: SocketAddr) -> Result<()> {
        if self.must_wait() {
            return Ok(());
        }
        let mut connection = self.connect(address)?;
        while !self.shared.is_over.load(SeqCst) {
            if self.pending.is_empty() {
                sleep(Duration::from_micros(self.random.u64(..PAUSE_US_MAX)));
                if self.must_wait() {
                    break;
                }
                let request = self.next_request();
                self.send(&mut connection, request)?;
            }
            match self.receive(&mut connection) {
                Ok(()) if self.is_served || self.role.is_pinned() => {}
                Ok(()) => break,
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error.into()),
                Err(_) => match self.role {
                    Role::Writer | Role::Reader => break,
                    Role::PinnedWriter(_) => {}
                    Role::PinnedReader => {
                        let request = self.next_request();
                        self.send(&mut connection, request)?;
                    }
                },
            }
        }
        Ok(())
    }

    fn next_request(&mut self) -> Request {
        let any = Object::random(&mut self.random);
        let object = match self.role {
            Role::Writer if self.is_served && self.random.u8(..4) > 0 => any,
            Role::PinnedWriter(own) if self.is_served && self.doubts < DOUBTS_MAX => own,
            _ => return any.read(),
        };
        self.values_written += 1;
        let value = format!("{}-{}", self.number, self.values_written);
        object.write(value, &mut self.random)
    }

    fn send(&mut self, connection: &mut Client, request: Request) -> std::io::Result<()> {
        connection.queue(request.words(self.shared.round));
        self.pending.push_back(Call {
            client: self.number,
            request,
            at_us: self.shared.history.now_us(),
        });
        connection.flush()
    }

    /// Reads the reply to the oldest request, and records it.
    fn receive(&mut self, connection: &mut Client) -> std::io::Result<()> {
        let reply = connection.read()?;
        let call = self.pending.pop_front().ok_or(ErrorKind::InvalidData)?;
        let shared = &self.shared;
        let outcome = shared.history.outcome_of(&reply);
        self.is_served = outcome == Outcome::Acknowledged;
        if self.is_served && !std::mem::replace(&mut self.has_worked, true) {
            shared.working.fetch_add(1, SeqCst);
        }
        if self.is_served && self.role == Role::Writer && call.request.is_write() {
            shared.writes.fetch_add(1, SeqCst);
        }
        shared.history.record(call, outcome, reply_text(&reply));
        Ok(())
    }
}
