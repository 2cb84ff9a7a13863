//! `tandem log`. A record has the effects of a command, not the command itself, so that is what the lines show.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use jiff::Timestamp;
use tandem_link::backup::{BackupError, Change, Logged, Position, for_each_record};
use tandem_merge::document::{Content, Form, has_content};
use tandem_merge::stamp::{ms_of, stamp_of_ms};
use tandem_merge::{
    CellId, Deadline, Effect, EffectReader, End, Kind, NEVER, Number, Stamp, score,
};
use tandem_operator_core::view;

use super::chunks::Log;
use super::late::Later;
use super::location::Location;
use super::time::{stamp_at, time_at, time_of};

/// Bytes of a value that are shown.
const VALUE_BYTES: usize = 48;
/// Effects of a record that are shown.
const EFFECTS_MAX: usize = 8;
/// Lead of another master's clock up to which `--from` finds all its records.
const LEAD_MS: u64 = 60_000;

#[derive(Debug, clap::Args)]
pub(crate) struct LogOptions {
    #[command(flatten)]
    store: Location,
    /// List writes from this time on, as in 2026-12-25T09:30:00Z
    #[arg(long, value_name = "TIME")]
    from: Option<Timestamp>,
    /// List writes before this time
    #[arg(long, value_name = "TIME")]
    until: Option<Timestamp>,
    /// List only the changes of this key, and flushes
    #[arg(long)]
    key: Option<String>,
    /// List only the writes to this database
    #[arg(long, value_name = "NUMBER")]
    database: Option<u32>,
}

pub(crate) async fn run(options: LogOptions) -> Result<()> {
    let archive = options.store.open()?;
    let mut logs = Vec::new();
    for log in Log::all(&archive.store).await? {
        logs.extend(log.first(0).await?.map(|first| (first, log)));
    }
    ensure!(
        !logs.is_empty(),
        "the store has no archived log; `tandem archive` writes it"
    );
    logs.sort_by_key(|(first, _)| first.read_ms);
    view::put(&format!(
        "{:<30} {:<14} {:>3}  EFFECTS\n",
        "TIME", "WRITER", "DB"
    ));
    for (_, log) in &logs {
        list(log, &options).await?;
    }
    Ok(())
}

async fn list(log: &Log<'_>, options: &LogOptions) -> Result<()> {
    let period = options.from.map_or(0, stamp_at)..options.until.map_or(NEVER, stamp_at);
    let (mut last, mut late) = (None, Vec::new());
    if options.until.is_some()
        && let Some(name) = log.first(ms_of(period.end)).await?
    {
        late = Later::new(log, log.get(name.clone()).await?.0, period.end)
            .await?
            .chunks()
            .await?;
        last = Some(name);
    }
    let names = log.names(ms_of(period.start).saturating_sub(LEAD_MS));
    let names =
        names.try_take_while(|name| future::ok(last.as_ref().is_none_or(|last| name <= last)));
    // The last listed sequence of each writer, because chunks may overlap.
    let (mut listed, mut functions, mut reached) = (BTreeMap::new(), None, None::<Position>);
    let (mut users, mut edits) = (None::<String>, BTreeSet::new());
    let mut all = pin!(log.fetch(names.chain(stream::iter(late).map(Ok))));
    while let Some((chunk, frames)) = all.try_next().await? {
        let header = chunk.header;
        let is_late = last.as_ref().is_some_and(|last| chunk.name > *last);
        match &mut reached {
            Some(reached) if is_late || reached.reaches(&header.from) => reached.join(&header.to),
            reached => {
                if reached.replace(header.to.clone()).is_some() {
                    let end = time_at(header.read_ms);
                    view::complain(&format!(
                        "warning: the log has a gap before {end}, whose writes are not listed\n"
                    ));
                }
            }
        }
        let mut lines = Vec::new();
        let read = for_each_record(&frames, |record| {
            let last = listed.entry((header.from.numbering, record.database, record.writer));
            let last = last.or_insert(0);
            if record.header.sequence > *last {
                *last = record.header.sequence;
                if period.contains(&record.time()) {
                    lines.extend(line(&record, options)?);
                }
            }
            Ok(())
        });
        read.with_context(|| format!("failed to read `{}`", log.path(&chunk.name)))?;
        let noticed = stamp_of_ms(header.read_ms);
        let is_unfiltered = options.key.is_none() && options.database.is_none();
        for edit in header.edits.iter().flatten().filter(|_| is_unfiltered) {
            if let Some(text) = describe_change(&edit.change)
                && period.contains(&edit.time)
                && edits.insert((edit.time, text.clone()))
            {
                lines.push(row(edit.time, "-", "-", &text));
            }
        }
        // Without the edits, only the time of the chunk is known.
        let is_shown = is_unfiltered && header.edits.is_none() && period.contains(&noticed);
        let before = functions.replace(header.functions.clone());
        if is_shown && before.is_some_and(|before| before != header.functions) {
            lines.push(row(noticed, "-", "-", "functions changed"));
        }
        if let Some(checksum) = header.users {
            let before = users.replace(checksum.clone());
            if is_shown && before.is_some_and(|before| before != checksum) {
                lines.push(row(noticed, "-", "-", "users changed"));
            }
        }
        lines.sort_by_key(|(time, _)| *time);
        view::put(&lines.into_iter().map(|(_, text)| text).collect::<String>());
    }
    Ok(())
}

fn describe_change(change: &Change) -> Option<String> {
    let (kind, verb, name) = match change {
        Change::User(name, Some(_)) => ("users", "set", name),
        Change::User(name, None) => ("users", "delete", name),
        Change::Library(name, Some(_)) => ("functions", "set", name),
        Change::Library(name, None) => ("functions", "delete", name),
        Change::NoUsers => return Some("users changed: delete all".to_owned()),
        Change::NoLibraries => return Some("functions changed: delete all".to_owned()),
        Change::Partial(_) => return None,
    };
    Some(format!(
        "{kind} changed: {verb} {}",
        quoted(name.as_bytes(), usize::MAX)
    ))
}

fn row(time: Stamp, writer: &str, database: &str, effects: &str) -> (Stamp, String) {
    (
        time,
        format!(
            "{:.9} {writer:<14} {database:>3}  {effects}\n",
            time_of(time)
        ),
    )
}

/// Returns the line of a record, unless the options leave out all its effects.
fn line(record: &Logged<'_>, options: &LogOptions) -> Result<Option<(Stamp, String)>, BackupError> {
    if options
        .database
        .is_some_and(|number| number != record.database)
    {
        return Ok(None);
    }
    let (mut reader, mut shown, mut more) = (EffectReader::new(record.effects), Vec::new(), 0);
    while let Some(effect) = reader.next_effect()? {
        if options
            .key
            .as_ref()
            .is_none_or(|key| concerns(&effect, key.as_bytes()))
            && let Some(text) = describe(&effect)
            && !(is_module_part(&effect) && shown.contains(&text))
        {
            if shown.len() < EFFECTS_MAX {
                shown.push(text);
            } else {
                more += 1;
            }
        }
    }
    if more > 0 {
        shown.push(format!("and {more} more"));
    }
    let writer = format!(
        "{}/{:08x}",
        record.writer.server_id,
        record.writer.incarnation >> 32
    );
    let database = record.database.to_string();
    Ok((!shown.is_empty()).then(|| row(record.time(), &writer, &database, &shown.join("; "))))
}

fn concerns(effect: &Effect<'_>, wanted: &[u8]) -> bool {
    effect.key().is_none_or(|key| key == wanted)
        || matches!(effect, Effect::Copy { source, .. } if *source == wanted)
}

/// Describes an effect, unless it is only bookkeeping.
fn describe(effect: &Effect<'_>) -> Option<String> {
    let key = quoted(effect.key().unwrap_or_default(), usize::MAX);
    Some(match *effect {
        Effect::Flush { .. } => "flush".to_owned(),
        Effect::Clear { .. } => format!("delete {key}"),
        Effect::Expire { .. } => format!("expired {key}"),
        Effect::Put { cell, value, .. } if cell.expiring_field().is_some() => {
            let field = element_name(Kind::Hash, cell.expiring_field()?);
            let time = time_at(ms_of(End::decode(value)?.deadline));
            format!("expire {key}{field} at {time}")
        }
        Effect::Remove { cell, .. } if cell.expiring_field().is_some() => {
            let field = element_name(Kind::Hash, cell.expiring_field()?);
            format!("remove the expiry of {key}{field}")
        }
        Effect::Cut { .. } => format!("remove {key} list elements"),
        Effect::Copy { source, .. } => format!("copy {} to {key}", quoted(source, usize::MAX)),
        Effect::SetString {
            value, deadline, ..
        } => {
            let expiry =
                (deadline != NEVER).then(|| format!(" until {}", time_at(ms_of(deadline))));
            format!(
                "set {key} = {}{}",
                quoted(value, VALUE_BYTES),
                expiry.unwrap_or_default()
            )
        }
        Effect::Add {
            kind, element, sum, ..
        } => {
            let sum = match sum {
                Number::Int(sum) => sum.to_string(),
                Number::Float(sum) => sum.to_string(),
            };
            format!(
                "increment {key}{}, by {sum} in total",
                element_name(kind, element)
            )
        }
        Effect::Put {
            cell: CellId::Ttl,
            value,
            ..
        } => match End::decode(value)?.deadline {
            NEVER => format!("persist {key}"),
            deadline if Deadline::of(deadline).is_repeated() => return None,
            deadline => format!("expire {key} at {}", time_at(ms_of(deadline))),
        },
        Effect::Put {
            cell: CellId::Element(kind, element),
            value,
            ..
        } => {
            let value = match kind {
                Kind::FieldExpiry => return None,
                Kind::String if !element.is_empty() => {
                    return Some(format!("change a part of {key}"));
                }
                Kind::Json => match json_value(element, value) {
                    Some(text) => format!(" = {text}"),
                    None => return Some(format!("change the JSON of {key}")),
                },
                Kind::Set | Kind::Stream | Kind::Bloom => String::new(),
                Kind::Zset => format!(" = {}", score(value)),
                Kind::String | Kind::Hash | Kind::List => {
                    format!(" = {}", quoted(value, VALUE_BYTES))
                }
            };
            format!("set {key}{}{value}", element_name(kind, element))
        }
        Effect::Remove {
            cell: CellId::Element(kind, element),
            ..
        } if kind != Kind::FieldExpiry && (kind != Kind::Json || has_content(element)) => {
            format!("remove {key}{}", element_name(kind, element))
        }
        Effect::Put { .. }
        | Effect::Remove { .. }
        | Effect::Discard { .. }
        | Effect::Others { .. } => return None,
    })
}

/// Returns the value that a client has written to a cell of a document. Other cells only accompany a change.
fn json_value(name: &[u8], cell: &[u8]) -> Option<String> {
    let content = Content::decode(cell);
    if !has_content(name) || matches!(content.form, Form::Earlier | Form::Unpacked) {
        return None;
    }
    Some(match content.body {
        [b'{', 0, ..] => "a large object".to_owned(),
        [b'[', 0, ..] => "a large array".to_owned(),
        text => quoted(text, VALUE_BYTES),
    })
}

/// Whether an effect is one of the many that look alike in a change to a document or filter.
fn is_module_part(effect: &Effect<'_>) -> bool {
    matches!(
        effect,
        Effect::Put { cell: CellId::Element(kind, _), .. } | Effect::Remove { cell: CellId::Element(kind, _), .. } if kind.is_module()
    )
}

fn element_name(kind: Kind, element: &[u8]) -> String {
    match kind {
        Kind::String => String::new(),
        Kind::Hash | Kind::FieldExpiry => format!(" field {}", quoted(element, VALUE_BYTES)),
        Kind::Set | Kind::Zset => format!(" member {}", quoted(element, VALUE_BYTES)),
        Kind::List | Kind::Stream => format!(" {} element", kind.name()),
        Kind::Json => " JSON value".to_owned(),
        Kind::Bloom => " part of a Bloom filter".to_owned(),
    }
}

fn quoted(bytes: &[u8], bytes_max: usize) -> String {
    match bytes
        .get(..bytes_max)
        .filter(|start| start.len() < bytes.len())
    {
        Some(start) => format!("\"{}\"... ({} bytes)", start.escape_ascii(), bytes.len()),
        None => format!("\"{}\"", bytes.escape_ascii()),
    }
}
