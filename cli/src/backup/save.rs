//! Adds one database to a backup. The next pieces arrive while a part is compressed and stored.

use anyhow::Result;
use tandem_link::backup::{Digest, Scanned};
use tandem_operator_core::instance_client::Failure;
use tandem_operator_core::view;
use tandem_proto::status::DatabaseStatus;
use tandem_proto::{Code, Wording};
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
    let (queue, pieces) = channel(download.queue_length());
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

/// Appends the frames of a database to a queue, and returns their digest if the server gives one.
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
    // At once, because an earlier release does not keep the log since the end of the backup for this.
    match download.digest(number, &report).await {
        Ok(digest) => Ok(Some(digest)),
        Err(error) if is_unsupported(&error) => {
            view::complain(&format!(
                "warning: database {number} is saved without a digest for --verify: {error}\n"
            ));
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Whether the server does not know a command, or the user may not run it.
fn is_unsupported(error: &anyhow::Error) -> bool {
    let Some(Failure::Refused(refusal)) = error.downcast_ref::<Failure>() else {
        return false;
    };
    let is_unknown = matches!(
        refusal.wording(),
        Some(Wording::UnknownCommand | Wording::UnknownSubcommand)
    );
    is_unknown || refusal.code == Code::NoPerm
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
