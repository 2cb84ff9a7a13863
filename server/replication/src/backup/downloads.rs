//! Backups that outlive their connection. Each keeps its latest pieces, because those may not have arrived.

use super::session::{Transfer, Transient, database};
use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tandem_instance::Instance;
use tandem_link::backup::{Content, WINDOW_PIECES};
use tandem_lock::{Mutex, order};
use tandem_store::resync::Source;

/// Size of a piece of frames. A window of them has 32 MiB.
const PIECE_BYTES: usize = 256 << 10;
const DOWNLOADS_MAX: usize = 4;
/// Time without a request after which a download ends.
const IDLE_MAX: Duration = Duration::from_mins(2);

const UNKNOWN: Transient = Transient("this instance no longer has the backup; repeat the backup");
const NOT_KEPT: Transient = Transient("this piece is not available; repeat the backup");

/// The downloads of an instance, by id. A download is never dropped under this lock, because that locks its database.
#[derive(Default)]
pub struct Downloads(Mutex<BTreeMap<u64, Entry>>);

impl std::fmt::Debug for Downloads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Downloads").finish_non_exhaustive()
    }
}

struct Entry {
    /// Name of the only user who may use it.
    user: String,
    used_at: Instant,
    download: Arc<Mutex<Download, order::Transfer>>,
}

impl Downloads {
    /// Begins a download, and returns its id. `version` is that of the numberings when the client connected.
    pub fn open(&self, user: &str, version: u64) -> Result<u64> {
        let id = getrandom::u64().map_err(|error| anyhow!("failed to choose an id: {error}"))?;
        let mut all = self.0.lock();
        ensure!(
            all.len() < DOWNLOADS_MAX,
            Transient("too many backups are running; try again later")
        );
        let download = Download {
            version,
            begun: BTreeSet::new(),
            current: None,
        };
        let entry = Entry {
            user: user.to_owned(),
            used_at: Instant::now(),
            download: Arc::new(Mutex::new(download)),
        };
        all.insert(id, entry);
        Ok(id)
    }

    /// Returns a download of this user, and postpones its expiry.
    pub fn touch(&self, user: &str, id: u64) -> Result<Arc<Mutex<Download, order::Transfer>>> {
        let mut all = self.0.lock();
        let found = all.get_mut(&id).filter(|entry| entry.user == user);
        let entry = found.ok_or(UNKNOWN)?;
        entry.used_at = Instant::now();
        Ok(Arc::clone(&entry.download))
    }

    pub fn close(&self, user: &str, id: u64) -> Result<()> {
        let download = self.touch(user, id)?;
        self.0.lock().remove(&id);
        drop(download);
        Ok(())
    }

    /// Ends the downloads whose clients have not returned.
    pub fn expire(&self, now: Instant) {
        let mut expired = Vec::new();
        self.0.lock().retain(|_, entry| {
            let is_idle = now.saturating_duration_since(entry.used_at) >= IDLE_MAX;
            if is_idle {
                expired.push(Arc::clone(&entry.download));
            }
            !is_idle
        });
        if !expired.is_empty() {
            tracing::info!(count = expired.len(), "abandoned backups ended");
        }
    }
}

/// The backup of any number of databases, one after the other.
pub struct Download {
    version: u64,
    /// No content begins twice, so a late request from a broken connection changes nothing.
    begun: BTreeSet<Content>,
    /// `None` at the start, and after a failure.
    current: Option<Sequence>,
}

impl Download {
    /// Returns a piece. Blocks. `generation` is that of the quorum when the command began.
    pub fn read(
        &mut self,
        instance: &Instance,
        content: Content,
        index: usize,
        generation: u64,
    ) -> Result<Bytes> {
        if index == 0 && !self.begun.contains(&content) {
            self.begin(instance, content)?;
        }
        let current = self.current.as_mut().filter(|it| it.content == content);
        let sequence = current.ok_or(NOT_KEPT)?;
        if index == sequence.window.end && !sequence.window.is_complete {
            match sequence.produce(instance, self.version) {
                Ok(bytes) => sequence.window.push(Piece { bytes, generation }),
                Err(error) => {
                    self.current = None;
                    return Err(error);
                }
            }
        }
        Ok(sequence.window.get(index, generation).ok_or(NOT_KEPT)?)
    }

    fn begin(&mut self, instance: &Instance, content: Content) -> Result<()> {
        let sequence = match content {
            Content::Frames(number) => Sequence::begin(instance, number, self.version)?,
            Content::Digest(number) => {
                let saved = self
                    .current
                    .take_if(|it| it.content == Content::Frames(number) && it.window.is_complete);
                let mut sequence =
                    saved.context("the backup has not ended; read it before its digest")?;
                sequence.content = content;
                sequence.window = Window::default();
                sequence
            }
        };
        self.current = Some(sequence);
        self.begun.insert(content);
        Ok(())
    }
}

/// The content that a client is reading.
struct Sequence {
    content: Content,
    transfer: Transfer,
    /// Frames that are not in a piece yet. It is empty only after the last frame.
    unread: Bytes,
    window: Window,
    /// A scan that is never read. It keeps the log until the digest is complete, however late the client asks for that.
    log_guard: Option<Source>,
}

impl Sequence {
    fn begin(instance: &Instance, number: u32, version: u64) -> Result<Self> {
        let mut transfer = Transfer::Idle;
        let unread = transfer.read(instance, number, version)?;
        Ok(Self {
            content: Content::Frames(number),
            log_guard: Some(Source::begin(database(instance, number)?)?),
            transfer,
            unread,
            window: Window::default(),
        })
    }

    /// Returns the next piece, or an empty one at the end.
    fn produce(&mut self, instance: &Instance, version: u64) -> Result<Bytes> {
        match self.content {
            Content::Frames(number) => {
                let mut piece = Vec::with_capacity(PIECE_BYTES);
                while piece.len() < PIECE_BYTES && !self.unread.is_empty() {
                    let length = self.unread.len().min(PIECE_BYTES - piece.len());
                    piece.extend_from_slice(&self.unread.split_to(length));
                    if self.unread.is_empty() {
                        self.unread = self.transfer.read(instance, number, version)?;
                    }
                }
                Ok(piece.into())
            }
            Content::Digest(number) => {
                let Some(digest) = self.transfer.digest(instance, number, version)? else {
                    drop(self.log_guard.take());
                    return Ok(Bytes::new());
                };
                Ok(serde_json::to_vec(&digest)?.into())
            }
        }
    }
}

struct Piece {
    bytes: Bytes,
    /// Generation of the quorum in which it was read. A later one may have discarded writes that it shows.
    generation: u64,
}

/// The latest pieces of a sequence.
#[derive(Default)]
struct Window {
    pieces: VecDeque<Piece>,
    /// Index after the last piece.
    end: usize,
    is_complete: bool,
}

impl Window {
    fn push(&mut self, piece: Piece) {
        if piece.bytes.is_empty() {
            self.is_complete = true;
            return;
        }
        if self.pieces.len() == WINDOW_PIECES {
            self.pieces.pop_front();
        }
        self.pieces.push_back(piece);
        self.end += 1;
    }

    fn get(&self, index: usize, generation: u64) -> Option<Bytes> {
        if index >= self.end {
            return self.is_complete.then(Bytes::new);
        }
        let first = self.end - self.pieces.len();
        let piece = self.pieces.get(index.checked_sub(first)?)?;
        (piece.generation == generation).then(|| piece.bytes.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downloads_are_limited_in_number_and_time() {
        let downloads = Downloads::default();
        let before = Instant::now();
        for _ in 0..DOWNLOADS_MAX {
            downloads.open("user", 0).unwrap();
        }
        downloads.expire(before + IDLE_MAX / 2);
        assert!(downloads.open("user", 0).is_err());
        downloads.expire(Instant::now() + IDLE_MAX);
        assert!(downloads.open("user", 0).is_ok());
    }

    #[test]
    fn a_download_belongs_to_its_user() {
        let downloads = Downloads::default();
        let id = downloads.open("user", 0).unwrap();
        assert!(downloads.touch("other", id).is_err());
        assert!(downloads.close("other", id).is_err());
        downloads.close("user", id).unwrap();
        assert!(downloads.touch("user", id).is_err());
    }

    #[test]
    fn only_the_latest_pieces_of_the_same_generation_are_sent_again() {
        let mut window = Window::default();
        for index in 0..=WINDOW_PIECES {
            window.push(Piece {
                bytes: index.to_string().into(),
                generation: 7,
            });
        }
        assert_eq!(window.get(0, 7), None);
        assert_eq!(window.get(1, 7), Some(Bytes::from("1")));
        assert_eq!(window.get(1, 8), None);
        assert_eq!(window.get(WINDOW_PIECES + 1, 7), None);
    }
}
