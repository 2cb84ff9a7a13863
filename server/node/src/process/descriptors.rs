//! Limits of file descriptors for this process and for its clients.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors for links, probes, event loops and temporary files.
const RESERVED: u64 = 96;
/// Descriptors for the log of each database: the newest segment, and one that ends or is sent.
const RESERVED_FOR_LOG: u64 = 2;
/// Largest number of open tables.
const TABLES_MAX: u64 = 512;
/// Fraction of all descriptors for open tables.
const TABLES_PART: u64 = 4;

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

    /// Returns the largest number of open tables.
    pub(crate) fn tables_max(self) -> usize {
        (self.0 / TABLES_PART).clamp(1, TABLES_MAX) as usize
    }

    /// Returns the largest number of clients.
    pub(crate) fn clients_max(self, databases: u32) -> u32 {
        let others = RESERVED + RESERVED_FOR_LOG * u64::from(databases) + self.tables_max() as u64;
        let clients = self.0.saturating_sub(others).max(1);
        u32::try_from(clients).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_the_descriptors_that_are_not_reserved() {
        let most = |limit| {
            (
                Descriptors(limit).tables_max(),
                Descriptors(limit).clients_max(16),
            )
        };
        assert_eq!(most(1_048_576), (512, 1_047_936));
        assert_eq!(most(1024), (256, 640));
        assert_eq!(
            most(64),
            (16, 1),
            "too few for all: it starts, and serves one"
        );
        assert_eq!(most(u64::MAX), (512, u32::MAX));
    }
}
