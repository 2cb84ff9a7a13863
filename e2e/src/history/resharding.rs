//! Changes the number of shards under load, and kills processes in the phases of the moves.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use rustix::process::Signal;
use tandem_proto::ShardId;

use super::checker::{Checker, Verdict};
use super::phases::{Phase, Sighting, Watcher};
use super::record::Outcome;
use super::rounds::{choose_seed, keep_files};
use super::routed::RoutedClients;
use crate::client::{wait_for, watch_for};
use crate::process::ScratchDirectory;
use crate::story::Sharded;
use crate::story::local::send;
use crate::story::sharded::BALANCE_TIMEOUT;

#[derive(Debug, Clone, Copy)]
enum Victim {
    OldMaster,
    NewMaster,
    Operator,
}

/// A cluster with its clients. The seed decides the order of the kills and the requests, but not their timing.
pub struct Resharding<'a> {
    cluster: Sharded,
    clients: RoutedClients,
    watcher: Watcher,
    say: &'a dyn Fn(&str),
    random: Rng,
    /// The kills that are still to come.
    planned: Vec<(Phase, Victim)>,
    /// The phases of single moves that have had their kill.
    hit: BTreeSet<Sighting>,
    /// Holds the histories.
    directory: ScratchDirectory,
}

impl fmt::Debug for Resharding<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.cluster)
    }
}

impl<'a> Resharding<'a> {
    /// Starts clients for each partition: one for each of `offsets`, which is the distance of its Service from the
    /// `-rw` port of a shard. `say` prints the seed, the kills and the results.
    pub fn start(cluster: Sharded, offsets: &[u16], say: &'a dyn Fn(&str)) -> Result<Self> {
        let mut random = Rng::with_seed(choose_seed(say)?);
        let shards = cluster.report()?.status.shards;
        let count = shards.iter().map(|it| it.partitions.len() as u32).sum();
        let seed = cluster.local.first_service().address();
        let clients = RoutedClients::start(seed, count, offsets, &mut random);
        clients.wait_for_progress()?;
        for partition in &clients.partitions {
            partition.pause_us.store(0, SeqCst);
        }
        Ok(Self {
            cluster,
            clients,
            watcher: Watcher::new(seed),
            say,
            random,
            planned: Vec::new(),
            hit: BTreeSet::new(),
            directory: ScratchDirectory::new(None)?,
        })
    }

    /// Plans to kill the master on either side and the operator, once in each phase.
    pub fn plan_kills(&mut self) {
        for victim in [Victim::OldMaster, Victim::NewMaster, Victim::Operator] {
            self.planned.extend(Phase::ALL.map(|phase| (phase, victim)));
        }
        self.random.shuffle(&mut self.planned);
    }

    /// Returns the number of planned kills whose phase has not been seen yet.
    pub fn kills_left(&self) -> usize {
        self.planned.len()
    }

    /// Changes the number of shards, and waits until the cluster is balanced and serves every partition. Up to `kills`
    /// of the planned kills happen meanwhile.
    pub fn resize(&mut self, shards: u32, kills: usize) -> Result<()> {
        let (begun, rest) = (Instant::now(), self.planned.len().saturating_sub(kills));
        self.clients.note(&format!("spec.shards is {shards}"));
        self.cluster.set("shards", shards)?;
        let balanced = watch_for("a balanced cluster", BALANCE_TIMEOUT, || {
            for shard in self.watcher.shards() {
                if self.planned.len() > rest {
                    self.strike_at(shard)?;
                }
            }
            self.cluster.check_balanced().map(Some)
        });
        let served = balanced.and_then(|()| self.clients.wait_for_progress());
        served.with_context(|| self.keep())?;
        let seconds = begun.elapsed().as_secs_f64();
        (self.say)(&format!("{shards} shards after {seconds:.1} s"));
        Ok(())
    }

    /// Returns a sighting that has had no kill yet, with the index of the first one that is planned for its phase.
    fn kill_for(&self, seen: Sighting) -> Option<(Sighting, usize)> {
        let at = self.planned.iter().position(|it| it.0 == seen.phase)?;
        (!self.hit.contains(&seen)).then_some((seen, at))
    }

    /// Carries out the first planned kill that fits a move which this shard reports.
    fn strike_at(&mut self, shard: ShardId) -> Result<()> {
        // A shard without a master reports nothing.
        let seen = self.watcher.look_at(shard).unwrap_or_default();
        let mut found = seen.iter().find_map(|it| self.kill_for(*it));
        if found.is_none()
            && self.planned.iter().any(|it| it.0 == Phase::Switching)
            && let Some(copy) = seen.iter().find(|it| it.phase == Phase::Copying)
        {
            let switch = self.watcher.await_switch(*copy);
            found = switch.and_then(|it| self.kill_for(it));
        }
        let Some((seen, at)) = found else {
            return Ok(());
        };
        let (phase, victim) = self.planned[at];
        let side = match victim {
            Victim::OldMaster => Some(seen.from),
            Victim::NewMaster => Some(seen.to),
            Victim::Operator => None,
        };
        if let Some(side) = side {
            let master = self.watcher.master(side);
            let master = master.filter(|pid| self.cluster.local.is_server(*pid));
            let Some(master) = master else {
                return Ok(());
            };
            send(master, Signal::KILL)?;
        } else {
            self.cluster.local.kill_runtime();
            self.cluster.local.start_runtime(false)?;
        }
        self.planned.remove(at);
        self.hit.insert(seen);
        let (partition, from, to) = (seen.partition, seen.from, seen.to);
        let event =
            format!("{victim:?} killed: {phase:?}, partition {partition} from {from} to {to}");
        self.clients.note(&event);
        (self.say)(&event);
        Ok(())
    }

    /// Prints the longest time that a client has waited, for the partitions that have moved and for the others.
    pub fn say_pauses(&mut self) -> Result<()> {
        wait_for("the map", BALANCE_TIMEOUT, || {
            self.watcher.look_at(ShardId(0)).map(Some)
        })?;
        let [moved, others] = [true, false].map(|has_moved| {
            let all = self
                .watcher
                .map
                .partitions
                .iter()
                .zip(&self.clients.partitions);
            let chosen = all.filter(|(entry, _)| (entry.moves > 0) == has_moved);
            let longest_us = chosen.map(|(_, it)| it.pause_us.load(SeqCst)).max();
            longest_us.unwrap_or_default() / 1000
        });
        (self.say)(&format!(
            "longest pause: {moved} ms in partitions that moved, {others} ms in the others"
        ));
        Ok(())
    }

    /// Checks that no acknowledged write is lost, and that the instances of each shard agree. With a checker, the
    /// history of each partition must be linearizable.
    pub fn finish(mut self, checker: Option<&Checker>) -> Result<()> {
        self.check(checker).with_context(|| self.keep())
    }

    fn check(&mut self, checker: Option<&Checker>) -> Result<()> {
        let added = self.clients.finish()?;
        self.cluster.wait_until_equal()?;
        let [acknowledged, unknown] = [Outcome::Acknowledged, Outcome::Unknown].map(|outcome| {
            let all = self.clients.partitions.iter();
            all.map(|it| it.history.count(outcome)).sum::<usize>()
        });
        (self.say)(&format!(
            "none of {added} additions is lost; {acknowledged} other operations acknowledged, {unknown} unknown; \
             {} kills, missed: {:?}",
            self.hit.len(),
            self.planned
        ));
        let Some(checker) = checker else {
            return Ok(());
        };
        for (number, partition) in self.clients.partitions.iter().enumerate() {
            let file = self.directory.path().join(format!("{number}.jsonl"));
            partition.history.write(&file)?;
            let verdict = checker.check(&file)?;
            ensure!(
                verdict == Verdict::Linearizable,
                "partition {number}: {verdict:?}"
            );
        }
        Ok(())
    }

    /// Saves the histories with the logs, and returns a text that says where.
    fn keep(&self) -> String {
        let save = |kept: &Path| {
            for (number, partition) in self.clients.partitions.iter().enumerate() {
                let file = kept.join(format!("{number}.jsonl"));
                partition.history.write(&file)?;
            }
            self.cluster.local.save_logs(kept)
        };
        keep_files(&self.directory, save, self.say)
    }
}
