//! The phases of a copy, and its messages.
//!
//! ```text
//! scan ─▶ follow, until SIGINT ─▶ verify
//!          │    ▲
//!      gap ▼    │
//!          repair
//! ```
//!
//! Changes are copied between the batches of every phase. The copy succeeds only if one pass over all keys finds no
//! difference while the source reports no write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use tandem_config::deployment::{KEPT_SETTINGS_VARIABLE, PASSWORD_VARIABLE, REDIRECT_VARIABLE};
use tandem_operator_core::tools::compare::{EXIT_DIFFERENT, SHOWN_MAX};
use tandem_operator_core::view;
use tandem_proto::Address;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::changes::Feed;
use super::checks::{MARK, ensure_current, ensure_empty, ensure_related};
use super::large_keys::{Cause, LargeKeyCopy};
use super::messages::Method;
use super::progress::Progress;
use super::state::{State, StateFile};
use super::succession;
use super::survey::{self, Survey};
use super::transfer::{Mode, copy_keys};
use crate::eviction::Caches;
use crate::exchange::Bytes;
use crate::keyspace::difference::{Difference, Walk, differences};
use crate::keyspace::remote::{OTHER_PASSWORD_VARIABLE, Pair, Remote};

/// Time between two polls of the source, and between two saves of the state.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The first pass may repair changes that the source did not report.
const VERIFY_PASSES: usize = 2;
/// Time without a write after which the writers count as stopped.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
const REWOUND: &str = "a group continues before its late entries, so it can get later ones again";

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct CopyOptions {
    #[command(flatten)]
    pair: Pair,
    /// Only report the data and commands of the source that Tandem lacks. No target is needed
    #[arg(long, conflicts_with_all = ["state", "no_follow", "follow", "assume_notifications"])]
    #[arg(conflicts_with_all = ["hand_over", "allow_deletions"])]
    check: bool,
    /// File from which an interrupted copy resumes [default: tandem-copy-DATABASE.json]
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Copy and verify without following changes. Writes to the source must have stopped
    #[arg(long)]
    no_follow: bool,
    /// Follow changes with CLIENT TRACKING, which needs no setting. That is the default for a cluster
    #[arg(long, conflicts_with_all = ["no_follow", "assume_notifications"])]
    follow: bool,
    /// Follow keyspace notifications, for a source that has them enabled but refuses CONFIG GET
    #[arg(long, conflicts_with = "no_follow")]
    assume_notifications: bool,
    /// Fill a `ShardedCluster` from a single Tandem master, pause that for under a second, and make it redirect its
    /// clients
    #[arg(long, conflicts_with_all = ["no_follow", "assume_notifications", "state"])]
    hand_over: bool,
    /// Address of a shard to which the clients are redirected, if they cannot reach those in the map
    #[arg(long, env = REDIRECT_VARIABLE, value_name = "HOST:PORT", requires = "hand_over")]
    #[arg(value_parser = succession::parse_address)]
    redirect_to: Option<Address>,
    /// Settings that the cluster keeps even if they have their defaults, separated by commas
    #[arg(long, env = KEPT_SETTINGS_VARIABLE, value_name = "KEYS", requires = "hand_over")]
    #[arg(value_delimiter = ',')]
    keep_settings: Vec<String>,
    /// Resume even if that deletes most keys of the target, because the source no longer has them
    #[arg(long)]
    allow_deletions: bool,
}

pub(super) struct Copier {
    pub(super) source: Remote,
    pub(super) target: Remote,
    pub(super) caches: Caches,
    feed: Option<Feed>,
    large_keys: Option<LargeKeyCopy>,
    file: StateFile,
    pub(super) state: State,
    progress: Progress,
    polled_at: Instant,
    /// Whether the source has reported a write since the current pass of the verification began.
    is_written: bool,
    /// The first keys that were written or repaired since then.
    changing: BTreeSet<Bytes>,
    /// Number of times that changes were missed.
    gap_count: usize,
    /// The [doubts](Self::target_doubts) about the target that were counted among them.
    pub(super) doubts: usize,
    /// A name that the source is going to report as changed, until it has.
    pub(super) awaited: Option<Bytes>,
    /// The keys whose last copy has failed.
    pub(super) failed: BTreeSet<Bytes>,
    is_verifying: bool,
    /// Messages about keys that have been printed.
    reported: BTreeSet<String>,
}

/// Result of a pass over all keys.
#[derive(Default)]
struct Pass {
    key_count: usize,
    repaired: usize,
    failed: usize,
    /// Number of streams with a group that the target has before entries that it has read.
    rewound: usize,
}

impl Pass {
    fn report_flaws(&self) {
        if self.rewound > 0 {
            view::put(&format!(
                "{} streams have a group that can get entries twice. To avoid that, let their groups read their \
                 late entries on the source.\n",
                self.rewound
            ));
        }
        if self.failed > 0 {
            view::put(&format!(
                "{} keys cannot be copied; all others are equal.\n",
                self.failed
            ));
        }
    }
}

/// Runs `tandem copy`.
pub(crate) async fn run(options: CopyOptions) -> Result<ExitCode> {
    if options.check {
        return survey::check(options.pair).await;
    }
    let hands_over = options.hand_over;
    let redirect_to = options.redirect_to.clone();
    let kept_settings = options.keep_settings.clone();
    let Some(mut copier) = Copier::open(options).await? else {
        view::put("the cluster has taken over already\n");
        return Ok(view::exit_code());
    };
    if hands_over {
        let handed = async {
            copier.scan().await?;
            copier.cut_over(redirect_to.as_ref(), &kept_settings).await
        };
        handed
            .await
            .context("the cut-over is incomplete; the same command resumes it")?;
        return Ok(view::exit_code());
    }
    let path = copier.file.path.display().to_string();
    let is_equal = copier.run().await;
    if is_equal.context("the copy is incomplete; the same command resumes it")? {
        return Ok(view::exit_code());
    }
    view::put(&format!(
        "The same command resumes the copy. If you move the clients anyway, first delete `{path}`, \
         because resuming would undo their writes.\n"
    ));
    Ok(EXIT_DIFFERENT.into())
}

impl Copier {
    /// Returns `None` if a cut-over is complete.
    async fn open(options: CopyOptions) -> Result<Option<Self>> {
        let [(here, database), (there, other_database)] = options.pair.clone().resolve()?;
        let connection = there.connect(OTHER_PASSWORD_VARIABLE).await?;
        let mut source = Remote::open(
            connection,
            (&there, OTHER_PASSWORD_VARIABLE),
            other_database,
        )
        .await?;
        let mut target = Remote::open(
            here.connect(PASSWORD_VARIABLE).await?,
            (&here, PASSWORD_VARIABLE),
            database,
        )
        .await?;
        target.ensure_distinct(&mut source).await?;
        target.agree_on_pace(&mut source);
        let Some((file, route, saved)) = recall(&options, &mut source, &mut target).await? else {
            return Ok(None);
        };
        let is_resumed = saved.is_some();
        let mut state = saved.unwrap_or(State {
            route,
            ..State::default()
        });
        let feed = if options.no_follow {
            None
        } else {
            Feed::open(
                &mut source,
                there,
                state.sequence,
                (
                    options.assume_notifications,
                    options.follow || options.hand_over,
                ),
            )
            .await?
        };
        let sequence = feed.as_ref().and_then(Feed::sequence);
        state.is_stale |= is_resumed && (sequence.is_none() || sequence != state.sequence);
        state.sequence = sequence;
        file.save(&state)?;

        view::put(&if is_resumed {
            format!(
                "resuming the copy {} after {} keys\n",
                state.route, state.key_count
            )
        } else {
            format!("copying {}\n", state.route)
        });
        view::put(how_changes_arrive(feed.as_ref(), options.no_follow));
        let large_keys = if options.hand_over {
            LargeKeyCopy::open(&mut source).await?
        } else {
            Survey::of(&mut source, &mut target).await?.print();
            None
        };
        if options.hand_over && large_keys.is_none() {
            view::put(
                "note: the source is an earlier release, so each changed key is copied whole\n",
            );
        }
        Ok(Some(Self {
            caches: Caches::before_import(target.masters(&here)).await?,
            doubts: 0,
            awaited: None,
            failed: BTreeSet::new(),
            is_verifying: false,
            source,
            target,
            feed,
            large_keys,
            file,
            state,
            progress: Progress::new(),
            polled_at: Instant::now(),
            is_written: false,
            changing: BTreeSet::new(),
            gap_count: 0,
            reported: BTreeSet::new(),
        }))
    }

    /// Copies each key once.
    async fn scan(&mut self) -> Result<()> {
        self.progress.begin_pass(
            "copying",
            self.state.key_count,
            self.source.key_count().await?,
        );
        while let Some(keys) = self.state.scan.next(&mut self.source).await? {
            self.copy(&keys, Cause::Scan).await?;
            self.state.key_count += keys.len();
            self.progress.set_keys(self.state.key_count);
            self.poll_if_due().await?;
        }
        self.file.save(&self.state)?;
        view::put(&format!("scanned {} keys\n", self.state.key_count));
        Ok(())
    }

    /// Returns whether the target equals the source.
    async fn run(&mut self) -> Result<bool> {
        self.scan().await?;
        if self.feed.is_none() {
            return self.verify().await;
        }
        let mut interrupt = self.follow().await?;
        tokio::select! {
            is_equal = self.verify() => is_equal,
            _ = interrupt.recv() => bail!("the verification was interrupted"),
        }
    }

    /// Copies changes until the user asks for the cut-over. Before the copy has caught up, SIGINT ends the process.
    async fn follow(&mut self) -> Result<Signal> {
        self.catch_up().await?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        view::put(&format!(
            "The copy has caught up. To cut over, stop the writes to the source, press Ctrl-C (or run `kill -INT {}`), \
             and wait for the verification. Then move the clients.\n",
            std::process::id()
        ));
        loop {
            tokio::select! {
                _ = interrupt.recv() => return Ok(interrupt),
                () = tokio::time::sleep(POLL_INTERVAL) => self.catch_up().await?,
            }
        }
    }

    pub(super) async fn catch_up(&mut self) -> Result<()> {
        loop {
            self.progress.enter("catching up");
            let is_behind = self.poll().await?;
            if self.state.is_stale {
                let pass = self.repair("comparing").await?;
                view::put(&format!(
                    "compared {} keys, and copied {} again\n",
                    pass.key_count, pass.repaired
                ));
            } else if !is_behind {
                self.progress.enter("caught up");
                self.progress.add(0);
                return Ok(());
            }
        }
    }

    async fn verify(&mut self) -> Result<bool> {
        view::put("verifying all keys\n");
        self.is_verifying = true;
        for _ in 0..VERIFY_PASSES {
            while self.poll().await? {}
            self.is_written = false;
            self.changing.clear();
            let pass = self.repair("verifying").await?;
            if self.feed.is_some() {
                tokio::time::sleep(QUIET_PERIOD).await;
            }
            while self.poll().await? && !self.is_written {}
            ensure_current(&mut self.source).await?;
            self.caches.ensure_no_evictions().await?;
            if pass.repaired > 0 {
                view::put(&format!(
                    "{} keys differed, and were copied again\n",
                    pass.repaired
                ));
            } else if !self.is_written && pass.failed + pass.rewound > 0 {
                pass.report_flaws();
                return Ok(false);
            } else if !self.is_written {
                let survey = Survey::of(&mut self.source, &mut self.target).await?;
                self.file.remove()?;
                survey.conclude(pass.key_count);
                return Ok(true);
            }
        }
        for key in &self.changing {
            view::put(&format!("changing: {}\n", key.escape_ascii()));
        }
        view::put("The keys keep changing or differing. Stop all writes to both servers.\n");
        Ok(false)
    }

    /// Compares all keys, and copies those that differ.
    async fn repair(&mut self, phase: &'static str) -> Result<Pass> {
        let (mut walk, mut pass) = (Walk::default(), Pass::default());
        let gap_count = self.gap_count;
        self.progress.begin_pass(
            phase,
            0,
            self.source
                .key_count()
                .await?
                .max(self.target.key_count().await?),
        );
        // An interrupted pass may leave a key incomplete that neither the scan nor the log will name again.
        self.state.is_stale = true;
        self.file.save(&self.state)?;
        while let Some(found) = self.compare_next(&mut walk).await? {
            self.progress.set_keys(walk.key_count);
            for (key, how) in &found {
                if matches!(how, Difference::LateEntries) {
                    pass.rewound += 1;
                    self.report("rewound", key, REWOUND);
                }
            }
            let keys: Vec<_> = found
                .into_iter()
                .filter(|(key, how)| {
                    !matches!(how, Difference::PendingIds | Difference::LateEntries) && key != MARK
                })
                .map(|(key, _)| key)
                .collect();
            let failures = self.copy(&keys, Cause::Difference).await?;
            pass.failed += failures.len();
            pass.repaired += keys.len() - failures.len();
            self.note_changing(keys.into_iter().filter(|key| !failures.contains_key(key)));
            self.poll_if_due().await?;
        }
        pass.key_count = walk.key_count;
        self.state.is_stale = self.gap_count != gap_count;
        Ok(pass)
    }

    /// Leaves out the followed keys that keep changing, because they would always differ.
    async fn compare_next(&mut self, walk: &mut Walk) -> Result<Option<Vec<(Bytes, Difference)>>> {
        let large_keys = self.large_keys.as_ref();
        let now = Instant::now();
        let is_busy = |key: &[u8]| large_keys.is_some_and(|it| it.is_busy(key, now));
        walk.next(&mut self.target, &mut self.source, is_busy).await
    }

    /// Returns a number that grows when the target may differ from what was written to it. The changes of large keys
    /// build on each other, so with one, even a failover that breaks no connection counts.
    pub(super) fn target_doubts(&self) -> usize {
        if self.large_keys.is_some() {
            return self.target.doubts() + self.target.late_writes();
        }
        self.target.doubts()
    }

    /// Whether the next poll has to copy keys that are no longer followed.
    pub(super) fn has_due_keys(&self) -> bool {
        self.large_keys
            .as_ref()
            .is_some_and(|it| !it.due.is_empty())
    }

    fn note_changing(&mut self, keys: impl IntoIterator<Item = Bytes>) {
        let room = SHOWN_MAX - self.changing.len();
        self.changing.extend(keys.into_iter().take(room));
    }

    async fn poll_if_due(&mut self) -> Result<()> {
        if self.polled_at.elapsed() >= POLL_INTERVAL {
            self.poll().await?;
            self.file.save(&self.state)?;
            self.progress.add(0);
            self.polled_at = Instant::now();
        }
        Ok(())
    }

    /// Copies the keys that have changed. Returns whether the source has more to report.
    pub(super) async fn poll(&mut self) -> Result<bool> {
        let Some(feed) = &mut self.feed else {
            return Ok(false);
        };
        let mut changes = feed.poll(&mut self.source).await?;
        let sequence = feed.sequence();
        let doubts = self.target_doubts();
        if std::mem::replace(&mut self.doubts, doubts) != doubts {
            changes.gap = Some("a master of the target has failed");
            if let Some(large_keys) = &mut self.large_keys {
                large_keys.forget();
            }
        }
        // The changes are read after the names, so they include every change of a followed key among them.
        if let Some(large_keys) = &mut self.large_keys {
            let bytes = large_keys.apply(&mut self.source, &mut self.target).await?;
            self.progress.add(bytes);
            changes.written.append(&mut large_keys.due);
        }
        self.awaited.take_if(|name| changes.touched.remove(name));
        if self.is_verifying {
            // A key that has only expired is gone on both sides.
            let touched = Vec::from_iter(std::mem::take(&mut changes.touched));
            let found = differences(&mut self.target, &mut self.source, &touched).await?;
            changes
                .written
                .extend(found.into_iter().map(|(key, _)| key));
        }
        changes.expired.append(&mut changes.touched);
        if let Some(reason) = changes.gap {
            view::put(&format!("{reason}, so all keys will be compared\n"));
            self.state.is_stale = true;
            self.gap_count += 1;
        }
        self.is_written |= !changes.written.is_empty() || changes.gap.is_some();
        let keys: Vec<_> = changes.written.union(&changes.expired).cloned().collect();
        self.note_changing(changes.written);
        self.copy(&keys, Cause::Change).await?;
        if sequence != self.state.sequence {
            self.state.sequence = sequence;
            self.file.save(&self.state)?;
        }
        Ok(changes.is_behind)
    }

    /// Copies keys, and returns those that failed, with the reason.
    async fn copy(&mut self, keys: &[Bytes], cause: Cause) -> Result<BTreeMap<Bytes, String>> {
        let source = &mut self.source;
        let target = &mut self.target;
        let on_bytes = |bytes| self.progress.add(bytes);
        let outcome = match &mut self.large_keys {
            Some(large_keys) => {
                large_keys
                    .copy(source, target, keys, cause, on_bytes)
                    .await?
            }
            None => copy_keys(source, target, keys, Mode::Whole, on_bytes).await?,
        };
        if !self.failed.is_empty() {
            for key in keys {
                self.failed.remove(key);
            }
        }
        self.failed.extend(outcome.failures.keys().cloned());
        for (key, reason) in &outcome.failures {
            self.report("not copied", key, reason);
        }
        for key in &outcome.trimmed {
            self.report("note", key, "pending ids of deleted entries are left out");
        }
        Ok(outcome.failures)
    }

    /// Prints a message about a key once, and only the first messages with each label.
    fn report(&mut self, label: &str, key: &[u8], text: &str) {
        let line = format!("{label}: {}: {text}\n", key.escape_ascii());
        let shown = self
            .reported
            .iter()
            .filter(|shown| shown.starts_with(label));
        if shown.count() < SHOWN_MAX && self.reported.insert(line.clone()) {
            view::put(&line);
        }
    }
}

/// Returns the place of the state, the route, and the state of an earlier run, once the target is known to be fit for
/// the copy. Returns `None` if a cut-over is complete.
async fn recall(
    options: &CopyOptions,
    source: &mut Remote,
    target: &mut Remote,
) -> Result<Option<(StateFile, String, Option<State>)>> {
    let database = target.database;
    let route = format!(
        "from {}/{} to {}/{database}",
        source.address, source.database, target.address
    );
    if options.hand_over {
        let is_complete = succession::begin(source, target, options.allow_deletions).await?;
        return Ok((!is_complete).then(|| (StateFile::none(), route, None)));
    }
    let default = || format!("tandem-copy-{database}.json").into();
    let file = StateFile::lock(&std::path::absolute(
        options.state.clone().unwrap_or_else(default),
    )?)?;
    let saved = file.load(&route)?;
    if saved.is_none() {
        ensure_empty(
            target,
            "choose another --database, or name the --state of the copy to resume",
        )
        .await?;
    } else if !options.allow_deletions {
        ensure_related(source, target).await?;
    }
    Ok(Some((file, route, saved)))
}

fn how_changes_arrive(feed: Option<&Feed>, no_follow: bool) -> &'static str {
    match feed {
        Some(Feed::Log(_)) => "following changes with POLLUPDATES\n",
        Some(Feed::Messages(it)) if it.method == Method::Tracking => {
            "following changes with CLIENT TRACKING\n"
        }
        Some(Feed::Messages(_)) => "following changes with keyspace notifications\n",
        None if no_follow => "Changes are not followed: writes to the source must stop now.\n",
        None => {
            "The source offers neither POLLUPDATES nor `notify-keyspace-events KA`, so changes cannot be followed: \
             writes to the source must stop now. For Redis 6 or later, you can add --follow instead.\n"
        }
    }
}
