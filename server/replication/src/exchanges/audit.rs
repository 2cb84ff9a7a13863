//! Runs the [audit](tandem_store::resync::audit) over replica and peer links. The source drives it and keeps the results.
//!
//! Each question gets exactly one answer. All reads run on blocking threads, beside the stream of records.

mod exchange;
mod passes;

pub(crate) use exchange::answer_questions;
pub(crate) use passes::run;
