//! `tandem compare`: compares the databases and functions of two servers.
//!
//! Two unsharded Tandem servers with a write in common are compared by digests. All others are compared by reading.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_operator_core::instance_client::{BULK_TIMEOUT, Connection, Failure};
use tandem_operator_core::tools::compare::{
    Comparison, KEYS_MAX, ROUND_PAUSE, SHOWN_MAX, Side, Verdict,
};
use tandem_operator_core::view;
use tandem_proto::Code;
use tandem_proto::admin::AdminCommand;
use tokio::time::{Instant, sleep};

use crate::cluster::shard_status;
use crate::keyspace::census;
use crate::keyspace::databases::all_databases;
use crate::keyspace::difference::{Difference, Walk, compare};
use crate::keyspace::pair::{Pair, Place};
use crate::keyspace::reading::Purpose;
use crate::keyspace::remote::Remote;
use crate::keyspace::sources::Sources;
use crate::libraries::{LIST, Libraries, differing, in_reply};

#[derive(Debug, clap::Args)]
pub(crate) struct CompareOptions {
    #[command(flatten)]
    pair: Pair,
    /// Seconds to wait for a server that is behind
    #[arg(long, default_value_t = 15)]
    timeout: u32,
}

/// Runs `tandem compare`. Returns whether nothing differs.
pub(crate) async fn run(options: CompareOptions) -> Result<bool> {
    let takes_all = !options.pair.names_database();
    let (own, others) = options.pair.resolve()?;
    let timeout = Duration::from_secs(options.timeout.into());
    let mut is_equal = compare_database(&own, &others, timeout).await?;
    if !takes_all {
        return Ok(is_equal);
    }
    let (mut numbers, mut has_only_first) = (BTreeSet::new(), false);
    for place in others.iter().chain([&own]) {
        let mut server = Remote::open(place).await?;
        let found = all_databases(&mut server).await?;
        has_only_first |=
            found.len() == 1 && (server.is_sharded() || !server.obeys_select().await?);
        numbers.extend(found);
    }
    for number in numbers.into_iter().skip(1) {
        if has_only_first {
            view::put(&format!("database {number}: only one side has it\n"));
            is_equal = false;
            continue;
        }
        let others: Vec<_> = others.iter().map(|it| it.with_database(number)).collect();
        is_equal &= compare_database(&own.with_database(number), &others, timeout).await?;
    }
    Ok(compare_functions(&own, &others, timeout).await? && is_equal)
}

/// Prints the libraries that do not become equal within `timeout`. Returns whether there are none.
async fn compare_functions(own: &Place, others: &[Place], timeout: Duration) -> Result<bool> {
    let begun = Instant::now();
    loop {
        let ours = libraries_of(std::slice::from_ref(own)).await?;
        let Some((ours, theirs)) = ours.zip(libraries_of(others).await?) else {
            view::complain("warning: functions are not compared; allow FUNCTION LIST\n");
            return Ok(true);
        };
        if ours == theirs {
            return Ok(true);
        }
        if begun.elapsed() >= timeout {
            let names = differing(&ours, &theirs).into_iter();
            for name in names
                .chain(differing(&theirs, &ours))
                .collect::<BTreeSet<_>>()
            {
                view::put(&format!("different: library {name}\n"));
            }
            return Ok(false);
        }
        sleep(ROUND_PAUSE).await;
    }
}

/// Returns the libraries of all these servers; `None` if the user may not list them.
async fn libraries_of(places: &[Place]) -> Result<Option<Libraries>> {
    let mut all = Libraries::new();
    for place in places {
        let reply = Remote::open(place).await?.call(&LIST).await?;
        if reply.to_refusal().is_some_and(|it| it.code == Code::NoPerm) {
            return Ok(None);
        }
        all.extend(in_reply(&reply).unwrap_or_default());
    }
    Ok(Some(all))
}

async fn compare_database(own: &Place, others: &[Place], timeout: Duration) -> Result<bool> {
    if let [other] = others {
        let mut here = own.connect().await?;
        let mut there = other.connect().await?;
        if is_whole_tandem(&mut here).await? && is_whole_tandem(&mut there).await? {
            let mut comparison = Comparison {
                here: Side(&mut here, own.database),
                there: Side(&mut there, other.database),
                timeout,
            };
            if comparison.is_of_related().await? {
                return Ok(comparison.run().await? == Verdict::Equal);
            }
        }
    }
    let mut here = Remote::open(own).await?;
    let mut there = Sources::open(others).await?;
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
