//! The thread that scans a database for a receiver. It prepares a few chunks in advance and has a
//! lower priority than client threads.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;
use tandem_link::source::{Scan, Scanned};
use tandem_proto::StoredDatabase;
use tandem_store::background::lower_priority;
use tandem_store::resync::{Chunk, Source};
use tandem_store::{ResyncError, StoreError};

/// Largest number of prepared chunks.
const WAITING_CHUNKS: usize = 2;
/// Size above which the buffer of a chunk is released.
const KEPT_BYTES: usize = 4 << 20;
/// Longest time that the session waits for a chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_millis(20);

/// Result of a scan: a chunk, the end, or an error.
type ScanResult = Result<Option<(Chunk, Vec<u8>)>, StoreError>;

/// A running scan. Dropping it ends the thread.
struct Scanning {
    found: Option<Receiver<ScanResult>>,
    spare: Sender<Vec<u8>>,
    thread: Option<JoinHandle<()>>,
}

/// Starts a scan with chunks of about `chunk_bytes`.
pub(crate) fn begin(
    source: Source,
    database: StoredDatabase,
    chunk_bytes: usize,
) -> Result<Box<dyn Scan>, StoreError> {
    let (give, found) = sync_channel(WAITING_CHUNKS);
    let (spare, reused) = channel();
    let thread = std::thread::Builder::new()
        .name(format!("tandem-scan{database}"))
        .spawn(move || {
            lower_priority();
            scan(source, chunk_bytes, &give, &reused);
        })
        .map_err(ResyncError::StartScan)?;
    Ok(Box::new(Scanning {
        found: Some(found),
        spare,
        thread: Some(thread),
    }))
}

impl Scan for Scanning {
    /// Waits briefly for the next chunk.
    fn next(&mut self) -> Result<Scanned, StoreError> {
        let gone = || StoreError::from(ResyncError::EndedEarly);
        let found = self.found.as_ref().ok_or_else(gone)?;
        match found.recv_timeout(CHUNK_TIMEOUT) {
            Ok(Ok(Some((chunk, packed)))) => Ok(Scanned::Chunk(chunk, packed)),
            Ok(Ok(None)) => Ok(Scanned::End),
            Ok(Err(error)) => Err(error),
            Err(RecvTimeoutError::Timeout) => Ok(Scanned::NotYet),
            Err(RecvTimeoutError::Disconnected) => Err(gone()),
        }
    }

    fn recycle(&mut self, packed: Vec<u8>) {
        if packed.capacity() <= KEPT_BYTES {
            // Fails if the thread has ended, which does not matter.
            drop(self.spare.send(packed));
        }
    }
}

impl Drop for Scanning {
    fn drop(&mut self) {
        drop(self.found.take());
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}

fn scan(
    mut source: Source,
    chunk_bytes: usize,
    give: &SyncSender<ScanResult>,
    reused: &Receiver<Vec<u8>>,
) {
    loop {
        let mut packed = reused.try_recv().unwrap_or_default();
        packed.clear();
        let found = source.next_chunk(chunk_bytes, &mut packed);
        let found = found.map(|chunk| chunk.map(|chunk| (chunk, packed)));
        let is_last = !matches!(found, Ok(Some(_)));
        if give.send(found).is_err() || is_last {
            return;
        }
    }
}
