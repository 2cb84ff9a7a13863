//! Adds one database to a backup. The next pieces arrive while a part is compressed and stored.

use anyhow::Result;
use tandem_link::backup::{Digest, Scanned, WINDOW_PIECES};
use tandem_operator_core::instance_client::Failure;
use tandem_operator_core::view;
use tandem_proto::Code;
use tandem_proto::status::DatabaseStatus;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::archive::{Archive, Manifest};
use super::download::Download;

/// Size of a part before compression.
const PART_BYTES: usize = 16 << 20;
/// Rough share of the time of a backup that its digest takes.
const DIGEST_SHARE: f64 = 0.3;

/// Adds a database to a backup. `report` gets the share of that work that is done.
pub(super) async fn save(
    download: &mut Download,
    archive: &Archive,
    backup: &mut Manifest,
    database: &DatabaseStatus,
    report: Option<&dyn Fn(f64)>,
) -> Result<()> {
    let number = database.database.0;
    backup.keys += database.keys;
    backup
        .vectors
        .insert(number, database.version_vector.clone());
    let (queue, pieces) = channel(WINDOW_PIECES);
    let mut storing = Box::pin(store(pieces, archive, backup, report));
    let fetching = Box::pin(fetch(download, number, queue.clone(), report));
    // While the queue is open, storing can end only with an error.
    let digest = tokio::select! {
        Err(error) = &mut storing => return Err(error),
        fetched = fetching => fetched?,
    };
    drop(queue);
    let parts = download.keep_alive(storing).await??;
    backup.databases.insert(number, parts);
    if let Some(digest) = digest {
        let text = serde_json::to_vec(&digest)?;
        let checksum = download.keep_alive(archive.put(backup, text)).await??;
        backup.digests.insert(number, checksum);
    }
    Ok(())
}

/// Appends the frames of a database to a queue, and returns their digest if the user may read it.
async fn fetch(
    download: &mut Download,
    number: u32,
    queue: Sender<Vec<u8>>,
    report: Option<&dyn Fn(f64)>,
) -> Result<Option<Digest>> {
    download.frames(number, queue).await?;
    let report = |share: f64| {
        if let Some(report) = report {
            report(1.0 - DIGEST_SHARE * (1.0 - share));
        }
    };
    match download.digest(number, &report).await {
        Ok(digest) => Ok(Some(digest)),
        Err(error) if is_forbidden(&error) => {
            view::complain(&format!(
                "warning: database {number} is saved without a digest for --verify: {error}\n"
            ));
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Whether the user may not run a command.
fn is_forbidden(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Failure::Refused(it)) if it.code == Code::NoPerm)
}

/// Stores pieces as parts until their queue is closed, and returns the checksums of the parts.
async fn store(
    mut pieces: Receiver<Vec<u8>>,
    archive: &Archive,
    backup: &mut Manifest,
    report: Option<&dyn Fn(f64)>,
) -> Result<Vec<String>> {
    let mut checksums = Vec::new();
    let mut part = Vec::new();
    let mut scanned = Scanned::default();
    while let Some(piece) = pieces.recv().await {
        if part.len() + piece.len() > PART_BYTES {
            checksums.push(archive.put(backup, part).await?);
            part = Vec::with_capacity(PART_BYTES);
        }
        part.extend_from_slice(&piece);
        if let Some(report) = report {
            report(scanned.push(&piece)? * (1.0 - DIGEST_SHARE));
        }
    }
    checksums.push(archive.put(backup, part).await?);
    Ok(checksums)
}
