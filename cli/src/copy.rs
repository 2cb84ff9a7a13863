//! `tandem copy`: copies a database from a server that has no `PSYNC`.
//!
//! Its one operation replaces a key with the value that the source has now. That can be repeated at any time, so a
//! resumed copy needs no exact position, and following the source needs only the names of the keys that changed.
//!
//! ```text
//! state         the file from which a copy resumes
//! transfer      replaces keys
//! changes       learns which keys have changed
//! run           scan ─▶ follow ─▶ verify
//! ```

mod changes;
mod progress;
pub(crate) mod run;
mod state;
mod transfer;
