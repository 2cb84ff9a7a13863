//! `tandem compare`: compares a database of two servers, by digests if both are unsharded Tandem, and otherwise
//! by reading it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_execute::is_same_json;
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Connection, Failure};
use tandem_operator_core::tools::compare::{Comparison, KEYS_MAX, ROUND_PAUSE, SHOWN_MAX, Side};
use tandem_operator_core::view;
use tandem_proto::Code;
use tandem_proto::admin::AdminCommand;
use tokio::time::{Instant, sleep};

use crate::cluster::shard_status;
use crate::keyspace::census;
use crate::keyspace::difference::{Difference, Walk, compare};
use crate::keyspace::pair::Pair;
use crate::keyspace::reading::Purpose;
use crate::keyspace::remote::Remote;
use crate::keyspace::sources::Sources;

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
    let (own, others) = options.pair.resolve()?;
    let timeout = Duration::from_secs(options.timeout.into());
    if let [other] = &others[..] {
        let mut here = own.connect().await?;
        let mut there = other.connect().await?;
        if is_whole_tandem(&mut here).await? && is_whole_tandem(&mut there).await? {
            let comparison = Comparison {
                here: Side(&mut here, own.database),
                there: Side(&mut there, other.database),
                timeout,
                is_same_document: Some(is_same_json),
            };
            return comparison.run().await;
        }
    }
    let mut here = Remote::open(&own).await?;
    let mut there = Sources::open(&others).await?;
    for other in there.all() {
        here.ensure_distinct(other).await?;
    }
    here.agree_with(there.all());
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
        Err(Failure::Refused(refusal))
            if refusal.is_generic()
                || matches!(refusal.code_in_any_case(), Code::Err | Code::NoPerm) =>
        {
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

/// Reads all keys of both servers, and prints those that do not become equal within `timeout`.
async fn compare_by_reading(
    here: &mut Remote,
    there: &mut Sources,
    timeout: Duration,
) -> Result<bool> {
    let (mut walk, mut suspects) = (Walk::default(), BTreeMap::new());
    while let Some(found) = walk.next(here, there, |_| false).await? {
        suspects.extend(found.differences);
        ensure!(
            suspects.len() < KEYS_MAX,
            "more than {KEYS_MAX} keys differ or are being copied; check the addresses and the lag"
        );
    }
    let begun = Instant::now();
    let may_change = |how: &Difference| {
        !matches!(
            how,
            Difference::Unreadable(_) | Difference::Hidden | Difference::HyperLogLog
        )
    };
    while suspects.values().any(may_change) && begun.elapsed() < timeout {
        sleep(ROUND_PAUSE).await;
        let changing = suspects.extract_if(.., |_, how| may_change(how));
        let keys: Vec<_> = changing.map(|(key, _)| key).collect();
        let findings = compare(here, there, &keys, Purpose::Comparison).await?;
        suspects.extend(findings.differences);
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
    Ok(suspects.is_empty() && counts_add_up(here, there, walk.key_count).await?)
}

/// Checks that the other side has no more keys than its scans have listed. Clients may have added some since, so this
/// server's count is accepted too.
async fn counts_add_up(here: &mut Remote, there: &mut Sources, listed: usize) -> Result<bool> {
    let counted = census::take(there).await?;
    let known = here.key_count().await?.max(listed as u64);
    if counted <= known {
        return Ok(true);
    }
    view::put(&format!(
        "The other side counts {counted} keys, so it has not listed all, or clients have just added some. Compare again.\n"
    ));
    Ok(false)
}
