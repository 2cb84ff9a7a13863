//! Copies one database, and then the keys that change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_operator_core::tools::compare::SHOWN_MAX;

use super::changes::Changes;
use super::checks::{ensure_empty, ensure_related};
use super::chore::Chore;
use super::feed::Feed;
use super::journal::{Journal, ensure_untouched};
use super::large_keys::{Cause, LargeKeyCopy};
use super::ledger::{Flaw, Ledger};
use super::options::CopyOptions;
use super::progress::Progress;
use super::state::{State, StateFile};
use super::succession;
use super::transfer::{Mode, Outcome, copy_keys};
use crate::eviction::Caches;
use crate::exchange::Bytes;
use crate::keyspace::difference::compare;
use crate::keyspace::pair::Place;
use crate::keyspace::reading::Purpose;
use crate::keyspace::remote::Remote;
use crate::keyspace::scan::Scan;
use crate::keyspace::sources::{CONTESTED, Sources};

/// Time between two polls of the source, and between two saves of the state.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which the changed keys are compared while clients write.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Copier {
    pub(super) sources: Sources,
    pub(super) target: Remote,
    pub(super) caches: Caches,
    /// One for each source; none if changes are not followed.
    pub(super) feeds: Vec<Feed>,
    /// Reports what happens to the keys of the target, from the first comparison on.
    pub(super) target_feed: Option<Feed>,
    pub(super) large_keys: Option<LargeKeyCopy>,
    pub(super) file: StateFile,
    pub(super) state: State,
    pub(super) ledger: Ledger,
    pub(super) progress: Progress,
    polling: Chore,
    /// The comparison of the changed keys.
    pub(super) comparing: Chore,
    /// Set once the user has stopped the writers.
    pub(super) round: Option<Round>,
    /// Number of times that changes were missed.
    pub(super) gap_count: usize,
    /// The [doubts](Self::current_doubts) that were counted among them.
    pub(super) doubts: usize,
    /// Whether the source has made a change without naming its keys, since the last pass began.
    pub(super) lacks_changes: bool,
    /// Whether a source is a replica without a link to its master.
    pub(super) is_cut_off: bool,
    /// A name that the source is going to report as changed, until it has.
    pub(super) awaited: Option<Bytes>,
}

/// The writes that have disturbed a round of the verification.
#[derive(Default)]
pub(super) struct Round {
    pub(super) is_written: bool,
    /// The first keys that were written or repaired.
    pub(super) changing: BTreeSet<Bytes>,
}

impl Round {
    pub(super) fn note_changing(&mut self, keys: impl IntoIterator<Item = Bytes>) {
        let room = SHOWN_MAX - self.changing.len();
        self.changing.extend(keys.into_iter().take(room));
    }
}

impl Copier {
    /// Returns `None` if a cut-over is complete.
    pub(super) async fn open(
        options: &CopyOptions,
        here: &Place,
        others: &[Place],
        is_one_of_several: bool,
    ) -> Result<Option<Self>> {
        let mut sources = Sources::open(others).await?;
        let mut target = Remote::open(here).await?;
        for source in sources.all() {
            target.ensure_distinct(source).await?;
        }
        target.agree_with(sources.all());
        let Some((mut file, route, saved)) = recall(options, &mut sources, &mut target).await?
        else {
            return Ok(None);
        };
        let is_resumed = saved.is_some();
        let mut state = saved.unwrap_or(State {
            route,
            ..State::default()
        });
        let feeds = open_feeds(options, &mut sources, state.sequence).await?;
        let sequence = sequence_of(&feeds);
        state.is_stale |= is_resumed && (sequence.is_none() || sequence != state.sequence);
        state.sequence = sequence;
        file.save(&state)?;

        let progress = Progress::new(is_one_of_several.then_some(here.database));
        progress.say(&if is_resumed {
            format!(
                "resuming the copy {} after {} keys",
                state.route, state.key_count
            )
        } else {
            format!("copying {}", state.route)
        });
        progress.say(&how_changes_arrive(
            &feeds,
            sources.first(),
            options.no_follow,
        ));
        Ok(Some(Self {
            caches: Caches::before_import(&target).await?,
            sources,
            target,
            feeds,
            target_feed: None,
            large_keys: options.hand_over.then(LargeKeyCopy::default),
            file,
            state,
            ledger: Ledger::default(),
            progress,
            polling: Chore::every(POLL_INTERVAL),
            comparing: Chore::every(COMPARE_INTERVAL),
            round: None,
            gap_count: 0,
            doubts: 0,
            lacks_changes: false,
            is_cut_off: false,
            awaited: None,
        }))
    }

    /// Copies each key once.
    pub(super) async fn scan(&mut self) -> Result<()> {
        let total = self.sources.key_count().await?;
        self.progress
            .begin_pass("copying", self.state.key_count, total);
        while let Some(source) = self.sources.all().get_mut(self.state.source_index) {
            let Some(keys) = self.state.scan.next(source).await? else {
                self.state.source_index += 1;
                self.state.scan = Scan::default();
                continue;
            };
            self.copy(&keys, Cause::Scan).await?;
            self.state.key_count += keys.len();
            self.progress.set_keys(self.state.key_count);
            self.poll_if_due().await?;
        }
        self.file.save(&self.state)?;
        self.progress
            .say(&format!("scanned {} keys", self.state.key_count));
        Ok(())
    }

    /// Returns a number that grows when the target may differ from what was written to it, or a source from what it has
    /// reported. The changes of large keys build on each other, so with one, even a failover that breaks no connection
    /// counts.
    pub(super) fn current_doubts(&self) -> usize {
        let doubts = self.target.doubts() + self.sources.reconnections();
        if self.large_keys.is_some() {
            return doubts + self.target.late_writes();
        }
        doubts
    }

    /// Whether the next poll has to copy keys that are no longer followed.
    pub(super) fn has_due_keys(&self) -> bool {
        self.large_keys
            .as_ref()
            .is_some_and(|it| !it.due.is_empty())
    }

    pub(super) async fn poll_if_due(&mut self) -> Result<()> {
        if self.polling.is_due() {
            let begun = Instant::now();
            self.poll().await?;
            self.file.save(&self.state)?;
            self.progress.add(0);
            self.polling.done(begun);
        }
        Ok(())
    }

    /// Copies the keys that have changed. Returns whether a server has more to report.
    pub(super) async fn poll(&mut self) -> Result<bool> {
        if self.feeds.is_empty() {
            return Ok(false);
        }
        let mut changes = self.collect_changes().await?;
        let sequence = sequence_of(&self.feeds);
        self.awaited.take_if(|name| changes.touched.remove(name));
        if self.round.is_some() {
            // A key that has only expired is gone on both sides.
            let touched = Vec::from_iter(std::mem::take(&mut changes.touched));
            let found = compare(
                &mut self.target,
                &mut self.sources,
                &touched,
                Purpose::Comparison,
            )
            .await?;
            changes
                .written
                .extend(found.differences.into_iter().map(|(key, _)| key));
        }
        if let Some(reason) = changes.gap {
            self.progress
                .say(&format!("{reason}, so all keys will be compared"));
            self.state.is_stale = true;
            self.gap_count += 1;
        }
        if let Some(reason) = changes.unnamed {
            self.progress
                .say_once(format!("note: {reason}, so the cut-over compares all keys"));
            self.ledger.lose_track();
            self.lacks_changes = true;
        }
        if let Some(round) = &mut self.round {
            round.is_written |=
                !changes.written.is_empty() || changes.gap.or(changes.unnamed).is_some();
            round.note_changing(changes.written.iter().cloned());
        }
        let is_behind = changes.is_behind;
        self.copy(&Vec::from_iter(changes.into_keys()), Cause::Change)
            .await?;
        if sequence != self.state.sequence {
            self.state.sequence = sequence;
            self.file.save(&self.state)?;
        }
        Ok(is_behind)
    }

    /// Returns the changes of the sources, and enters those of the target in the ledger.
    async fn collect_changes(&mut self) -> Result<Changes> {
        let mut changes = Changes::default();
        for (feed, source) in self.feeds.iter_mut().zip(self.sources.all()) {
            changes.append(feed.poll(source).await?);
        }
        if let Some(feed) = &mut self.target_feed {
            let own = feed.poll(&mut self.target).await?;
            if own.gap.or(own.unnamed).is_some() {
                changes.gap = Some("the target has changed keys without naming them");
            }
            changes.is_behind |= own.is_behind;
            self.ledger.note_changed(own.into_keys());
        }
        let doubts = self.current_doubts();
        if std::mem::replace(&mut self.doubts, doubts) != doubts {
            changes.gap = Some("a connection was lost, or a master of the target has failed");
            if let Some(large_keys) = &mut self.large_keys {
                large_keys.forget();
            }
        }
        // The changes are read after the names, so they include every change of a followed key among them.
        if let Some(large_keys) = &mut self.large_keys {
            let bytes = large_keys
                .apply(self.sources.first(), &mut self.target)
                .await?;
            self.progress.add(bytes);
            changes.written.append(&mut large_keys.due);
        }
        Ok(changes)
    }

    /// Copies keys, and returns those that failed, with the reason.
    pub(super) async fn copy(
        &mut self,
        keys: &[Bytes],
        cause: Cause,
    ) -> Result<BTreeMap<Bytes, String>> {
        let mut failures = self.copy_exactly(keys, cause).await?;
        if matches!(cause, Cause::Change) {
            let sources = self.sources.all().iter();
            let aliases: Vec<_> = sources.flat_map(|source| source.aliases(keys)).collect();
            failures.append(&mut self.copy_exactly(&aliases, cause).await?);
        }
        Ok(failures)
    }

    async fn copy_exactly(
        &mut self,
        keys: &[Bytes],
        cause: Cause,
    ) -> Result<BTreeMap<Bytes, String>> {
        let located = self.sources.locate(keys).await?;
        let contested = located.contested.into_iter();
        let mut failures: BTreeMap<_, _> =
            contested.map(|key| (key, CONTESTED.to_owned())).collect();
        for (index, keys) in located.groups.iter().enumerate() {
            let mut outcome = self.transfer(index, keys, cause).await?;
            failures.append(&mut outcome.failures);
            for key in &outcome.trimmed {
                self.progress
                    .report("note", key, "pending ids of deleted entries are left out");
            }
        }
        for key in keys {
            self.ledger.note_copied(key);
        }
        for (key, reason) in &failures {
            self.ledger.set_flaw(key.clone(), Flaw::Failed);
            self.progress.report("not copied", key, reason);
        }
        Ok(failures)
    }

    async fn transfer(
        &mut self,
        source_index: usize,
        keys: &[Bytes],
        cause: Cause,
    ) -> Result<Outcome> {
        let source = &mut self.sources.all()[source_index];
        let target = &mut self.target;
        let on_bytes = |bytes| self.progress.add(bytes);
        match &mut self.large_keys {
            Some(large_keys) => large_keys.copy(source, target, keys, cause, on_bytes).await,
            None => {
                copy_keys(
                    source,
                    target,
                    keys,
                    Mode::Whole,
                    &mut self.file.journal,
                    on_bytes,
                )
                .await
            }
        }
    }
}

/// Returns a feed for each source, or none.
async fn open_feeds(
    options: &CopyOptions,
    sources: &mut Sources,
    sequence: Option<u64>,
) -> Result<Vec<Feed>> {
    let Some(following) = options.following() else {
        return Ok(Vec::new());
    };
    let mut feeds = Vec::new();
    for source in sources.all() {
        feeds.extend(Feed::open(source, following, sequence).await?);
    }
    ensure!(
        feeds.is_empty() || feeds.len() == sources.all().len(),
        "the changes of only some sources can be followed; add --follow, or stop the writes and use --no-follow"
    );
    Ok(feeds)
}

/// Returns the position from which a later run can continue without a gap. Only that of a single source is saved.
fn sequence_of(feeds: &[Feed]) -> Option<u64> {
    match feeds {
        [only] => only.sequence(),
        _ => None,
    }
}

/// Returns the place of the state, the route, and the state of an earlier run, once the target is known to be fit for
/// the copy. Returns `None` if a cut-over is complete.
async fn recall(
    options: &CopyOptions,
    sources: &mut Sources,
    target: &mut Remote,
) -> Result<Option<(StateFile, String, Option<State>)>> {
    let name = |it: &Remote| format!("{}/{}", it.address, it.database);
    let names: Vec<_> = sources.all().iter().map(name).collect();
    let route = format!("from {} to {}", names.join(", "), name(target));
    if options.hand_over {
        let is_complete = succession::begin(sources, target, options.allow_deletions).await?;
        return Ok((!is_complete).then(|| (StateFile::none(), route, None)));
    }
    let mut file = StateFile::lock(&std::path::absolute(options.state_path(target.database))?)?;
    let saved = file.load(&route)?;
    if saved.is_none() {
        let remedy = "choose another --database, or name the --state of the copy to resume";
        ensure_empty(target, remedy).await?;
    } else if !options.replace {
        ensure_untouched(&file.journal_path(), sources, target).await?;
        if !options.allow_deletions {
            ensure_related(sources, target).await?;
        }
    }
    file.journal = Journal::open(file.journal_path(), saved.is_some())?;
    Ok(Some((file, route, saved)))
}

fn how_changes_arrive(feeds: &[Feed], source: &Remote, no_follow: bool) -> String {
    let names: BTreeSet<_> = feeds.iter().map(Feed::name).collect();
    if !names.is_empty() {
        return format!(
            "following changes with {}",
            Vec::from_iter(names).join(" and ")
        );
    }
    let text = if no_follow {
        "Changes are not followed: writes to the source must stop now."
    } else if source.dialect.pika().is_some() {
        "Changes are not followed: writes to the source must stop now. To let them go on, add --follow instead."
    } else {
        "The source offers neither POLLUPDATES nor `notify-keyspace-events KA`, or refuses CONFIG GET, so changes cannot be \
         followed: writes to the source must stop now. For Redis 6 or later, you can add --follow instead."
    };
    text.to_owned()
}
