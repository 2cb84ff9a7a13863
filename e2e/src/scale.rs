//! Runs many resources without their servers. The API server and the operator are real; the instances and their kubelet
//! are simulated.
//!
//! ```text
//! operator ─▶ API server ◀─ kubelet: binds pods to a simulated node, and gives each an address
//!     └─────▶ network ─▶ instances: the story supplies their answers to the TANDEM commands
//! ```

mod kubelet;
mod network;
mod operator;

pub use kubelet::{Kubelet, STORAGE_CLASS};
pub use network::{Instances, Network, PORT};
pub use operator::{Memory, Operator, Use};
