//! The interface through which elections and routing reach the server.

use crate::links::Links;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::Instance;
use tandem_instance::base::tasks::boxed;
use tandem_proto::status::InstanceStatus;
use tandem_store::StoreError;

/// Delays commands until it is dropped.
pub type CommandPause = Box<dyn Any + Send + Sync>;

/// The server around an instance and its links.
///
/// It is apart from [`ClientState`](crate::ClientState), because the server owns the links, and links also
/// run without one, in the relay of `tandem hub`.
pub trait Node: Send + Sync {
    fn instance(&self) -> &Arc<Instance>;

    /// Returns the links, or `None` before they are started.
    fn links(&self) -> Option<&Arc<Links>>;

    fn runtime(&self) -> &tokio::runtime::Handle;

    /// Returns the reply to `TANDEM STATUS`.
    fn status(&self, links: &Links) -> InstanceStatus;

    /// Applies the users, scripts and settings in the system database.
    fn load_definitions(&self) -> Result<(), StoreError>;

    /// Delays new commands on data.
    fn pause_data(self: Arc<Self>) -> CommandPause;

    /// Blocks until the commands that began before a pause have ended. Returns false after the timeout.
    fn await_commands(&self, timeout: Duration) -> bool;

    /// Makes all I/O threads check their waiting replies.
    fn wake_workers(&self);

    /// Closes the clients of the `rw-port` that the route no longer admits.
    fn review_rw_clients(&self);

    /// Does the same, and stores the route.
    fn rerouted(&self);
}

impl dyn Node {
    /// Runs a background task.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime().spawn(boxed(task));
    }
}
