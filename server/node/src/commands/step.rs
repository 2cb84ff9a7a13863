//! A command that is ready to run.

use tandem_proto::command::CommandSpec;

/// A command with the stored number of the database it runs in.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step<'q> {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) args: &'q [&'q [u8]],
    pub(crate) database: u32,
}
