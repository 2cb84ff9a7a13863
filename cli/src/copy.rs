//! `tandem copy`: copies a database between any two servers or clusters, without `PSYNC`.
//!
//! Its main operation replaces a key with the value that the source has now. That can be repeated at any time, so a
//! resumed copy needs no exact position, and following the source needs only the names of the keys that changed.
//!
//! ```text
//! state         the file from which a copy resumes
//! transfer      replaces keys
//! large_keys    copies a large key of a cut-over once, and then only its changes
//! changes       learns which keys have changed
//! messages      its subscriptions
//! checks        what the two servers must be like
//! survey        reports the data and commands that the target lacks
//! succession    what the servers record about a cut-over
//! settings      copies the settings and scripts of a cut-over
//! cut_over      moves the clients of a single master to a cluster
//! run           scan ─▶ follow ─▶ verify
//! ```

mod changes;
mod checks;
mod cut_over;
mod large_keys;
mod messages;
mod progress;
pub(crate) mod run;
mod settings;
mod state;
mod succession;
mod survey;
mod transfer;
