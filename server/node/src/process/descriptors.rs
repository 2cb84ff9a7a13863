//! Limits of file descriptors for this process and for its clients.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tandem_instance::base::threads::PLANNED_THREADS;

/// Descriptors for links, probes, event loops and temporary files.
const RESERVED: u64 = 96;
/// Descriptors for each event loop beyond the [`PLANNED_THREADS`].
const RESERVED_FOR_THREAD: u64 = 3;
/// Descriptors for the log of each database: the newest segment, and one that ends or is sent.
const RESERVED_FOR_LOG: u64 = 2;
/// Number of open tables that take precedence over clients.
const TABLES_BEFORE_CLIENTS: u64 = 512;
/// Largest fraction of all descriptors for open tables.
const TABLES_PART: u64 = 4;

/// The largest numbers of open tables and of clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Shares {
    pub(crate) tables: u32,
    pub(crate) clients: u32,
}

/// The limit of open files.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Descriptors(u64);

impl Descriptors {
    /// Raises the soft limit to the hard limit, which needs no privileges.
    pub(crate) fn raise() -> Self {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let raised = Rlimit {
            current: maximum,
            maximum,
        };
        // `None` means unlimited.
        let current = match setrlimit(Resource::Nofile, raised) {
            Ok(()) => maximum,
            Err(_) => current,
        };
        Self(current.unwrap_or(u64::MAX))
    }

    /// Returns the descriptors that this many I/O threads leave.
    pub(crate) fn beside_threads(self, threads: usize) -> Self {
        let further = threads.saturating_sub(PLANNED_THREADS) as u64;
        Self(self.0.saturating_sub(further * RESERVED_FOR_THREAD))
    }

    /// Divides the descriptors. A table can be opened again, so most tables give way to the wanted clients.
    pub(crate) fn divide(self, databases: u32, clients_wanted: u32) -> Shares {
        let reserved = RESERVED + RESERVED_FOR_LOG * u64::from(databases);
        let available = self.0.saturating_sub(reserved);
        let spare = available.saturating_sub(clients_wanted.into());
        let tables = (self.0 / TABLES_PART).clamp(1, spare.max(TABLES_BEFORE_CLIENTS));
        let clients = available.saturating_sub(tables).max(1);
        Shares {
            tables: u32::try_from(tables).unwrap_or(u32::MAX),
            clients: u32::try_from(clients).unwrap_or(u32::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_follow_the_limit_and_leave_room_for_the_wanted_clients() {
        for (limit, tables, clients) in [
            (64, 16, 1),
            (1_024, 256, 640),
            (10_000, 512, 9_360),
            (12_000, 1_872, 10_000),
            (65_536, 16_384, 49_024),
            (u64::MAX, u32::MAX, u32::MAX),
        ] {
            let shares = Descriptors(limit).divide(16, 10_000);
            assert_eq!(shares, Shares { tables, clients }, "{limit}");
        }
    }
}
