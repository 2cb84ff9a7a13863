//! A task that reads Pika's monitor without a break, because Pika keeps unread lines in its memory without a limit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tandem_proto::value::encode_command;
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::line::{Line, Write};
use crate::copy::changes::Changes;
use crate::exchange::{Bytes, REPLY_TIMEOUT};
use crate::keyspace::pair::Place;
use crate::keyspace::pika::READING_MARKER;

const READ_BYTES: usize = 256 << 10;
/// Number of names above which a batch keeps none.
const KEYS_MAX: usize = 1_000_000;
/// Half of the lowest `timeout` of Pika.
const TRICKLE_INTERVAL: Duration = Duration::from_millis(500);
/// Length of the words in the command that keeps the connection open. Pika logs a line about each read of a longer one.
const TRICKLE_WORD_BYTES: usize = 4 << 10;
/// Their number, which lasts for three weeks.
const TRICKLE_WORDS: usize = 1000;

/// The lines up to a marker.
#[derive(Default)]
pub(super) struct Batch {
    marker: Bytes,
    pub(super) changes: Changes,
    /// The last command of each client; `None` if it is not a write.
    pub(super) last_commands: BTreeMap<Bytes, Option<Write>>,
}

/// How far a reader has come.
pub(super) enum Progress {
    /// It has read the marker.
    Complete,
    Behind,
    Broken,
}

pub(super) struct Reader {
    task: JoinHandle<()>,
    /// Holds at most one batch for each marker that was sent.
    batches: UnboundedReceiver<Batch>,
    /// The beginning of this reader's markers.
    prefix: String,
    marker_count: u64,
}

impl Reader {
    /// Returns once the server shows its commands.
    pub(super) async fn start(place: &Place) -> Result<Self> {
        let (input, mut output) = tokio::io::split(place.connect().await?.into_stream()?);
        let mut input = BufReader::with_capacity(READ_BYTES, input);
        output.write_all(&encode_command(["MONITOR"])).await?;
        output.flush().await?;
        // The line of another client's command can precede the reply.
        let mut first = Vec::new();
        let reading = timeout(REPLY_TIMEOUT, input.read_until(b'\n', &mut first));
        reading.await.context("MONITOR is not answered")??;
        ensure!(
            first.starts_with(b"+"),
            "{} refuses MONITOR; use the password in `requirepass`, or stop the writes and use --no-follow: {}",
            place.endpoint.server,
            first.trim_ascii().escape_ascii()
        );
        let random = getrandom::u64().map_err(anyhow::Error::msg)?;
        let prefix = format!("tandem-copy:{random:016x}:");
        let (sender, batches) = unbounded_channel();
        let collecting = collect(input, first, place.database, prefix.clone(), sender);
        let task = tokio::spawn(async move {
            tokio::select! {
                () = collecting => {}
                _ = trickle(output) => {}
            }
        });
        Ok(Self {
            task,
            batches,
            prefix,
            marker_count: 0,
        })
    }

    /// Returns a name that ends a batch when a command reads it.
    pub(super) fn next_marker(&mut self) -> Bytes {
        self.marker_count += 1;
        format!("{}{}", self.prefix, self.marker_count).into()
    }

    /// Returns the batches up to this marker, or those that arrive in time.
    pub(super) async fn receive(
        &mut self,
        marker: &[u8],
        wait: Duration,
    ) -> (Vec<Batch>, Progress) {
        let deadline = Instant::now() + wait;
        let mut batches: Vec<Batch> = Vec::new();
        while batches.last().is_none_or(|it| it.marker != marker) {
            match timeout_at(deadline, self.batches.recv()).await {
                Ok(Some(batch)) => batches.push(batch),
                Ok(None) => return (batches, Progress::Broken),
                Err(_) => return (batches, Progress::Behind),
            }
        }
        (batches, Progress::Complete)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Sends a batch for each marker, beginning with the line in `text`. Returns when the connection ends.
async fn collect(
    mut input: impl AsyncBufRead + Unpin,
    mut text: Bytes,
    database: u32,
    prefix: String,
    batches: UnboundedSender<Batch>,
) {
    let mut batch = Batch::default();
    // The clients that have announced a transaction without writes, and have not run it yet.
    let mut readers = BTreeSet::new();
    while text.ends_with(b"\n") {
        match Line::parse(&text) {
            Some(line) if line.checks_name(|it| it.starts_with(prefix.as_bytes())) => {
                batch.marker.clone_from(&line.words[1]);
                batch.add(line, database);
                drop(batches.send(std::mem::take(&mut batch)));
            }
            Some(line) if line.checks_name(|it| it == READING_MARKER) => {
                readers.insert(line.client);
            }
            Some(line) if line.is("multi") && readers.contains(&line.client) => {}
            Some(line) => {
                let was_reader = readers.remove(&line.client);
                if !was_reader || !line.is("exec") {
                    batch.add(line, database);
                }
            }
            None if text == b"+OK\r\n" => {}
            None => batch.changes.unnamed = Some("a line of MONITOR is not understood"),
        }
        text.clear();
        if input.read_until(b'\n', &mut text).await.is_err() {
            return;
        }
    }
}

impl Batch {
    fn add(&mut self, line: Line, database: u32) {
        let write = line.write(database);
        if let Some(write) = &write {
            write.report(&mut self.changes);
        }
        self.last_commands.insert(line.client, write);
        if self.changes.key_count() > KEYS_MAX {
            self.changes.written.clear();
            self.changes.gap = Some("the source has changed too many keys at once");
        }
    }
}

/// Keeps the connection open with a command that is never complete.
///
/// Pika closes a monitor that has sent nothing for `timeout`. A `PING` would be dangerous: Pika appends its reply to
/// the output without the lock under which other threads append their lines.
async fn trickle(mut output: impl AsyncWrite + Unpin) -> std::io::Result<()> {
    let header = format!("*{}\r\n", TRICKLE_WORDS + 1);
    let word = format!(
        "${TRICKLE_WORD_BYTES}\r\n{}\r\n",
        " ".repeat(TRICKLE_WORD_BYTES)
    );
    let words = std::iter::repeat_n(word.bytes(), TRICKLE_WORDS).flatten();
    for byte in header.bytes().chain(words) {
        sleep(TRICKLE_INTERVAL).await;
        output.write_all(&[byte]).await?;
        output.flush().await?;
    }
    Ok(())
}
