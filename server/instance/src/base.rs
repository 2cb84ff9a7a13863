//! Building blocks that do not depend on the instance: clocks, memory limits, certificates, and the inbox of an I/O
//! thread.

pub mod allowance;
pub mod background;
pub mod inbox;
pub mod listener;
pub mod live;
pub mod log_limiter;
pub mod machine;
pub mod memory;
pub(crate) mod names;
pub mod plaintext;
pub mod publication;
pub mod random;
pub mod tasks;
pub mod threads;
pub mod tls;
pub mod tls_session;
pub(crate) mod token_bucket;
pub mod unauthenticated;
pub mod version;
pub mod writes;
