//! Opens a file to import. An import reads it twice, so a pipe or compressed data goes to a temporary file first.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read, Seek as _, Write as _};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use flate2::read::MultiGzDecoder;
use tandem_operator_core::view::Progress;

/// Bytes at the start of a file that tell its format.
const HEAD_BYTES: u64 = 512;
const COPY_BYTES: u64 = 1 << 20;
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// Formats that another program has to unpack: their mark, its position, and the command.
const PACKED: [(&[u8], usize, &str); 5] = [
    (b"BZh", 0, "bzip2 -dc FILE"),
    (b"\xfd7zXZ", 0, "xz -dc FILE"),
    (b"\x04\x22\x4d\x18", 0, "lz4 -dc FILE"),
    (b"PK\x03\x04", 0, "unzip -p FILE dump.rdb"),
    (b"ustar", 257, "tar -xOf FILE dump.rdb"),
];

/// Opens a file, or the standard input for `-`.
pub(super) fn open(path: &Path) -> Result<File> {
    let mut file = if path == "-" {
        io::stdin().as_fd().try_clone_to_owned()?.into()
    } else {
        File::open(path)?
    };
    ensure!(
        !file.is_terminal(),
        "it is a terminal; name a file, or use a pipe"
    );
    let (metadata, mut head) = (file.metadata()?, read_head(&file)?);
    let is_gzip = head.starts_with(b"\x1f\x8b");
    // A skippable frame can come first.
    let is_zstd = matches!(
        head[..],
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..0x60, 0x2a, 0x4d, 0x18, ..]
    );
    if is_gzip || is_zstd || !metadata.is_file() {
        let whole = head.as_slice().chain(&file);
        let mut input: Box<dyn Read> = match (is_gzip, is_zstd) {
            (true, _) => Box::new(MultiGzDecoder::new(whole)),
            (_, true) => {
                let mut decoder = zstd::Decoder::new(whole)?;
                // As for `zstd --long=31`.
                decoder.window_log_max(31)?;
                Box::new(decoder)
            }
            _ => Box::new(whole),
        };
        let mut copy =
            tempfile::tempfile().context("failed to create a temporary file; set TMPDIR")?;
        // The size of a pipe is unknown.
        let (progress, mut piece) = (
            Progress::new("MiB read", metadata.len().div_ceil(1 << 20)),
            Vec::new(),
        );
        while (&mut input)
            .take(COPY_BYTES)
            .read_to_end(&mut piece)
            .context("it is cut off or damaged; copy it again")?
            > 0
        {
            copy.write_all(&piece)
                .context("failed to write a temporary file; set TMPDIR to another disk")?;
            piece.clear();
            progress.set(
                ((&file)
                    .stream_position()
                    .or_else(|_| copy.stream_position())?
                    >> 20) as f64,
            );
        }
        drop(input);
        copy.rewind()?;
        (head, file) = (read_head(&copy)?, copy);
    }
    let is_redis = [&b"REDIS"[..], b"VALKEY", b"*", b"#"]
        .iter()
        .any(|start| head.starts_with(start));
    for (mark, at, command) in PACKED {
        if !is_redis && head.get(at..).is_some_and(|rest| rest.starts_with(mark)) {
            bail!("it has to be unpacked, as in `{command} | tandem import -`");
        }
    }
    file.rewind()?;
    Ok(file)
}

fn read_head(file: &File) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    file.take(HEAD_BYTES).read_to_end(&mut head).map(|_| head)
}

/// Runs `work`, and shows how far it has read the files that it passes to its argument.
pub(super) fn watch<T>(label: &'static str, work: impl FnOnce(&dyn Fn(&File)) -> T) -> T {
    let (sender, opened) = channel::<File>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let (mut files, mut progress) = (Vec::new(), None);
            loop {
                match opened.recv_timeout(WATCH_INTERVAL) {
                    Ok(file) => {
                        files.push(file);
                        let sizes = files.iter().filter_map(|file| file.metadata().ok());
                        progress = Some(Progress::new(label, sizes.map(|it| it.len()).sum()));
                    }
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                // A clone of a file shares its position.
                let read: u64 = files
                    .iter()
                    .filter_map(|mut file| file.stream_position().ok())
                    .sum();
                if let Some(progress) = &progress {
                    progress.set(read as f64);
                }
            }
        });
        work(&move |file| drop(file.try_clone().map(|file| sender.send(file))))
    })
}
