//! Plans a restore. For a restore to a moment, it reads and checks everything first, so that a gap or a damaged object
//! is found before the server is changed.

use std::collections::BTreeMap;
use std::pin::pin;

use anyhow::{Context as _, Result, bail, ensure};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;
use tandem_link::backup::{BackupError, Position, Replay, SavedUsers, for_each_record};
use tandem_merge::stamp::{ms_of, stamp_of_ms};
use tandem_merge::{NEVER, Stamp};
use tandem_operator_core::tools::restore::Selection;
use tandem_operator_core::view::{self, Progress};

use super::archive::{Archive, Base, Manifest};
use super::chunks::{Chunk, Log, Name};
use super::definitions::Definitions;
use super::late::{Found, Gap, Later, OVERLAP_MS};
use super::store::Damaged;
use super::time::{stamp_at, time_at, time_of};
use super::users;
use crate::libraries::{Libraries, in_dump};

/// The contents of a restore.
pub(super) struct Plan {
    pub(super) backup: Manifest,
    /// The databases, each with the archived records after its backup.
    pub(super) databases: BTreeMap<u32, Option<Continuation>>,
    pub(super) functions: Libraries,
    pub(super) users: SavedUsers,
}

impl Plan {
    /// Plans the restore of a backup as it is, or of `only` one of its databases.
    pub(super) async fn of(archive: &Archive, id: &str, only: Option<u32>) -> Result<Self> {
        let backup = archive.load(id).await?;
        let numbers = backup
            .databases
            .keys()
            .filter(|number| is_selected(only, **number));
        let functions = match &backup.functions {
            Some(part) if only.is_none() => in_dump(&archive.get(&backup, part).await?)?,
            _ => Libraries::new(),
        };
        let users = match only {
            Some(_) => SavedUsers::default(),
            None => users::load(archive, &backup).await?,
        };
        Ok(Self {
            databases: numbers.map(|number| (*number, None)).collect(),
            functions,
            users,
            backup,
        })
    }

    /// Returns the number of parts and chunks that have to be sent.
    pub(super) fn size(&self) -> u64 {
        let parts = |number| self.backup.databases.get(number).map_or(0, Vec::len);
        let sizes = self.databases.iter();
        let sizes = sizes.map(|(number, rest)| {
            parts(number) + rest.as_ref().map_or(0, |rest| 1 + rest.chunks.len())
        });
        sizes.sum::<usize>() as u64
    }
}

fn is_selected(only: Option<u32>, number: u32) -> bool {
    only.is_none_or(|only| only == number)
}

/// The archived records of one database between a backup and a moment.
#[derive(Clone)]
pub(super) struct Continuation {
    database: u32,
    until: Stamp,
    /// The backup, for a database that the real one lacks.
    empty_backup: Vec<u8>,
    /// The history at the end of the backup.
    start: Replay,
    /// The history after `chunks`.
    end: Replay,
    chunks: Vec<Name>,
}

impl Continuation {
    /// Returns the frames to send before the backup, and those to send after it.
    pub(super) fn into_frames(
        self,
        log: &Log<'_>,
    ) -> (Vec<u8>, impl Stream<Item = Result<Vec<u8>>>) {
        let opening = [self.end.goal(self.database), self.empty_backup].concat();
        let (mut replay, database, until) = (self.start, self.database, self.until);
        let chunks = log.fetch(stream::iter(self.chunks).map(Ok));
        (
            opening,
            chunks.map(move |chunk| Ok(replay.frames(&chunk?.1, database, until)?)),
        )
    }
}

/// Plans the restore of the writes before `time`, from one of these backups, which are ordered by age.
pub(super) async fn plan(
    archive: &Archive,
    backups: Vec<Manifest>,
    time: Timestamp,
    selection: &Selection,
) -> Result<Plan> {
    let (until, only) = (stamp_at(time), selection.database);
    let (log, backups) = choose(archive, backups, until).await?;
    let (mut walk, start) = Walk::begin(archive, &log, &backups, (until, None), only).await?;
    let moment = walk.advance(&start, selection).await?;
    let later = Later::new(&log, moment, until).await?;
    let mut late = pin!(log.fetch(stream::iter(later.chunks().await?).map(Ok)));
    while let Some((chunk, frames)) = late.try_next().await? {
        if chunk.header.from.numbering == walk.base.position.numbering {
            walk.offer(&chunk.name, &frames)?;
        }
        walk.definitions.add_edits(&chunk.header);
    }
    if walk.definitions.is_partial() {
        let doubt = "an import from Redis had only a part of its data at that time";
        tolerate(
            selection,
            doubt,
            "choose a time before or after its snapshot",
        )?;
    }
    if let Some((doubt, remedy)) = walk.definitions.doubt().filter(|_| only.is_none()) {
        tolerate(selection, &doubt, &remedy)?;
    }
    let checked = later.check(start.name.read_ms, &walk.found, |number| {
        is_selected(only, number)
    });
    match checked.await {
        Err(doubt) if doubt.is::<Gap>() || doubt.is::<Damaged>() => {
            tolerate(selection, &format!("{doubt:#}"), "put missing objects back")?;
        }
        checked => checked?,
    }
    walk.finish().await
}

/// Plans the restore of exactly the records of a position, from one of these backups, which must have no others.
pub(super) async fn plan_exactly(
    archive: &Archive,
    log: &Log<'_>,
    backups: &[Manifest],
    goal: &Position,
) -> Result<Plan> {
    let (mut walk, start) = Walk::begin(archive, log, backups, (NEVER, Some(goal)), None).await?;
    walk.advance(&start, &Selection::default()).await?;
    walk.finish().await
}

/// Fails with a reason why the result may be inexact, or warns if the user has accepted that.
fn tolerate(selection: &Selection, doubt: &str, remedy: &str) -> Result<()> {
    ensure!(
        selection.inexact,
        "{doubt}; {remedy}, or accept that with --inexact"
    );
    view::complain(&format!("warning: {doubt}\n"));
    Ok(())
}

/// Returns the log that is meant, and those of its backups that ended before `until`.
async fn choose(
    archive: &Archive,
    mut backups: Vec<Manifest>,
    until: Stamp,
) -> Result<(Log<'_>, Vec<Manifest>)> {
    // The time of the last chunk of each data set.
    let mut ends = BTreeMap::new();
    for one in &backups {
        if !ends.contains_key(&one.data_set) {
            let last = Log::new(&archive.store, &one.data_set)
                .last(u64::MAX)
                .await?;
            ends.insert(one.data_set.clone(), last.map(|name| name.read_ms));
        }
    }
    let ended_ms = |one: &Manifest| {
        ends[&one.data_set]
            .and(one.base.as_ref())
            .map(|base| base.ended_ms)
    };
    let earliest = backups.iter().filter_map(ended_ms).min();
    let earliest = earliest.context("no backup has an archived log; restore without --until")?;
    backups.retain(|one| ended_ms(one).is_some_and(|ms| stamp_of_ms(ms) <= until));
    // A data set whose log ends earlier is a predecessor of the one that is meant.
    let reaches = |one: &Manifest| ends[&one.data_set] >= Some(ms_of(until));
    if backups.iter().any(reaches) {
        backups.retain(reaches);
        ensure!(
            backups
                .iter()
                .all(|one| one.data_set == backups[0].data_set),
            "the store has the logs of several data sets; choose a backup from `backup --list` with --backup"
        );
    }
    let Some(data_set) = backups.last().map(|newest| newest.data_set.clone()) else {
        bail!(
            "the archive begins at {}; choose a later time",
            time_at(earliest)
        );
    };
    backups.retain(|one| one.data_set == data_set);
    Ok((Log::new(&archive.store, &data_set), backups))
}

/// A pass over a backup and the chunks after it.
struct Walk<'w> {
    log: &'w Log<'w>,
    plan: Plan,
    base: Base,
    until: Stamp,
    /// The records to restore, instead of those before a time.
    goal: Option<&'w Position>,
    only: Option<u32>,
    databases: BTreeMap<u32, Continuation>,
    found: Found,
    definitions: Definitions,
}

impl<'w> Walk<'w> {
    /// Reads the newest backup that the log continues and that is intact. Also returns the first chunk after it.
    async fn begin(
        archive: &Archive,
        log: &'w Log<'w>,
        backups: &[Manifest],
        (until, goal): (Stamp, Option<&'w Position>),
        only: Option<u32>,
    ) -> Result<(Self, Chunk)> {
        let mut damage = None;
        for backup in backups.iter().rev() {
            let Some(base) = backup.base.clone() else {
                continue;
            };
            let Some(start) = log.start_of(&base).await? else {
                continue;
            };
            if let Some(Damaged { path, state, .. }) = &damage {
                view::complain(&format!(
                    "warning: `{path}` is {state}, so an earlier backup is used\n"
                ));
            }
            let read = async {
                let plan = Plan::of(archive, &backup.id, only).await?;
                let (progress, mut replays) = (
                    Progress::new("checking the backup", plan.size()),
                    Vec::new(),
                );
                for (number, parts) in plan
                    .backup
                    .databases
                    .iter()
                    .filter(|(number, _)| is_selected(only, **number))
                {
                    let mut replay = Replay::default();
                    for part in parts {
                        replay.push_backup(&archive.get(&plan.backup, part).await?)?;
                        progress.step();
                    }
                    replays.push((*number, replay));
                }
                anyhow::Ok((plan, replays))
            };
            match read.await {
                Err(error) => damage = Some(error.downcast::<Damaged>()?),
                Ok((plan, replays)) => {
                    let (found, databases) = (Found::new(&base.position), BTreeMap::new());
                    let (users, functions) = (plan.users.clone(), plan.backup.functions.clone());
                    let definitions = Definitions::new(&base, until, users, functions);
                    let mut walk = Self {
                        log,
                        plan,
                        base,
                        until,
                        goal,
                        only,
                        databases,
                        found,
                        definitions,
                    };
                    for (number, replay) in replays {
                        walk.add_database(number, Some(replay));
                    }
                    return Ok((walk, start));
                }
            }
        }
        match damage {
            Some(damage) => bail!(damage),
            None => bail!(
                "the archived log has a gap after the backups before that time; choose a time after the next backup"
            ),
        }
    }

    /// Adds a database with the history of its backup, unless it is known already.
    fn add_database(&mut self, database: u32, start: Option<Replay>) -> &mut Continuation {
        self.databases.entry(database).or_insert_with(|| {
            let empty_backup = start.is_none().then(|| Replay::empty_backup(database));
            let mut start = start.unwrap_or_default();
            if let Some(goal) = self.goal {
                start.limit_to(goal.frontier(database).clone());
            }
            Continuation {
                database,
                until: self.until,
                empty_backup: empty_backup.unwrap_or_default(),
                end: start.clone(),
                start,
                chunks: Vec::new(),
            }
        })
    }

    /// Reads chunks until they have all records that the server had at the moment. Returns the last one.
    async fn advance(&mut self, start: &Chunk, selection: &Selection) -> Result<Chunk> {
        let (start_ms, mut begun_ms) = (start.name.read_ms, self.base.begun_ms);
        let (mut reached, mut complete_ms, mut has_gap) = (self.base.position.clone(), 0, false);
        let period_ms = self
            .goal
            .map_or(ms_of(self.until).saturating_sub(start_ms), |_| 0);
        let progress = Progress::new("checking the log", period_ms / 1000);
        let (mut all, mut gap_ms) = (pin!(self.log.fetch(self.log.names(start_ms))), None);
        while let Some((chunk, frames)) = all.try_next().await? {
            let header = &chunk.header;
            progress.set(((chunk.name.read_ms - start_ms) / 1000) as f64);
            // Another archiver may have the records before a chunk that does not fit.
            has_gap = !reached.reaches(&header.from);
            if has_gap
                && chunk.name.read_ms > *gap_ms.get_or_insert(chunk.name.read_ms) + OVERLAP_MS
            {
                break;
            } else if has_gap {
                continue;
            }
            gap_ms = None;
            if header.diverged_ms > begun_ms {
                let doubt = format!(
                    "the result would have writes that the primary lost in a failover before {}",
                    time_at(header.diverged_ms)
                );
                tolerate(
                    selection,
                    &doubt,
                    "choose a time before the failover or after the next backup",
                )?;
                begun_ms = header.diverged_ms;
            }
            self.offer(&chunk.name, &frames)?;
            reached.join(&header.to);
            complete_ms = complete_ms.max(header.complete_ms);
            self.definitions.advance(header);
            if self.goal.map_or(complete_ms >= ms_of(self.until), |goal| {
                reached.reaches(goal)
            }) {
                return Ok(chunk);
            }
        }
        let end = time_at(complete_ms);
        ensure!(
            complete_ms >= self.base.ended_ms,
            "the archived log does not reach the end of the newest backup before that time; choose another time"
        );
        ensure!(
            !has_gap,
            "the archived log has a gap after {end}; choose that time, or one after the next backup"
        );
        bail!("the archived log ends at {end}; choose that time or an earlier one")
    }

    fn offer(&mut self, name: &Name, frames: &[u8]) -> Result<()> {
        let until = self.until;
        let offered = for_each_record(frames, |record| {
            if !is_selected(self.only, record.database) || record.time() >= until {
                return Ok(());
            }
            self.found.add(&record);
            let rest = self.add_database(record.database, None);
            if rest.chunks.last() != Some(name) {
                rest.chunks.push(name.clone());
            }
            rest.end.offer(&record, until).map(drop)
        });
        match offered {
            Err(error @ BackupError::Reference(stamp)) => bail!("at {}, {error}", time_of(stamp)),
            offered => offered.with_context(|| format!("failed to read `{}`", self.log.path(name))),
        }
    }

    async fn finish(self) -> Result<Plan> {
        let mut plan = self.plan;
        if self.only.is_none() {
            // Functions that are older than the backup may have expired in the store, and the backup has them.
            if self.definitions.functions != plan.backup.functions {
                plan.functions = match &self.definitions.functions {
                    Some(checksum) => in_dump(&self.log.get_functions(checksum).await?)?,
                    None => Libraries::new(),
                };
            }
            plan.users = self.definitions.finish(&mut plan.functions);
        }
        for (number, rest) in self.databases {
            for (writer, stamp) in rest.end.held_back() {
                view::complain(&format!(
                    "warning: database {number} will lack the writes of server id {} from {} on, because they depend \
                     on writes with a later time\n",
                    writer.server_id,
                    time_of(stamp)
                ));
            }
            plan.databases.insert(number, Some(rest));
        }
        Ok(plan)
    }
}
