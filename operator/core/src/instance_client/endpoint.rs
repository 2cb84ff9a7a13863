//! The command-line options with which a tool connects to a server, and the calls that the tools share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use k8s_openapi::ByteString;
use tandem_client::Connection;
use tandem_config::deployment::password_in;
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::InstanceStatus;

use super::access::{AUTHORITIES_KEY, Access, CERTIFICATE_KEY, Identity, PRIVATE_KEY_KEY};

/// Timeout for a command that reads or writes a lot of data.
pub const BULK_TIMEOUT: Duration = Duration::from_mins(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Address and credentials of a server.
#[derive(Debug, Clone, clap::Args)]
pub struct Endpoint {
    /// Address of the server. Its password is read from the variable `TANDEM_PASSWORD`
    #[arg(
        long,
        env = "TANDEM_SERVER",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:6379"
    )]
    pub server: String,
    /// Use TLS, with the files tls.crt, tls.key and ca.crt in this directory
    #[arg(long, env = "TANDEM_TLS_DIR", value_name = "DIR")]
    pub tls_dir: Option<PathBuf>,
}

impl Endpoint {
    /// Connects, with the password in this environment variable if it is set.
    pub async fn connect(&self, password_variable: &str) -> Result<Connection> {
        let connecting = async {
            let access = Access {
                identity: self.identity()?,
                ..Access::default()
            };
            let stream = tandem_client::connect(&self.server).await?;
            let mut connection = access.connect(stream).await?;
            if let Ok(password) = std::env::var(password_variable) {
                connection
                    .authenticate(password_in(&password), CONNECT_TIMEOUT)
                    .await?;
            }
            anyhow::Ok(connection)
        };
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        connected
            .unwrap_or_else(|late| Err(late.into()))
            .with_context(|| format!("failed to connect to {}", self.server))
    }

    fn identity(&self) -> Result<Option<Identity>> {
        let Some(directory) = &self.tls_dir else {
            return Ok(None);
        };
        let mut files = BTreeMap::new();
        for name in [CERTIFICATE_KEY, PRIVATE_KEY_KEY, AUTHORITIES_KEY] {
            let path = directory.join(name);
            let bytes = std::fs::read(&path)
                .with_context(|| format!("failed to read `{}`", path.display()))?;
            files.insert(name.to_owned(), ByteString(bytes));
        }
        Ok(Some(Identity::read(&files)?))
    }
}

/// Sends a command whose reply is a string, and waits up to [`BULK_TIMEOUT`].
pub async fn call_for_bytes(server: &mut Connection, args: &[impl AsRef<[u8]>]) -> Result<Vec<u8>> {
    let reply = server.call(args, BULK_TIMEOUT).await?;
    let bytes = reply.as_bytes().context("the reply is not a string")?;
    Ok(bytes.to_vec())
}

/// Returns the status with all rows of the version vectors, because backups compare vectors of any age.
pub async fn full_status(server: &mut Connection) -> Result<InstanceStatus> {
    let bytes = call_for_bytes(server, &AdminCommand::Status.to_args()).await?;
    let status: InstanceStatus = serde_json::from_slice(&bytes)?;
    let mut rows = status.databases.iter().flat_map(|one| &one.version_vector);
    // Only releases that summarise rows know `FULL`.
    if !rows.any(tandem_proto::status::VvRow::is_summary) {
        return Ok(status);
    }
    let bytes = call_for_bytes(server, &AdminCommand::FullStatus.to_args()).await?;
    Ok(serde_json::from_slice(&bytes)?)
}
