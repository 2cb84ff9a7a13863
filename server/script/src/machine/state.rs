//! State that the functions of one interpreter share.

use crate::host::LogLevel;
use crate::module::cjson;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use tandem_proto::Protocol;

/// Settings of the interpreter, and state of the running script.
pub(super) struct State {
    /// Redis version that scripts see.
    pub(super) version: String,
    /// Memory limit of the interpreter.
    pub(super) bytes_max: usize,
    /// Returns whether the running script must stop.
    pub(super) must_stop: Box<dyn Fn() -> bool>,
    pub(super) is_stopped: Cell<bool>,
    /// Whether the next command is only checked, for `redis.acl_check_cmd`.
    pub(super) is_dry_run: Cell<bool>,
    /// Chosen by `redis.setresp`.
    pub(super) protocol: Cell<Protocol>,
    /// Generator state of `math.random`.
    pub(super) random: Cell<u64>,
    pub(super) cjson: Rc<Cell<cjson::Settings>>,
    /// Lines of `redis.log`.
    pub(super) log: RefCell<Vec<(LogLevel, Vec<u8>)>>,
    /// Memory use of `log`.
    pub(super) log_bytes: Cell<usize>,
}

impl State {
    /// Returns whether the running script must stop. Once it must, the answer stays the same.
    pub(super) fn check_stop(&self) -> bool {
        self.is_stopped.update(|was| was || (self.must_stop)());
        self.is_stopped.get()
    }
}
