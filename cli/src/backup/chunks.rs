//! The layout of the archived log, beside the backups in a store.
//!
//! ```text
//! log/<data set>.<day>/<read>-<oldest>-<previous>-<SHA-256>.lz4   a chunk: a header as one line of JSON, then frames
//! log/<data set>/<read>-<oldest>-<SHA-256>.lz4                    a chunk of an earlier release
//! log/<data set>/<SHA-256>.functions                              a reply to FUNCTION DUMP
//! log/<data set>/id                                               random text that tells this archive from others
//! ```
//!
//! `read` is the time at which the chunk ended, `oldest` that of its oldest record, and `previous` that of the chunk
//! before it, in Unix milliseconds. `day` is the first five digits of `read`, which change every 28 hours; a file
//! system could not hold the chunks of a year in one folder.
//!
//! Chunks are never changed, and there is no index: names sort by time, so a listing can begin at any time. A header
//! has the positions before and after its records, which is all that connects a chunk with a backup or another chunk.
//! So the chunks of two archivers may overlap, and a missing one shows as a gap.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use anyhow::{Context as _, Result};
use futures::{Stream, TryStreamExt as _, stream};
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use tandem_link::backup::{Edit, Position, SavedUsers, for_each_record};
use tandem_merge::stamp::ms_of;
use tandem_operator_core::system::clock::unix_ms;
use tandem_proto::{Epoch, ServerId};

use super::archive::{Base, Manifest};
use super::masters::Masters;
use super::store::{Damaged, Store, pack};
use crate::earlier::FlatFolder;

/// Number of chunks that are fetched at once.
const FETCHED_MAX: usize = 8;
const DAY_MS: u64 = 100_000_000;
/// The greatest time that a name can hold.
const END_MS: u64 = 9_999_999_999_999;
/// A period whose chunks usually fit into one page of a listing.
const NEAR_MS: u64 = 300_000;
const REMEDY: &str = "use a time before it, or after the next backup";

/// Description of a chunk.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Header {
    /// The position from which the chunks up to this one have no gap.
    pub(super) since: Position,
    pub(super) from: Position,
    pub(super) to: Position,
    /// Time at which the chunk ended. It is greater than that of the archiver's previous chunk.
    pub(super) read_ms: u64,
    /// Time up to which `to` includes all records that the server had.
    pub(super) complete_ms: u64,
    /// Checksum of the functions at the end of the chunk, if there were any.
    pub(super) functions: Option<String>,
    /// Checksum of the users at the end of the chunk; `None` if the server or the archiver is of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) users: Option<String>,
    /// Those users, unless the archiver's previous chunk has the same. So old passwords expire with the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) changed_users: Option<SavedUsers>,
    /// The changes of definitions since the archiver's previous chunk; `None` if some may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) edits: Option<Vec<Edit>>,
    /// Server id, epoch and incarnation under which the server wrote.
    #[serde(default)]
    pub(super) writer: Option<(ServerId, Epoch, u64)>,
    /// The same for each shard of a cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) shard_writers: Vec<(ServerId, Epoch, u64)>,
    /// All masters of those shards; `None` without shards, or if a shard or the archiver is of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) masters: Option<Masters>,
    /// Time at which the server was last found to lack stored writes, or to have them in another order; 0 if never.
    #[serde(default)]
    pub(super) diverged_ms: u64,
    /// Time of the last chunk that was found to be lost or damaged; 0 if none was.
    #[serde(default)]
    pub(super) broken_ms: u64,
}

impl Header {
    /// Whether the log from a backup up to this chunk has the server's writes, and no others.
    pub(super) fn continues(&self, base: &Base) -> bool {
        base.position.reaches(&self.since)
            && base.begun_ms >= self.diverged_ms
            && base.begun_ms > self.broken_ms
    }
}

/// The name of a chunk. Names sort by time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) read_ms: u64,
    pub(super) oldest_ms: u64,
    /// `None` for a chunk of an earlier release.
    previous_ms: Option<u64>,
    checksum: String,
}

impl Name {
    fn parse(key: &str) -> Option<Self> {
        let file = key.rsplit('/').next()?.strip_suffix(".lz4")?;
        let (times, checksum) = file.rsplit_once('-')?;
        let mut times = times.split('-').map(|time| time.parse().ok());
        Some(Self {
            read_ms: times.next()??,
            oldest_ms: times.next()??,
            previous_ms: times.next().flatten(),
            checksum: checksum.to_owned(),
        })
    }
}

/// A chunk without its records.
#[derive(Debug, Clone)]
pub(super) struct Chunk {
    pub(super) name: Name,
    pub(super) header: Header,
}

/// All chunks of a period. Unless that lasts to the end of time, another chunk follows at `end_ms`.
#[derive(Default)]
struct Page {
    from_ms: u64,
    end_ms: u64,
    names: Vec<Name>,
}

impl Page {
    /// Whether a chunk follows one that should be on this page, and is not.
    fn has_hole(&self) -> bool {
        let is_absent = |ms: u64| {
            let found = self.names.binary_search_by_key(&ms, |name| name.read_ms);
            found.is_err()
        };
        // The first chunk of an archive follows the time 0.
        let mut expected = self.names.iter().filter_map(|name| name.previous_ms);
        expected.any(|ms| ms >= self.from_ms.max(1) && is_absent(ms))
    }
}

/// The archived log of one data set. It remembers its last listing, so a new one is needed to see new chunks.
pub(super) struct Log<'s> {
    store: &'s Store,
    data_set: String,
    page: RefCell<Rc<Page>>,
    flat: FlatFolder,
}

impl<'s> Log<'s> {
    pub(super) fn new(store: &'s Store, data_set: &str) -> Self {
        Self {
            store,
            // That of a sharded cluster has an address.
            data_set: data_set.replace(['@', '.', ':', '[', ']'], "_"),
            page: RefCell::default(),
            flat: FlatFolder::default(),
        }
    }

    /// Returns the logs of all data sets.
    pub(super) async fn all(store: &'s Store) -> Result<Vec<Self>> {
        let folders = store.folders("log/", |_| true).await?;
        let sets: BTreeSet<&str> = folders
            .iter()
            .filter_map(|name| name.split('.').next())
            .collect();
        Ok(sets.into_iter().map(|set| Self::new(store, set)).collect())
    }

    fn key(&self, name: &Name) -> String {
        let Name {
            read_ms,
            oldest_ms,
            checksum,
            ..
        } = name;
        let start = self.start_of_key(*read_ms, name.previous_ms.is_none());
        let previous = name.previous_ms.map(|ms| format!("{ms:013}-"));
        format!(
            "{start}-{oldest_ms:013}-{}{checksum}.lz4",
            previous.unwrap_or_default()
        )
    }

    fn start_of_key(&self, read_ms: u64, is_flat: bool) -> String {
        if is_flat {
            format!("log/{}/{read_ms:013}", self.data_set)
        } else {
            format!(
                "log/{}.{:05}/{read_ms:013}",
                self.data_set,
                read_ms / DAY_MS
            )
        }
    }

    pub(super) fn path(&self, name: &Name) -> Path {
        self.key(name).into()
    }

    /// Returns a page that covers this time.
    async fn page(&self, from_ms: u64) -> Result<Rc<Page>> {
        let (known, from_ms) = (Rc::clone(&self.page.borrow()), from_ms.min(END_MS));
        if (known.from_ms..known.end_ms).contains(&from_ms) {
            return Ok(known);
        }
        let mut page = self.list(from_ms).await?;
        // The listing may have left out a chunk that exists.
        if page.has_hole() {
            let again = self.list(from_ms).await?;
            page.end_ms = page.end_ms.min(again.end_ms);
            page.names.extend(again.names);
            page.names.retain(|name| name.read_ms < page.end_ms);
            page.names.sort();
            page.names.dedup();
        }
        let page = Rc::new(page);
        self.page.replace(Rc::clone(&page));
        Ok(page)
    }

    /// Asks the store for the page that begins at this time.
    async fn list(&self, from_ms: u64) -> Result<Page> {
        let mut page = Page {
            from_ms,
            end_ms: u64::MAX,
            names: Vec::new(),
        };
        for is_flat in [true, false] {
            let prefix = format!("log/{}{}", self.data_set, if is_flat { '/' } else { '.' });
            let (mut after, mut last_ms) = (self.start_of_key(from_ms, is_flat), None);
            let mut has_more = !is_flat || self.flat.may_reach(from_ms);
            while has_more && last_ms <= Some(from_ms) {
                let mut keys;
                (keys, has_more) = self.store.page(&prefix, &after).await?;
                for name in keys
                    .iter()
                    .filter_map(|key| Name::parse(key).filter(|name| self.key(name) == *key))
                {
                    last_ms = Some(name.read_ms);
                    page.names.push(name);
                }
                after = keys.pop().unwrap_or(after);
            }
            if has_more {
                page.end_ms = page.end_ms.min(last_ms.unwrap_or(u64::MAX));
            } else if is_flat {
                self.flat.note_end(last_ms.map_or(from_ms, |ms| ms + 1));
            }
        }
        page.names.retain(|name| name.read_ms < page.end_ms);
        page.names.sort();
        Ok(page)
    }

    /// Lists the chunks from a time on, a page at a time.
    pub(super) fn names(&self, from_ms: u64) -> impl Stream<Item = Result<Name>> {
        let pages = stream::try_unfold(from_ms, move |from_ms| async move {
            if from_ms > END_MS {
                return anyhow::Ok(None);
            }
            let page = self.page(from_ms).await?;
            let (first, end_ms) = (
                page.names.partition_point(|name| name.read_ms < from_ms),
                page.end_ms,
            );
            let names = (first..page.names.len()).map(move |at| Ok(page.names[at].clone()));
            Ok(Some((stream::iter(names), end_ms)))
        });
        pages.try_flatten()
    }

    /// Returns the first chunk from a time on.
    pub(super) async fn first(&self, from_ms: u64) -> Result<Option<Name>> {
        Box::pin(self.names(from_ms)).try_next().await
    }

    /// Returns the last chunk before a time. It looks near that time, then at the start, and then by bisection.
    pub(super) async fn last(&self, before_ms: u64) -> Result<Option<Name>> {
        let (mut low, mut high) = (0, before_ms.min(END_MS));
        let mut probe = high.min(unix_ms()).saturating_sub(NEAR_MS) / NEAR_MS * NEAR_MS;
        while low < high {
            let page = self.page(probe).await?;
            if page.end_ms < high {
                low = page.end_ms;
            } else if let Some(name) = page.names.iter().rfind(|name| name.read_ms < high) {
                return Ok(Some(name.clone()));
            } else {
                high = page.from_ms;
            }
            probe = if low == 0 { 0 } else { low.midpoint(high) };
        }
        Ok(None)
    }

    /// Returns the last chunk before a time that is not damaged.
    pub(super) async fn last_intact(&self, mut before_ms: u64) -> Result<Option<Chunk>> {
        while let Some(name) = self.last(before_ms).await? {
            before_ms = name.read_ms;
            if let Some(chunk) = self.intact(name).await? {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }

    /// Returns the first chunk from a time on for which a condition holds. It must hold for `last`, and for all chunks
    /// after the first. This is a bisection, so its cost hardly grows with the length of the log.
    pub(super) async fn search(
        &self,
        from_ms: u64,
        last: &Chunk,
        holds: impl Fn(&Header) -> bool,
    ) -> Result<Chunk> {
        let (mut low, mut high, mut best) = (from_ms, last.name.read_ms, last.clone());
        while low < high {
            let (middle, mut found) = (low.midpoint(high), None);
            // The last steps then share one listing.
            self.page(middle / NEAR_MS * NEAR_MS).await?;
            let mut names = Box::pin(self.names(middle));
            while found.is_none()
                && let Some(name) = names.try_next().await?.filter(|name| name.read_ms < high)
            {
                found = self.intact(name).await?;
            }
            match found {
                Some(chunk) if !holds(&chunk.header) => low = chunk.name.read_ms + 1,
                found => (high, best) = (middle, found.unwrap_or(best)),
            }
        }
        Ok(best)
    }

    /// Returns the time of the last chunk from `needed_ms` on that one of these names, which are in order, says should
    /// exist and that does not.
    pub(super) async fn last_lost(&self, names: &[Name], needed_ms: u64) -> Result<Option<u64>> {
        let expected: BTreeSet<u64> = names.iter().filter_map(|name| name.previous_ms).collect();
        for &ms in expected.range(needed_ms..).rev() {
            if names.binary_search_by_key(&ms, |name| name.read_ms).is_ok() {
                continue;
            }
            // A chunk of another archiver may have arrived after its page was listed.
            let next = Self::new(self.store, &self.data_set).first(ms).await?;
            let next = next.context("the store's listings of the log contradict each other")?;
            if next.read_ms != ms {
                return Ok(Some(ms));
            }
        }
        Ok(None)
    }

    /// Stores a chunk that follows the one at `previous_ms`.
    pub(super) async fn put(&self, previous_ms: u64, header: &Header, frames: &[u8]) -> Result<()> {
        let edits = header.edits.iter().flatten();
        let mut oldest_ms = edits
            .map(|it| ms_of(it.time))
            .fold(header.read_ms, u64::min);
        for_each_record(frames, |record| {
            oldest_ms = oldest_ms.min(ms_of(record.time()));
            Ok(())
        })?;
        let (checksum, packed) = pack(&[&serde_json::to_vec(header)?, &b"\n"[..], frames].concat());
        let name = Name {
            read_ms: header.read_ms,
            oldest_ms,
            previous_ms: Some(previous_ms),
            checksum,
        };
        self.store.write(&self.path(&name), packed).await
    }

    /// Returns a chunk and its frames.
    pub(super) async fn get(&self, name: Name) -> Result<(Chunk, Vec<u8>)> {
        let path = self.path(&name);
        let mut bytes = self
            .store
            .unpack(path.clone(), &name.checksum, REMEDY)
            .await?;
        let length = bytes
            .iter()
            .position(|byte| *byte == b'\n')
            .map_or(0, |at| at + 1);
        let header = serde_json::from_slice(bytes.drain(..length).as_slice()).ok();
        let (state, remedy) = ("of a later release", "upgrade Tandem");
        Ok((
            Chunk {
                name,
                header: header.ok_or(Damaged {
                    path,
                    state,
                    remedy,
                })?,
            },
            bytes,
        ))
    }

    /// Returns a chunk, unless it is missing or damaged.
    pub(super) async fn intact(&self, name: Name) -> Result<Option<Chunk>> {
        match self.get(name).await {
            Err(error) if error.is::<Damaged>() => Ok(None),
            found => Ok(Some(found?.0)),
        }
    }

    /// Fetches chunks in order, a few in advance.
    pub(super) fn fetch(
        &self,
        names: impl Stream<Item = Result<Name>>,
    ) -> impl Stream<Item = Result<(Chunk, Vec<u8>)>> {
        names
            .map_ok(|name| self.get(name))
            .try_buffered(FETCHED_MAX)
    }

    /// Returns the first chunk that a backup needs, or `None` if the log begins after the backup. It is the chunk in
    /// which the backup began, unless its server was lagging.
    pub(super) async fn start_of(&self, base: &Base) -> Result<Option<Chunk>> {
        let during = self.first(base.begun_ms).await?;
        let mut before_ms = during.map_or(base.begun_ms, |name| name.read_ms + 1);
        let mut broken_ms = 0;
        while let Some(chunk) = self.last_intact(before_ms).await? {
            (before_ms, broken_ms) = (chunk.name.read_ms, chunk.header.broken_ms.max(broken_ms));
            if before_ms <= broken_ms {
                break;
            }
            if base.position.reaches(&chunk.header.from) {
                return Ok(Some(chunk));
            }
            if !base.position.reaches(&chunk.header.since) && before_ms < base.begun_ms {
                break;
            }
        }
        Ok(None)
    }

    /// Returns the id of the newest of these backups that the log continues. Without it, the end of the log could not
    /// be restored.
    pub(super) async fn last_continued(&self, backups: &[Manifest]) -> Result<Option<String>> {
        let Some(last) = self.last_intact(u64::MAX).await? else {
            return Ok(None);
        };
        for backup in backups.iter().rev() {
            if let Some(base) = &backup.base
                && base.ended_ms <= last.header.complete_ms
                && self.start_of(base).await?.is_some()
            {
                return Ok(Some(backup.id.clone()));
            }
        }
        Ok(None)
    }

    /// Whether the log continues the later of two backups, and does not reach it from the earlier one.
    pub(super) async fn has_gap_between(
        &self,
        earlier: &Manifest,
        later: &Manifest,
    ) -> Result<bool> {
        let Some(base) = &later.base else {
            return Ok(false);
        };
        let start = self.start_of(base).await?;
        let is_reached = |it: &Chunk| {
            earlier
                .base
                .as_ref()
                .is_some_and(|base| it.header.continues(base))
        };
        Ok(start.is_some_and(|it| !is_reached(&it)))
    }

    /// Returns the id of the archive. If the store has none, it gets `known` or a new one.
    pub(super) async fn id(&self, known: Option<&str>) -> Result<String> {
        let path = Path::from_iter(["log", &self.data_set, "id"]);
        if let Some(stored) = self.store.read(&path).await? {
            return Ok(String::from_utf8_lossy(&stored).into_owned());
        }
        let random = getrandom::u64().map_err(anyhow::Error::msg)?;
        let id = known.map_or_else(|| format!("{random:016x}"), str::to_owned);
        self.store.write(&path, id.clone().into()).await?;
        Ok(id)
    }

    fn functions_path(&self, checksum: &str) -> Path {
        Path::from_iter(["log", &self.data_set, &format!("{checksum}.functions")])
    }

    /// Stores functions and returns their checksum.
    pub(super) async fn put_functions(&self, dump: &[u8]) -> Result<String> {
        let (checksum, packed) = pack(dump);
        self.store
            .write(&self.functions_path(&checksum), packed)
            .await?;
        Ok(checksum)
    }

    pub(super) async fn get_functions(&self, checksum: &str) -> Result<Vec<u8>> {
        self.store
            .unpack(self.functions_path(checksum), checksum, REMEDY)
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_layouts_are_found_by_time_across_pages_and_folders() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::directory(directory.path()).unwrap();
        let log = || Log::new(&store, "set");
        let time = |at: u64| 1_700_000_000_000 + at / 2 * 30_000;
        // Two archivers write in the same milliseconds. One is upgraded later than the other.
        let name = |at: u64| Name {
            read_ms: time(at),
            oldest_ms: time(at),
            previous_ms: (at > 11_000 + at % 2 * 2_000).then(|| time(at - 2)),
            checksum: format!("{}", at % 2),
        };
        let mut names: Vec<Name> = (0..24_000).map(name).collect();
        names.retain(|name| name.read_ms != time(20_000));
        names.sort();
        for name in &names {
            let path = directory.path().join(log().key(name));
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "").unwrap();
        }
        log().id(None).await.unwrap();
        assert_eq!(log().names(0).try_collect::<Vec<_>>().await.unwrap(), names);
        for ms in [
            0,
            time(0),
            time(10_001),
            time(12_000) + 1,
            time(20_000),
            u64::MAX,
        ] {
            let at = names.partition_point(|name| name.read_ms < ms);
            assert_eq!(
                log().first(ms).await.unwrap().as_ref(),
                names.get(at),
                "{ms}"
            );
            assert_eq!(
                log().last(ms).await.unwrap().as_ref(),
                names[..at].last(),
                "{ms}"
            );
        }
        for (needed_ms, lost) in [(0, Some(time(20_000))), (time(20_000) + 1, None)] {
            assert_eq!(
                log().last_lost(&names[15_000..], needed_ms).await.unwrap(),
                lost
            );
        }
    }
}
