//! Masters that exchange their writes through a hub.
//!
//! ```text
//! star        a hub, its replicas, and members behind proxies
//! exchange    every write reaches every member once
//! away        members that are cut off
//! trouble     a slow line, a full disk, a damaged log, a cloned volume
//! outside     a member that can only dial out
//! removal     a member that leaves and comes back
//! standalone  the nodes of `tandem hub`, and their members
//! nodes       `tandem hub`: three nodes that elect a relay, and their members
//! changes     `tandem hub`: commands without a majority, on a stale node, twice, and interrupted
//! recovery    `tandem hub`: lost disks, and members beyond the log
//! ```

mod away;
mod changes;
mod exchange;
mod nodes;
mod outside;
mod recovery;
mod removal;
mod standalone;
pub(crate) mod star;
mod trouble;
