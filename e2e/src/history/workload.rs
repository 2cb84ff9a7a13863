//! The objects that clients work on, and their commands. `e2e/porcupine/model.go` specifies the replies.

use fastrand::Rng;
use serde::Serialize;

/// A counter and a string merge by different rules, so a script that is merged late shows as half of its effect.
const SCRIPT: &str = "return {redis.call('INCR', KEYS[1]), redis.call('GETSET', KEYS[2], ARGV[1])}";

/// One key, or the two keys of the script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Object {
    Register,
    Lock,
    Counter,
    Queue,
    Pair,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "UPPERCASE")]
enum Command {
    Get,
    Set,
    SetNx,
    Del,
    Incr,
    Lpush,
    Rpop,
    Lrange,
    Eval,
    Mget,
}

/// A command on an object.
#[derive(Debug, Serialize)]
pub(super) struct Request {
    object: Object,
    command: Command,
    /// The value that it writes, if any.
    argument: String,
}

impl Object {
    pub(super) const ALL: [Self; 5] = [
        Self::Register,
        Self::Lock,
        Self::Counter,
        Self::Queue,
        Self::Pair,
    ];

    pub(super) fn random(random: &mut Rng) -> Self {
        Self::ALL[random.usize(..Self::ALL.len())]
    }

    /// Returns the request that reads the whole object.
    pub(super) fn read(self) -> Request {
        let command = match self {
            Self::Register | Self::Lock | Self::Counter => Command::Get,
            Self::Queue => Command::Lrange,
            Self::Pair => Command::Mget,
        };
        self.request(command, String::new())
    }

    /// Returns one of its writes. No other request may have the same `value`.
    pub(super) fn write(self, value: String, random: &mut Rng) -> Request {
        match (self, random.bool()) {
            (Self::Register, _) => self.request(Command::Set, value),
            (Self::Lock, true) => self.request(Command::SetNx, value),
            (Self::Lock, false) => self.request(Command::Del, String::new()),
            (Self::Counter, _) => self.request(Command::Incr, String::new()),
            (Self::Queue, true) => self.request(Command::Lpush, value),
            (Self::Queue, false) => self.request(Command::Rpop, String::new()),
            (Self::Pair, _) => self.request(Command::Eval, value),
        }
    }

    fn request(self, command: Command, argument: String) -> Request {
        Request {
            object: self,
            command,
            argument,
        }
    }
}

impl Request {
    pub(super) fn is_write(&self) -> bool {
        self.command != self.object.read().command
    }

    /// Returns the command line, on the keys that begin with `prefix`.
    pub(super) fn words(&self, prefix: impl std::fmt::Display) -> Vec<String> {
        let key = format!("{prefix}:{:?}", self.object);
        let (second, value) = (format!("{key}:2"), self.argument.as_str());
        let words: &[&str] = match self.command {
            Command::Get => &["GET", &key],
            Command::Set => &["SET", &key, value],
            Command::SetNx => &["SET", &key, value, "NX"],
            Command::Del => &["DEL", &key],
            Command::Incr => &["INCR", &key],
            Command::Lpush => &["LPUSH", &key, value],
            Command::Rpop => &["RPOP", &key],
            Command::Lrange => &["LRANGE", &key, "0", "-1"],
            Command::Eval => &["EVAL", SCRIPT, "2", &key, &second, value],
            Command::Mget => &["MGET", &key, &second],
        };
        words.iter().map(ToString::to_string).collect()
    }
}
