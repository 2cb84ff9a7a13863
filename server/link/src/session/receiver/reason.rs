//! The explanation of a link's state, which becomes text when the status is read.

use tandem_proto::status::transfer::TransferStatus;

/// Explains the state of a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// A fixed text, which can be empty.
    Text(String),
    /// A full resync of this number of databases waits for the source.
    Queued(usize),
    /// A full resync of this number of databases is running.
    Resyncing(usize, Option<Delay>),
}

/// What keeps a full resync from ending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Delay {
    /// Local writes arrive faster than it can replay them.
    Writers,
    /// The replicas have not prepared it yet.
    Replicas,
    /// No majority can repeat it.
    Voters,
    /// The source's log has not outlasted the earlier attempts.
    Log {
        /// Number of this attempt.
        attempt: u64,
    },
}

impl std::fmt::Display for Delay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Writers => {
                f.write_str("writers are slowed until the merge has caught up with them")
            }
            Self::Replicas => f.write_str("waiting for the replicas to prepare the merge"),
            Self::Voters => f.write_str(
                "postponed, because too many voters cannot repeat the merge; their logs name the cause",
            ),
            Self::Log { attempt } => write!(
                f,
                "attempt {attempt} in a row: the source's log has not lasted until this link caught up; if the \
                 link is slower than the writes, set `max-site-lag` on the source"
            ),
        }
    }
}

impl Reason {
    /// Returns the text for the status, given the current progress of the link's full resync.
    pub fn render(&self, transfer: Option<TransferStatus>) -> String {
        match (self, transfer) {
            (Self::Text(text), _) => text.clone(),
            (Self::Queued(count), _) => format!("{} is queued at the source", resync_of(*count)),
            (Self::Resyncing(count, delay), Some(transfer)) => format!(
                "{}: {transfer}; {} bytes received{}",
                resync_of(*count),
                transfer.received_bytes,
                delay.map_or_default(|it| format!("; {it}"))
            ),
            (Self::Resyncing(..), None) => String::new(),
        }
    }
}

fn resync_of(database_count: usize) -> String {
    match database_count {
        1 => "full resync of 1 database".to_owned(),
        count => format!("full resync of {count} databases"),
    }
}
