//! A seeded world of instances over simulated clocks, network and disks. Store and links are the real
//! ones: recovery, checkpoints, purges, handshakes, sessions, full resyncs and reservations. What stands
//! here are pipes between two sessions, faults, and the judgement. All goes step by step, so that a seed
//! is a run.
//!
//! ```text
//! workload ─▶ instance ─ SourceSession ─▶ link (delay, cut) ─▶ ReceiverSession ─ instance
//!     └─▶ ledger                 faults: world, tampering                 judgement: checker
//! ```

pub mod disk;
pub mod random;
pub mod sabotage;
pub mod world;

mod checker;
mod commands;
mod failure;
mod faults;
mod instance;
mod leaver;
mod ledger;
mod link;
mod operator;
mod removal;
mod settings;
mod tampering;
mod workload;

pub use failure::Failure;
pub use sabotage::Sabotage;
pub use world::{Report, has_hub, run, trace};
