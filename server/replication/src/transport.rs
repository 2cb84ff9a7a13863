//! Frames on sockets, and the threads that may use a socket.

pub(crate) mod line;
pub(crate) mod queue;
pub(crate) mod shared_socket;
pub(crate) mod shared_task;
pub(crate) mod shortcut;
pub(crate) mod wire;
