//! The objects in a directory or a bucket. A request to a bucket is retried by itself, also each page of a listing.
//!
//! One answer does not prove a loss: a gateway can send a 404, a wrong body or a short listing for an intact object.
//! So each such answer is confirmed here. Only `None` and [`Damaged`] say something about an object. After any other
//! error, its state is unknown.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context as _, Result, bail, ensure};
use data_encoding::HEXLOWER;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ListResult, ObjectStore, ObjectStoreExt as _, PutPayload};
use rustix::io::Errno;
use sha2::{Digest as _, Sha256};

use super::retry::{Retry, reply_in};

/// Number of small requests that run at once.
pub(super) const REQUESTS_MAX: usize = 16;
/// Number of names in a page of a directory. Each page reads a whole folder.
const DIRECTORY_PAGE: usize = 10_000;
/// Pause before an object with wrong content is read again from a bucket.
const REREAD_PAUSE: Duration = Duration::from_millis(500);
/// Parts of the errors with which S3 and its likes, Azure and Google refuse to change a locked object, in lower case.
const LOCKS: [&str; 7] = [
    "objectlock",
    "object lock",
    "worm protected",
    "immutab",
    "retention",
    "legal hold",
    "objectunderactivehold",
];

/// An object is missing, or does not match its checksum, and the store has confirmed that.
#[derive(Debug, thiserror::Error)]
#[error("`{path}` is {state}; {remedy}")]
pub(super) struct Damaged {
    pub(super) path: Path,
    pub(super) state: &'static str,
    pub(super) remedy: &'static str,
}

pub(super) struct Store {
    objects: Box<dyn ObjectStore>,
    place: Place,
}

enum Place {
    Directory(PathBuf),
    Bucket(Bucket),
}

struct Bucket {
    pages: Box<dyn PaginatedListStore>,
    /// The start of all keys; empty, or with a slash at its end.
    root: String,
    retry: Retry,
    /// A client that sends no checksum with an upload, and whether the store has turned out to need it.
    plain: Option<(Box<dyn ObjectStore>, Cell<bool>)>,
}

impl Store {
    pub(super) fn directory(path: &std::path::Path) -> Result<Self> {
        let files = LocalFileSystem::new_with_prefix(path)?;
        Ok(Self {
            objects: Box::new(files.with_fsync(true).with_automatic_cleanup(true)),
            place: Place::Directory(path.to_owned()),
        })
    }

    /// Uses a path in a bucket. `plain` takes over the uploads if the store refuses those of `client`.
    pub(super) fn bucket<C: ObjectStore + PaginatedListStore + Clone>(
        client: C,
        plain: Option<C>,
        path: &str,
        retry: Retry,
    ) -> Self {
        let root = Path::from(path);
        let within = |client: C| -> Box<dyn ObjectStore> {
            Box::new(PrefixStore::new(client, root.clone()))
        };
        Self {
            objects: within(client.clone()),
            place: Place::Bucket(Bucket {
                pages: Box::new(client),
                plain: plain.map(|client| (within(client), Cell::new(false))),
                root: root
                    .parts()
                    .flat_map(|part| [part.as_ref().to_owned(), "/".to_owned()])
                    .collect(),
                retry,
            }),
        }
    }

    async fn request<T>(&self, request: impl AsyncFn() -> object_store::Result<T>) -> Result<T> {
        match &self.place {
            Place::Bucket(bucket) => bucket.retry.run(request).await,
            Place::Directory(_) => Ok(request().await?),
        }
    }

    pub(super) async fn write(&self, path: &Path, bytes: Vec<u8>) -> Result<()> {
        let payload = PutPayload::from(bytes);
        let put = async |client: &dyn ObjectStore| {
            self.request(async || client.put(path, payload.clone()).await.map(drop))
                .await
        };
        let plain = match &self.place {
            Place::Bucket(bucket) => bucket.plain.as_ref(),
            Place::Directory(_) => None,
        };
        let [usual, other] = match plain {
            Some((client, is_needed)) if is_needed.get() => [&**client, &*self.objects],
            _ => [
                &*self.objects,
                plain.map_or(&*self.objects, |(client, _)| &**client),
            ],
        };
        let Err(error) = put(usual).await else {
            return Ok(());
        };
        // An earlier attempt may have stored it.
        if is_locked(&error)
            && self
                .read(path)
                .await?
                .is_some_and(|stored| payload.iter().flatten().eq(&stored))
        {
            return Ok(());
        }
        match plain.filter(|_| error.is::<object_store::Error>()) {
            Some((_, is_needed)) if put(other).await.is_ok() => is_needed.update(|it| !it),
            _ => return Err(error),
        }
        Ok(())
    }

    /// Returns `None` if the object does not exist, according to two reads and a listing between them.
    pub(super) async fn read(&self, path: &Path) -> Result<Option<Vec<u8>>> {
        if let Some(bytes) = self.get(path).await? {
            return Ok(Some(bytes));
        }
        let is_listed = self.is_listed(path).await?;
        let found = self.get(path).await?;
        ensure!(
            found.is_some() || !is_listed,
            "the store lists `{path}`, but does not return it; check the store"
        );
        Ok(found)
    }

    async fn get(&self, path: &Path) -> Result<Option<Vec<u8>>> {
        let found = self.request(async || match self.objects.get(path).await {
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            found => Ok(Some(found?.bytes().await?.into())),
        });
        match found.await {
            Err(error) if is_link_loop(&error) => bail!(Damaged {
                path: path.clone(),
                state: "a loop of links",
                remedy: "put the file back",
            }),
            found => found,
        }
    }

    /// Whether a listing has the object. Fails if the whole bucket or directory is missing.
    async fn is_listed(&self, path: &Path) -> Result<bool> {
        let key = path.as_ref();
        let (keys, _) = self.page(key, "").await?;
        Ok(keys.iter().any(|listed| listed == key))
    }

    /// Reads an object that `decode` can verify. Fails with [`Damaged`] if two reads give the same wrong content.
    pub(super) async fn read_verified<T>(
        &self,
        path: &Path,
        remedy: &'static str,
        decode: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>> {
        let Some(first) = self.read(path).await? else {
            return Ok(None);
        };
        if let Some(value) = decode(&first) {
            return Ok(Some(value));
        }
        if let Place::Bucket(_) = self.place {
            tokio::time::sleep(REREAD_PAUSE).await;
        }
        let Some(second) = self.read(path).await? else {
            return Ok(None);
        };
        if let Some(value) = decode(&second) {
            return Ok(Some(value));
        }
        ensure!(
            first == second,
            "the store returns different content for each read of `{path}`; check the store"
        );
        bail!(Damaged {
            path: path.clone(),
            state: "damaged",
            remedy,
        })
    }

    /// Returns the content of an object that [`pack`] has made. Fails with [`Damaged`], which shows the remedy.
    pub(super) async fn unpack(
        &self,
        path: Path,
        checksum: &str,
        remedy: &'static str,
    ) -> Result<Vec<u8>> {
        let decode = |packed: &[u8]| {
            if checksum_of(packed) != checksum {
                return None;
            }
            lz4_flex::block::decompress_size_prepended(packed).ok()
        };
        let bytes = self.read_verified(&path, remedy, decode).await?;
        Ok(bytes.ok_or(Damaged {
            path,
            state: "missing",
            remedy,
        })?)
    }

    /// Returns false if the store has locked the object. One that is missing counts as deleted, because an earlier
    /// attempt may have done that.
    pub(super) async fn delete(&self, path: &Path) -> Result<bool> {
        let deleted = self.request(async || match self.objects.delete(path).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => deleted,
        });
        match deleted.await {
            Err(error) if is_locked(&error) => Ok(false),
            deleted => deleted.map(|()| true),
        }
    }

    /// Returns the wanted names of the folders in a folder, which is empty or ends with a slash.
    pub(super) async fn folders(
        &self,
        parent: &str,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<BTreeSet<String>> {
        let mut all = BTreeSet::new();
        match &self.place {
            Place::Directory(root) => {
                for entry in entries(root, parent)? {
                    let entry = entry?;
                    if let Ok(name) = entry.file_name().into_string()
                        && is_wanted(&name)
                        && is_folder(&entry)?
                    {
                        all.insert(name);
                    }
                }
            }
            Place::Bucket(bucket) => {
                let options = PaginatedListOptions {
                    delimiter: Some("/".into()),
                    ..PaginatedListOptions::default()
                };
                let each = |page: ListResult| {
                    all.extend(
                        page.common_prefixes
                            .iter()
                            .filter_map(Path::filename)
                            .filter(|name| is_wanted(name))
                            .map(str::to_owned),
                    );
                };
                bucket.list_twice(parent, options, each).await?;
            }
        }
        Ok(all)
    }

    /// Returns the name of each object in a folder, and when it was written, in Unix seconds.
    pub(super) async fn files(&self, folder: &str) -> Result<BTreeMap<String, i64>> {
        let mut all = BTreeMap::new();
        let mut each = |page: ListResult| {
            let row = |one: &object_store::ObjectMeta| {
                Some((
                    one.location.filename()?.to_owned(),
                    one.last_modified.timestamp(),
                ))
            };
            all.extend(page.objects.iter().filter_map(row));
        };
        match &self.place {
            Place::Directory(_) => each(
                self.objects
                    .list_with_delimiter(Some(&folder.into()))
                    .await?,
            ),
            Place::Bucket(bucket) => {
                bucket
                    .list_twice(&format!("{folder}/"), PaginatedListOptions::default(), each)
                    .await?;
            }
        }
        Ok(all)
    }

    /// Returns the first keys after `after` that begin with `prefix`, in order, and whether there may be more.
    pub(super) async fn page(&self, prefix: &str, after: &str) -> Result<(Vec<String>, bool)> {
        let bucket = match &self.place {
            Place::Bucket(bucket) => bucket,
            Place::Directory(root) => {
                let (root, prefix, after) = (root.clone(), prefix.to_owned(), after.to_owned());
                let keys = tokio::task::spawn_blocking(move || {
                    let mut keys = BTreeSet::new();
                    collect(&root, &prefix, &after, &mut keys).map(|()| keys)
                });
                let keys = Vec::from_iter(keys.await??);
                let has_more = keys.len() == DIRECTORY_PAGE;
                return Ok((keys, has_more));
            }
        };
        let (mut keys, has_more) = bucket.page(prefix, after).await?;
        if has_more {
            return Ok((keys, true));
        }
        // A listing that was cut short looks like the last page.
        let last = keys.last().map_or(after, String::as_str);
        let (rest, has_more) = bucket.page(prefix, last).await?;
        keys.extend(rest);
        Ok((keys, has_more))
    }
}

impl Bucket {
    /// As [`Store::page`], but believes the first answer.
    async fn page(&self, prefix: &str, after: &str) -> Result<(Vec<String>, bool)> {
        let offset = (!after.is_empty()).then(|| format!("{}{after}", self.root));
        let mut keys = Vec::new();
        let each = |page: ListResult| {
            let all = page
                .objects
                .iter()
                .filter_map(|one| one.location.as_ref().strip_prefix(&self.root));
            // Some stores ignore the offset.
            keys.extend(
                all.filter(|key| key.starts_with(prefix) && *key > after)
                    .map(str::to_owned),
            );
            keys.is_empty()
        };
        let has_more = self
            .list(
                prefix,
                PaginatedListOptions {
                    offset,
                    ..PaginatedListOptions::default()
                },
                each,
            )
            .await?;
        Ok((keys, has_more))
    }

    /// Passes all pages of two listings to `each`, so that one incomplete listing hides nothing.
    async fn list_twice(
        &self,
        prefix: &str,
        options: PaginatedListOptions,
        mut each: impl FnMut(ListResult),
    ) -> Result<()> {
        for options in [options.clone(), options] {
            let take = |page| {
                each(page);
                true
            };
            self.list(prefix, options, take).await?;
        }
        Ok(())
    }

    /// Passes pages to `each` while it returns true. Returns whether there are more.
    async fn list(
        &self,
        prefix: &str,
        mut options: PaginatedListOptions,
        mut each: impl FnMut(ListResult) -> bool,
    ) -> Result<bool> {
        let prefix = Some(format!("{}{prefix}", self.root)).filter(|prefix| !prefix.is_empty());
        loop {
            let page = self
                .retry
                .run(async || {
                    self.pages
                        .list_paginated(prefix.as_deref(), options.clone())
                        .await
                })
                .await?;
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if !each(page.result) || options.page_token.is_none() {
                return Ok(options.page_token.is_some());
            }
        }
    }
}

/// Iterates over a folder of a store. One that does not exist is empty, provided that the store exists.
fn entries(
    root: &std::path::Path,
    folder: &str,
) -> Result<impl Iterator<Item = io::Result<fs::DirEntry>> + use<>> {
    let folder = root.join(folder);
    let found = match fs::read_dir(&folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && root.is_dir() => None,
        found => Some(found.with_context(|| format!("failed to list `{}`", folder.display()))?),
    };
    Ok(found.into_iter().flatten())
}

/// Whether an entry is a folder, or a link to one. Fails for a link that cannot be followed, such as one to a volume
/// that is not mounted.
fn is_folder(entry: &fs::DirEntry) -> Result<bool> {
    let kind = entry.file_type()?;
    if !kind.is_symlink() {
        return Ok(kind.is_dir());
    }
    let path = entry.path();
    let target = fs::metadata(&path);
    let target = target.with_context(|| format!("failed to follow `{}`", path.display()))?;
    Ok(target.is_dir())
}

/// Adds the files of a page of a directory to `keys`.
fn collect(
    root: &std::path::Path,
    prefix: &str,
    after: &str,
    keys: &mut BTreeSet<String>,
) -> Result<()> {
    let (parent, mut folders) = (
        &prefix[..prefix.rfind('/').map_or(0, |at| at + 1)],
        BTreeSet::new(),
    );
    for entry in entries(root, parent)? {
        let entry = entry?;
        let key = format!("{parent}{}", entry.file_name().display());
        if !key.starts_with(prefix) {
            continue;
        }
        // One bad chunk must not fail the listing of all.
        let is_packed = entry.path().extension().is_some_and(|end| end == "lz4");
        if !is_packed && is_folder(&entry)? {
            folders.insert(key + "/");
        } else if *key > *after && (keys.len() < DIRECTORY_PAGE || keys.last() > Some(&key)) {
            keys.insert(key);
            if keys.len() > DIRECTORY_PAGE {
                keys.pop_last();
            }
        }
    }
    for folder in folders {
        let is_wanted = keys.len() < DIRECTORY_PAGE || keys.last() > Some(&folder);
        if is_wanted && (*folder > *after || after.starts_with(&folder)) {
            collect(root, &folder, after, keys)?;
        }
    }
    Ok(())
}

/// Whether a path can never lead to a file. Other errors of a file system, even `EIO`, can pass.
fn is_link_loop(error: &anyhow::Error) -> bool {
    let mut causes = error
        .chain()
        .filter_map(|it| it.downcast_ref::<io::Error>());
    causes.any(|cause| Errno::from_io_error(cause) == Some(Errno::LOOP))
}

fn is_locked(error: &anyhow::Error) -> bool {
    // The text before the status has the URL, with the names that the user has chosen.
    let text = format!("{error:#}").to_lowercase();
    reply_in(&text).is_some_and(|(_, reply)| LOCKS.iter().any(|lock| reply.contains(lock)))
}

/// Compresses the content of an object. Returns the checksum of the result, and the result.
pub(super) fn pack(bytes: &[u8]) -> (String, Vec<u8>) {
    let packed = lz4_flex::block::compress_prepend_size(bytes);
    (checksum_of(&packed), packed)
}

/// Returns the SHA-256 in hexadecimal.
pub(super) fn checksum_of(bytes: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(bytes))
}
