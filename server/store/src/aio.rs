//! The system calls for reads that do not block: Linux AIO, and the query of the page cache. No maintained crate offers
//! AIO without its own runtime. The layouts are those of `linux/aio_abi.h` and `linux/mman.h`.
//!
//! The kernel writes to a buffer from the submission of its read until that read's event is collected. This is sound
//! because:
//!
//! 1. For all that time, the buffer is only a raw pointer in a [`Flight`], so nothing reads, moves or frees it.
//! 2. It becomes a `Box` again only in [`Ring::land`], after the kernel has refused the read or returned its event.
//! 3. Dropping a `Flight` leaks the buffer, so neither a panic nor the end of the ring frees it early.

#![expect(unsafe_code, reason = "neither std nor rustix has these system calls")]

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use libc::{c_long, c_ulong};

use crate::optional_calls::OptionalCall;
use rustix::event::{EventfdFlags, eventfd};
use rustix::io::ReadWriteFlags;

/// Largest number of concurrent reads of a ring. All processes of a host share `fs.aio-max-nr`, by default 65,536.
pub(crate) const READS_MAX: usize = 64;
/// Largest length of a read.
pub(crate) const READ_BYTES_MAX: usize = 16 << 10;
/// Alignment of the buffers.
pub(crate) const ALIGNMENT_MAX: u32 = align_of::<Buffer>() as u32;

const IOCB_CMD_PREAD: u16 = 0;
const IOCB_FLAG_RESFD: u32 = 1;
/// The number of `cachestat` on all architectures.
const SYS_CACHESTAT: c_long = 451;

#[repr(C, align(4096))]
struct Buffer([u8; READ_BYTES_MAX]);

/// `struct iocb`.
#[repr(C)]
#[derive(Default)]
struct Request {
    slot: u64,
    /// `aio_rw_flags` in the upper half and `aio_key` in the lower one, in either byte order.
    flags_and_key: u64,
    operation: u16,
    priority: i16,
    file: u32,
    buffer: u64,
    length: u64,
    offset: u64,
    reserved: u64,
    flags: u32,
    signal: u32,
}

/// `struct io_event`.
#[repr(C)]
#[derive(Default, Clone, Copy)]
struct Event {
    slot: u64,
    request: u64,
    /// The number of bytes, or a negated error number.
    result: i64,
    unused: i64,
}

const _: () = assert!(size_of::<Request>() == 64);
const _: () = assert!(size_of::<Event>() == 32);

/// An aligned range of a file that was opened with `O_DIRECT`.
pub(crate) struct Read {
    pub(crate) file: Arc<File>,
    pub(crate) offset: u64,
    pub(crate) length: usize,
}

/// A read that the kernel may be working on. The kernel has its own reference to the file.
struct Flight<T> {
    buffer: *mut Buffer,
    tag: T,
}

/// An AIO context with its buffers. Each read carries a `T`.
pub(crate) struct Ring<T> {
    context: c_ulong,
    signal: OwnedFd,
    flights: [Option<Flight<T>>; READS_MAX],
    flight_count: usize,
    idle: Vec<Box<Buffer>>,
}

fn checked(result: c_long) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

impl<T> Ring<T> {
    pub(crate) fn new() -> io::Result<Self> {
        OptionalCall::IoSetup.check()?;
        let signal = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let mut context: c_ulong = 0;
        // SAFETY: The call writes only to `context`.
        checked(unsafe { libc::syscall(libc::SYS_io_setup, READS_MAX, &raw mut context) })?;
        Ok(Self {
            context,
            signal,
            flights: std::array::from_fn(|_| None),
            flight_count: 0,
            idle: Vec::new(),
        })
    }

    /// Returns a descriptor that has an edge-triggered event whenever a read ends. It need not be read.
    pub(crate) fn signal(&self) -> BorrowedFd<'_> {
        self.signal.as_fd()
    }

    /// Returns the number of reads that were submitted and not collected.
    pub(crate) fn flight_count(&self) -> usize {
        self.flight_count
    }

    /// Begins reads, for which there must be room. Returns those that the kernel has refused.
    pub(crate) fn submit(&mut self, reads: Vec<(Read, T)>) -> Vec<(T, io::Error)> {
        let mut requests = Vec::with_capacity(reads.len());
        let mut open_files = Vec::with_capacity(reads.len());
        for (read, tag) in reads {
            requests.push(self.prepare(&read, tag));
            open_files.push(read.file);
        }
        let addresses: Vec<_> = requests.iter_mut().map(std::ptr::from_mut).collect();
        let mut errors = Vec::new();
        let mut next = 0;
        while next < addresses.len() {
            let rest = &addresses[next..];
            // SAFETY: The kernel uses the requests only during the call. Each names an open file, and a buffer in a
            // `Flight` that has at least its length.
            let result = unsafe {
                libc::syscall(libc::SYS_io_submit, self.context, rest.len(), rest.as_ptr())
            };
            match checked(result) {
                Ok(count) => next += count,
                Err(error) => {
                    errors.push((next, error));
                    next += 1;
                }
            }
        }
        let mut refused = Vec::new();
        for (index, error) in errors {
            // SAFETY: An error means that the first request of that call was not accepted.
            let (buffer, tag) = unsafe { self.land(requests[index].slot) };
            self.idle.push(buffer);
            refused.push((tag, error));
        }
        refused
    }

    fn prepare(&mut self, read: &Read, tag: T) -> Request {
        assert!(read.length <= READ_BYTES_MAX, "a read fits its buffer");
        let slot = self.flights.iter().position(Option::is_none);
        let slot = slot.expect("the caller has checked the room");
        let new = || Box::new(Buffer([0; READ_BYTES_MAX]));
        let buffer = Box::into_raw(self.idle.pop().unwrap_or_else(new));
        self.flights[slot] = Some(Flight { buffer, tag });
        self.flight_count += 1;
        Request {
            slot: slot as u64,
            // The read fails with `EAGAIN` if its submission would wait for a lock. It still waits for room in the
            // device's queue, because ext4 and XFS do not pass the flag on.
            flags_and_key: u64::from(ReadWriteFlags::NOWAIT.bits()) << 32,
            operation: IOCB_CMD_PREAD,
            file: read.file.as_raw_fd() as u32,
            buffer: buffer.expose_provenance() as u64,
            length: read.length as u64,
            offset: read.offset,
            flags: IOCB_FLAG_RESFD,
            signal: self.signal.as_raw_fd() as u32,
            ..Request::default()
        }
    }

    /// Calls `visit` for each read that has ended. Does not wait.
    pub(crate) fn collect(&mut self, mut visit: impl FnMut(T, io::Result<&[u8]>)) {
        let mut events = [Event::default(); READS_MAX];
        let no_wait = [0_i64; 2];
        // SAFETY: The call reads a `timespec` of zeros, and writes at most `READS_MAX` events.
        let result = unsafe {
            libc::syscall(
                libc::SYS_io_getevents,
                self.context,
                0_usize,
                READS_MAX,
                events.as_mut_ptr(),
                no_wait.as_ptr(),
            )
        };
        // After an interruption, the events remain for the next call.
        for event in &events[..checked(result).unwrap_or(0)] {
            // SAFETY: The kernel has returned the event of this slot.
            let (buffer, tag) = unsafe { self.land(event.slot) };
            match usize::try_from(event.result) {
                Ok(length) => visit(tag, Ok(&buffer.0[..length])),
                Err(_) => visit(tag, Err(io::Error::from_raw_os_error(-event.result as i32))),
            }
            self.idle.push(buffer);
        }
    }

    /// Frees a slot.
    ///
    /// # Safety
    ///
    /// The kernel must have refused its read, or returned its event.
    unsafe fn land(&mut self, slot: u64) -> (Box<Buffer>, T) {
        let flight = self.flights[slot as usize].take();
        let Flight { buffer, tag } = flight.expect("a read ends once");
        self.flight_count -= 1;
        // SAFETY: The pointer is from `Box::into_raw`, and its only `Flight` is gone.
        (unsafe { Box::from_raw(buffer) }, tag)
    }
}

impl<T> Drop for Ring<T> {
    fn drop(&mut self) {
        // The call would wait for the disk, which may hang. The context then goes with the process.
        if self.flight_count == 0 {
            // SAFETY: The context is not used again.
            unsafe { libc::syscall(libc::SYS_io_destroy, self.context) };
        }
    }
}

/// Whether the page cache has all of these bytes. Unlike a read with `RWF_NOWAIT`, this does not begin to fetch them.
pub(crate) fn is_in_page_cache(file: &File, bytes: Range<u64>) -> io::Result<bool> {
    static HAS_CACHESTAT: AtomicBool = AtomicBool::new(true);
    let page_bytes = rustix::param::page_size() as u64;
    let bytes = bytes.start / page_bytes * page_bytes..bytes.end.next_multiple_of(page_bytes);
    let page_count = (bytes.end - bytes.start) / page_bytes;
    if HAS_CACHESTAT.load(Ordering::Relaxed) {
        match count_by_cachestat(file, &bytes) {
            Ok(count) => return Ok(count == page_count),
            Err(_) => HAS_CACHESTAT.store(false, Ordering::Relaxed),
        }
    }
    Ok(count_by_mincore(file, &bytes)? == page_count)
}

/// Counts the cached pages in a range of whole pages. Needs Linux 6.5.
pub(crate) fn count_by_cachestat(file: &File, bytes: &Range<u64>) -> io::Result<u64> {
    OptionalCall::CacheStat.check()?;
    let range = [bytes.start, bytes.end - bytes.start];
    let mut counts = [0_u64; 5];
    // SAFETY: The call reads a `cachestat_range` of two numbers, and writes a `cachestat` of five.
    checked(unsafe {
        libc::syscall(
            SYS_CACHESTAT,
            c_long::from(file.as_raw_fd()),
            range.as_ptr(),
            counts.as_mut_ptr(),
            0_usize,
        )
    })?;
    Ok(counts[0])
}

/// Does the same on any kernel, with three system calls.
pub(crate) fn count_by_mincore(file: &File, bytes: &Range<u64>) -> io::Result<u64> {
    OptionalCall::MinCore.check()?;
    let length = (bytes.end - bytes.start) as usize;
    let mut states = vec![0_u8; length.div_ceil(rustix::param::page_size())];
    // SAFETY: The kernel chooses an unused address, which nothing accesses. `mincore` writes one byte for each page.
    unsafe {
        let address = libc::mmap(
            std::ptr::null_mut(),
            length,
            libc::PROT_NONE,
            libc::MAP_SHARED,
            file.as_raw_fd(),
            bytes.start as libc::off_t,
        );
        if address == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let outcome = checked(libc::mincore(address, length, states.as_mut_ptr()).into());
        libc::munmap(address, length);
        outcome?;
    }
    Ok(states.iter().map(|state| u64::from(state & 1)).sum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::FileExt;

    #[test]
    fn both_queries_count_the_pages_that_were_written_and_not_the_hole() {
        let beside_program = std::env::current_exe().unwrap();
        let file = tempfile::tempfile_in(beside_program.parent().unwrap()).unwrap();
        file.write_all_at(b"first", 0).unwrap();
        file.write_all_at(b"last", 64 << 20).unwrap();
        let page_bytes = rustix::param::page_size() as u64;
        for (start, count) in [(0, 1), (32 << 20, 0), (64 << 20, 1)] {
            let page = start..start + page_bytes;
            assert_eq!(count_by_mincore(&file, &page).unwrap(), count);
            let is_cached = is_in_page_cache(&file, start + 1..start + 3).unwrap();
            assert_eq!(is_cached, count == 1);
        }
    }

    #[test]
    fn a_refused_read_does_not_affect_the_others_of_its_call() {
        let program = Arc::new(File::open(std::env::current_exe().unwrap()).unwrap());
        let path = tempfile::NamedTempFile::new().unwrap();
        let write_only = Arc::new(File::create(path.path()).unwrap());
        program.read_exact_at(&mut [0; 4], 0).unwrap();
        let read = |file: &Arc<File>| Read {
            file: Arc::clone(file),
            offset: 1,
            length: 3,
        };
        let mut ring = Ring::new().unwrap();
        let files = [&write_only, &program, &write_only, &program];
        let refused = ring.submit(files.into_iter().map(read).zip(0..).collect());
        assert_eq!(refused.iter().map(|it| it.0).collect::<Vec<_>>(), [0, 2]);
        // A read without `O_DIRECT` has ended when it is submitted.
        let mut ended = Vec::new();
        ring.collect(|tag, bytes| ended.push((tag, bytes.unwrap().to_vec())));
        assert_eq!(ended, [(1, b"ELF".to_vec()), (3, b"ELF".to_vec())]);
        assert_eq!(ring.flight_count(), 0);
    }
}
