//! Reads many keys at once. Each round trip advances several keys by one step, and the sizes of earlier replies decide
//! how much the next ones ask for.
//!
//! A key that changes between its steps may yield a value that it never had. The caller has to read it again.

use anyhow::{Context as _, Result, bail, ensure};
use tandem_execute::{KeyCommand, normalized_json};
use tandem_merge::Kind;
use tandem_proto::number::{parse_f64, shortest};
use tandem_proto::shards::slot_of;
use tandem_proto::value::Value;

use super::dialect::Dialect;
use super::late::LateEntries;
use super::pace::Pace;
use super::part::{Digest, PART_BYTES, Part};
use super::pika::{Head, Pika};
use super::remote::Remote;
use super::stream;
use crate::exchange::{Bytes, Request, list, page, size, word, words};

/// Size of the first part of a string.
const FIRST_BYTES: usize = 64 << 10;
/// Number of elements in the first part of a collection, whose elements may be large.
const FIRST_COUNT: usize = 16;

enum Step {
    /// Type and expiry time.
    Head,
    /// Finds out whether a stream has entries. Pika 4 reports the type of one that is deleted.
    Presence,
    /// The server's count of the elements, by this command.
    Length(&'static [u8]),
    Text {
        offset: usize,
        length: usize,
    },
    /// A bitmap of Kvrocks, which only `GET` converts to a string.
    Bitmap,
    Items {
        index: usize,
    },
    Elements {
        cursor: Bytes,
    },
    FieldExpiry(Vec<Bytes>),
    /// Makes sure with this command that members of a set do not expire.
    MemberExpiry(&'static str, Vec<Bytes>),
    Stream(stream::Step),
    Document,
    /// The chunk of a Bloom filter that follows this iterator.
    Chunk(i64),
}

impl Step {
    /// Whether its replies have a part of the value, and so can be large.
    fn has_content(&self) -> bool {
        !matches!(self, Self::Head | Self::Presence | Self::Length(_))
    }
}

/// What a reading is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Copy,
    /// Also asks for the number of elements, which reveals a scan that leaves some out.
    Comparison,
    /// Like `Comparison`, but skips the entries of a stream.
    ComparisonOfGroups,
}

/// A key that is being read.
pub(crate) struct Reading<'k> {
    pub(crate) key: &'k [u8],
    /// The name of its value on the server. It differs from `key` for a renamed value of Pika.
    name: &'k [u8],
    purpose: Purpose,
    /// The server's count of the elements, if it was asked for.
    pub(crate) length: Option<i64>,
    pub(crate) has_expiring_fields: bool,
    /// `None` if the key is missing.
    pub(crate) kind: Option<Kind>,
    pub(crate) expires_at_ms: Option<i64>,
    /// Parts that the caller has not taken yet.
    pub(crate) parts: Vec<Part>,
    /// Reason why the key cannot be read to its end.
    pub(crate) failure: Option<String>,
    /// Digest of the pending ids of a stream that are not among the parts, because their entries are deleted.
    pub(crate) omitted: Option<Digest>,
    /// The groups of a stream that the parts create before their late entries.
    pub(crate) late: Vec<LateEntries>,
    /// Words that precede each of its commands.
    pub(crate) prefix: &'static [&'static [u8]],
    /// Memory that all replies so far have taken.
    pub(crate) bytes: usize,
    /// Remaining steps, the last one first.
    steps: Vec<Step>,
    /// Number of elements to ask for.
    count: usize,
    /// Expected size of the next part. `None` before the first.
    part_bytes: Option<usize>,
}

/// Advances as many readings as fit into one round trip. Returns `false` if all had ended before.
pub(crate) async fn advance(remote: &mut Remote, readings: &mut [Reading<'_>]) -> Result<bool> {
    let first_part_bytes = remote.first_part_bytes.unwrap_or(PART_BYTES);
    let (mut request, mut asked, mut expected) = (Request::default(), Vec::new(), 0);
    for reading in readings {
        if expected < remote.pace.round_bytes()
            && let Some(step) = reading.steps.pop()
        {
            if step.has_content() {
                expected += reading.part_bytes.unwrap_or(first_part_bytes);
            }
            let before = request.count;
            request.prefix = reading.prefix;
            reading.request(&step, remote.dialect, &mut request);
            asked.push((reading, step, request.count - before));
        }
    }
    let mut replies = remote.read(&request).await?.into_iter();
    let mut largest_first = None;
    for (reading, step, count) in asked {
        let replies: Vec<_> = replies.by_ref().take(count).collect();
        let refusal = remote.refusal(&replies)?;
        if let (Step::Head, Some(pika)) = (&step, remote.dialect.pika()) {
            let head = pika.head(reading.key, &replies, &mut remote.extras, now_ms());
            reading.accept_head(head, remote.dialect);
            continue;
        }
        if let Some(refusal) = refusal {
            reading.fail(refusal);
            continue;
        }
        let bytes: usize = replies.iter().map(size).sum();
        reading.bytes += bytes;
        if reading.part_bytes.is_none() && step.has_content() {
            largest_first = largest_first.max(Some(bytes));
        }
        if let Err(error) = reading.accept(step, replies, bytes, remote.dialect, remote.pace) {
            reading.fail(error.to_string());
        }
    }
    if let Some(bytes) = largest_first {
        remote.first_part_bytes = Some(bytes.max(first_part_bytes / 2));
    }
    Ok(request.count > 0)
}

/// Reads only the types and expiry times of keys.
pub(crate) async fn heads<'k>(remote: &mut Remote, keys: &'k [Bytes]) -> Result<Vec<Reading<'k>>> {
    let begin = |key: &'k Bytes| Reading::new(key, Purpose::Copy);
    let mut readings: Vec<_> = keys.iter().map(begin).collect();
    advance(remote, &mut readings).await?;
    for reading in &mut readings {
        reading.steps.retain(|step| matches!(step, Step::Presence));
    }
    advance(remote, &mut readings).await?;
    Ok(readings)
}

/// Returns for each key whether reading it finds a value, or fails.
pub(super) async fn are_readable(remote: &mut Remote, keys: &[Bytes]) -> Result<Vec<bool>> {
    let readings = heads(remote, keys).await?;
    Ok(readings.iter().map(|it| !it.is_missing()).collect())
}

impl<'k> Reading<'k> {
    pub(crate) fn new(key: &'k [u8], purpose: Purpose) -> Self {
        Self {
            key,
            name: key,
            purpose,
            length: None,
            has_expiring_fields: false,
            kind: None,
            expires_at_ms: None,
            parts: Vec::new(),
            failure: None,
            omitted: None,
            late: Vec::new(),
            prefix: &[],
            bytes: 0,
            steps: vec![Step::Head],
            count: FIRST_COUNT,
            part_bytes: None,
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.steps.is_empty()
    }

    pub(crate) fn is_missing(&self) -> bool {
        self.kind.is_none() && self.failure.is_none()
    }

    pub(crate) fn abandon(&mut self) {
        self.steps.clear();
        self.parts.clear();
    }

    pub(crate) fn fail(&mut self, reason: String) {
        self.abandon();
        self.failure = Some(reason);
    }

    fn request(&self, step: &Step, dialect: Dialect, request: &mut Request) {
        let (key, text) = (self.name, |number: usize| number.to_string().into_bytes());
        match step {
            Step::Head if let Some(pika) = dialect.pika() => pika.ask_head(key, request),
            Step::Presence => request.push(&[b"XLEN", key]),
            Step::Length(command) => request.push(&[command, key]),
            Step::Head => {
                request.push(&[b"TYPE", key]);
                request.push(&[
                    if dialect.has_expiry_time {
                        b"PEXPIRETIME"
                    } else {
                        b"PTTL"
                    },
                    key,
                ]);
            }
            Step::Text { offset, length } => {
                request.push(&[b"GETRANGE", key, &text(*offset), &text(offset + length - 1)]);
            }
            Step::Bitmap => request.push(&[b"GET", key]),
            Step::Items { index } => {
                request.push(&[b"LRANGE", key, &text(*index), &text(index + self.count - 1)]);
            }
            Step::Elements { cursor } => {
                let command = match self.kind {
                    Some(Kind::Hash) => b"HSCAN",
                    Some(Kind::Zset) => b"ZSCAN",
                    _ => b"SSCAN",
                };
                request.push(&[command, key, cursor, b"COUNT", &text(self.count)]);
            }
            Step::FieldExpiry(fields) => {
                let count = text(fields.len());
                let mut words: Vec<&[u8]> = vec![b"HPEXPIRETIME", key, b"FIELDS", &count];
                words.extend(fields.iter().map(Vec::as_slice));
                request.push(&words);
            }
            Step::MemberExpiry(command, members) => {
                let count = text(members.len());
                let mut words: Vec<&[u8]> = vec![command.as_bytes(), key, b"MEMBERS", &count];
                words.extend(members.iter().map(Vec::as_slice));
                request.push_for(Some(slot_of(key)), &words);
            }
            Step::Stream(step) => step.request(key, &text(self.count), request),
            Step::Document => request.push(&[b"JSON.GET", key]),
            Step::Chunk(iterator) => {
                request.push(&[b"BF.SCANDUMP", key, iterator.to_string().as_bytes()]);
            }
        }
    }

    /// Interprets the replies to one step, which take `bytes` of memory.
    fn accept(
        &mut self,
        step: Step,
        mut replies: Vec<Value>,
        bytes: usize,
        dialect: Dialect,
        pace: Pace,
    ) -> Result<()> {
        let count = self.count;
        if let Step::Items { .. } | Step::Elements { .. } | Step::Stream(stream::Step::Entries(_)) =
            step
        {
            let element_bytes = bytes.div_ceil(count);
            self.count =
                (pace.part_bytes() / element_bytes).clamp(1, pace.elements().min(8 * count));
            self.part_bytes = Some(self.count * element_bytes);
        }
        let mut reply = || replies.pop().context("no reply");
        match step {
            Step::Head => {
                let expiry = reply()?
                    .as_integer()
                    .context("the expiry time is not a number")?;
                let origin = if dialect.has_expiry_time { 0 } else { now_ms() };
                self.expires_at_ms = (expiry >= 0).then(|| origin.saturating_add(expiry));
                let name = word(reply()?)?;
                // The key may have expired between the two commands.
                self.begin(if expiry == -2 { b"none" } else { &name }, dialect)?;
            }
            Step::Text { offset, length } => {
                let text = text(reply()?)?;
                if text.len() == length {
                    self.steps.push(Step::Text {
                        offset: offset + length,
                        length: pace.part_bytes(),
                    });
                    self.part_bytes = Some(pace.part_bytes());
                }
                self.parts.push(Part::Text(text));
            }
            Step::Presence if reply()?.as_integer() == Some(0) => {
                self.kind = None;
                self.abandon();
            }
            Step::Presence => {}
            Step::Length(_) => self.length = reply()?.as_integer(),
            Step::Bitmap => self.parts.push(Part::Text(text(reply()?)?)),
            Step::Items { index } => {
                let items = words(reply()?)?;
                if items.len() == count {
                    self.steps.push(Step::Items {
                        index: index + count,
                    });
                }
                self.parts.push(Part::Items(items));
            }
            Step::Elements { cursor } => self.accept_elements(reply()?, &cursor, count, dialect)?,
            Step::FieldExpiry(fields) => {
                for (field, time) in fields.into_iter().zip(list(reply()?)?) {
                    // A field that has expired since it was read, and has -2, gets a time in the past.
                    if let Some(time) = time.as_integer().filter(|time| *time != -1) {
                        let command = KeyCommand::expire_field(&field, time.max(1).cast_unsigned());
                        self.parts.push(Part::Command(command));
                        self.has_expiring_fields = true;
                    }
                }
            }
            Step::MemberExpiry(..) => ensure!(
                list(reply()?)?
                    .iter()
                    .all(|it| matches!(it.as_integer(), Some(-1 | -2))),
                "members of this set expire, which Tandem cannot store; remove their expiry times, or use a hash"
            ),
            Step::Document => self.accept_document(reply()?)?,
            Step::Chunk(_) => self.accept_chunk(reply()?)?,
            Step::Stream(step) => {
                let progress = step.accept(replies, count, dialect)?;
                self.parts.extend(progress.parts);
                self.late.extend(progress.late);
                self.steps
                    .extend(progress.steps.into_iter().map(Step::Stream));
                for part in &progress.omitted {
                    self.omitted.get_or_insert_default().add(part);
                }
            }
        }
        Ok(())
    }

    fn accept_head(&mut self, head: Result<Option<Head<'k>>>, dialect: Dialect) {
        let begun = head.and_then(|head| {
            let Some(head) = head else {
                return Ok(());
            };
            self.name = head.name;
            self.expires_at_ms = head.expires_at_ms;
            self.begin(head.kind.name().as_bytes(), dialect)
        });
        if let Err(error) = begun {
            self.fail(error.to_string());
        }
    }

    fn begin(&mut self, type_name: &[u8], dialect: Dialect) -> Result<()> {
        let elements = Step::Elements { cursor: "0".into() };
        let (kind, step) = match type_name {
            b"none" => return Ok(()),
            b"string" => (
                Kind::String,
                Step::Text {
                    offset: 0,
                    length: FIRST_BYTES,
                },
            ),
            b"bitmap" => (Kind::String, Step::Bitmap),
            b"list" => (Kind::List, Step::Items { index: 0 }),
            b"set" => (Kind::Set, elements),
            b"hash" => (Kind::Hash, elements),
            b"zset" => (Kind::Zset, elements),
            b"stream" if self.purpose == Purpose::ComparisonOfGroups => {
                (Kind::Stream, Step::Stream(stream::Step::Counters))
            }
            b"stream" => (
                Kind::Stream,
                Step::Stream(stream::Step::Entries("-".into())),
            ),
            b"ReJSON-RL" => (Kind::Json, Step::Document),
            b"MBbloom--" if dialect.is_kvrocks() => {
                bail!("Kvrocks cannot export a Bloom filter; add its items again")
            }
            b"MBbloom--" => (Kind::Bloom, Step::Chunk(0)),
            other => bail!("the type `{}` cannot be read", other.escape_ascii()),
        };
        if matches!(step, Step::Bitmap | Step::Chunk(_)) {
            self.part_bytes = Some(PART_BYTES);
        }
        self.kind = Some(kind);
        self.steps.push(step);
        if self.purpose != Purpose::Copy {
            self.steps.extend(length_command(kind).map(Step::Length));
        }
        if kind == Kind::Stream && dialect.pika().is_some_and(Pika::has_strict_types) {
            self.steps.push(Step::Presence);
        }
        Ok(())
    }

    fn accept_document(&mut self, reply: Value) -> Result<()> {
        // The key may have gone since its type was read.
        if reply != Value::Null {
            let text = word(reply)?;
            let normalized =
                normalized_json(&text).context("the document is too large or too deep")?;
            self.parts.push(Part::Document { text, normalized });
        }
        Ok(())
    }

    fn accept_chunk(&mut self, reply: Value) -> Result<()> {
        let [iterator, bytes] = <[Value; 2]>::try_from(list(reply)?)
            .ok()
            .context("not a chunk")?;
        let iterator = iterator
            .as_integer()
            .context("the iterator is not a number")?;
        if iterator != 0 {
            self.steps.push(Step::Chunk(iterator));
            self.parts.push(Part::Chunk {
                iterator,
                bytes: word(bytes)?,
            });
        }
        Ok(())
    }

    fn accept_elements(
        &mut self,
        reply: Value,
        asked: &[u8],
        count: usize,
        dialect: Dialect,
    ) -> Result<()> {
        let (cursor, mut words) = page(reply)?;
        let width = if self.kind == Some(Kind::Set) { 1 } else { 2 };
        // The cursor of Kvrocks can be the last name of a full page, so the name `0` looks like the end.
        let is_full = words.len() == count * width;
        if dialect.is_kvrocks() && cursor == b"0" && is_full && words[words.len() - width] == b"0" {
            bail!("the scan ends early; set `redis-cursor-compatible yes` in Kvrocks");
        }
        if cursor != b"0" {
            // The cursor of Pika counts the elements so far. A scan with one that it has forgotten starts over.
            ensure!(
                dialect.pika().is_none() || (cursor.len(), &cursor[..]) > (asked.len(), asked),
                "Pika has forgotten the cursor; try again while fewer clients scan collections"
            );
            self.steps.push(Step::Elements { cursor });
        }
        if self.kind == Some(Kind::Hash) && dialect.has_field_expiry && !words.is_empty() {
            self.steps.push(Step::FieldExpiry(
                words.iter().step_by(2).cloned().collect(),
            ));
        }
        if let Some(command) = dialect.member_expiry
            && self.kind == Some(Kind::Set)
            && !words.is_empty()
        {
            self.steps.push(Step::MemberExpiry(command, words.clone()));
        }
        if self.kind == Some(Kind::Zset) {
            for [member, score] in words.as_chunks_mut().0 {
                // Servers print the same score differently. Adding zero removes the sign of -0.
                let number = parse_f64(score).context("a score is not a number")? + 0.0;
                *score = std::mem::replace(member, shortest(number).into());
            }
        }
        let command = KeyCommand::new(KeyCommand::adding(self.kind.unwrap_or(Kind::Set)), words);
        self.parts.push(Part::Elements { command, width });
        Ok(())
    }
}

/// Returns the command that counts the elements of a collection.
fn length_command(kind: Kind) -> Option<&'static [u8]> {
    match kind {
        Kind::Hash => Some(b"HLEN"),
        Kind::List => Some(b"LLEN"),
        Kind::Set => Some(b"SCARD"),
        Kind::Zset => Some(b"ZCARD"),
        Kind::Stream => Some(b"XLEN"),
        _ => None,
    }
}

fn text(reply: Value) -> Result<Bytes> {
    match reply {
        Value::Null => Ok(Vec::new()),
        reply => word(reply),
    }
}

pub(crate) fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}
