//! `kubectl tandem digest`: whether all instances hold the same data.
//!
//! Each instance reports its version vector, a digest of its data, and the vector again. The digest counts only if the
//! vector has not changed. Instances with equal vectors must have equal digests; otherwise the command waits until the
//! vectors are equal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use tandem_operator_core::error::chain;
use tandem_operator_core::view;
use tandem_proto::StoredDatabase;
use tandem_proto::admin::{AdminCommand, BulkCommand};
use tandem_proto::status::{InstanceStatus, VvRow};
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::cluster::api::Cluster;
use crate::cluster::snapshot::Snapshot;
use crate::cluster::tunnel::Tunnel;
use crate::error::Error;

/// Interval between two rounds.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Consecutive rounds in which digests must differ, because a key may expire between two digests.
const DIFFERENT_ROUNDS: u32 = 3;

/// The digest of a database, with the state that it covers.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Sample {
    vector: Vec<VvRow>,
    records: u64,
    keys: u64,
    digest: String,
    is_settled: bool,
}

type Samples = BTreeMap<StoredDatabase, BTreeMap<String, Sample>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Equal,
    Moving,
    Different,
}

/// Compares the instances and prints the result.
pub(crate) async fn run(cluster: &Cluster, name: &str, timeout: Duration) -> Result<(), Error> {
    let resource = cluster.resource(name).await?;
    let access = cluster.access(&resource).await?;
    let snapshot = Snapshot::take(cluster, name).await?;
    let pods = cluster.pods();
    let mut tunnels = BTreeMap::new();
    let mut silent = Vec::new();
    for member in &snapshot.status.members {
        // Port forwarding succeeds even if the pod is not running, so send a first command.
        let opened = match Tunnel::open(&pods, &member.name, &access).await {
            Ok(mut tunnel) => tunnel.status().await.map(|_| tunnel),
            Err(error) => Err(error),
        };
        match opened {
            Ok(tunnel) => drop(tunnels.insert(member.name.clone(), tunnel)),
            Err(error @ (Error::Forbidden { .. } | Error::NotInstalled)) => return Err(error),
            Err(error) => silent.push((member.name.clone(), error)),
        }
    }
    if tunnels.is_empty() {
        return Err(silent
            .into_iter()
            .next()
            .map_or_else(|| Error::NoStatus(name.into()), |(_, error)| error));
    }
    let started = Instant::now();
    let mut different = 0;
    let mut ticks = interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (samples, verdict) = loop {
        ticks.tick().await;
        let samples = round(&mut tunnels).await?;
        let verdict = judge(&samples);
        different = if verdict == Verdict::Different {
            different + 1
        } else {
            0
        };
        let is_over = verdict == Verdict::Equal
            || different >= DIFFERENT_ROUNDS
            || started.elapsed() >= timeout;
        if is_over {
            break (samples, verdict);
        }
    };
    view::put(&render(&samples));
    for (instance, error) in &silent {
        view::put(&format!("{instance} was skipped: {}\n", chain(error)));
    }
    match verdict {
        Verdict::Different => Err(Error::Different(differing(&samples))),
        Verdict::Moving => Err(Error::Deadline {
            waited: timeout,
            state:
                "writes go on, or an instance is behind; no two that hold the same writes differ"
                    .into(),
        }),
        Verdict::Equal => {
            if let Some((_, error)) = silent.into_iter().next() {
                return Err(error);
            }
            view::put("equal\n");
            Ok(())
        }
    }
}

/// Samples all databases, on all instances concurrently.
async fn round(tunnels: &mut BTreeMap<String, Tunnel>) -> Result<Samples, Error> {
    let asked = tunnels.values_mut().map(Tunnel::status);
    let first = futures::future::try_join_all(asked).await?;
    let databases: BTreeSet<StoredDatabase> = first
        .iter()
        .flat_map(|status| &status.databases)
        .map(|database| database.database)
        .collect();
    let mut samples = Samples::new();
    for database in databases {
        let asked = tunnels.values_mut().map(|tunnel| sample(tunnel, database));
        let found = futures::future::try_join_all(asked).await?;
        samples.insert(database, tunnels.keys().cloned().zip(found).collect());
    }
    Ok(samples)
}

async fn sample(tunnel: &mut Tunnel, database: StoredDatabase) -> Result<Sample, Error> {
    let before = tunnel.status().await?;
    let command = AdminCommand::Bulk(BulkCommand::Digest { database });
    let digest = tunnel.text(&command.to_args()).await?;
    let after = tunnel.status().await?;
    Ok(Sample::of(&before, digest, &after, database))
}

impl Sample {
    /// Whether both instances hold the same records. Their vectors may be summarised differently.
    fn holds_the_same(&self, other: &Self) -> bool {
        let is_within = |rows: &[VvRow], held: &[VvRow]| {
            let rows = VvRow::to_compare(rows, held);
            rows.into_iter().all(|row| held.contains(row))
        };
        is_within(&self.vector, &other.vector) && is_within(&other.vector, &self.vector)
    }

    fn of(
        before: &InstanceStatus,
        digest: String,
        after: &InstanceStatus,
        database: StoredDatabase,
    ) -> Self {
        let find = |status: &InstanceStatus| {
            status
                .databases
                .iter()
                .find(|found| found.database == database)
                .cloned()
        };
        let rows = |rows: &[VvRow]| {
            let mut vector = rows.to_vec();
            vector.sort_by_key(|row| (row.server_id, row.epoch, row.incarnation.clone()));
            vector
        };
        let (earlier, later) = (find(before), find(after));
        let vector = later
            .as_ref()
            .map_or_else(Vec::new, |found| rows(&found.version_vector));
        let earlier = earlier.map_or_else(Vec::new, |found| rows(&found.version_vector));
        Self {
            records: vector.iter().map(|row| row.high).sum(),
            keys: later.map_or(0, |found| found.keys),
            digest,
            is_settled: vector == earlier,
            vector,
        }
    }
}

/// Returns the worst verdict of all databases.
fn judge(samples: &Samples) -> Verdict {
    let mut verdict = Verdict::Equal;
    for of_database in samples.values() {
        let settled: Vec<&Sample> = of_database.values().filter(|s| s.is_settled).collect();
        for sample in &settled {
            let is_other =
                |other: &&&Sample| other.holds_the_same(sample) && other.digest != sample.digest;
            if settled.iter().any(|other| is_other(&other)) {
                return Verdict::Different;
            }
        }
        let first = of_database.values().next();
        let agree = of_database
            .values()
            .all(|sample| sample.is_settled && first.is_some_and(|f| f.holds_the_same(sample)));
        if !agree {
            verdict = Verdict::Moving;
        }
    }
    verdict
}

fn differing(samples: &Samples) -> String {
    let databases: Vec<String> = samples
        .iter()
        .filter(|(database, found)| {
            judge(&Samples::from([(**database, (*found).clone())])) == Verdict::Different
        })
        .map(|(database, _)| format!("database {database}"))
        .collect();
    databases.join(", ")
}

fn render(samples: &Samples) -> String {
    let mut text = format!(
        "{:<4} {:<24} {:<34} {:>12} {:>12}\n",
        "DB", "INSTANCE", "DIGEST", "RECORDS", "KEYS"
    );
    for (database, of_database) in samples {
        for (instance, sample) in of_database {
            let digest = if sample.is_settled {
                sample.digest.as_str()
            } else {
                "changing"
            };
            let _ = writeln!(
                text,
                "{database:<4} {instance:<24} {digest:<34} {:>12} {:>12}",
                sample.records, sample.keys
            );
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use tandem_proto::{Epoch, ServerId};

    use super::*;

    fn sample(high: u64, digest: &str) -> Sample {
        Sample {
            vector: vec![VvRow {
                server_id: ServerId(1),
                epoch: Epoch(1),
                incarnation: "i".into(),
                high,
                holes: Vec::new(),
            }],
            records: high,
            keys: 2,
            digest: digest.into(),
            is_settled: true,
        }
    }

    fn samples(found: &[Sample]) -> Samples {
        let named = found.iter().cloned().enumerate();
        let of_database = named.map(|(n, sample)| (format!("demo-a-{n}"), sample));
        Samples::from([(StoredDatabase(0), of_database.collect())])
    }

    #[test]
    fn instances_with_the_same_writes_and_hash_are_equal() {
        assert_eq!(
            judge(&samples(&[sample(7, "x"), sample(7, "x")])),
            Verdict::Equal
        );
        assert_eq!(judge(&Samples::new()), Verdict::Equal);
    }

    #[test]
    fn a_lagging_instance_does_not_count_as_different() {
        assert_eq!(
            judge(&samples(&[sample(7, "x"), sample(6, "y")])),
            Verdict::Moving
        );
        let mut moving = sample(7, "y");
        moving.is_settled = false;
        assert_eq!(judge(&samples(&[sample(7, "x"), moving])), Verdict::Moving);
    }

    #[test]
    fn the_same_writes_with_another_hash_are_different_data() {
        let found = samples(&[sample(7, "x"), sample(7, "y"), sample(6, "z")]);
        assert_eq!(judge(&found), Verdict::Different);
        assert_eq!(differing(&found), "database 0");
    }
}
