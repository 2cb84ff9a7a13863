//! The source's half of a link. It answers a hello, and then sends the records of each database that the receiver
//! lacks, after a full resync if necessary.
//!
//! ```text
//! Hello ─▶ answer ─▶ Welcome            SourceSession  ─ step, tick ─▶ frames
//!                                              │
//! Ack, Held, FullDone ─▶ Receiver ◀────────────┘ view and window
//! ```

mod answer;
mod feed;
mod offers;
mod prefix;
mod progress;
mod pulse;
mod receiver;
mod resyncing;
mod scanning;
mod session;
mod settings;
mod survivors;

pub use answer::{answer_database, answer_databases, check_not_cloned, check_server_ids};
pub use feed::{Backlog, FeedError};
pub use progress::ProtocolViolation;
pub use receiver::{MessageOutcome, Receiver};
pub use session::SourceSession;
pub use settings::{BatchSizes, BeginScan, Scan, Scanned, SourceSettings};
