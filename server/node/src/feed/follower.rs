//! The thread that serves one follower: a snapshot unless it can continue, and then the backlog.

use super::currency::await_current;
use super::objects::{Copies, STEP_BYTES, copy_objects, write_objects};
use super::outlet::Outlet;
use super::source::{Error, Feed, Start};
use std::cell::Cell;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_execute::{Dialect, RdbWriter};
use tandem_instance::Instance;
use tandem_instance::base::random::random_hex;
use tandem_merge::Cursors;
use tandem_proto::StoredDatabase;
use tandem_store::SYSTEM;

/// Interval at which a waiting thread checks its connection and the numbering of the databases.
const IDLE_PERIOD: Duration = Duration::from_millis(100);
/// Interval of the newlines that keep a client waiting while its snapshot is being written.
const KEEP_ALIVE_PERIOD: Duration = Duration::from_secs(1);

/// The options that a client has set with `REPLCONF`.
#[derive(Debug, Clone, Copy, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent options"
)]
pub(crate) struct Options {
    /// Whether it accepts a snapshot whose length is not known in advance.
    pub(crate) accepts_end_mark: bool,
    /// Whether it wants no writes after the snapshot.
    pub(crate) is_snapshot_only: bool,
    /// Whether the snapshot is to have only the functions.
    pub(crate) omits_keys: bool,
    /// Whether it accepts a snapshot or a backup that may lack the latest writes.
    pub(crate) allows_stale: bool,
    pub(crate) dialect: Dialect,
}

/// The command with which a client has asked for the feed.
#[derive(Debug)]
pub(crate) enum Request {
    Sync,
    /// `PSYNC`, with the replication id and the number of bytes that the client has, if any.
    PSync(Option<(String, u64)>),
}

/// A client of the feed.
#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) instance: Arc<Instance>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) outlet: Arc<Outlet>,
    pub(crate) client: u64,
    pub(crate) options: Options,
    pub(crate) request: Request,
}

impl Follower {
    /// Serves the client until its connection ends.
    pub(crate) fn run(self) {
        let (client, follows) = (self.client, !self.options.is_snapshot_only);
        self.feed.enter(&self.instance.store, follows);
        let served = self.serve();
        self.feed.leave(client, follows);
        let Err(error) = served else {
            return self.outlet.finish();
        };
        if self.outlet.is_closed() {
            tracing::info!(client, "follower has left");
        } else {
            let error = &error as &dyn std::error::Error;
            tracing::warn!(client, error, "follower disconnected");
            self.outlet.abort();
        }
    }

    fn serve(&self) -> Result<(), Error> {
        let (client, follows) = (self.client, !self.options.is_snapshot_only);
        if let Request::PSync(Some((id, offset))) = &self.request
            && follows
            && self.feed.check(id, *offset).is_ok()
        {
            tracing::info!(client, offset, "follower continues");
            self.send(format!("+CONTINUE {id}\r\n").as_bytes())?;
            return self.send_writes(id, *offset);
        }
        if let Err(refusal) = await_current(&self.instance, self.options.allows_stale) {
            return self.send(format!("-{refusal}\r\n").as_bytes());
        }
        tracing::info!(client, follows, "sending a snapshot");
        let has_keys = !self.options.omits_keys;
        let start = self.feed.begin_snapshot(&self.instance, client, has_keys);
        let (id, offset) = match start.position.clone() {
            _ if !follows => (random_hex(40), 0),
            position => position.ok_or(Error::Replaced)?,
        };
        if matches!(self.request, Request::PSync(_)) {
            self.send(format!("+FULLRESYNC {id} {offset}\r\n").as_bytes())?;
        }
        self.send_snapshot(&start)?;
        if !follows {
            return Ok(());
        }
        let sent_at = Instant::now();
        // Redis finds the end mark only if nothing follows it.
        while self.options.accepts_end_mark && !self.outlet.await_acknowledgement(IDLE_PERIOD) {
            self.check_connection()?;
            self.check_silence(sent_at)?;
            self.feed.check(&id, offset)?;
        }
        self.send_writes(&id, offset)
    }

    fn timeout(&self) -> Duration {
        self.instance.config.read().repl_timeout
    }

    fn send(&self, bytes: &[u8]) -> Result<(), Error> {
        let is_sent = self.outlet.send(bytes, self.timeout());
        is_sent.then_some(()).ok_or(Error::Gone)
    }

    fn check_connection(&self) -> Result<(), Error> {
        (!self.outlet.is_closed()).then_some(()).ok_or(Error::Gone)
    }

    fn check_silence(&self, begun: Instant) -> Result<(), Error> {
        let is_heard = self.outlet.silence(begun) <= self.timeout();
        is_heard.then_some(()).ok_or(Error::Silent)
    }

    /// Waits until a majority has all records so far, because quorum mode could still discard the others.
    fn await_commit(&self) -> Result<(), Error> {
        let begun = Instant::now();
        for database in self.instance.store.opened() {
            let left = self.timeout().saturating_sub(begun.elapsed());
            if !database.await_committed(database.last_record(), left, || !self.outlet.is_closed())
            {
                self.check_connection()?;
                return Err(Error::Unconfirmed);
            }
        }
        Ok(())
    }

    fn send_writes(&self, id: &str, mut offset: u64) -> Result<(), Error> {
        let begun = Instant::now();
        loop {
            let commands = self.feed.read(&self.instance, id, offset, IDLE_PERIOD)?;
            self.check_connection()?;
            // As in Redis, a client of `SYNC` knows no offsets and does not acknowledge writes.
            if matches!(self.request, Request::PSync(_)) {
                self.check_silence(begun)?;
            }
            if self.instance.import.is_active() {
                return Err(Error::Importing);
            }
            if !commands.is_empty() {
                self.await_commit()?;
                offset += commands.len() as u64;
                // If records were discarded during the wait, the backlog has ended and these commands are invalid.
                self.feed.check(id, offset)?;
                self.send(&commands)?;
            }
        }
    }

    fn send_snapshot(&self, start: &Start) -> Result<(), Error> {
        self.await_commit()?;
        if !self.options.accepts_end_mark {
            return self.send_with_length(start);
        }
        let mark = random_hex(40);
        self.send(format!("$EOF:{mark}\r\n").as_bytes())?;
        self.write_snapshot(start, |part| self.send(part))?;
        self.send(mark.as_bytes())
    }

    /// Writes the snapshot to a temporary file first, to learn its length.
    fn send_with_length(&self, start: &Start) -> Result<(), Error> {
        let directory = self.instance.config.read().dir.clone();
        let mut file = tempfile::tempfile_in(directory).map_err(Error::Spool)?;
        let (mut length, mut sent_at) = (0, Instant::now());
        self.write_snapshot(start, |part| {
            length += part.len() as u64;
            // The file may take at most half of the space that was free.
            if self
                .instance
                .store
                .space()
                .is_ok_and(|it| it.free_bytes < length)
            {
                return Err(Error::Spool(io::ErrorKind::StorageFull.into()));
            }
            if sent_at.elapsed() >= KEEP_ALIVE_PERIOD {
                sent_at = Instant::now();
                self.send(b"\n")?;
            }
            file.write_all(part).map_err(Error::Spool)
        })?;
        file.rewind().map_err(Error::Spool)?;
        self.send(format!("${length}\r\n").as_bytes())?;
        let mut part = vec![0; STEP_BYTES];
        loop {
            match file.read(&mut part).map_err(Error::Spool)? {
                0 => return Ok(()),
                count => self.send(&part[..count])?,
            }
        }
    }

    fn write_snapshot(
        &self,
        start: &Start,
        mut take: impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let failure = Cell::new(None);
        let mut sink = |part: &[u8]| failure.set(failure.take().or_else(|| take(part).err()));
        let check = || failure.take().map_or(Ok(()), Err);
        let mut file = RdbWriter::new(self.options.dialect, &mut sink);
        let count = if self.options.omits_keys {
            0
        } else {
            self.instance.store.count()
        };
        for database in StoredDatabase::all(count).chain([SYSTEM]) {
            let mut cursor = Some(0);
            while let Some(from) = cursor {
                let objects;
                (objects, cursor) = self.scan(database, from)?;
                write_objects(
                    &self.instance,
                    &objects,
                    &start.numbering,
                    start.time,
                    &mut file,
                )?;
                check()?;
            }
        }
        self.feed.end_snapshot(self.client)?;
        if file.simplified_streams > 0 {
            tracing::warn!(
                streams = file.simplified_streams,
                "the snapshot omits idempotent ids of streams, and gives released entries an empty consumer"
            );
        }
        file.finish();
        check()
    }

    /// Runs one step of the scan. Returns the objects to write with their databases, and the next cursor.
    fn scan(&self, number: StoredDatabase, cursor: u64) -> Result<(Copies, Option<u64>), Error> {
        let copied = self
            .instance
            .store
            .get(number)
            .map(|it| copy_objects(it, cursor));
        let (objects, next) = copied.transpose()?.unwrap_or_default();
        let place = match next {
            0 => (number.next(), 0),
            _ => (number, Cursors::KEYS.first_hash(next)),
        };
        let objects = self.feed.advance(self.client, objects, place)?;
        Ok((objects, (next != 0).then_some(next)))
    }
}
