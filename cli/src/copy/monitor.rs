//! Learns the names of changed keys from Pika's `MONITOR`.
//!
//! Pika shows a command before it runs, so a key that is read at once may not have changed yet. Each write is therefore
//! reported a second time, when it has certainly ended: when its client has sent another command or has left, or when
//! the user has stopped the writers.
//!
//! ```text
//! line     one line of the monitor
//! reader   a task that collects the lines up to each marker
//! ```
//!
//! A poll sends a marker on another connection. Its line follows those of all earlier commands.

mod line;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::changes::Changes;
use crate::exchange::{Bytes, REPLY_TIMEOUT, info_field};
use crate::keyspace::remote::Remote;
use line::Write;
use reader::{Batch, Reader};

/// Time for which a poll waits for its marker. Pika sends the rest of a long backlog only with a later line.
const MARKER_WAIT: Duration = Duration::from_millis(100);
/// Interval at which the clients that have left are looked for.
const CLIENTS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Monitor {
    reader: Reader,
    /// The writes that may not have run yet, by the address of the client.
    open_writes: BTreeMap<Bytes, Write>,
    is_quiet: bool,
    /// Time of the first marker that has not come back.
    waiting_since: Option<Instant>,
    clients_listed_at: Instant,
    /// Reason why a change may go unnoticed.
    pub(super) limitation: Option<&'static str>,
}

impl Monitor {
    pub(super) async fn open(source: &mut Remote) -> Result<Self> {
        let mut monitor = Self {
            reader: Reader::start(source.place()).await?,
            open_writes: BTreeMap::new(),
            is_quiet: false,
            waiting_since: None,
            clients_listed_at: Instant::now(),
            limitation: None,
        };
        let replication = source.info("replication").await?;
        if replication.is_none_or(|it| info_field(&it, "master_host").is_some()) {
            monitor.limitation =
                Some("the source may replicate from another Pika, whose writes it applies late");
        }
        Ok(monitor)
    }

    pub(super) fn expect_quiet(&mut self) {
        self.is_quiet = true;
    }

    pub(super) async fn poll(&mut self, source: &mut Remote) -> Result<Changes> {
        let mut changes = Changes::default();
        let marker = self.reader.next_marker();
        source.ask(&[b"EXISTS".as_slice(), &marker]).await?;
        let waiting_since = *self.waiting_since.get_or_insert_with(Instant::now);
        let (batches, progress) = self.reader.receive(&marker, MARKER_WAIT).await;
        if !batches.is_empty() {
            self.waiting_since = None;
        }
        for batch in batches {
            self.accept(batch, &mut changes);
        }
        match progress {
            reader::Progress::Complete => {}
            reader::Progress::Behind if waiting_since.elapsed() < REPLY_TIMEOUT => {
                changes.is_behind = true;
            }
            reader::Progress::Behind | reader::Progress::Broken => {
                self.reader = Reader::start(source.place()).await?;
                self.waiting_since = None;
                changes.gap = Some("the connection for MONITOR broke");
            }
        }
        if self.is_quiet {
            self.end_writes(|_| true, &mut changes);
        } else if self.clients_listed_at.elapsed() >= CLIENTS_INTERVAL {
            self.clients_listed_at = Instant::now();
            if let Some(clients) = clients(source).await? {
                self.end_writes(|client| !clients.contains(client), &mut changes);
            }
        }
        Ok(changes)
    }

    fn accept(&mut self, batch: Batch, changes: &mut Changes) {
        changes.append(batch.changes);
        for (client, last) in batch.last_commands {
            if let Some(ended) = self.open_writes.remove(&client) {
                ended.report(changes);
            }
            self.open_writes.extend(last.map(|write| (client, write)));
        }
    }

    fn end_writes(&mut self, has_ended: impl Fn(&Bytes) -> bool, changes: &mut Changes) {
        for (_, write) in self
            .open_writes
            .extract_if(.., |client, _| has_ended(client))
        {
            write.report(changes);
        }
    }
}

/// Returns the addresses of all clients; `None` if the server does not tell.
async fn clients(source: &mut Remote) -> Result<Option<BTreeSet<Bytes>>> {
    let reply = source.call(&["CLIENT", "LIST"]).await?;
    let words = reply
        .as_bytes()
        .unwrap_or_default()
        .split(u8::is_ascii_whitespace);
    let addresses = words.filter_map(|word| word.strip_prefix(b"addr="));
    let addresses: BTreeSet<_> = addresses.map(<[u8]>::to_vec).collect();
    // A true list has at least this connection.
    Ok((!addresses.is_empty()).then_some(addresses))
}
