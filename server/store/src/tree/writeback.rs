//! Syncs tables in small steps while they are written.
//!
//! lsm-tree syncs a table once, at its end. Up to 64 MiB would then occupy the disk at once, and appends to the log
//! would wait behind them. Durability does not depend on this module, so it ignores errors: the kernel reports a failed
//! write to every descriptor of the file, and so to the final sync.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};

/// A thread that syncs files. It starts with the first request, and ends when this is dropped.
#[derive(Default)]
pub(super) struct Writeback(Option<SyncSender<PathBuf>>);

impl Writeback {
    /// Requests a sync without waiting for it. It is skipped if another request is waiting.
    pub(super) fn request(&mut self, path: &Path) {
        let requests = self.0.get_or_insert_with(|| {
            let (requests, waiting) = sync_channel::<PathBuf>(1);
            let thread = std::thread::Builder::new().name("tandem-writeback".to_owned());
            drop(thread.spawn(move || {
                for path in waiting {
                    drop(File::open(path).and_then(|file| file.sync_data()));
                }
            }));
            requests
        });
        drop(requests.try_send(path.to_path_buf()));
    }
}
