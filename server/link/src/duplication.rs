//! Duplication of databases between clusters that have no common control plane. This module makes
//! the decisions; the server moves the bytes.
//!
//! ```text
//! DUP commands ─▶ Catalog ─ replicated like data ─▶ every instance: members, kept log, closed databases
//!                  │  ▲ ◀──────── GroupReport ───── every master: what all its instances have on disk
//!          Summary ▼  │ Summary
//!          gateways of other clusters
//! ```
//!
//! Records travel over ordinary sessions, one per database and direction, as long as
//! [`Catalog::flows`] lists them.

mod advance;
mod backlog;
mod border;
mod catalog;
mod command;
mod copies;
mod describe;
mod facts;
mod report;
mod shards;
mod sharing;
mod sites;
mod summary;
mod topology;
mod writer;

#[cfg(test)]
mod tests;

pub use advance::Flow;
pub use backlog::Backlog;
pub use border::admit;
pub use catalog::{Catalog, Key, Remote};
pub use command::{Command, CommandError};
pub use copies::compare;
pub use facts::{Comparison, Facts, Holding, Holdings, Sharding, Surplus};
pub use report::{GroupReport, Promise, Stay};
pub use shards::SharedCatalog;
pub use sharing::Precedence;
pub use sites::Outlet;
pub use summary::{Pace, Summary};
