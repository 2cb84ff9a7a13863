//! Many resources at once, without their servers: the API server and the operator are real, the
//! instances and their kubelet are played by this program.
//!
//! ```text
//! operator ─▶ API server ◀─ kubelet: places pods on a node that is none, gives each an address
//!     └─────▶ network ─▶ instances: one state machine per address answers TANDEM STATUS and its like
//! ```

mod instances;
mod kubelet;
mod network;
mod operator;

pub use instances::Instances;
pub use kubelet::{Kubelet, STORAGE_CLASS};
pub use network::Network;
pub use operator::{Memory, Operator, Use};
