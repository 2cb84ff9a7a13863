//! Records what concurrent clients of `-rw` see during faults, and has Porcupine check that it is linearizable.
//!
//! The faults are kills, pauses, cuts in one or both directions, a wiped disk, scaling, a switchover and an interrupted
//! operator. Of the twelve clients, seven stay with the old primary, and three only read. A refused command must have
//! no effect. After a timeout, a closed connection or `UNCERTAIN`, it may take effect at any later time. A round also
//! fails if the search times out, writes do not resume, or the instances end with different data. It then prints where
//! its history, drawing and logs are.
//!
//! In two rounds of three, the operator is frozen or absent. Clients then connect to any voter, and the operator returns
//! only after they have found the new primary, unless the fault needs a process to be started.
//!
//! Each sequence runs once, unless `TANDEM_HISTORY_ROUNDS` sets the number of rounds. `TANDEM_HISTORY_FAULT=Wipe`
//! selects sequences by prefix. `TANDEM_HISTORY_SEED` repeats a run's faults and requests, but not their timing.
//! `TANDEM_WITHOUT_RULE` removes a rule from a debug build: `commit`, `lease`, `seal` or `discard`. Each local run has
//! its own network namespace, so several can run at once.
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
//! machines   three servers without an operator as a runtime, with power cuts
//! fault      the kinds of faults
//! faults     the steps of each
//! rounds     one fault after another, each with a history of its own
//! routed     clients of a sharded cluster, which follow `MOVED`
//! phases     finds the masters on both sides of a move, at the moment of each phase
//! resharding changes of the number of shards, with kills in those phases
//! ```

mod checker;
mod clients;
#[cfg(feature = "cluster")]
mod cluster;
mod fault;
mod faults;
mod local;
mod machines;
mod network;
mod phases;
mod record;
mod resharding;
mod rounds;
mod routed;
mod runtime;
mod workload;

pub use checker::Checker;
#[cfg(feature = "cluster")]
pub use cluster::OnCluster;
pub use fault::{Direction, Fault};
pub use local::OnProcesses;
pub use machines::OnMachines;
pub use resharding::Resharding;
pub use rounds::Rounds;
pub use routed::tag_of;
pub use runtime::{Absence, Runtime};
