//! Clients of a sharded cluster. Each works on one partition, and stays with a shard until that sends it elsewhere.
//!
//! Besides the objects of the [workload](super::workload), each partition has a set to which clients only add. It shows
//! a lost write even where the history need not be linearizable.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::thread::{JoinHandle, sleep};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use fastrand::Rng;
use tandem_proto::shards::{ShardStatus, partition_of, slot_of};
use tandem_proto::value::Value;

use super::record::{Call, History, Outcome, reply_text};
use super::workload::{Object, Request};
use crate::client::{Client, wait_for};

const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// Longest pause between a reply and the next request.
const PAUSE_US_MAX: u64 = 40_000;
/// Number of acknowledged writes of a partition that count as progress.
const PROGRESS: usize = 20;
/// Time limit of each wait.
const LIMIT: Duration = Duration::from_mins(1);

/// Returns a hash tag of a partition, in a cluster with `count` partitions.
pub fn tag_of(partition: u32, count: u32) -> String {
    let mut tags = (0..u32::MAX).map(|at| format!("{{{at}}}"));
    let tag = tags.find(|tag| partition_of(slot_of(tag.as_bytes()), count) == partition);
    tag.unwrap_or_default()
}

/// The record of one partition.
#[derive(Debug, Default)]
pub(super) struct Partition {
    pub(super) history: History,
    /// The hash tag of its keys.
    tag: String,
    writes: AtomicUsize,
    /// Longest time that a client has waited for a success, including redirections and retries.
    pub(super) pause_us: AtomicU64,
}

/// Running clients. Drop stops them.
#[derive(Debug)]
pub(super) struct RoutedClients {
    pub(super) partitions: Vec<Arc<Partition>>,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Worker>>,
}

impl RoutedClients {
    /// Starts a client per partition for each of `offsets`, which is the distance of its Service from a shard's `-rw`.
    pub(super) fn start(seed: SocketAddr, count: u32, offsets: &[u16], random: &mut Rng) -> Self {
        let (mut partitions, mut threads) = (Vec::new(), Vec::new());
        let is_over = Arc::new(AtomicBool::new(false));
        for number in 0..count {
            let partition = Arc::new(Partition {
                tag: tag_of(number, count),
                ..Partition::default()
            });
            for (number, offset) in offsets.iter().enumerate() {
                let worker = Worker {
                    partition: Arc::clone(&partition),
                    number,
                    route: Route {
                        seed,
                        offset: *offset,
                        shard: seed,
                        connection: None,
                    },
                    random: random.fork(),
                    added: Vec::new(),
                };
                let is_over = Arc::clone(&is_over);
                threads.push(std::thread::spawn(move || worker.run(&is_over)));
            }
            partitions.push(partition);
        }
        Self {
            partitions,
            is_over,
            threads,
        }
    }

    /// Records an event in every history.
    pub(super) fn note(&self, event: &str) {
        for partition in &self.partitions {
            partition.history.note(event);
        }
    }

    /// Waits until more writes have been acknowledged in every partition.
    pub(super) fn wait_for_progress(&self) -> Result<()> {
        let writes = |partition: &Arc<Partition>| partition.writes.load(SeqCst);
        let before: Vec<usize> = self.partitions.iter().map(writes).collect();
        for (number, partition) in self.partitions.iter().enumerate() {
            wait_for(&format!("writes to partition {number}"), LIMIT, || {
                Ok((writes(partition) >= before[number] + PROGRESS).then_some(()))
            })?;
        }
        Ok(())
    }

    /// Stops the clients, and lets each read everything. Returns the number of acknowledged additions to the sets, all
    /// of which must be there.
    pub(super) fn finish(&mut self) -> Result<usize> {
        self.is_over.store(true, SeqCst);
        let mut count = 0;
        while let Some(thread) = self.threads.pop() {
            let mut worker = thread.join().map_err(|_| anyhow!("a client panicked"))?;
            let tag = worker.partition.tag.clone();
            let checked = worker.read_all();
            checked.with_context(|| format!("failed to check the keys of {tag}"))?;
            count += worker.added.len();
        }
        Ok(count)
    }
}

impl Drop for RoutedClients {
    fn drop(&mut self) {
        self.is_over.store(true, SeqCst);
    }
}

/// The way of one client to its partition.
#[derive(Debug)]
struct Route {
    seed: SocketAddr,
    offset: u16,
    /// The master of the shard that it asks next, or its `-rw` address if there is an offset.
    shard: SocketAddr,
    connection: Option<Client>,
}

impl Route {
    /// Sends a command once. The error says whether it may have run.
    fn call(&mut self, words: &[String]) -> Result<Value, Outcome> {
        // After a failure the client begins at the seed, because its shard may be gone.
        let shard = std::mem::replace(&mut self.shard, self.seed);
        let address = SocketAddr::new(shard.ip(), shard.port() + self.offset);
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Self::connect(address).map_err(|_| Outcome::Refused)?,
        };
        let reply = connection.call(words).map_err(|_| Outcome::Unknown)?;
        if let Value::Error(text) = &reply {
            self.shard = match moved_to(text) {
                Some(master) if self.offset > 0 => service_of(master).unwrap_or(self.seed),
                master => master.unwrap_or(shard),
            };
        } else {
            (self.shard, self.connection) = (shard, Some(connection));
        }
        Ok(reply)
    }

    /// A Service accepts connections even without a target, so only a reply shows that there is a server.
    fn connect(address: SocketAddr) -> Result<Client> {
        let mut connection = Client::connect(address)?;
        connection.call(["PING"])?;
        Ok(connection)
    }
}

/// Returns the `-rw` address of the shard of an instance.
fn service_of(instance: SocketAddr) -> Result<SocketAddr> {
    let reply = Client::connect(instance)?.ask(["TANDEM", "SHARDS", "STATUS"])?;
    let status: ShardStatus = serde_json::from_slice(reply.as_bytes().unwrap_or_default())?;
    let held = status.assignment.context("no map")?;
    Ok(held.map.shards[&held.shard].primary.to_string().parse()?)
}

/// Returns the address in a redirection.
pub(super) fn moved_to(error: &str) -> Option<SocketAddr> {
    error
        .strip_prefix("MOVED ")?
        .split_once(' ')?
        .1
        .parse()
        .ok()
}

/// One client.
#[derive(Debug)]
struct Worker {
    partition: Arc<Partition>,
    number: usize,
    route: Route,
    random: Rng,
    /// Its acknowledged additions to the set.
    added: Vec<String>,
}

impl Worker {
    fn run(mut self, is_over: &AtomicBool) -> Self {
        let partition = Arc::clone(&self.partition);
        let (mut outcome, mut since_us) = (Outcome::Acknowledged, 0);
        for sequence in (0..u64::MAX).take_while(|_| !is_over.load(SeqCst)) {
            if outcome == Outcome::Acknowledged {
                sleep(Duration::from_micros(self.random.u64(..PAUSE_US_MAX)));
                since_us = partition.history.now_us();
            }
            let value = format!("{}-{sequence}", self.number);
            let object = Object::random(&mut self.random);
            // Each write with an unknown outcome doubles the checker's search, so a read follows it.
            outcome = match self.random.u8(..4) {
                kind if kind == 0 || outcome == Outcome::Unknown => self.request(object.read()),
                1 => self.add(value),
                _ => {
                    let request = object.write(value, &mut self.random);
                    self.request(request)
                }
            };
            if outcome == Outcome::Acknowledged {
                let waited_us = partition.history.now_us() - since_us;
                partition.pause_us.fetch_max(waited_us, SeqCst);
            }
        }
        self
    }

    /// Returns the outcome of a command, and the text of its reply.
    fn call(&mut self, words: &[String]) -> (Outcome, String) {
        let history = &self.partition.history;
        let (outcome, text) = match self.route.call(words) {
            Ok(reply) => (history.outcome_of(&reply), reply_text(&reply)),
            Err(outcome) => (outcome, "no reply".into()),
        };
        if outcome != Outcome::Acknowledged && moved_to(&text).is_none() {
            sleep(RETRY_PAUSE);
        }
        (outcome, text)
    }

    fn request(&mut self, request: Request) -> Outcome {
        let at_us = self.partition.history.now_us();
        let (outcome, text) = self.call(&request.words(&self.partition.tag));
        if outcome == Outcome::Acknowledged && request.is_write() {
            self.partition.writes.fetch_add(1, SeqCst);
        }
        let call = Call {
            client: self.number,
            request,
            at_us,
        };
        self.partition.history.record(call, outcome, text);
        outcome
    }

    fn add(&mut self, value: String) -> Outcome {
        let (outcome, _) = self.call(&["SADD".into(), self.partition.tag.clone(), value.clone()]);
        if outcome == Outcome::Acknowledged {
            self.added.push(value);
        }
        outcome
    }

    fn read_all(&mut self) -> Result<()> {
        for object in Object::ALL {
            wait_for("a last read", LIMIT, || {
                Ok((self.request(object.read()) == Outcome::Acknowledged).then_some(()))
            })?;
        }
        let members = wait_for("a read of the set", LIMIT, || {
            let (outcome, text) = self.call(&["SMEMBERS".into(), self.partition.tag.clone()]);
            ensure!(outcome == Outcome::Acknowledged, text);
            Ok(Some(text))
        })?;
        let members: BTreeSet<&str> = members.split(' ').collect();
        let added = self.added.iter();
        let lost: Vec<_> = added.filter(|it| !members.contains(it.as_str())).collect();
        ensure!(lost.is_empty(), "acknowledged writes are lost: {lost:?}");
        self.partition.history.check_errors()
    }
}
