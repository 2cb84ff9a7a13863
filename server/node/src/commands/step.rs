//! A command before and after its admission.

use tandem_proto::StoredDatabase;
use tandem_proto::command::{CommandSpec, Named};

/// A known command with its arguments, which begin with its name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'q> {
    pub(crate) named: Named,
    pub(crate) args: &'q [&'q [u8]],
}

impl<'q> Request<'q> {
    #[inline]
    pub(crate) fn new(spec: &'static CommandSpec, args: &'q [&'q [u8]]) -> Self {
        let named = Named::of(spec, args);
        Self { named, args }
    }

    /// Returns the row of the command.
    #[inline]
    pub(crate) fn spec(self) -> &'static CommandSpec {
        self.named.spec
    }

    /// Returns the step that runs the command in a stored database.
    #[inline]
    pub(crate) fn in_database(self, database: StoredDatabase) -> Step<'q> {
        Step {
            spec: self.spec(),
            args: self.args,
            database,
        }
    }
}

/// A command with the stored number of the database it runs in.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step<'q> {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) args: &'q [&'q [u8]],
    pub(crate) database: StoredDatabase,
}
