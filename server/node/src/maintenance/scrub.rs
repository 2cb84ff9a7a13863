//! The thread that verifies all files again and again, at `scrub-rate`.
//!
//! A file holds the place in the pass, or the rest after it, so that a restart continues either. Without the file, a
//! pass begins after the shortest pause.

use std::mem::discriminant;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tandem_proto::StoredDatabase;
use tandem_store::background::lower_priority;
use tandem_store::checked_json;
use tandem_store::database::ScrubStage;
use tandem_store::disk::RealDisk;

use crate::state::server::Server;
use tandem_instance::Instance;
use tandem_instance::base::background::{Task, Work};
use tandem_instance::base::machine::wall_ms;
use tandem_store::hold::RunningStep;

const FILE: &str = "scrub.json";
/// Shortest pause before each pass.
const PAUSE: Duration = Duration::from_secs(5);
/// Length of a rest relative to the pass before it.
const REST_FACTOR: u64 = 3;
/// Interval at which the place in a pass is stored.
const SAVE_PERIOD: Duration = Duration::from_secs(1);
/// Interval at which a held scrub looks for its next step.
const HELD_PERIOD: Duration = Duration::from_millis(20);

/// The place in a pass. Databases are verified in the order of their numbers.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Pass {
    database: StoredDatabase,
    stage: ScrubStage,
    /// Time that all processes have spent on the pass.
    worked_ms: u64,
}

/// The rest after a pass, in Unix time.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Rest {
    from_ms: u64,
    until_ms: u64,
    /// The `scrub-rate` at the end of the pass.
    rate: u64,
}

impl Rest {
    /// Whether the rest goes on. Another rate ends it, and so does a clock that was set to before its beginning.
    fn lasts(&self, now_ms: u64, rate: u64) -> bool {
        rate == self.rate && (self.from_ms..self.until_ms).contains(&now_ms)
    }
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Progress {
    Pass(Pass),
    Rest(Rest),
}

/// The contents of the file. Only a struct tolerates the checksum beside its members.
#[derive(Serialize, Deserialize)]
struct Stored {
    progress: Progress,
}

/// Runs until the server stops.
pub(crate) fn run(server: &Server) {
    lower_priority();
    let scrubber = Scrubber {
        server,
        work: server.instance.work(Task::Scrub),
        path: server.instance.config.read().dir.join(FILE),
    };
    let stored = scrubber.load();
    let mut pause = stored.map_or(PAUSE, |_| Duration::ZERO);
    let mut progress = stored.unwrap_or(Progress::Pass(Pass::default()));
    while server.upkeep.sleep(pause) {
        pause = PAUSE;
        mend_small_files(&server.instance);
        let rate = scrubber.rate();
        progress = match progress {
            _ if rate == 0 => continue,
            Progress::Rest(rest) if rest.lasts(wall_ms(), rate) => continue,
            Progress::Rest(_) => scrubber.resume(Pass::default()),
            Progress::Pass(pass) => scrubber.resume(pass),
        };
        scrubber.store(progress);
    }
}

/// Writes the identity and the promises again if a copy of them is damaged.
pub(crate) fn mend_small_files(instance: &Instance) {
    if let Err(error) = instance.mend_files() {
        let error = &error as &dyn std::error::Error;
        tracing::debug!(error, "failed to write a damaged file again");
    }
}

struct Scrubber<'s> {
    server: &'s Server,
    work: Work<'s>,
    path: PathBuf,
}

impl Scrubber<'_> {
    fn rate(&self) -> u64 {
        self.work.rate().expect("the scrub has a rate")
    }

    /// Returns the progress of the last process. A damaged instance does not go on resting, because its files may have
    /// been repaired while it was down.
    fn load(&self) -> Option<Progress> {
        let mut databases = self.server.instance.store.opened();
        let stored: Stored = checked_json::load(&RealDisk, &self.path).ok()??;
        match stored.progress {
            Progress::Rest(_) if databases.any(|it| it.damage().is_some()) => None,
            progress => Some(progress),
        }
    }

    fn store(&self, progress: Progress) {
        if let Progress::Rest(rest) = progress
            && Duration::from_millis(rest.until_ms - rest.from_ms) <= PAUSE
        {
            // This keeps a small, idle instance from writing.
            drop(std::fs::remove_file(&self.path));
        } else if let Err(error) = checked_json::store_unsynced(&self.path, &Stored { progress }) {
            let error = &error as &dyn std::error::Error;
            tracing::debug!(error, "failed to store the progress of the scrub");
        }
    }

    /// Continues a pass until it ends, the server stops, or the scrub is turned off.
    fn resume(&self, from: Pass) -> Progress {
        let mut step = self.next_step();
        if step.is_none() {
            return Progress::Pass(from);
        }
        let begun = Instant::now();
        let worked_ms = || from.worked_ms + begun.elapsed().as_millis() as u64;
        let mut pass = from;
        let mut saved_ms = 0;
        let databases = self.server.instance.store.opened();
        for database in databases.filter(|it| it.number >= from.database) {
            if database.number != pass.database {
                pass.database = database.number;
                pass.stage = ScrubStage::Tree;
            }
            let flow = database.scrub(pass.stage, &mut |stage, bytes| {
                // A tree forgets its progress at its end, so a stored pass has to move on at once.
                let has_left_tree = discriminant(&stage) != discriminant(&pass.stage);
                pass.stage = stage;
                pass.worked_ms = worked_ms();
                let is_due = Duration::from_millis(pass.worked_ms - saved_ms) >= SAVE_PERIOD;
                if is_due || (has_left_tree && saved_ms > 0) {
                    self.store(Progress::Pass(pass));
                    saved_ms = pass.worked_ms;
                }
                self.pace(bytes)?;
                drop(step.take());
                step = self.next_step();
                match step {
                    Some(_) => ControlFlow::Continue(()),
                    None => ControlFlow::Break(()),
                }
            });
            if flow.is_break() {
                return Progress::Pass(pass);
            }
        }
        let from_ms = wall_ms();
        Progress::Rest(Rest {
            from_ms,
            until_ms: from_ms + worked_ms() * REST_FACTOR,
            rate: self.rate(),
        })
    }

    /// Waits while the task is held. Returns `None` if the server stops.
    fn next_step(&self) -> Option<RunningStep> {
        loop {
            if let Some(step) = self.work.begin() {
                return Some(step);
            }
            if !self.server.upkeep.sleep(HELD_PERIOD) {
                return None;
            }
        }
    }

    /// Waits for as long as a read of this size may take.
    fn pace(&self, bytes: usize) -> ControlFlow<()> {
        let share = self.work.charge(bytes as u64);
        if !self.work.is_off() && self.server.upkeep.sleep(share) {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }
}
