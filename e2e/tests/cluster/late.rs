//! A primary that accepts many writes while it is isolated, and returns with them.

use std::time::Instant;

use anyhow::Result;
use tandem_e2e::cluster::Pair;
use tandem_e2e::story::Instance;
use tandem_e2e::story::ledger::{Pace, Writers};
use tandem_proto::Epoch;

use super::support::{SOME, start_load, with_pair};

/// Number of writes while it is isolated.
const EXTRA: u64 = 10_000;
/// Number of concurrent clients.
const WRITERS: usize = 8;
/// The wait is split into this many steps, because [`Writers::wait_for_more`] times out after a minute.
const STEPS: u64 = 10;

#[test]
#[ignore = "needs a cluster"]
fn an_isolated_primary_returns_with_all_its_ten_thousand_writes() {
    with_pair("late return with its own writes", |stage, _, pair| {
        let old = pair.writer().unwrap();
        let node = pair.node_of(&old.name).unwrap();
        let clients = start_load(pair, "others");
        let endpoint = stage.tunnel(&old.name).unwrap();
        let full = full_resyncs(pair).unwrap();

        stage.isolate_node(&node).unwrap();
        let new = pair.wait_until_served(&old).unwrap();
        let begun = Instant::now();
        let alone = Writers::start("alone-", &[endpoint], WRITERS, Pace::default());
        for _ in 0..STEPS {
            alone.wait_for_more(EXTRA / STEPS).unwrap();
        }
        let alone = alone.finish().unwrap();
        let own = endpoint.status().unwrap();
        assert!(alone.acknowledged() >= EXTRA);
        assert!(own.writable, "it goes on: {:?}", own.not_writable_reason);
        assert_eq!(
            own.epoch,
            Epoch(old.epoch),
            "the isolated primary must not know of epoch {}",
            new.epoch
        );
        stage.says(format_args!(
            "{} was alone on {node} and acknowledged {} writes in {:.1} s, {} had no answer; {} has epoch {}",
            old.name,
            alone.acknowledged(),
            begun.elapsed().as_secs_f64(),
            alone.unanswered(),
            new.name,
            new.epoch,
        ));
        clients.wait_for_more(SOME).unwrap();

        stage.join_node(&node).unwrap();
        let joined = Instant::now();
        pair.wait_until_healed(&old).unwrap();
        let healed = joined.elapsed();
        clients.wait_for_more(SOME).unwrap();
        let mut ledger = clients.finish().unwrap().ledger();
        ledger.merge(alone);
        pair.nothing_is_lost(&ledger).unwrap();
        everybody_holds(pair, &own).unwrap();
        stage.says(format_args!(
            "whole again {:.1} s after its node was back; full resyncs: {full} before, {} after",
            healed.as_secs_f64(),
            full_resyncs(pair).unwrap()
        ));
        let now = pair.master(&old.slot).unwrap();
        assert_ne!(now.name, old.name, "its term is over");
    });
}

/// Checks that every instance's version vector covers the one that the old primary reported.
fn everybody_holds(pair: &Pair, old: &tandem_proto::status::InstanceStatus) -> Result<()> {
    for instance in pair.instances()? {
        let status = instance.status()?;
        for database in &old.databases {
            let found = status.databases.iter();
            let mut found = found.filter(|other| other.database == database.database);
            let rows = found.next().map(|other| other.version_vector.clone());
            for row in &database.version_vector {
                let is_held = rows.iter().flatten().any(|other| {
                    (other.server_id, other.epoch, &other.incarnation)
                        == (row.server_id, row.epoch, &row.incarnation)
                        && other.high >= row.high
                        && other.holes.is_empty()
                });
                anyhow::ensure!(is_held, "{instance} lacks {row:?}: {rows:?}");
            }
        }
    }
    Ok(())
}

fn full_resyncs(pair: &Pair) -> Result<u64> {
    let endpoints = pair.instances()?;
    let count = |endpoint: &Instance| endpoint.resyncs().map(|(full, _)| full);
    endpoints.iter().map(count).sum()
}
