//! Up to which moment an instance holds the writes of each other group, and the decisions that depend on it.
//!
//! ```text
//! receiver ─ question, with its own time ───────────────────────▶ source
//! receiver ◀─ SiteState: at once ───────────────────────────────── source
//! receiver ◀─ Report: after the log that the source had by then ─ source
//! ```
//!
//! A report follows those records through every buffer, and is read after they were applied. So the receiver then holds
//! all that the source held when the question was sent, and no clocks are compared. The report also passes on the
//! source's own table, which thus crosses replicas, hubs and gateways.

mod backlog;
mod limit;
mod report;
mod returning;
mod table;

pub use backlog::backlog;
pub use limit::{Admission, Limit, Unconfirmed};
pub use report::{CURRENT_MS, QUESTION_PERIOD_MS, Report, Scope, Sent, SiteState};
pub use returning::{Evidence, Need, Return, Source, Wait};
pub use table::{Absence, Sending, Table};
