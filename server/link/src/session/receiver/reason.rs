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
    Resyncing(usize),
}

impl Reason {
    /// Returns the text for the status, given the current progress of the link's full resync.
    pub fn render(&self, transfer: Option<TransferStatus>) -> String {
        match (self, transfer) {
            (Self::Text(text), _) => text.clone(),
            (Self::Queued(count), _) => format!("{} is queued at the source", resync_of(*count)),
            (Self::Resyncing(count), Some(transfer)) => format!(
                "{}: {transfer}; {} bytes received",
                resync_of(*count),
                transfer.received_bytes
            ),
            (Self::Resyncing(_), None) => String::new(),
        }
    }
}

fn resync_of(database_count: usize) -> String {
    match database_count {
        1 => "full resync of 1 database".to_owned(),
        count => format!("full resync of {count} databases"),
    }
}
