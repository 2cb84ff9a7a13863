//! The layout of the archived log, beside the backups in a store.
//!
//! ```text
//! log/<data set>/<read>-<oldest>-<SHA-256>.lz4    a chunk: its header as one line of JSON, then frames
//! log/<data set>/<SHA-256>.functions              a reply to FUNCTION DUMP
//! log/<data set>/id                               random text that tells this archive from one in another store
//! ```
//!
//! `read` is the time at which the chunk ended, and `oldest` that of its oldest record, in Unix milliseconds. Objects
//! are never changed, and there is no index. A chunk names the positions before and after its records, which is all
//! that connects it with a backup or another chunk. So the chunks of two archivers may overlap, and a missing one shows
//! as a gap.

use anyhow::{Context as _, Result};
use futures::{Stream, StreamExt as _, stream};
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use tandem_link::backup::{Position, for_each_record};
use tandem_merge::stamp::ms_of;

use super::archive::{Archive, Base, pack, unpack};

const FOLDER: &str = "log";
/// Number of chunks that are fetched at once.
const FETCHED_MAX: usize = 8;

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
    /// Server id, epoch and incarnation under which the server wrote.
    #[serde(default)]
    pub(super) writer: Option<(u32, u64, u64)>,
    /// Time at which the server was last found to lack stored writes, or to have them in another order; 0 if never.
    #[serde(default)]
    pub(super) diverged_ms: u64,
}

impl Header {
    /// Whether the log from a backup up to this chunk has the server's writes, and no others.
    pub(super) fn continues(&self, base: &Base) -> bool {
        base.position.reaches(&self.since) && base.begun_ms >= self.diverged_ms
    }
}

/// The name of a chunk. Names sort by time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) read_ms: u64,
    pub(super) oldest_ms: u64,
    pub(super) data_set: String,
    checksum: String,
}

impl Name {
    fn parse(path: &Path) -> Option<Self> {
        let data_set = path.parts().nth(1)?.as_ref().to_owned();
        let mut fields = path.filename()?.strip_suffix(".lz4")?.splitn(3, '-');
        Some(Self {
            read_ms: fields.next()?.parse().ok()?,
            oldest_ms: fields.next()?.parse().ok()?,
            checksum: fields.next()?.to_owned(),
            data_set,
        })
    }

    pub(super) fn path(&self) -> Path {
        let file = format!(
            "{:013}-{:013}-{}.lz4",
            self.read_ms, self.oldest_ms, self.checksum
        );
        Path::from_iter([FOLDER, &self.data_set, &file])
    }
}

/// Lists the chunks of one data set or of all, oldest first.
pub(super) async fn list(archive: &Archive, data_set: Option<&str>) -> Result<Vec<Name>> {
    let folder: Path = [FOLDER].into_iter().chain(data_set).collect();
    let objects = archive.objects(&folder).await?;
    let mut names: Vec<Name> = objects
        .iter()
        .filter_map(|one| Name::parse(&one.location))
        .collect();
    names.sort();
    Ok(names)
}

pub(super) async fn put(
    archive: &Archive,
    data_set: &str,
    header: &Header,
    frames: &[u8],
) -> Result<()> {
    let mut oldest_ms = header.read_ms;
    for_each_record(frames, |record| {
        oldest_ms = oldest_ms.min(ms_of(record.time()));
        Ok(())
    })?;
    let (checksum, packed) = pack(&[&serde_json::to_vec(header)?, &b"\n"[..], frames].concat());
    let name = Name {
        read_ms: header.read_ms,
        oldest_ms,
        data_set: data_set.to_owned(),
        checksum,
    };
    archive.write(&name.path(), packed).await
}

/// Returns the header and the frames of a chunk.
pub(super) async fn get(archive: &Archive, name: &Name) -> Result<(Header, Vec<u8>)> {
    let path = name.path();
    let mut bytes = read(archive, &path, &name.checksum).await?;
    let length = bytes
        .iter()
        .position(|byte| *byte == b'\n')
        .map_or(0, |at| at + 1);
    let header = serde_json::from_slice(bytes.drain(..length).as_slice());
    let header = header.with_context(|| format!("`{path}` needs a later release of Tandem"))?;
    Ok((header, bytes))
}

/// Fetches chunks in order, a few in advance.
pub(super) fn fetch(
    archive: &Archive,
    names: impl IntoIterator<Item = Name>,
) -> impl Stream<Item = Result<(Name, Header, Vec<u8>)>> {
    let one = move |name| async move {
        let (header, frames) = get(archive, &name).await?;
        Ok((name, header, frames))
    };
    stream::iter(names).map(one).buffered(FETCHED_MAX)
}

/// Returns the index of the first chunk that a backup needs, or `None` if the log begins after the backup. The index
/// is that of the chunk in which the backup began, unless its server was lagging.
pub(super) async fn start_of(
    archive: &Archive,
    names: &[Name],
    base: &Base,
) -> Result<Option<usize>> {
    let during = names.partition_point(|name| name.read_ms < base.begun_ms);
    for (at, name) in names.iter().enumerate().take(during + 1).rev() {
        let (header, _) = get(archive, name).await?;
        if base.position.reaches(&header.from) {
            return Ok(Some(at));
        }
        if !base.position.reaches(&header.since) && name.read_ms < base.begun_ms {
            break;
        }
    }
    Ok(None)
}

/// Returns the id of the newest backup that the log continues. Without it, the end of the log could not be restored.
pub(super) async fn last_continued(archive: &Archive, data_set: &str) -> Result<Option<String>> {
    let names = list(archive, Some(data_set)).await?;
    let Some(last) = names.last() else {
        return Ok(None);
    };
    let complete_ms = get(archive, last).await?.0.complete_ms;
    for backup in archive.list().await?.complete.into_iter().rev() {
        if let Some(base) = &backup.base
            && backup.data_set == data_set
            && base.ended_ms <= complete_ms
            && start_of(archive, &names, base).await?.is_some()
        {
            return Ok(Some(backup.id));
        }
    }
    Ok(None)
}

/// Returns the id of the archive of a data set, and creates it at first.
pub(super) async fn id(archive: &Archive, data_set: &str) -> Result<String> {
    let path = Path::from_iter([FOLDER, data_set, "id"]);
    if let Some(stored) = archive.read(&path).await? {
        return Ok(String::from_utf8_lossy(&stored).into_owned());
    }
    let id = format!("{:016x}", getrandom::u64().map_err(anyhow::Error::msg)?);
    archive.write(&path, id.clone().into()).await?;
    Ok(id)
}

fn functions_path(data_set: &str, checksum: &str) -> Path {
    Path::from_iter([FOLDER, data_set, &format!("{checksum}.functions")])
}

/// Stores functions and returns their checksum.
pub(super) async fn put_functions(
    archive: &Archive,
    data_set: &str,
    dump: &[u8],
) -> Result<String> {
    let (checksum, packed) = pack(dump);
    archive
        .write(&functions_path(data_set, &checksum), packed)
        .await?;
    Ok(checksum)
}

pub(super) async fn get_functions(
    archive: &Archive,
    data_set: &str,
    checksum: &str,
) -> Result<Vec<u8>> {
    read(archive, &functions_path(data_set, checksum), checksum).await
}

async fn read(archive: &Archive, path: &Path, checksum: &str) -> Result<Vec<u8>> {
    const REMEDY: &str = "use a time before it, or after the next backup";
    let packed = archive.read(path).await?;
    let packed = packed.with_context(|| format!("`{path}` is missing; {REMEDY}"))?;
    unpack(&packed, checksum).with_context(|| format!("`{path}` is damaged; {REMEDY}"))
}
