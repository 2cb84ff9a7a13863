//! Runs many resources without their servers. The API server and the operator are real; the instances and their kubelet
//! are simulated.
//!
//! ```text
//! operator ─▶ API server ◀─ kubelet: binds pods to a simulated node, and gives each an address
//!     └─────▶ network ─▶ instances: one state machine per address answers the TANDEM commands
//! ```

mod instances;
mod kubelet;
mod network;
mod operator;

pub use instances::Instances;
pub use kubelet::{Kubelet, STORAGE_CLASS};
pub use network::Network;
pub use operator::{Memory, Operator, Use};
