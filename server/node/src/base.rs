//! Building blocks that do not depend on the instance: clocks, memory limits, certificates, and the inbox of an I/O
//! thread.

pub(crate) mod allowance;
pub mod holds;
pub mod inbox;
pub mod listener;
pub(crate) mod live;
pub(crate) mod log_limiter;
pub mod machine;
pub(crate) mod memory;
pub(crate) mod plaintext;
pub mod publication;
pub mod random;
pub(crate) mod tasks;
pub(crate) mod threads;
pub mod tls;
pub(crate) mod tls_session;
pub(crate) mod token_bucket;
pub(crate) mod version;
pub mod writes;
