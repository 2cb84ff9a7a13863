//! The state on which a command runs.

use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::turn::Turn;
use std::sync::Arc;

/// The state of the server, of the client, and of the thread that runs the client's command.
pub(crate) struct Context<'c> {
    pub(crate) server: &'c Arc<Server>,
    pub(crate) session: &'c mut Session,
    pub(crate) turn: &'c mut Turn,
}
