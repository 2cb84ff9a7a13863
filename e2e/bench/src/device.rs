//! The file behind a slow loop device: each write takes a fixed time, and writes overlap. Reads and flushes do not wait,
//! as on a volume without a volatile cache. Needs root.
//!
//! ```text
//! ext4 ─▶ loop device, direct I/O ─▶ FUSE ─▶ `bench device`, which delays its replies ─▶ image in memory
//! ```
//!
//! Unlike dm-delay and `null_blk`, this needs no special kernel. The messages are those of `linux/fuse.h`, version 7.31.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use tandem_e2e::process::{Mount, ServerProcess};

const LOOKUP: u32 = 1;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const INIT: u32 = 26;

/// `FUSE_ASYNC_READ`, `FUSE_BIG_WRITES` and `FUSE_ASYNC_DIO`.
const INIT_FLAGS: u32 = 1 | 1 << 5 | 1 << 15;
/// `FOPEN_DIRECT_IO` and `FOPEN_PARALLEL_DIRECT_WRITES`.
const OPEN_FLAGS: u32 = 1 | 1 << 6;
/// Number of requests that may overlap.
const REQUESTS_MAX: u32 = 1024;
/// Size of one write. The kernel splits larger ones into parts that overlap.
const WRITE_BYTES_MAX: u32 = 128 << 10;
/// Size of `fuse_in_header` and `fuse_write_in`.
const WRITE_HEAD_BYTES: usize = 80;
/// The node of the image. That of the directory is 1.
const IMAGE: u32 = 2;

/// A directory in which every name is the image, and the process that serves it.
///
/// A thread would not do: a program cannot exit while another of its threads waits for a write to the device.
#[derive(Debug)]
pub struct Device {
    mount: Mount,
    _process: ServerProcess,
}

impl Device {
    /// Mounts `image` at `path`, with writes that take `write_time`.
    pub fn new(image: &str, write_time: Duration, path: &Path) -> Result<Self> {
        // Without `CLOEXEC`, so that `mount` inherits the descriptor.
        let kernel = rustix::fs::open("/dev/fuse", OFlags::RDWR | OFlags::NONBLOCK, Mode::empty());
        let kernel = kernel.context("failed to open `/dev/fuse`; run as root")?;
        let descriptor = kernel.as_raw_fd();
        let options = format!("fd={descriptor},rootmode=40000,user_id=0,group_id=0");
        let mount = Mount::new(&["-i", "-t", "fuse", "-o", &options, "device"], path)?;
        // A device does not wait for the processor.
        let mut command = Command::new("chrt");
        command.args(["--fifo", "1"]).arg(std::env::current_exe()?);
        command.args(["device", image, &write_time.as_micros().to_string()]);
        Ok(Self {
            mount,
            _process: ServerProcess::start(command.stdout(kernel))?,
        })
    }

    /// Returns the path of the slow file.
    pub fn file(&self) -> String {
        self.mount.path().join("image").display().to_string()
    }
}

/// Serves the FUSE connection that is the standard output of this process, until it is unmounted.
pub fn run(image: &Path, write_time: Duration) -> Result<()> {
    let image = File::options().read(true).write(true).open(image)?;
    let kernel = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let Err(error) = serve(&kernel, &image, write_time);
    match Errno::from_io_error(&error) {
        Some(Errno::NODEV | Errno::CONNABORTED) => Ok(()),
        _ => Err(error).context("the slow device failed"),
    }
}

fn serve(mut kernel: &File, image: &File, write_time: Duration) -> io::Result<!> {
    let mut buffer = vec![0; 2 * WRITE_BYTES_MAX as usize];
    let mut delayed: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    loop {
        // The kernel refuses the replies that it does not wait for, such as that to `FUSE_FORGET`.
        while let Some((_, reply)) = delayed.pop_front_if(|(due, _)| *due <= Instant::now()) {
            kernel.write_all(&reply).ok();
        }
        match kernel.read(&mut buffer) {
            Ok(count) => {
                let (request, due) = (&buffer[..count], Instant::now() + write_time);
                let reply = reply_to(request, image)?;
                if word_at(request, 4) == WRITE {
                    delayed.push_back((due, reply));
                } else {
                    kernel.write_all(&reply).ok();
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let wait = delayed.front().map(|(due, _)| *due - Instant::now());
                let wait = wait.and_then(|wait| Timespec::try_from(wait).ok());
                let mut readable = [PollFd::new(kernel, PollFlags::IN)];
                rustix::io::retry_on_intr(|| poll(&mut readable, wait.as_ref()))?;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Executes a request, and returns its reply. Fields of 64 bits are two words, the lower one first.
fn reply_to(request: &[u8], image: &File) -> io::Result<Vec<u8>> {
    let word = |at| word_at(request, at);
    let offset = || u64::from(word(48)) | u64::from(word(52)) << 32;
    let mut error = 0;
    let body = match word(4) {
        INIT => {
            let limits = REQUESTS_MAX << 16 | REQUESTS_MAX;
            encode(&[7, 31, 0, INIT_FLAGS, limits, WRITE_BYTES_MAX])
        }
        LOOKUP => [
            encode(&[IMAGE, 0, 0, 0, u32::MAX, 0, u32::MAX, 0, 0, 0]),
            attributes(IMAGE, image)?,
        ]
        .concat(),
        GETATTR => [encode(&[u32::MAX, 0, 0, 0]), attributes(word(16), image)?].concat(),
        OPEN => encode(&[0, 0, OPEN_FLAGS, 0]),
        READ => {
            let mut data = vec![0; word(56) as usize];
            let count = image.read_at(&mut data, offset())?;
            data.truncate(count);
            data
        }
        WRITE => {
            image.write_all_at(&request[WRITE_HEAD_BYTES..], offset())?;
            encode(&[word(56), 0])
        }
        // After this answer to `FUSE_FSYNC`, the kernel completes all flushes itself.
        _ => {
            error = -Errno::NOSYS.raw_os_error();
            Vec::new()
        }
    };
    let head = encode(&[16 + body.len() as u32, error as u32, word(8), word(12)]);
    Ok([head, body].concat())
}

/// Returns the `fuse_attr` of a node.
fn attributes(node: u32, image: &File) -> io::Result<Vec<u8>> {
    let bytes = image.metadata()?.len();
    let mode = if node == IMAGE { 0o100_600 } else { 0o40_700 };
    let mut words = [0; 22];
    words[..4].copy_from_slice(&[node, 0, bytes as u32, (bytes >> 32) as u32]);
    words[15..17].copy_from_slice(&[mode, 1]);
    Ok(encode(&words))
}

fn word_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(std::array::from_fn(|index| bytes[at + index]))
}

fn encode(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}
