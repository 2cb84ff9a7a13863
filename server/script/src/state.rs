//! State that the functions of one interpreter share.

use crate::host::LogLevel;
use crate::json_settings::JsonSettings;
use std::cell::{Cell, RefCell};
use tandem_proto::Protocol;

/// Settings of the interpreter, and state of the running script.
pub(crate) struct State {
    /// Redis version that scripts see.
    pub(crate) version: String,
    /// Memory limit of the interpreter.
    pub(crate) bytes_max: usize,
    /// Returns whether the running script must stop.
    pub(crate) must_stop: Box<dyn Fn() -> bool + Send>,
    pub(crate) is_stopped: Cell<bool>,
    /// Number of calls of Rust functions.
    pub(crate) calls: Cell<u32>,
    /// Chosen by `redis.setresp`.
    pub(crate) protocol: Cell<Protocol>,
    /// Generator state of `math.random`.
    pub(crate) random: Cell<u64>,
    pub(crate) json: Cell<JsonSettings>,
    /// Buffer for the reply of a command, empty between commands.
    pub(crate) reply: Cell<Vec<u8>>,
    /// Buffer for the numbers among the arguments of a command.
    pub(crate) digits: Cell<Vec<u8>>,
    /// Lines of `redis.log`.
    pub(crate) log: RefCell<Vec<(LogLevel, Vec<u8>)>>,
    /// Memory use of `log`.
    pub(crate) log_bytes: Cell<usize>,
}

impl State {
    pub(crate) fn new(
        version: &str,
        seed: u64,
        bytes_max: usize,
        must_stop: impl Fn() -> bool + Send + 'static,
    ) -> Self {
        Self {
            version: version.to_owned(),
            bytes_max,
            must_stop: Box::new(must_stop),
            is_stopped: Cell::new(false),
            calls: Cell::new(0),
            protocol: Cell::new(Protocol::Resp2),
            random: Cell::new(seed),
            json: Cell::default(),
            reply: Cell::default(),
            digits: Cell::default(),
            log: RefCell::default(),
            log_bytes: Cell::new(0),
        }
    }

    /// Returns whether the running script must stop. Once it must, the answer stays the same.
    pub(crate) fn check_stop(&self) -> bool {
        self.is_stopped.update(|was| was || (self.must_stop)());
        self.is_stopped.get()
    }
}
