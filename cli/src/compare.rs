//! `tandem compare`: compares a database of two servers, by digests if both are unsharded Tandem, and otherwise
//! by reading it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_execute::is_same_json;
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Connection, Failure};
use tandem_operator_core::tools::compare::{Comparison, KEYS_MAX, ROUND_PAUSE, SHOWN_MAX, Side};
use tandem_operator_core::view;
use tandem_proto::Code;
use tandem_proto::admin::AdminCommand;
use tokio::time::{Instant, sleep};

use crate::cluster::shard_status;
use crate::keyspace::difference::{Difference, Walk, differences};
use crate::keyspace::remote::{OTHER_PASSWORD_VARIABLE, Pair, Remote};

#[derive(Debug, clap::Args)]
pub(crate) struct CompareOptions {
    #[command(flatten)]
    pair: Pair,
    /// Seconds to wait for a server that is behind
    #[arg(long, default_value_t = 15)]
    timeout: u32,
}

/// Runs `tandem compare`. Returns whether no key differs.
pub(crate) async fn run(options: CompareOptions) -> Result<bool> {
    let [(own, database), (other, other_database)] = options.pair.resolve()?;
    let timeout = Duration::from_secs(options.timeout.into());
    let mut here = own.connect(PASSWORD_VARIABLE).await?;
    let mut there = other.connect(OTHER_PASSWORD_VARIABLE).await?;
    if is_whole_tandem(&mut here).await? && is_whole_tandem(&mut there).await? {
        let comparison = Comparison {
            here: Side(&mut here, database),
            there: Side(&mut there, other_database),
            timeout,
            is_same_document: Some(is_same_json),
        };
        return comparison.run().await;
    }
    let mut here = Remote::open(here, (&own, PASSWORD_VARIABLE), database).await?;
    let mut there = Remote::open(there, (&other, OTHER_PASSWORD_VARIABLE), other_database).await?;
    here.ensure_distinct(&mut there).await?;
    compare_by_reading(&mut here, &mut there, timeout).await
}

/// Whether a server is Tandem, gives digests, and is not a shard.
async fn is_whole_tandem(server: &mut Connection) -> Result<bool> {
    match server
        .call(&AdminCommand::Status.to_args(), BULK_TIMEOUT)
        .await
    {
        Ok(_) => Ok(shard_status(server).await?.is_none()),
        // Servers word "unknown command" differently. A user without the permission can still read.
        Err(Failure::Refused(refusal)) if refusal.is_generic() || refusal.code == Code::NoPerm => {
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

/// Reads all keys of both servers, and prints those that do not become equal within `timeout`.
async fn compare_by_reading(
    here: &mut Remote,
    there: &mut Remote,
    timeout: Duration,
) -> Result<bool> {
    let (mut walk, mut suspects) = (Walk::default(), BTreeMap::new());
    while let Some(found) = walk.next(here, there, |_| false).await? {
        suspects.extend(found);
        ensure!(
            suspects.len() < KEYS_MAX,
            "more than {KEYS_MAX} keys differ or are being copied; check the addresses and the lag"
        );
    }
    let begun = Instant::now();
    let may_change = |how: &Difference| !matches!(how, Difference::Unreadable(_));
    while suspects.values().any(may_change) && begun.elapsed() < timeout {
        sleep(ROUND_PAUSE).await;
        let keys: Vec<_> = std::mem::take(&mut suspects).into_keys().collect();
        suspects.extend(differences(here, there, &keys).await?);
    }
    for (key, how) in suspects.iter().take(SHOWN_MAX) {
        view::put(&how.line(key));
    }
    view::put(&format!(
        "database {}: {} keys differ, {} were read\n",
        here.database,
        suspects.len(),
        walk.key_count
    ));
    Ok(suspects.is_empty())
}
