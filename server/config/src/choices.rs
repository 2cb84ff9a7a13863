//! The values of keys that offer a choice.

/// Whether TLS clients need a certificate signed by the CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthClients {
    /// A certificate is required.
    Yes,
    /// Certificates are not requested.
    No,
    /// Certificates are optional, but must be valid.
    Optional,
}

/// The clients that may run `DEBUG`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DebugAccess {
    /// All whose user may.
    Yes,
    /// Only those on this machine.
    Local,
    /// None.
    No,
}

/// When the log is synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendFsync {
    /// Before the reply to a write.
    Always,
    /// Once per second.
    EverySec,
    /// When the kernel decides.
    No,
}

/// When keys that are only on the disk are read past the kernel's page cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirectReads {
    /// While that cache would be of little use.
    Auto,
    /// Whenever it is possible.
    Yes,
    /// Never.
    No,
}

/// Behaviour before the instance is assigned a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootRole {
    /// Resumes the last role, or becomes a writer: for manual use.
    Auto,
    /// Resumes the last role, or waits if there is none. The operator assigns the first role, but a
    /// restart without the operator does not interrupt service.
    Resume,
    /// Waits until the operator assigns a role.
    Waiting,
}

/// Reaction of a master when another one has purged log that is needed here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnLostPlace {
    /// Merges the state of the other master.
    Merge,
    /// Reports it and waits for `TANDEM RESYNC`.
    Report,
}

/// Reaction of a master when a site that confirms nothing exceeds `max-site-lag`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnAbsentSite {
    /// Accepts writes, and ignores that site until it has caught up.
    Continue,
    /// Refuses writes.
    Stop,
}

/// Least severe level that is logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogLevel {
    /// Decisions, for debugging.
    Debug,
    /// Details that are rarely useful.
    Verbose,
    /// Changes of state.
    Notice,
    /// Unexpected events that need attention.
    Warning,
    /// No log.
    Nothing,
}

/// Service manager to notify when the server is ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Supervised {
    No,
    /// Detected from the environment.
    Auto,
    Systemd,
    Upstart,
}

impl LogLevel {
    /// Returns the corresponding level of `RUST_LOG`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Debug | Self::Verbose => "debug",
            Self::Notice => "info",
            Self::Warning => "warn",
            Self::Nothing => "off",
        }
    }
}
