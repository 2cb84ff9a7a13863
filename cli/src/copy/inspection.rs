//! `tandem copy --check`: finds what cannot be copied. It reads only the sources, and little more than the types.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::Result;
use tandem_merge::Kind;
use tandem_node::import::usage::{key_refusal, successful_calls};
use tandem_operator_core::tools::compare::EXIT_DIFFERENT;
use tandem_operator_core::view;

use super::survey::Survey;
use crate::exchange::{Bytes, Request};
use crate::keyspace::census;
use crate::keyspace::databases::other_databases;
use crate::keyspace::hyperloglog::{NOT_CONVERTED, PIKA_BYTES};
use crate::keyspace::pair::Place;
use crate::keyspace::reading::{Purpose, heads};
use crate::keyspace::remote::Remote;
use crate::keyspace::scan::{HIDDEN, Scan};
use crate::keyspace::sources::{CONTESTED, Sources};
use crate::keyspace::summary::summaries;

pub(super) async fn run(places: &[Place], takes_all: bool) -> Result<ExitCode> {
    let mut sources = Sources::open(places).await?;
    report_ordered_scans(&mut sources).await?;
    let known: BTreeSet<u32> = places.iter().map(|it| it.database).collect();
    let mut others = BTreeSet::new();
    for source in sources.all() {
        others.extend(other_databases(source, &known).await?.unwrap_or_default());
    }
    let covered = if takes_all { &known | &others } else { known };
    let survey = Survey::before_copy(sources.all(), &covered).await?;
    survey.print();
    let mut is_supported = check_database(&mut sources).await?;
    for number in others {
        let places: Vec<_> = places.iter().map(|it| it.with_database(number)).collect();
        is_supported &= check_database(&mut Sources::open(&places).await?).await?;
    }
    if !is_supported || survey.has_unsupported() {
        return Ok(EXIT_DIFFERENT.into());
    }
    Ok(view::exit_code())
}

/// Reports the calls of `SCANX`. The survey cannot, because it uses that command itself.
async fn report_ordered_scans(sources: &mut Sources) -> Result<()> {
    let mut count = 0;
    for source in sources.all() {
        let statistics = source.info("commandstats").await?.unwrap_or_default();
        let mut calls = statistics.lines().filter_map(successful_calls);
        count += calls
            .find(|(name, _)| *name == "scanx")
            .map_or(0, |(_, calls)| calls);
    }
    if count > 0 {
        view::put(&format!(
            "note: the source has run SCANX ({count}), which Tandem lacks; earlier checks and copies count too\n"
        ));
    }
    Ok(())
}

/// Names the keys of one database that cannot be copied. Returns whether there are none.
async fn check_database(sources: &mut Sources) -> Result<bool> {
    let mut key_count = 0;
    let mut unsupported = BTreeSet::new();
    let mut shared = Survey::default();
    for index in 0..sources.all().len() {
        let mut scan = Scan::default();
        while let Some(keys) = scan.next(&mut sources.all()[index]).await? {
            key_count += keys.len();
            let mut problems = check_page(&mut sources.all()[index], &scan, &keys).await?;
            for key in sources.locate(&keys).await?.contested {
                problems.insert(key, CONTESTED.to_owned());
            }
            for key in keys {
                let problem = problems
                    .get(&key)
                    .map(|it| format!("{}: {it}", key.escape_ascii()));
                if let Some(text) = key_refusal(&key).or(problem)
                    && unsupported.insert(key)
                {
                    view::put(&format!("unsupported: {text}\n"));
                }
            }
        }
        shared.add_shared_names(&sources.all()[index]);
    }
    shared.print();
    view::put(&format!(
        "checked the types of {key_count} keys in database {}: {} cannot be copied\n",
        sources.first().database,
        unsupported.len()
    ));
    let counted = census::take(sources).await?;
    if counted > key_count as u64 {
        view::put(&format!(
            "note: the source counts {counted} keys there, so it has not listed all, or clients have just added some\n"
        ));
    }
    Ok(unsupported.is_empty())
}

/// Returns the keys of a scan's last page that cannot be copied, with the reason.
async fn check_page(
    source: &mut Remote,
    scan: &Scan,
    keys: &[Bytes],
) -> Result<BTreeMap<Bytes, String>> {
    let mut problems = BTreeMap::new();
    let mut missing = Vec::new();
    let (mut strings, mut sets) = (Vec::new(), Vec::new());
    for reading in heads(source, keys).await? {
        let key = reading.key.to_vec();
        match (reading.failure, reading.kind) {
            (Some(reason), _) => drop(problems.insert(key, reason)),
            (None, None) => missing.push(key),
            (None, Some(Kind::String)) => strings.push(key),
            (None, Some(Kind::Set)) if source.dialect.member_expiry.is_some() => sets.push(key),
            (None, Some(_)) => {}
        }
    }
    for key in scan.hidden(source, missing).await? {
        problems.insert(key, HIDDEN.to_owned());
    }
    for (key, summary) in sets
        .iter()
        .zip(summaries(source, &sets, Purpose::Copy).await?)
    {
        problems.extend(summary.err().map(|reason| (key.clone(), reason)));
    }
    if source.dialect.pika().is_some() {
        for key in hyperloglogs(source, strings).await? {
            problems.insert(key, NOT_CONVERTED.to_owned());
        }
    }
    Ok(problems)
}

/// Returns the HyperLogLogs among the strings of a Pika.
async fn hyperloglogs(source: &mut Remote, mut keys: Vec<Bytes>) -> Result<Vec<Bytes>> {
    let mut request = Request::default();
    for key in &keys {
        request.push(&[b"STRLEN", key]);
    }
    let mut lengths = source.read(&request).await?.into_iter();
    keys.retain(|_| lengths.next().and_then(|it| it.as_integer()) == Some(PIKA_BYTES as i64));
    let summaries = summaries(source, &keys, Purpose::Comparison).await?;
    let mut found = Vec::new();
    for (key, summary) in keys.into_iter().zip(summaries) {
        if let Ok(summary) = summary
            && summary.shape.is_hyperloglog(source, &key).await?
        {
            found.push(key);
        }
    }
    Ok(found)
}
