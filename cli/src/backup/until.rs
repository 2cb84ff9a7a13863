//! Plans a restore. For a restore to a moment, it reads and checks everything first, so that a gap or a damaged object
//! is found before the server is changed.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use anyhow::{Context as _, Result, bail, ensure};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use tandem_link::backup::{BackupError, Replay, for_each_record};
use tandem_merge::Stamp;
use tandem_merge::stamp::{ms_of, stamp_of_ms};
use tandem_operator_core::tools::restore::Selection;
use tandem_operator_core::view;

use super::archive::{Archive, Base, Manifest};
use super::chunks::{self, Header, Name};
use super::late::Found;
use super::time::{stamp_at, time_at, time_of};

/// The contents of a restore.
pub(super) struct Plan {
    pub(super) backup: Manifest,
    /// The databases, each with the archived records after its backup.
    pub(super) databases: BTreeMap<u32, Option<Continuation>>,
    /// A reply to `FUNCTION DUMP`.
    pub(super) functions: Option<Vec<u8>>,
}

impl Plan {
    /// Plans the restore of a backup as it is, or of `only` one of its databases.
    pub(super) async fn of(archive: &Archive, backup: Manifest, only: Option<u32>) -> Result<Self> {
        let numbers = backup
            .databases
            .keys()
            .filter(|number| is_selected(only, **number));
        let functions = match &backup.functions {
            Some(part) if only.is_none() => Some(archive.get(&backup, part).await?),
            _ => None,
        };
        Ok(Self {
            databases: numbers.map(|number| (*number, None)).collect(),
            functions,
            backup,
        })
    }
}

fn is_selected(only: Option<u32>, number: u32) -> bool {
    only.is_none_or(|only| only == number)
}

/// The archived records of one database between a backup and a moment.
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
    fn new(database: u32, until: Stamp, start: Option<Replay>) -> Self {
        let empty_backup = start.is_none().then(|| Replay::empty_backup(database));
        let start = start.unwrap_or_default();
        Self {
            database,
            until,
            empty_backup: empty_backup.unwrap_or_default(),
            end: start.clone(),
            start,
            chunks: Vec::new(),
        }
    }

    /// Returns the frames to send before the backup, and those to send after it.
    pub(super) fn into_frames(
        self,
        archive: &Archive,
    ) -> (Vec<u8>, impl Stream<Item = Result<Vec<u8>>>) {
        let opening = [self.end.goal(self.database), self.empty_backup].concat();
        let (mut replay, database, until) = (self.start, self.database, self.until);
        let records = chunks::fetch(archive, self.chunks)
            .map(move |chunk| Ok(replay.frames(&chunk?.2, database, until)?));
        (opening, records)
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
    let (backup, base, names) = choose(archive, backups, until).await?;
    let mut databases = BTreeMap::new();
    for (number, parts) in &backup.databases {
        if is_selected(only, *number) {
            let mut replay = Replay::default();
            for part in parts {
                replay.push_backup(&archive.get(&backup, part).await?)?;
            }
            databases.insert(*number, Continuation::new(*number, until, Some(replay)));
        }
    }
    let mut walk = Walk {
        found: Found::new(&base.position),
        base,
        until,
        only,
        databases,
    };
    let (count, functions) = walk.until_complete(archive, &names, selection).await?;
    let moment = chunks::get(archive, &names[count - 1]).await?.0;
    if let Some(header) = &functions
        && header.functions != moment.functions
    {
        view::complain(&format!(
            "warning: the functions are those of {}, and changed around the moment\n",
            time_at(header.read_ms)
        ));
    }
    // Records of a failed primary or of another master may have arrived at any later time.
    let late = names.iter().skip(count).cloned();
    let mut late = pin!(chunks::fetch(
        archive,
        late.filter(|name| stamp_of_ms(name.oldest_ms) < until)
    ));
    while let Some((name, header, frames)) = late.try_next().await? {
        if header.from.numbering == walk.base.position.numbering {
            walk.offer(&name, &frames)?;
        }
    }
    let checked = walk
        .found
        .check(archive, &names, &moment, |number| is_selected(only, number));
    if let Err(doubt) = checked.await {
        tolerate(selection, &format!("{doubt:#}"), "put missing objects back")?;
    }
    let mut plan = Plan::of(archive, backup, only).await?;
    match functions
        .filter(|_| only.is_none())
        .map(|header| header.functions)
    {
        Some(Some(checksum)) => {
            plan.functions =
                Some(chunks::get_functions(archive, &plan.backup.data_set, &checksum).await?);
        }
        Some(None) => plan.functions = None,
        None => {}
    }
    for (number, rest) in walk.databases {
        for (writer, stamp) in rest.end.held_back() {
            view::complain(&format!(
                "warning: database {number} will lack the writes of server id {} from {} on, because they depend on \
                 writes with a later time\n",
                writer.server_id,
                time_of(stamp)
            ));
        }
        plan.databases.insert(number, Some(rest));
    }
    Ok(plan)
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

/// Returns the newest backup that ended before `until` and that the log continues, with the chunks from its start on.
async fn choose(
    archive: &Archive,
    backups: Vec<Manifest>,
    until: Stamp,
) -> Result<(Manifest, Base, Vec<Name>)> {
    let mut names = chunks::list(archive, None).await?;
    let mut bases: Vec<(Base, Manifest)> = backups
        .into_iter()
        .filter(|one| names.iter().any(|name| name.data_set == one.data_set))
        .filter_map(|one| Some((one.base.clone()?, one)))
        .collect();
    let earliest = bases.iter().map(|(base, _)| base.ended_ms).min();
    let earliest = earliest.context("no backup has an archived log; restore without --until")?;
    bases.retain(|(base, _)| stamp_of_ms(base.ended_ms) <= until);
    // A data set whose log ends earlier is a predecessor of the one that is meant.
    let later = names.iter().filter(|name| name.read_ms >= ms_of(until));
    let reaching: BTreeSet<&String> = later.map(|name| &name.data_set).collect();
    if bases
        .iter()
        .any(|(_, one)| reaching.contains(&one.data_set))
    {
        bases.retain(|(_, one)| reaching.contains(&one.data_set));
        ensure!(
            bases
                .iter()
                .all(|(_, one)| one.data_set == bases[0].1.data_set),
            "the store has the logs of several data sets; choose a backup from `backup --list` with --backup"
        );
    }
    let Some((_, newest)) = bases.last() else {
        bail!(
            "the archive begins at {}; choose a later time",
            time_at(earliest)
        );
    };
    let data_set = newest.data_set.clone();
    names.retain(|name| name.data_set == data_set);
    for (base, backup) in bases.into_iter().rev() {
        if backup.data_set == data_set
            && let Some(start) = chunks::start_of(archive, &names, &base).await?
        {
            return Ok((backup, base, names.split_off(start)));
        }
    }
    bail!(
        "the archived log has a gap after the backups before that time; choose a time after the next backup"
    )
}

/// A pass over the chunks after a backup.
struct Walk {
    base: Base,
    until: Stamp,
    only: Option<u32>,
    databases: BTreeMap<u32, Continuation>,
    found: Found,
}

impl Walk {
    /// Reads chunks until they have all records that the server had at the moment. Returns their number, and the
    /// header of the last chunk that ended between the backup and the moment.
    async fn until_complete(
        &mut self,
        archive: &Archive,
        names: &[Name],
        selection: &Selection,
    ) -> Result<(usize, Option<Header>)> {
        let mut begun_ms = self.base.begun_ms;
        let (mut reached, mut complete_ms) = (self.base.position.clone(), 0);
        let (mut count, mut last, mut has_gap) = (0, None, false);
        let mut all = pin!(chunks::fetch(archive, names.iter().cloned()));
        while complete_ms < ms_of(self.until) {
            let Some((name, header, frames)) = all.try_next().await? else {
                let end = time_at(complete_ms);
                ensure!(
                    complete_ms >= self.base.ended_ms,
                    "the archived log does not reach the end of the newest backup before that time; choose another time"
                );
                ensure!(
                    !has_gap,
                    "the archived log has a gap after {end}; choose that time, or one after the next backup"
                );
                bail!("the archived log ends at {end}; choose that time or an earlier one");
            };
            count += 1;
            // Another archiver may have the records before a chunk that does not fit.
            has_gap = !reached.reaches(&header.from);
            if has_gap {
                continue;
            }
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
            self.offer(&name, &frames)?;
            reached.join(&header.to);
            complete_ms = complete_ms.max(header.complete_ms);
            if (self.base.ended_ms..ms_of(self.until)).contains(&header.read_ms) {
                last = Some(header);
            }
        }
        Ok((count, last))
    }

    fn offer(&mut self, name: &Name, frames: &[u8]) -> Result<()> {
        let until = self.until;
        let offered = for_each_record(frames, |record| {
            let number = record.database;
            if !is_selected(self.only, number) || record.time() >= until {
                return Ok(());
            }
            self.found.add(&record);
            let rest = self.databases.entry(number);
            let rest = rest.or_insert_with(|| Continuation::new(number, until, None));
            if rest.chunks.last() != Some(name) {
                rest.chunks.push(name.clone());
            }
            rest.end.offer(&record, until).map(drop)
        });
        match offered {
            Err(error @ BackupError::Reference(stamp)) => bail!("at {}, {error}", time_of(stamp)),
            offered => offered.with_context(|| format!("failed to read `{}`", name.path())),
        }
    }
}
