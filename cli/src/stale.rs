//! The option with which a backup or an export rescues the data of an instance that is cut off.

use anyhow::{Context as _, Result};
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Connection};

#[derive(Debug, clap::Args)]
pub(crate) struct Staleness {
    /// Accept an instance that may lack the latest writes, such as the last surviving replica
    #[arg(long)]
    allow_stale: bool,
}

impl Staleness {
    /// Tells the server what this connection accepts.
    pub(crate) async fn announce(&self, server: &mut Connection) -> Result<()> {
        if self.allow_stale {
            let reply = server.call(&["REPLCONF", "allow-stale", "1"], BULK_TIMEOUT);
            let remedy =
                "the server refuses --allow-stale; allow REPLCONF, or leave the option out";
            reply.await.context(remedy)?;
        }
        Ok(())
    }
}
