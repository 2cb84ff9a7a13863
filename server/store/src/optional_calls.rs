//! The system calls that the server can do without, and that service managers often forbid.
//!
//! The filter of a systemd unit ends the process instead of failing such a call, and a process cannot read its filter.
//! So another process [attempts](crate::call_trial::attempt) them first.

use std::io;
use std::sync::atomic::{AtomicU8, Ordering};

/// One bit for each forbidden call.
static FORBIDDEN: AtomicU8 = AtomicU8::new(0);

/// A system call, or a family of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptionalCall {
    /// Lowers the priority of background threads.
    SetPriority,
    /// Asks whether the page cache has a block.
    CacheStat,
    /// Does the same before Linux 6.5.
    MinCore,
    /// Begins direct reads.
    IoSetup,
    /// Keeps the owner of a configuration file that is rewritten.
    Fchown,
}

impl OptionalCall {
    /// All of them.
    pub const ALL: [Self; 5] = [
        Self::SetPriority,
        Self::CacheStat,
        Self::MinCore,
        Self::IoSetup,
        Self::Fchown,
    ];

    /// Returns its name in a filter.
    pub fn name(self) -> &'static str {
        match self {
            Self::SetPriority => "setpriority",
            Self::CacheStat => "cachestat",
            Self::MinCore => "mincore",
            Self::IoSetup => "io_setup",
            Self::Fchown => "fchown",
        }
    }

    /// Keeps this process from making the call.
    pub fn forbid(self) {
        FORBIDDEN.fetch_or(1 << self as u8, Ordering::Relaxed);
    }

    /// Fails if the call is forbidden.
    pub(crate) fn check(self) -> io::Result<()> {
        if FORBIDDEN.load(Ordering::Relaxed) & (1 << self as u8) == 0 {
            return Ok(());
        }
        let text = format!("a filter of system calls forbids `{}`", self.name());
        Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
    }
}
