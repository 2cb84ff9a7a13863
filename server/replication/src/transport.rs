//! Frames on sockets, and the threads that may use a socket.

pub(crate) mod buffers;
pub(crate) mod line;
pub(crate) mod medium;
pub(crate) mod queue;
pub(crate) mod shared_socket;
pub(crate) mod shared_task;
pub(crate) mod shortcut;
mod watcher;
pub(crate) mod wire;
