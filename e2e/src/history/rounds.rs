//! Plays one fault after another on the same group. Each round has its own keys and its own history.

use std::fmt;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail, ensure};
use fastrand::Rng;
use tandem_support::tier;

use super::checker::{Checker, Verdict};
use super::clients::Clients;
use super::fault::Fault;
use super::faults::Scene;
use super::record::Outcome;
use super::runtime::{Absence, Group, REPLICAS, Runtime};
use crate::process::ScratchDirectory;
use crate::story::local::copy_directory;
use crate::story::wait_until_equal;

const ROUNDS_VARIABLE: &str = "TANDEM_HISTORY_ROUNDS";
const SEED_VARIABLE: &str = "TANDEM_HISTORY_SEED";
/// Selects the faults whose names begin like this.
const FAULT_VARIABLE: &str = "TANDEM_HISTORY_FAULT";

/// Number of rounds in which a broken protocol must show. It may not in the first, if a busy machine adds a failover.
const ATTEMPTS: usize = 4;

/// A sequence of rounds. The seed decides the faults and the requests, but not their timing.
pub struct Rounds<'a> {
    runtime: &'a mut dyn Runtime,
    checker: &'a Checker,
    say: &'a dyn Fn(&str),
    seed: u64,
    random: Rng,
    played: u64,
}

/// A round that has been played.
struct Round {
    verdict: Verdict,
    /// The group after the round, or why it did not serve or recover.
    group: Result<Group>,
    /// Holds the history, and its drawing unless it is linearizable.
    directory: ScratchDirectory,
}

impl fmt::Debug for Rounds<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "round {} of {SEED_VARIABLE}={}", self.played, self.seed)
    }
}

impl<'a> Rounds<'a> {
    /// Chooses the seed. `say` prints it, and a line for each round.
    pub fn new(
        runtime: &'a mut dyn Runtime,
        checker: &'a Checker,
        say: &'a dyn Fn(&str),
    ) -> Result<Self> {
        let seed = choose_seed(say)?;
        Ok(Self {
            runtime,
            checker,
            say,
            seed,
            random: Rng::with_seed(seed),
            played: 0,
        })
    }

    /// Plays all faults in random order, repeatedly if more rounds are asked for. Each history must be linearizable,
    /// and the group must recover with the same data on all instances.
    pub fn expect_linearizable(mut self) -> Result<()> {
        let mut faults = selected_faults(&self.runtime.faults())?;
        let count = tier::number(ROUNDS_VARIABLE)?.unwrap_or(faults.len() as u64);
        ensure!(count > 0, "{ROUNDS_VARIABLE} must be at least 1");
        for at in (0..faults.len()).cycle().take(count as usize) {
            if at == 0 {
                self.random.shuffle(&mut faults);
            }
            let absences = [None, Some(Absence::Frozen), Some(Absence::Killed)];
            let has_operator = self.runtime.sentinels().is_empty();
            let absence = self
                .random
                .choice(absences)
                .flatten()
                .filter(|_| has_operator);
            let round = self.play(faults[at], absence)?;
            let checked = match round.verdict {
                Verdict::Linearizable => round.group.and_then(|group| {
                    let instances: Vec<_> = group.instances.into_values().collect();
                    wait_until_equal(&instances, self.runtime.recovery_limit())
                }),
                Verdict::Illegal(object) => Err(anyhow!("the {object} is not linearizable")),
                Verdict::Undecided(object) => Err(anyhow!("the check of the {object} timed out")),
            };
            checked.with_context(|| self.keep(faults[at], &round.directory))?;
        }
        Ok(())
    }

    /// Plays one fault until Porcupine rejects a history.
    pub fn expect_rejection(mut self, fault: Fault) -> Result<()> {
        loop {
            let round = self.play(fault, None)?;
            if matches!(round.verdict, Verdict::Illegal(_)) {
                return Ok(());
            }
            if round.group.is_err() || self.played == ATTEMPTS as u64 {
                let kept = self.keep(fault, &round.directory);
                round.group.context(kept.clone())?;
                bail!("no history was rejected, up to {kept}");
            }
        }
    }

    fn play(&mut self, fault: Fault, absence: Option<Absence>) -> Result<Round> {
        self.played += 1;
        let (begun, directory) = (Instant::now(), ScratchDirectory::new(None)?);
        let group = Group::recovered(self.runtime, REPLICAS)
            .with_context(|| self.keep(fault, &directory))?;
        let mut random = self.random.fork();
        let mut clients = Clients::start(self.played, self.runtime, &group, &mut random);
        let mut scene = Scene {
            runtime: self.runtime,
            group: &group,
            clients: &clients,
            random: &mut random,
            absence,
        };
        let recovered = break_and_recover(&mut scene, fault);
        let stopped = clients.stop();
        let group = recovered.and_then(|group| stopped.and(clients.read_all()).map(|()| group));

        // The history of a group that has not recovered is checked too, because it may show why.
        let (history, file) = (clients.history(), directory.path().join("history.jsonl"));
        history.write(&file)?;
        let verdict = self.checker.check(&file);
        let verdict = verdict.with_context(|| self.keep(fault, &directory))?;
        (self.say)(&format!(
            "round {}, {fault:?}, {absence:?}: {verdict:?}; {} operations acknowledged, {} refused, {} unknown; {:.1} s",
            self.played,
            history.count(Outcome::Acknowledged),
            history.count(Outcome::Refused),
            history.count(Outcome::Unknown),
            begun.elapsed().as_secs_f64()
        ));
        Ok(Round {
            verdict,
            group,
            directory,
        })
    }

    /// Saves the files of a failed round with the logs, and returns a text that says where.
    fn keep(&self, fault: Fault, files: &ScratchDirectory) -> String {
        let place = keep_files(files, |kept| self.runtime.save_logs(kept), self.say);
        format!("{self:?}, {fault:?}; {place}")
    }
}

/// Copies `files` to a directory that outlives the test, adds the logs, and returns a text that says where.
pub(super) fn keep_files(
    files: &ScratchDirectory,
    save_logs: impl Fn(&Path) -> Result<()>,
    say: &dyn Fn(&str),
) -> String {
    let save = || -> Result<String> {
        let mut builder = tempfile::Builder::new();
        let kept = builder.prefix("tandem-history-").tempdir()?.keep();
        copy_directory(files.path(), &kept)?;
        // Files of running servers may vanish during the copy.
        if let Err(error) = save_logs(&kept) {
            say(&format!("some logs are missing: {error:#}"));
        }
        Ok(format!("see {}", kept.display()))
    };
    save().unwrap_or_else(|error| format!("nothing was kept: {error:#}"))
}

/// Clients work before the fault, and again after the group has recovered.
fn break_and_recover(scene: &mut Scene, fault: Fault) -> Result<Group> {
    scene.clients.wait_until_all_work()?;
    scene.clients.wait_for_progress()?;
    scene.play(fault)?;
    let group = Group::recovered(scene.runtime, REPLICAS)?;
    scene.clients.history().note("the group has recovered");
    scene.clients.wait_for_progress()?;
    Ok(group)
}

/// Returns the seed, and prints it with `say`.
pub(super) fn choose_seed(say: &dyn Fn(&str)) -> Result<u64> {
    let seed = tier::seed(SEED_VARIABLE)?;
    say(&format!("{SEED_VARIABLE}={seed}"));
    Ok(seed)
}

fn selected_faults(all: &[Fault]) -> Result<Vec<Fault>> {
    let start = std::env::var(FAULT_VARIABLE).unwrap_or_default();
    let mut faults = all.to_vec();
    faults.retain(|fault| format!("{fault:?}").starts_with(&start));
    ensure!(
        !faults.is_empty(),
        "{FAULT_VARIABLE} must be the beginning of one of {all:?}"
    );
    Ok(faults)
}
