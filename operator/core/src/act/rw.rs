//! Carries out a move of `-rw`.
//!
//! ```text
//! new holder      catches up │ holds new connections              │ catches up │ opens
//! former holder   serves     │ closes its clients, forwards new ones ─────────────────────
//! ```
//!
//! The first catch-up keeps the pause short, and lets a planned move fail before clients notice it.
//!
//! The former holder's group may elect another primary at any moment. That one can inherit the former route only until
//! the new holder knows the new one. So its voters are told after that, and before the port opens.

use std::time::Duration;

use tandem_proto::status::{InstanceStatus, Route};
use tokio::time::{Instant, sleep};

use crate::error::chain;
use crate::instance_client::{self, InstanceClient};

/// Longest wait for the writes of the former holders.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
const CATCH_UP_PERIOD: Duration = Duration::from_millis(5);

/// Longest wait for a voter to take the route, unless it may have been elected. One that misses the route learns it
/// from the new holder.
pub(super) const VOTER_TIMEOUT: Duration = Duration::from_millis(200);

/// Failure of a move.
#[derive(Debug, thiserror::Error)]
pub(super) enum MoveError {
    #[error(transparent)]
    Instance(#[from] instance_client::Error),
    #[error("the last writes of the current primary have not arrived in time; check the links")]
    Behind,
}

/// Names the new holder, which holds new connections from then on.
pub(super) async fn begin(
    holder: &mut InstanceClient,
    former: &mut [InstanceClient],
    route: &Route,
    is_planned: bool,
) -> Result<(), MoveError> {
    if is_planned {
        for client in &mut *former {
            catch_up(holder, &client.status().await?).await?;
        }
    }
    Ok(holder.set_route(route).await?)
}

/// Moves the clients of the `former` holders to `holder`. A planned move fails rather than miss one of their writes.
/// Returns the statuses of those that have stopped serving.
pub(super) async fn release(
    holder: &mut InstanceClient,
    former: &mut [InstanceClient],
    route: &Route,
    is_planned: bool,
) -> Result<Vec<InstanceStatus>, MoveError> {
    let mut released = Vec::new();
    for client in former {
        let handed_over = async {
            client.release_rw(route).await?;
            let status = client.status().await?;
            released.push(status.clone());
            catch_up(holder, &status).await
        };
        match handed_over.await {
            Err(error) if !is_planned => {
                tracing::warn!(error = %chain(&error), "-rw moves without the last writes");
            }
            outcome => outcome?,
        }
    }
    Ok(released)
}

async fn catch_up(holder: &mut InstanceClient, source: &InstanceStatus) -> Result<(), MoveError> {
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    while !holder.status().await?.has_writes_of(source) {
        if Instant::now() >= deadline {
            return Err(MoveError::Behind);
        }
        sleep(CATCH_UP_PERIOD).await;
    }
    Ok(())
}
