//! `tandem copy`: copies databases between any servers or clusters, without `PSYNC`.
//!
//! Its main operation replaces a key with the value that the source has now. That can be repeated at any time, so a
//! resumed copy needs no exact position, and following the source needs only the names of the keys that changed.
//!
//! ```text
//! options       the command line
//! state         the file from which a copy resumes
//! journal       what the copy has written, so that resuming undoes no other write
//! transfer      replaces keys
//! large_keys    copies a large key of a cut-over once, and then only its changes
//! changes       the keys that a server has reported
//! messages      learns them from subscriptions
//! monitor       learns them from Pika's `MONITOR`
//! feed          chooses among those and the log of Kvrocks
//! checks        what the servers must be like
//! survey        reports the data and commands that the target lacks
//! functions     copies the libraries
//! inspection    `--check`
//! succession    what the servers record about a cut-over
//! settings      copies the settings and scripts of a cut-over
//! ledger        the keys that are not known to be equal
//! chore         paces the work between two batches
//! copier        copies one database, and its changes
//! verification  compares the keys, and decides whether the copy is complete
//! cut_over      moves the clients of a single master to a cluster
//! run           scan ─▶ follow ─▶ verify, for all databases at once
//! ```

mod changes;
mod checks;
mod chore;
mod copier;
mod cut_over;
mod feed;
mod functions;
mod inspection;
mod journal;
mod large_keys;
mod ledger;
mod messages;
mod monitor;
pub(crate) mod options;
mod progress;
pub(crate) mod run;
mod settings;
mod state;
mod succession;
mod survey;
mod transfer;
mod verification;
