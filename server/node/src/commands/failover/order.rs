//! Tells the replica of a `FAILOVER` to take over, and finds out whether it has.

use crate::state::server::Server;
use std::time::Duration;
use tandem_instance::caller::Caller;
use tandem_instance::identity::Target;
use tandem_proto::Epoch;
use tandem_proto::admin::AdminCommand;
use tandem_replication::peers::Port;
use tokio::time::{Instant, sleep};

/// Timeout for the last records and the promotion.
pub(super) const PROMOTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the status of another instance.
pub(super) const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause before the replica is asked again whether it has taken over.
const RETRY_PERIOD: Duration = Duration::from_millis(100);

/// The order to take over at an epoch. Once it exists, the failover can no longer be aborted.
pub(super) struct Order<'a> {
    server: &'a Server,
    target: &'a Target,
    epoch: Epoch,
    caller: Caller,
}

impl<'a> Order<'a> {
    /// Fails after an abort, or if the replica does not answer. One that hangs would run the order whenever it wakes.
    pub(super) async fn prepare(
        server: &'a Server,
        target: &'a Target,
        epoch: Epoch,
    ) -> Result<Self, String> {
        let mut caller = Caller::new(target.clone(), None);
        let answer = caller.status(&server.instance, PROMOTION_TIMEOUT).await;
        answer.map_err(|error| error.to_string())?;
        if !server.failover.order() {
            return Err("aborted".to_owned());
        }
        Ok(Self {
            server,
            target,
            epoch,
            caller,
        })
    }

    /// Promotes the replica. If the reply is lost, checks whether the promotion succeeds.
    pub(super) async fn send(mut self, timeout: Duration) -> Result<(), String> {
        let command = AdminCommand::Promote {
            epoch: self.epoch,
            from: Vec::new(),
            timeout: None,
        };
        let (instance, args) = (&self.server.instance, command.to_args());
        let Err(error) = self.caller.call(instance, &args, timeout).await else {
            return Ok(());
        };
        if let Some(refusal) = error.refusal() {
            return Err(refusal.to_string());
        }
        let deadline = Instant::now() + PROMOTION_TIMEOUT;
        while !has_taken_over(self.server, self.target, self.epoch).await {
            if Instant::now() >= deadline {
                return Err(error.to_string());
            }
            sleep(RETRY_PERIOD).await;
        }
        Ok(())
    }
}

/// Whether the replica says that it accepts writes at this epoch.
pub(super) async fn has_taken_over(server: &Server, target: &Target, epoch: Epoch) -> bool {
    let status = server.peers().ask(target, Port::Client, ASK_TIMEOUT).await;
    status.is_some_and(|status| status.writable && status.epoch == epoch)
}
