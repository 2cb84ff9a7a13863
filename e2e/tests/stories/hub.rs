//! Masters that exchange their writes through a hub, by the numbers of docs/operations/hub-stories.md.
//!
//! ```text
//! star        a hub, its replicas, and members behind proxies
//! exchange    everything is everywhere, once: H1, H2, H17 to H19, H27
//! away        members that are cut off: H10, H11, H20, H31
//! trouble     a slow line, a full disk, a damaged log, a cloned volume: H22 to H24, H30
//! outside     a member that can only dial out: H28
//! removal     a member that leaves and comes back: H15
//! nodes       `tandem hub`: three nodes that elect a relay, and their members
//! ```

mod away;
mod exchange;
mod nodes;
mod outside;
mod removal;
mod star;
mod trouble;
