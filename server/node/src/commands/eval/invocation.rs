//! An invocation: a script or a function, with its keys and arguments.

use crate::commands::script_body::Body;
use crate::commands::step::Step;
use crate::state::interpreter::Interpreter;
use crate::state::server::Server;
use tandem_merge::Stamp;
use tandem_proto::Refusal;
use tandem_proto::command::CommandId;
use tandem_proto::number::parse_i64;

/// A script or function with its keys and arguments.
pub(super) struct Invocation<'q> {
    pub(super) body: Body,
    pub(super) keys: &'q [&'q [u8]],
    pub(super) arguments: &'q [&'q [u8]],
}

impl<'q> Invocation<'q> {
    /// Parses a command, and finds its code.
    pub(super) fn read(
        server: &Server,
        interpreter: &mut Interpreter,
        step: Step<'q>,
        now: Stamp,
    ) -> Result<Self, Refusal> {
        let is_function = matches!(step.spec.id, CommandId::FCall | CommandId::FCallRo);
        // Redis looks up a function before it checks the arguments, and a script afterwards.
        let function = if is_function {
            Some(Body::find(server, interpreter, step, now)?)
        } else {
            None
        };
        let count = match parse_i64(step.args[2]) {
            Some(count) => count,
            None if is_function => return Err(Refusal::err("Bad number of keys provided")),
            None => return Err(Refusal::NOT_INTEGER),
        };
        let count =
            usize::try_from(count).map_err(|_| Refusal::err("Number of keys can't be negative"))?;
        let (keys, arguments) = step.args[3..]
            .split_at_checked(count)
            .ok_or_else(|| Refusal::err("Number of keys can't be greater than number of args"))?;
        let body = match function {
            Some(function) => function,
            None => Body::find(server, interpreter, step, now)?,
        };
        Ok(Self {
            body,
            keys,
            arguments,
        })
    }
}
