//! Records what concurrent clients of `-rw` see during faults, and has Porcupine check that it is linearizable.
//!
//! ```text
//! record     the history, in the format that the checker reads
//! workload   the objects and their commands
//! clients    clients that follow the Service, and clients that stay with the old primary
//! checker    builds and runs `e2e/porcupine`
//! runtime    what a runtime must be able to do, and when its group has recovered
//! network    a network namespace that drops packets
//! local      `tandem local` as a runtime
//! cluster    the test cluster as a runtime
//! faults     the sequences of faults
//! rounds     one fault after another, each with a history of its own
//! routed     clients of a sharded cluster, which follow `MOVED`
//! phases     finds the masters on both sides of a move, at the moment of each phase
//! resharding changes of the number of shards, with kills in those phases
//! ```

mod checker;
mod clients;
mod cluster;
mod faults;
mod local;
mod network;
mod phases;
mod record;
mod resharding;
mod rounds;
mod routed;
mod runtime;
mod workload;

pub use checker::Checker;
pub use cluster::OnCluster;
pub use faults::Fault;
pub use local::OnProcesses;
pub use resharding::Resharding;
pub use rounds::Rounds;
pub use runtime::{Direction, Runtime};
