//! `tandem compare`: connects to two servers and compares a database.

use std::time::Duration;

use anyhow::Result;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_operator_core::instance_client::Endpoint;
use tandem_operator_core::tools::compare::{Comparison, Side};

#[derive(Debug, clap::Args)]
pub(crate) struct CompareOptions {
    /// Address of the other server. Its password is read from `TANDEM_OTHER_PASSWORD`
    #[arg(value_name = "HOST:PORT")]
    other: String,
    #[command(flatten)]
    endpoint: Endpoint,
    /// As --tls-dir, for the other server
    #[arg(long, value_name = "DIR")]
    other_tls_dir: Option<std::path::PathBuf>,
    /// Number of the database
    #[arg(long, default_value_t = 0)]
    database: u32,
    /// Its number on the other server [default: the same]
    #[arg(long, value_name = "DATABASE")]
    other_database: Option<u32>,
    /// Seconds to wait for a server that is behind
    #[arg(long, default_value_t = 15)]
    timeout: u32,
}

/// Runs `tandem compare`. Returns whether no key differs.
pub(crate) async fn run(options: CompareOptions) -> Result<bool> {
    let other = Endpoint {
        server: options.other,
        tls_dir: options.other_tls_dir,
    };
    let mut here = options.endpoint.connect(PASSWORD_VARIABLE).await?;
    let mut there = other.connect("TANDEM_OTHER_PASSWORD").await?;
    let comparison = Comparison {
        here: Side(&mut here, options.database),
        there: Side(
            &mut there,
            options.other_database.unwrap_or(options.database),
        ),
        timeout: Duration::from_secs(options.timeout.into()),
    };
    comparison.run().await
}
