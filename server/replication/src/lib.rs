//! Everything that an instance does with other instances. [`tandem_link`] contains the protocols, and this crate the
//! sockets, timers and threads. It knows neither commands nor scripts, and reaches clients only through
//! [`ClientState`] and [`Node`].
//!
//! The receiver of a link dials the source's client port plus 2000. Each folder uses only those above it:
//!
//! ```text
//! transport     frames on sockets
//! state         what the links share, and the record of each
//! handshake     authentication, hello and welcome
//! peers         where the other instances run, and what they say of themselves
//! exchanges     audits, conflicts, published messages, freshness and the level, beside the records
//! receiver      this instance pulls
//! repair        damaged ranges
//! source        others pull from here
//! pipe          sessions within other connections
//! backup        backups, restores and the archive
//! links         the handle of all that
//! node          the server, as the folders below need it
//! duplication   the gateway to other clusters
//! quorum        elections and promotions
//! route         the role check, and the route of the `rw-port`
//! ```

#![expect(
    missing_docs,
    reason = "part of the `tandem` binary, not a library for others"
)]
#![deny(clippy::print_stderr, reason = "panics when it cannot be written")]

pub mod backup;
pub mod duplication;
pub mod exchanges;
pub mod handshake;
pub mod links;
mod node;
pub mod peers;
pub mod pipe;
pub mod quorum;
pub mod receiver;
mod repair;
pub mod route;
pub mod source;
pub mod state;
pub(crate) mod transport;

pub use links::Links;
pub use node::{CommandPause, Node};
pub use state::client_state::{Administrator, ClientState};
