//! `tandem ping`: checks that a server accepts the login and answers. The image has no other client for that.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::{Endpoint, Failure};
use tandem_operator_core::view;
use tokio::time::{Instant, sleep};

const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
pub(crate) struct PingOptions {
    #[command(flatten)]
    endpoint: Endpoint,
    /// Try again for this long
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
}

/// Runs `tandem ping`. It retries after any error, because even a wrong password can be one that is being applied.
pub(crate) async fn run(options: PingOptions) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(options.wait.into());
    let mut last_message = String::new();
    while let Err(error) = ping(&options.endpoint).await {
        if Instant::now() >= deadline {
            return Err(error);
        }
        let message = format!("waiting: {error:#}\n");
        if message != last_message {
            view::complain(&message);
            last_message = message;
        }
        sleep(RETRY_INTERVAL).await;
    }
    view::put(&format!("{} answers\n", options.endpoint.server));
    Ok(())
}

async fn ping(endpoint: &Endpoint) -> Result<()> {
    let failed = || format!("failed to ping {}", endpoint.server);
    let mut server = endpoint.connect(PASSWORD_VARIABLE).await?;
    server
        .call(&["PING"], REPLY_TIMEOUT)
        .await
        .with_context(failed)?;
    let info = match server.call(&["CLUSTER", "INFO"], REPLY_TIMEOUT).await {
        // The server is not part of a cluster.
        Err(Failure::Refused(refusal)) if refusal.is_generic() => return Ok(()),
        reply => reply.with_context(failed)?,
    };
    ensure!(
        info.as_str()
            .is_some_and(|text| text.contains("cluster_state:ok")),
        "the cluster of {} does not serve all slots; see the status of its ShardedCluster",
        endpoint.server
    );
    Ok(())
}
