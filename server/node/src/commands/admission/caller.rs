//! The parts of the admission that depend on the sender of a command.

use crate::commands::context::Context;
use crate::commands::step::Request;
use crate::state::server::Server;
use crate::state::session::Session;
use tandem_proto::Refusal;
use tandem_proto::command::CommandSpec;

/// A sender of commands. The methods are listed in the order of their calls.
pub(crate) trait Caller {
    /// Reason why a command does not run. Only a client can be told to wait: the others are in the middle of a command.
    type Denial: From<Refusal>;

    /// Runs the checks that do not depend on the user. Later stages rely on the number of arguments.
    fn check_request(
        &self,
        _context: &mut Context<'_>,
        _request: Request<'_>,
    ) -> Result<(), Self::Denial> {
        Ok(())
    }

    /// Returns the `context` of an entry in `ACL LOG`.
    fn name_in_acl_log(session: &Session) -> &'static str;

    /// Words the refusal of a command that the user may not run.
    fn unauthorized(_spec: &CommandSpec, refusal: Refusal) -> Self::Denial {
        refusal.into()
    }

    /// Checks whether a permitted command can run here and now.
    fn check_situation(
        &mut self,
        context: &mut Context<'_>,
        request: Request<'_>,
    ) -> Result<(), Self::Denial>;

    /// Checks whether the role of this instance allows a write.
    fn check_role(&self, context: &Context<'_>) -> Result<(), Self::Denial>;

    /// Returns the error for writes that add data, if there is no room for them.
    fn lack_of_room(&self, _server: &Server) -> Option<&'static Refusal> {
        None
    }

    /// Takes the last step for a write, after which the client counts as a writer.
    fn begin_write(
        &mut self,
        _context: &Context<'_>,
        _spec: &CommandSpec,
    ) -> Result<(), Self::Denial> {
        Ok(())
    }

    /// Takes the last step for any command.
    fn conclude(
        &self,
        _context: &mut Context<'_>,
        _request: Request<'_>,
    ) -> Result<(), Self::Denial> {
        Ok(())
    }
}
