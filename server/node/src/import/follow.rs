//! The thread of an import: the replica's side of `PSYNC` (`syncWithMaster` in Redis' `replication.c`).
//!
//! ```text
//! connecting ─ FULLRESYNC ─▶ loading ─▶ streaming ─ data that cannot be applied ─▶ failed
//!   ▲      └── CONTINUE ──────────────────▲   │
//!   └──────────── connection lost ────────────┘
//! ```

use super::connection::{Blocking, SourceConnection};
use super::error::ImportError;
use super::writer::Writer;
use super::{replay, snapshot, usage};
use crate::state::server::Server;
use bytes::Buf;
use std::convert::Infallible;
use std::io::{self, Read};
use std::time::{Duration, Instant};
use tandem_config::Secret;
use tandem_execute::{RdbError, RdbFile};
use tandem_instance::base::writes::{Durability, Write};
use tandem_instance::import_state::{Marker, Phase, Position, Progress, Source};
use tandem_link::Frontier;
use tandem_lock::MutexGuard;
use tandem_merge::Dot;
use tandem_proto::resp::{Args, Limits, Parsed, parse_command};
use tandem_store::{Database, SYSTEM};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Longest wait for other instances to refuse reads before a snapshot, and the interval at which they are checked.
const READERS_TIMEOUT: Duration = Duration::from_secs(10);
const READERS_PERIOD: Duration = Duration::from_millis(2);
/// Largest command or transaction (`client-query-buffer-limit` in Redis).
const TRANSACTION_BYTES_MAX: usize = 1 << 30;
/// Version of Valkey that introduced the newest snapshot format that can be read.
const VALKEY_VERSION: &str = "9.0.0";

pub(super) struct Follower<'f> {
    pub(super) server: &'f Server,
    pub(super) source: Source,
    pub(super) blocking: &'f Blocking,
    pub(super) marker: Marker,
    /// `None` unless the data is exactly that of a position.
    pub(super) position: Option<Position>,
}

impl Follower<'_> {
    /// Follows the source until the import is cancelled or fails. Returns the position in the first case.
    pub(super) fn run(mut self) -> Option<Position> {
        while !self.blocking.cancel.is_cancelled() {
            let Err(error) = self.session();
            let is_transient = matches!(error, ImportError::Connection(_));
            let names_keys = error.may_name_keys();
            let error = error.into_line();
            if !is_transient {
                let shown = if names_keys {
                    "see INFO replication"
                } else {
                    &error
                };
                tracing::error!(source = %self.source.target, error = shown, "import failed");
                // If this cannot be written, a cut-over cannot be written either.
                drop(self.set_incomplete(true));
                self.enter(Phase::Failed, Some(error));
                return None;
            }
            if !self.blocking.cancel.is_cancelled()
                && self.progress().error.as_ref() != Some(&error)
            {
                tracing::warn!(source = %self.source.target, error, "import disconnected, retrying");
            }
            self.enter(Phase::Connecting, Some(error));
            drop(
                self.blocking
                    .wait::<()>(RETRY_DELAY, std::future::pending()),
            );
        }
        self.position
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.server.instance.import.progress.lock()
    }

    fn enter(&self, phase: Phase, error: Option<String>) {
        let mut progress = self.progress();
        (progress.phase, progress.error) = (phase, error);
    }

    fn set_incomplete(&mut self, is_incomplete: bool) -> Result<(), ImportError> {
        // Another master may have ended the import.
        let current = self.server.instance.import.marker();
        if current.is_none_or(|current| current.instance_id != self.marker.instance_id) {
            return Err(ImportError::OtherImporter);
        }
        self.marker.is_incomplete = is_incomplete;
        Writer::new(self.server).set_marker(Some(&self.marker))
    }

    /// Waits until reads are refused, here and on the linked instances. Those receive each database separately, so the
    /// removal of the old keys could overtake the marker.
    fn await_readers(&self) -> Result<(), ImportError> {
        let deadline = Instant::now() + READERS_TIMEOUT;
        let is_over = || Instant::now() >= deadline || self.blocking.cancel.is_cancelled();
        self.server.await_workers(is_over);
        let system = self.server.instance.store.open_stored(SYSTEM)?;
        let (Some(links), Some(origin)) = (self.server.links(), system.own()) else {
            return Ok(());
        };
        let sequence = system.commit().history.vv.high(origin);
        let marker = [Write {
            database: SYSTEM,
            dot: Dot { origin, sequence },
            lsn: system.last_record(),
        }];
        while links.any_lacks(&marker) && !is_over() {
            std::thread::sleep(READERS_PERIOD);
        }
        Ok(())
    }

    fn session(&mut self) -> Result<Infallible, ImportError> {
        let mut connection =
            SourceConnection::open(&self.server.instance, self.blocking, &self.source)?;
        let answer = self.handshake(&mut connection)?;
        let words: Vec<&str> = answer.split(' ').collect();
        let mut position = match (&words[..], self.position.take()) {
            (["CONTINUE", new_id @ ..], Some(mut position)) => {
                if let [id] = new_id {
                    (*id).clone_into(&mut position.replication_id);
                }
                self.progress().partial_syncs += 1;
                position
            }
            (["FULLRESYNC", id, offset], _) if let Ok(offset @ 0..) = offset.parse::<i64>() => {
                Position {
                    replication_id: (*id).to_owned(),
                    offset: offset as u64,
                    database: self.load(&mut connection)?,
                }
            }
            _ => return Err(io::Error::other(format!("it answered PSYNC with `{answer}`")).into()),
        };
        tracing::info!(source = %self.source.target, position = position.offset, "import is streaming");
        self.enter(Phase::Streaming, None);
        let ended = self.stream(&mut connection, &mut position);
        self.position = Some(position);
        ended
    }

    /// Returns the answer to `PSYNC`.
    fn handshake(&self, connection: &mut SourceConnection<'_>) -> io::Result<String> {
        let config = self.server.instance.config.read().clone();
        let credentials = self.source.credentials.clone();
        let credentials = credentials.unwrap_or_else(|| config.master_credentials());
        if !credentials.is_empty() {
            let words = ["AUTH"]
                .into_iter()
                .chain(credentials.iter().map(Secret::expose));
            connection.call(&words.collect::<Vec<_>>())?;
        }
        connection.call(&[
            "REPLCONF",
            "listening-port",
            &config.client_port().to_string(),
        ])?;
        connection.call(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
        // Without this, Valkey writes an old format and fails on hash fields that expire. Redis refuses the option.
        connection.request(&["REPLCONF", "version", VALKEY_VERSION])?;
        self.check_commands(connection)?;
        match &self.position {
            Some(at) => {
                connection.call(&["PSYNC", &at.replication_id, &(at.offset + 1).to_string()])
            }
            None => connection.call(&["PSYNC", "?", "-1"]),
        }
    }

    /// Warns of the commands that applications would miss. The replication stream shows only those that write.
    fn check_commands(&self, connection: &mut SourceConnection<'_>) -> io::Result<()> {
        let found = match connection.info("commandstats")? {
            Some(statistics) => usage::missing_commands([statistics.as_str()]),
            None => Some("the source refuses INFO, so its commands were not checked".to_owned()),
        };
        let earlier = std::mem::replace(&mut self.progress().command_warning, found.clone());
        if let Some(warning) = found.filter(|_| earlier.is_none()) {
            self.warn(&warning);
        }
        Ok(())
    }

    fn warn(&self, warning: &str) {
        tracing::warn!(source = %self.source.target, warning, "applications may not work after the import");
    }

    /// Loads a snapshot, which is preceded by its size or enclosed in a delimiter. Returns the selected database.
    fn load(&mut self, connection: &mut SourceConnection<'_>) -> Result<u32, ImportError> {
        tracing::info!(source = %self.source.target, "import is loading a snapshot");
        self.enter(Phase::Loading, None);
        self.progress().keys = 0;
        let line = connection.line()?;
        let delimiter = line.strip_prefix("$EOF:");
        let size = line.strip_prefix('$').and_then(|size| size.parse().ok());
        if size.is_none() && delimiter.is_none() {
            return Err(io::Error::other(format!("it sent `{line}` instead of a snapshot")).into());
        }
        let mut input = Read::take(connection, size.unwrap_or(u64::MAX));
        let mut file = RdbFile::open(&mut input)?;
        self.set_incomplete(true)?;
        self.await_readers()?;
        let mut writer = Writer::new(self.server);
        snapshot::load(&mut file, &mut writer)?;
        if file.has_search_indexes {
            self.warn(usage::SEARCH_INDEXES);
        }
        let database = writer.select(file.stream_database)?;
        let mut end = vec![0; delimiter.map_or(0, str::len)];
        input.read_exact(&mut end)?;
        if delimiter.map_or(input.limit() > 0, |delimiter| end != delimiter.as_bytes()) {
            return Err(RdbError::Invalid("end").into());
        }
        let databases = self.server.instance.store.selectable();
        self.marker.loaded = databases
            .map(|database| (database.number, own_records(database)))
            .collect();
        self.marker.awaits_snapshot = false;
        self.set_incomplete(false)?;
        self.progress().full_syncs += 1;
        Ok(database)
    }

    fn stream(
        &self,
        connection: &mut SourceConnection<'_>,
        position: &mut Position,
    ) -> Result<Infallible, ImportError> {
        let mut writer = Writer::new(self.server);
        let limits = Limits {
            args_max: 1 << 26,
            ..Limits::default()
        };
        let invalid = |reason: String| ImportError::Command {
            command: "a request".to_owned(),
            reason,
        };
        let (mut args, mut commands) = (Args::new(), Vec::new());
        // After a snapshot without a disk, the source waits for an acknowledgement.
        let (mut owes_ack, mut is_in_transaction, mut unapplied) = (true, false, 0);
        loop {
            let parsed = parse_command(&connection.input, &limits, &mut args);
            let consumed = match parsed.map_err(|error| invalid(error.to_string()))? {
                Parsed::Complete { consumed } => consumed,
                Parsed::Incomplete { need } => {
                    match self.server.durability() {
                        Durability::Written => writer.flush()?,
                        Durability::Durable => writer.sync()?,
                    }
                    self.progress().offset = position.offset;
                    connection.applied = Some(position.offset);
                    if std::mem::take(&mut owes_ack) {
                        connection.send_heartbeat()?;
                    }
                    let need = need.max(connection.input.len() + 1);
                    if unapplied + need > TRANSACTION_BYTES_MAX {
                        return Err(invalid("it is larger than 1 GiB".to_owned()));
                    }
                    while connection.input.len() < need {
                        connection.receive()?;
                    }
                    continue;
                }
            };
            let words: Vec<Vec<u8>> = args
                .view(&connection.input)
                .iter()
                .map(<[u8]>::to_vec)
                .collect();
            connection.input.advance(consumed);
            unapplied += consumed;
            match words
                .first()
                .map(|name| name.to_ascii_lowercase())
                .as_deref()
            {
                None => {}
                Some(b"multi") => is_in_transaction = true,
                Some(b"exec") => is_in_transaction = false,
                Some(b"replconf") => owes_ack = true,
                Some(_) => commands.push(words),
            }
            if !is_in_transaction {
                replay::apply(&mut writer, &commands, &mut position.database)?;
                commands.clear();
                position.offset += std::mem::take(&mut unapplied) as u64;
            }
        }
    }
}

/// Returns the records that this instance has written to a database since it became its primary.
fn own_records(database: &Database) -> Frontier {
    let commit = database.commit();
    let history = &commit.history;
    let frontier = database.own().and_then(|own| {
        let origin = history.origins.origin(own)?;
        Some(Frontier::up_to(origin, history.vv.high(own)))
    });
    frontier.unwrap_or_default()
}
