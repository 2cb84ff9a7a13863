//! Redis and Tandem side by side on one machine, and one table of ratios. It measures and never
//! asserts a time; a reply that is an error ends the section with the error's text.
//!
//! ```text
//! server (start, kill, memory)   request (bytes) ─▶ load (epoll loop) ◀─ scan (replies)
//!      └───────────── ───────── one module per section ─────────── ─────────────┘
//!                                       └▶ table
//! ```

pub mod applications;
pub mod cgroup;
pub mod check;
pub mod cold_collections;
pub mod collections;
pub mod commands;
pub mod cores;
pub mod device;
pub mod disk;
pub mod distance;
pub mod documents;
pub mod durable;
pub mod figures;
pub mod host;
pub mod instructions;
pub mod keeping_up;
pub mod lag;
pub mod latency;
pub mod load;
pub mod memory;
pub mod merge;
pub mod modules;
pub mod overwrite;
pub mod pair;
pub mod peak;
pub mod progress;
pub mod queue;
pub mod quorum;
pub mod reference;
pub mod rejoin;
pub mod request;
pub mod restart;
pub mod resync;
pub mod scan;
pub mod server;
pub mod settings;
pub mod table;
pub mod throughput;
pub mod volume;
pub mod work;

pub use settings::{Comparison, Section, Settings};
