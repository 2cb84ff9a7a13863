//! The interface between a script and the server.

use tandem_proto::Protocol;

/// The levels of `redis.log`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogLevel {
    /// `redis.LOG_DEBUG`
    Debug,
    /// `redis.LOG_VERBOSE`
    Verbose,
    /// `redis.LOG_NOTICE`
    Notice,
    /// `redis.LOG_WARNING`
    Warning,
}

impl LogLevel {
    /// Converts a level number of Redis.
    pub(crate) fn of(number: i64) -> Option<Self> {
        Some(match number {
            0 => Self::Debug,
            1 => Self::Verbose,
            2 => Self::Notice,
            3 => Self::Warning,
            _ => return None,
        })
    }
}

/// The answer to `redis.acl_check_cmd`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// The user may run the command.
    Granted,
    /// The user may not run it.
    Denied,
    /// There is no such command or subcommand.
    UnknownCommand,
    /// The number of arguments is wrong.
    WrongArity,
}

/// Runs the commands of a script.
pub trait Host {
    /// Runs a command and appends its reply, which may be an error. Returns false, without a reply, if the script must
    /// stop.
    fn call(&mut self, args: &[&[u8]], protocol: Protocol, reply: &mut Vec<u8>) -> bool;

    /// Checks whether the user may run a command.
    fn permission(&self, args: &[&[u8]]) -> Permission;

    /// Writes a line to the server's log.
    fn log(&mut self, level: LogLevel, text: &[u8]);
}
