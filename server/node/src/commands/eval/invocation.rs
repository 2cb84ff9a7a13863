//! An invocation: a script or a function, with its keys and arguments.

use crate::commands::script_body::Body;
use crate::commands::step::Step;
use crate::state::interpreter::Interpreter;
use crate::state::server::Server;
use tandem_merge::Stamp;
use tandem_proto::command::CommandId;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::NOT_INTEGER;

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
    ) -> Result<Self, String> {
        let is_function = matches!(step.spec.id, CommandId::FCall | CommandId::FCallRo);
        // Redis looks up a function before it checks the arguments, and a script afterwards.
        let function = if is_function {
            Some(Body::find(server, interpreter, step, now)?)
        } else {
            None
        };
        let refusal = if is_function {
            "ERR Bad number of keys provided"
        } else {
            NOT_INTEGER
        };
        let count = parse_i64(step.args[2]).ok_or_else(|| refusal.to_owned())?;
        let count = usize::try_from(count)
            .map_err(|_| "ERR Number of keys can't be negative".to_owned())?;
        let (keys, arguments) = step.args[3..]
            .split_at_checked(count)
            .ok_or_else(|| "ERR Number of keys can't be greater than number of args".to_owned())?;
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
