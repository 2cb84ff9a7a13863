//! A server as the command line of a tool names it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use k8s_openapi::ByteString;
use tandem_config::deployment::password_in;
use tandem_proto::status::InstanceStatus;
use tokio::net::TcpStream;

use super::access::{AUTHORITIES_KEY, Access, CERTIFICATE_KEY, Identity, PRIVATE_KEY_KEY};
use super::connection::Connection;

/// Deadline of a command that reads or writes much data.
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
            let stream = TcpStream::connect(&self.server).await?;
            stream.set_nodelay(true)?;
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

impl Connection {
    /// Sends a command whose reply is a string.
    pub async fn bytes(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Vec<u8>> {
        let reply = self.call(words, BULK_TIMEOUT).await?;
        Ok(reply
            .as_bytes()
            .context("the reply is not a string")?
            .to_vec())
    }

    /// Sends `TANDEM STATUS`.
    pub async fn status(&mut self) -> Result<InstanceStatus> {
        let bytes = self.bytes(&["TANDEM", "STATUS"]).await?;
        let status: InstanceStatus = serde_json::from_slice(&bytes)?;
        let mut rows = status.databases.iter().flat_map(|one| &one.version_vector);
        // Backups compare vectors of any age. Only servers that summarise rows know `FULL`.
        if !rows.any(tandem_proto::status::VvRow::is_summary) {
            return Ok(status);
        }
        let bytes = self.bytes(&["TANDEM", "STATUS", "FULL"]).await?;
        Ok(serde_json::from_slice(&bytes)?)
    }
}
