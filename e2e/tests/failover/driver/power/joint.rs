//! Clients that use all databases. Each key goes through a few writes, and the check asks where it has ended.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{JoinHandle, sleep};

use anyhow::{Result, anyhow, ensure};
use fastrand::Rng;
use redis::{Connection, Pipeline, RedisResult, Value};
use tandem_e2e::client::wait_for;
use tandem_e2e::driver::health::REPORT_LIMIT;
use tandem_e2e::story::Instance;

use crate::driver::PACE;
use crate::support::HEAL_TIMEOUT;

const DATABASES: u8 = 16;
const WRITERS_PER_ENTRANCE: usize = 3;

/// Whether a key is in its first database, and in its second.
type Places = [bool; 2];

#[derive(Debug, Clone, Copy)]
enum Write {
    Set,
    SetBothInTransaction,
    Move,
    MoveInTransaction,
}

/// The writes of one round.
#[derive(Debug, Clone, Copy)]
pub(super) enum Load {
    /// Each write has one database.
    Plain,
    /// Most have two. The server syncs all logs for such a write, which would hide a missing sync of a plain one.
    Joint,
}

impl Load {
    /// Returns the writes that a key can go through.
    fn sequences(self) -> &'static [&'static [Write]] {
        match self {
            Self::Plain => &[&[Write::Set]],
            Self::Joint => &[
                &[Write::SetBothInTransaction],
                &[Write::Set, Write::Move],
                &[Write::Set, Write::MoveInTransaction],
            ],
        }
    }
}

#[derive(Debug)]
struct Key {
    name: String,
    databases: [u8; 2],
    acknowledged: Places,
    /// The last write, if it was not acknowledged.
    unsure: Option<Write>,
}

impl Write {
    fn result(self) -> Places {
        match self {
            Self::Set => [true, false],
            Self::SetBothInTransaction => [true, true],
            Self::Move | Self::MoveInTransaction => [false, true],
        }
    }

    fn send(self, key: &Key, connection: &mut Connection) -> RedisResult<()> {
        let ([first, second], name) = (key.databases, &key.name);
        redis::cmd("SELECT").arg(first).exec(connection)?;
        let mut pipeline = Pipeline::new();
        match self {
            Self::Set => pipeline.set(name, 1),
            Self::SetBothInTransaction => {
                pipeline.atomic().set(name, 1);
                pipeline.cmd("SELECT").arg(second).set(name, 1)
            }
            Self::Move => pipeline.cmd("MOVE").arg(name).arg(second),
            Self::MoveInTransaction => pipeline.atomic().cmd("MOVE").arg(name).arg(second),
        };
        pipeline
            .query::<Value>(connection)?
            .extract_error()
            .map(drop)
    }
}

impl Key {
    /// Sends the writes until one is not acknowledged.
    fn play(&mut self, sequence: &[Write], connection: &mut Connection) -> RedisResult<()> {
        for write in sequence {
            self.unsure = Some(*write);
            write.send(self, connection)?;
            (self.acknowledged, self.unsure) = (write.result(), None);
        }
        Ok(())
    }
}

/// The keys of all rounds.
#[derive(Default)]
pub(super) struct Written(Vec<Key>);

impl Written {
    /// Fails unless each write is whole or absent, is present if it was acknowledged, and all instances agree. It waits
    /// for that, because a lagging instance catches up, whereas a lost write stays lost.
    pub(super) fn check(&self, instances: &[Instance]) -> Result<()> {
        wait_for("the same whole writes everywhere", REPORT_LIMIT, || {
            let mut seen = BTreeMap::new();
            for instance in instances {
                for (key, found) in self.0.iter().zip(self.places(*instance)?) {
                    let is_allowed =
                        found == key.acknowledged || Some(found) == key.unsure.map(Write::result);
                    ensure!(is_allowed, "{instance} has {found:?} for {key:?}");
                    let first = *seen.entry(&key.name).or_insert(found);
                    ensure!(
                        found == first,
                        "{instance} has {found:?} for {key:?}, another {first:?}"
                    );
                }
            }
            Ok(Some(()))
        })
    }

    fn places(&self, instance: Instance) -> Result<Vec<Places>> {
        let mut connection = instance.connect()?;
        let mut places = Vec::new();
        for keys in self.0.chunks(100) {
            let mut pipeline = Pipeline::new();
            for key in keys {
                for database in key.databases {
                    pipeline
                        .cmd("SELECT")
                        .arg(database)
                        .ignore()
                        .exists(&key.name);
                }
            }
            let found: Vec<bool> = pipeline.query(&mut connection)?;
            places.extend(found.as_chunks::<2>().0);
        }
        Ok(places)
    }
}

impl fmt::Display for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unsure = self.0.iter().filter(|it| it.unsure.is_some()).count();
        write!(
            f,
            "{} keys in any database, {unsure} of them unanswered",
            self.0.len()
        )
    }
}

#[derive(Default)]
struct Shared {
    is_over: AtomicBool,
    /// Number of writers that have completed each sequence.
    served: AtomicUsize,
}

/// Running writers. They stop at drop.
pub(super) struct JointWriters {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Vec<Key>>>,
}

impl JointWriters {
    /// Starts writers on each entrance, and waits until all are served.
    pub(super) fn start(
        round: usize,
        load: Load,
        entrances: &[Instance],
        random: &mut Rng,
    ) -> Result<Self> {
        let shared = Arc::new(Shared::default());
        let entrances = entrances.repeat(WRITERS_PER_ENTRANCE).into_iter();
        let threads = entrances.enumerate().map(|(number, entrance)| {
            let (own, shared, random) = (
                format!("joint:{round}:{number}"),
                Arc::clone(&shared),
                random.fork(),
            );
            std::thread::spawn(move || write(&own, load, entrance, random, &shared))
        });
        let writers = Self {
            threads: threads.collect(),
            shared,
        };
        wait_for("writes to several databases", HEAL_TIMEOUT, || {
            let served = writers.shared.served.load(Ordering::Relaxed);
            Ok((served == writers.threads.len()).then_some(()))
        })?;
        Ok(writers)
    }

    pub(super) fn finish(mut self, written: &mut Written) -> Result<()> {
        self.shared.is_over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            written
                .0
                .extend(thread.join().map_err(|_| anyhow!("a writer panicked"))?);
        }
        Ok(())
    }
}

impl Drop for JointWriters {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
    }
}

fn write(own: &str, load: Load, entrance: Instance, mut random: Rng, shared: &Shared) -> Vec<Key> {
    let (mut keys, mut completed) = (Vec::new(), 0);
    let (sequences, mut kept) = (load.sequences(), None);
    while !shared.is_over.load(Ordering::Relaxed) {
        sleep(PACE.pause);
        let connection = kept
            .take()
            .or_else(|| entrance.connect_with(HEAL_TIMEOUT).ok());
        let Some(mut connection) = connection else {
            continue;
        };
        let first = random.u8(..DATABASES);
        let mut key = Key {
            name: format!("{own}:{}", keys.len()),
            databases: [first, (first + random.u8(1..DATABASES)) % DATABASES],
            acknowledged: [false; 2],
            unsure: None,
        };
        if key
            .play(sequences[completed % sequences.len()], &mut connection)
            .is_ok()
        {
            kept = Some(connection);
            completed += 1;
            if completed == sequences.len() {
                shared.served.fetch_add(1, Ordering::Relaxed);
            }
        }
        keys.push(key);
    }
    keys
}
