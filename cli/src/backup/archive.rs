//! The layout of backups in a store. A backup exists once its manifest does, which is written last and
//! deleted first.
//!
//! ```text
//! 20261225T030000Z-1f2e3d4c/manifest.json
//! 20261225T030000Z-1f2e3d4c/<SHA-256>.lz4      one for each part: frames, a digest, functions or users
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use anyhow::{Context as _, Result, bail, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;
use jiff::civil::DateTime;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tandem_link::backup::{Head, Position};
use tandem_operator_core::view;
use tandem_proto::status::VvRow;

use super::retry::Outage;
use super::store::{Damaged, REQUESTS_MAX, Store, checksum_of, pack};

const FORMAT: u32 = 1;
/// The same for a sharded cluster. Releases without shards must not restore its partitions as databases.
const SHARDED_FORMAT: u32 = 2;
const MANIFEST: &str = "manifest.json";
/// Field of a manifest with the checksum of all other fields.
const CHECKSUM: &str = "checksum";
const ID_TIME: &str = "%Y%m%dT%H%M%SZ";
/// Time without a new part after which an unfinished backup counts as abandoned.
const ABANDONED_SECONDS: i64 = 24 * 3600;

/// Description of a complete backup. Parts are named by their checksums.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    format: u32,
    /// Name of its folder.
    #[serde(skip)]
    pub(super) id: String,
    pub(super) begun_ms: i64,
    /// Cluster id of the server, or the id in the map of a sharded cluster.
    pub(super) data_set: String,
    /// Number of keys when the backup began.
    pub(super) keys: u64,
    /// Size of all parts.
    pub(super) bytes: u64,
    /// The parts of each database. A [`Listing`] leaves them out.
    pub(super) databases: BTreeMap<u32, Vec<String>>,
    /// The part with the source's digest of each database, if the source gave one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) digests: BTreeMap<u32, String>,
    /// Version vector of each database when the backup began.
    pub(super) vectors: BTreeMap<u32, Vec<VvRow>>,
    /// Part with the reply to `FUNCTION DUMP`, if there are functions.
    pub(super) functions: Option<String>,
    /// Part with the users, if there are any. Earlier releases saved none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) users: Option<String>,
    /// Absent if the release of the server or of the tool had no archives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) base: Option<Base>,
    /// For each partition of a sharded cluster, the last move that its history can have. Otherwise empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) partitions: Vec<u32>,
}

/// The place of a backup in the log. Times are Unix milliseconds by the server's clock.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Base {
    /// Records that the backup certainly has.
    pub(super) position: Position,
    pub(super) begun_ms: u64,
    /// All records of the backup are earlier than this.
    pub(super) ended_ms: u64,
}

impl Base {
    /// Returns the place of a backup that was taken between two ends of the log, if both are known.
    pub(super) fn between(begun: Option<Head>, ended: Option<Head>) -> Option<Self> {
        begun.zip(ended).map(|(begun, ended)| Self {
            position: begun.position,
            begun_ms: begun.after_ms,
            ended_ms: ended.after_ms,
        })
    }
}

impl Manifest {
    pub(super) fn new(data_set: &str, now: Timestamp) -> Result<Self> {
        let random = getrandom::u32().map_err(anyhow::Error::msg)?;
        Ok(Self {
            format: FORMAT,
            id: format!("{}-{random:08x}", now.strftime(ID_TIME)),
            begun_ms: now.as_millisecond(),
            data_set: data_set.to_owned(),
            ..Self::default()
        })
    }

    /// Marks the backup as one of a sharded cluster.
    pub(super) fn set_partitions(&mut self, last_moves: Vec<u32>) {
        (self.format, self.partitions) = (SHARDED_FORMAT, last_moves);
    }

    /// Whether this backup contains all writes that `other` had when it began. A later backup may not, if its server
    /// was lagging or had lost data.
    pub(super) fn supersedes(&self, other: &Self) -> bool {
        other.vectors.iter().all(|(number, rows)| {
            let held = self.vectors.get(number);
            held.is_some_and(|held| rows.iter().all(|row| row.is_reached_by(held)))
        })
    }

    /// Parses a manifest and verifies its checksum. The first release wrote none.
    fn decode(bytes: &[u8]) -> Result<Self> {
        let mut fields: Value = serde_json::from_slice(bytes)?;
        if let Some(stored) = fields.as_object_mut().and_then(|all| all.remove(CHECKSUM)) {
            ensure!(stored == checksum_of_fields(&mut fields), "wrong checksum");
        }
        Ok(serde_json::from_value(fields)?)
    }

    /// Iterates over the checksums of all parts.
    pub(super) fn parts(&self) -> impl Iterator<Item = &String> {
        let frames = self.databases.values().flatten();
        frames
            .chain(self.digests.values())
            .chain(&self.functions)
            .chain(&self.users)
    }

    fn part(&self, checksum: &str) -> Path {
        Path::from(format!("{}/{checksum}.lz4", self.id))
    }
}

/// The contents of a store. Ids ascend with time.
#[derive(Default)]
pub(super) struct Listing {
    /// Oldest first.
    pub(super) complete: Vec<Manifest>,
    unfinished: Vec<String>,
    pub(super) unreadable: Vec<String>,
    /// Whether the store has failed to return a manifest that may be intact.
    pub(super) is_partial: bool,
    /// Whether a later release has written one of the unreadable manifests.
    pub(super) has_later_format: bool,
}

impl Listing {
    /// Fails if the store may have more backups than these.
    pub(super) fn ensure_complete(&self) -> Result<()> {
        ensure!(
            !self.is_partial,
            "the list is incomplete; see the warnings above"
        );
        Ok(())
    }
}

/// A manifest is intact, but has a format that this release does not know.
#[derive(Debug, thiserror::Error)]
#[error("backup {0} needs a later release of Tandem")]
struct LaterFormat(String);

/// The backups in one store.
pub(super) struct Archive {
    pub(super) store: Store,
}

impl Archive {
    pub(super) fn new(store: Store) -> Self {
        Self { store }
    }

    /// Stores a part and returns its checksum.
    pub(super) async fn put(&self, backup: &mut Manifest, bytes: Vec<u8>) -> Result<String> {
        // On another thread, so that the caller keeps reading from the server.
        let (checksum, packed) = tokio::task::spawn_blocking(move || pack(&bytes)).await?;
        backup.bytes += packed.len() as u64;
        self.store.write(&backup.part(&checksum), packed).await?;
        Ok(checksum)
    }

    pub(super) async fn get(&self, backup: &Manifest, checksum: &str) -> Result<Vec<u8>> {
        self.store
            .unpack(backup.part(checksum), checksum, "use another backup")
            .await
    }

    pub(super) async fn complete(&self, backup: &Manifest) -> Result<()> {
        let mut fields = serde_json::to_value(backup)?;
        fields[CHECKSUM] = checksum_of_fields(&mut fields).into();
        let text = serde_json::to_vec_pretty(&fields)?;
        self.store.write(&manifest_path(&backup.id), text).await
    }

    /// Returns `None` for a backup that is unfinished or does not exist.
    async fn manifest(&self, id: &str) -> Result<Option<Manifest>> {
        let path = manifest_path(id);
        let decode = |bytes: &[u8]| Manifest::decode(bytes).ok();
        let Some(read) = self.store.read_verified(&path, "delete it", decode).await? else {
            return Ok(None);
        };
        ensure!(
            [FORMAT, SHARDED_FORMAT].contains(&read.format),
            LaterFormat(id.to_owned())
        );
        Ok(Some(Manifest {
            id: id.to_owned(),
            ..read
        }))
    }

    /// Returns a backup with its parts.
    pub(super) async fn load(&self, id: &str) -> Result<Manifest> {
        let found = self.manifest(id).await?;
        found.with_context(|| format!("there is no complete backup {id}; see `backup --list`"))
    }

    /// Whether the store has all objects of a backup. It reads a part only to confirm that it is missing.
    pub(super) async fn is_whole(&self, id: &str) -> Result<bool> {
        let backup = match self.manifest(id).await {
            Ok(Some(backup)) => backup,
            Err(error) if !error.is::<Damaged>() => return Err(error),
            Ok(None) | Err(_) => return Ok(false),
        };
        let files = self.store.files(id).await?;
        let is_absent = |part: &&String| !files.contains_key(&format!("{part}.lz4"));
        let Some(absent) = backup.parts().find(is_absent) else {
            return Ok(true);
        };
        let path = backup.part(absent);
        if self.store.read(&path).await?.is_some() {
            bail!("the store returns `{path}`, but does not list it; check the store");
        }
        Ok(false)
    }

    /// Lists the backups, and warns of those that cannot be read. A `known` one is read again only if the store no
    /// longer lists it.
    pub(super) async fn list(&self, known: &[Manifest]) -> Result<Listing> {
        let mut ids = self.store.folders("", is_id).await?;
        let listed = known.iter().filter(|one| ids.contains(&one.id));
        let listed: BTreeMap<&String, &Manifest> = listed.map(|one| (&one.id, one)).collect();
        ids.extend(known.iter().map(|one| one.id.clone()));
        let read = async |id: String| {
            let found = match listed.get(&id) {
                Some(manifest) => Ok(Some((*manifest).clone())),
                None => self.manifest(&id).await,
            };
            (id, found)
        };
        let (mut all, mut found) = (
            Listing::default(),
            pin!(stream::iter(ids).map(read).buffered(REQUESTS_MAX)),
        );
        while let Some((id, found)) = found.next().await {
            match found {
                Ok(Some(manifest)) => all.complete.push(Manifest {
                    databases: BTreeMap::new(),
                    ..manifest
                }),
                Ok(None) => all.unfinished.push(id),
                Err(error) if error.is::<Outage>() => return Err(error),
                Err(error) => {
                    if error.is::<LaterFormat>() {
                        all.has_later_format = true;
                    } else if !error.is::<Damaged>() {
                        all.is_partial = true;
                    }
                    view::complain(&format!("warning: {error:#}\n"));
                    all.unreadable.push(id);
                }
            }
        }
        all.complete.sort_by_key(|one| one.begun_ms);
        Ok(all)
    }

    /// Deletes abandoned backups, and those whose indexes `choose` returns. It gets the backups of the data set of
    /// `newest`, oldest first.
    pub(super) async fn retain(
        &self,
        newest: &Manifest,
        choose: impl AsyncFnOnce(&[Manifest]) -> Result<BTreeSet<usize>>,
    ) -> Result<()> {
        let listing = self.list(&[]).await?;
        listing.ensure_complete()?;
        let Listing {
            mut complete,
            unfinished,
            ..
        } = listing;
        complete.retain(|one| one.data_set == newest.data_set);
        let surplus = choose(&complete).await?;
        let delete = async |old: &Manifest| {
            let reason = if !newest.supersedes(old) {
                "it has writes that this server lacks"
            } else if !self.store.delete(&manifest_path(&old.id)).await? {
                "the store has locked it"
            } else {
                return self.delete_parts(&old.id, i64::MAX).await;
            };
            view::put(&format!("backup {} is kept, because {reason}\n", old.id));
            Ok(())
        };
        stream::iter(surplus.into_iter().map(|at| &complete[at]))
            .map(delete)
            .buffered(REQUESTS_MAX / 4)
            .try_collect::<()>()
            .await?;
        for id in unfinished {
            self.delete_parts(&id, newest.begun_ms / 1000 - ABANDONED_SECONDS)
                .await?;
        }
        Ok(())
    }

    /// Deletes the parts of a backup if all of them were written before `before`, in Unix seconds.
    async fn delete_parts(&self, id: &str, before: i64) -> Result<()> {
        let all = self.store.files(id).await?;
        if all.values().any(|written| *written >= before) {
            return Ok(());
        }
        let paths = all.keys().map(|name| Path::from_iter([id, name]));
        let parts = stream::iter(paths.filter(|path| path.extension() == Some("lz4")));
        let deleted = parts.map(async |path| self.store.delete(&path).await.map(drop));
        deleted
            .buffer_unordered(REQUESTS_MAX / 2)
            .try_collect()
            .await
    }
}

fn checksum_of_fields(fields: &mut Value) -> String {
    fields.sort_all_objects();
    checksum_of(fields.to_string().as_bytes())
}

fn manifest_path(id: &str) -> Path {
    Path::from_iter([id, MANIFEST])
}

fn is_id(name: &str) -> bool {
    name.split_once('-').is_some_and(|(time, random)| {
        random.len() == 8 && DateTime::strptime(ID_TIME, time).is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::SignedDuration;

    #[tokio::test]
    async fn no_flipped_bit_changes_the_meaning_of_a_manifest() {
        let directory = tempfile::tempdir().unwrap();
        let archive = Archive::new(Store::directory(directory.path()).unwrap());
        let mut backup = Manifest::new("a", Timestamp::now()).unwrap();
        backup.databases.insert(3, vec!["part".into()]);
        archive.complete(&backup).await.unwrap();
        let bytes = archive
            .store
            .read(&manifest_path(&backup.id))
            .await
            .unwrap()
            .unwrap();
        let meaning = |bytes: &[u8]| Manifest::decode(bytes).map(|one| format!("{one:?}"));
        let original = meaning(&bytes).unwrap();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(
                meaning(&damaged).ok().is_none_or(|read| read == original),
                "byte {at}"
            );
        }
    }

    #[tokio::test]
    async fn retention_spares_other_data_sets_and_running_backups() {
        let directory = tempfile::tempdir().unwrap();
        let archive = Archive::new(Store::directory(directory.path()).unwrap());
        let begin = async |data_set, hours| {
            let now = Timestamp::now() + SignedDuration::from_hours(hours);
            let mut backup = Manifest::new(data_set, now).unwrap();
            archive.put(&mut backup, b"data".to_vec()).await.unwrap();
            backup
        };
        let running = begin("a", 0).await;
        let mut ids = Vec::new();
        for (data_set, hours) in [("b", 1), ("a", 2), ("a", 3), ("a", 4)] {
            let backup = begin(data_set, hours).await;
            archive.complete(&backup).await.unwrap();
            archive
                .retain(&backup, async |all| {
                    Ok((0..all.len().saturating_sub(2)).collect())
                })
                .await
                .unwrap();
            ids.push(backup.id);
        }
        ids.remove(1);
        let damaged = begin("a", 5).await;
        archive
            .store
            .write(&manifest_path(&damaged.id), "{".into())
            .await
            .unwrap();
        let Listing {
            complete,
            unfinished,
            unreadable,
            ..
        } = archive.list(&[]).await.unwrap();
        assert_eq!(unreadable, [damaged.id]);
        assert_eq!(
            complete.into_iter().map(|one| one.id).collect::<Vec<_>>(),
            ids
        );
        assert_eq!(unfinished, [running.id]);
        archive
            .retain(&begin("c", 25).await, async |_| Ok(BTreeSet::new()))
            .await
            .unwrap();
        assert!(archive.list(&[]).await.unwrap().unfinished.is_empty());
    }
}
