//! A disk whose syncs take time. It needs Linux 5.9, but neither root nor a tool.
//!
//! The kernel holds each `fsync` and `fdatasync` until a thread of the test lets it continue: see
//! `seccomp_unotify(2)`. Calls of several threads overlap, as on a cloud volume. Unlike strace, this slows no other
//! system call, and covers processes from their start.

#![expect(unsafe_code, reason = "no crate has the notifications of seccomp")]

use std::io;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;

#[derive(Debug, Default)]
struct Shared {
    sync_time_us: AtomicU64,
    sync_count: AtomicU64,
}

impl Shared {
    fn serve(&self, listener: &OwnedFd) {
        let (sender, held) = mpsc::channel::<(u64, Instant)>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                for (call, due) in held {
                    std::thread::sleep(due.saturating_duration_since(Instant::now()));
                    release(listener, call);
                }
            });
            while let Some(call) = next_call(listener) {
                self.sync_count.fetch_add(1, Ordering::Relaxed);
                let delay = Duration::from_micros(self.sync_time_us.load(Ordering::Relaxed));
                sender.send((call, Instant::now() + delay)).ok();
            }
            drop(sender);
        });
    }
}

/// The disk of one thread, and of all threads and processes that it starts.
#[derive(Debug)]
pub struct SlowDisk(Arc<Shared>);

impl SlowDisk {
    /// Adds `sync_time` to each sync, for the rest of the calling thread's life. A thread can do that only once.
    pub fn enter(sync_time: Duration) -> Result<Self> {
        let disk = Self(Arc::default());
        disk.set_sync_time(sync_time);
        let (sender, listener) = mpsc::channel();
        let shared = Arc::clone(&disk.0);
        // This thread ends after the last user of the filter, so it must not inherit that.
        std::thread::spawn(move || listener.recv().map(|it| shared.serve(&it)));
        sender.send(hold_syncs().context("failed to install a seccomp filter")?)?;
        Ok(disk)
    }

    /// Changes the time of the syncs that begin from now on.
    pub fn set_sync_time(&self, time: Duration) {
        let time_us = time.as_micros() as u64;
        self.0.sync_time_us.store(time_us, Ordering::Relaxed);
    }

    /// Returns the number of syncs that have begun.
    pub fn sync_count(&self) -> u64 {
        self.0.sync_count.load(Ordering::Relaxed)
    }
}

/// Installs the filter on this thread, and returns the descriptor that reports its calls.
fn hold_syncs() -> io::Result<OwnedFd> {
    let step = |code: u32, skipped_if_equal, k| libc::sock_filter {
        code: code as u16,
        jt: skipped_if_equal,
        jf: 0,
        k,
    };
    let mut steps = [
        // The number of the system call is at offset 0.
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JEQ, 2, libc::SYS_fsync as u32),
        step(libc::BPF_JMP | libc::BPF_JEQ, 1, libc::SYS_fdatasync as u32),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_USER_NOTIF),
    ];
    let program = libc::sock_fprog {
        len: steps.len() as u16,
        filter: steps.as_mut_ptr(),
    };
    // SAFETY: the kernel only reads the program, which outlives the call. The descriptor is new.
    unsafe {
        let [on, unused]: [libc::c_ulong; 2] = [1, 0];
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, unused, unused, unused);
        match libc::syscall(
            libc::SYS_seccomp,
            libc::SECCOMP_SET_MODE_FILTER,
            libc::SECCOMP_FILTER_FLAG_NEW_LISTENER,
            &raw const program,
        ) {
            -1 => Err(io::Error::last_os_error()),
            listener => Ok(OwnedFd::from_raw_fd(listener as i32)),
        }
    }
}

/// Waits for a sync, and returns its id. Returns `None` when the filter has no user left.
fn next_call(listener: &OwnedFd) -> Option<u64> {
    loop {
        let mut polled = [PollFd::new(listener, PollFlags::IN)];
        retry_on_intr(|| poll(&mut polled, None)).ok()?;
        if !polled[0].revents().contains(PollFlags::IN) {
            return None;
        }
        // SAFETY: the structure has only integers, and is the one that this request fills.
        unsafe {
            let mut call: libc::seccomp_notif = std::mem::zeroed();
            let request = libc::SECCOMP_IOCTL_NOTIF_RECV;
            // It fails if a signal has interrupted the caller meanwhile.
            if libc::ioctl(listener.as_raw_fd(), request, &raw mut call) == 0 {
                return Some(call.id);
            }
        }
    }
}

/// Lets a sync continue. Does nothing if a signal has interrupted it, after which its caller repeats it or is dead.
fn release(listener: &OwnedFd, id: u64) {
    let mut answer = libc::seccomp_notif_resp {
        id,
        val: 0,
        error: 0,
        flags: libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
    };
    let request = libc::SECCOMP_IOCTL_NOTIF_SEND;
    // SAFETY: the structure is the one that this request reads.
    unsafe { libc::ioctl(listener.as_raw_fd(), request, &raw mut answer) };
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::process::output_of;

    #[test]
    fn each_sync_of_a_child_process_takes_the_time() {
        let time = Duration::from_millis(50);
        let file = tempfile::NamedTempFile::new().unwrap();
        let disk = SlowDisk::enter(time).unwrap();
        let begun = Instant::now();
        output_of(Command::new("sync").arg(file.path())).unwrap();
        output_of(Command::new("sync").arg("--data").arg(file.path())).unwrap();
        assert_eq!(disk.sync_count(), 2);
        assert!(begun.elapsed() >= 2 * time);
    }
}
