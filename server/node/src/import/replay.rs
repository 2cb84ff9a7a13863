//! Applies the commands of a replication stream. Redis sends only commands that have succeeded, so an error means
//! that the data would differ from now on, and ends the import.

use super::error::ImportError;
use super::writer::{Writer, finish};
use crate::state::functions;
use crate::state::interpreter::{Interpreter, Limit};
use std::time::{Duration, Instant};
use tandem_execute::{
    CopyRequest, FILTER_FULL, copy_across, execute, is_data_command, needs_only_outlines,
    read_libraries, remove_conditions, replay_on_stream, restore_emptied,
};
use tandem_instance::base::publication::Topic;
use tandem_instance::base::version::REDIS_VERSION;
use tandem_merge::{Draft, Kind};
use tandem_proto::command::{CommandId, CommandSpec, Group, lookup};
use tandem_proto::number::{parse_f64, parse_i64};
use tandem_proto::reply::{Protocol, Reply, encoded};
use tandem_proto::{Code, Refusal};
use tandem_store::StoreError;

/// Timeout for compiling libraries of functions.
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);

struct Command<'a> {
    spec: &'static CommandSpec,
    args: Vec<&'a [u8]>,
}

impl<'a> Command<'a> {
    fn parse(words: &'a [Vec<u8>]) -> Result<Self, ImportError> {
        let mut args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let spec = lookup(args[0]).filter(|spec| spec.accepts(args.len()));
        let spec = spec.ok_or_else(|| unsupported(args[0]))?;
        if matches!(spec.id, CommandId::XAdd | CommandId::XTrim) {
            remove_trim_limit(&mut args);
        }
        // The source has found the conditions true, and its decision counts.
        remove_conditions(spec.id, &mut args);
        Ok(Self { spec, args })
    }

    /// Returns the request and the target of a `COPY` or `MOVE` into another database.
    fn transfer(&self, database: u32) -> Option<(CopyRequest<'a>, u32)> {
        let request = CopyRequest::parse(self.spec.id, &self.args)?;
        let target = request.database? as u32;
        (target != database).then_some((request, target))
    }
}

fn unsupported(name: &[u8]) -> ImportError {
    let name = name[..name.len().min(64)].to_ascii_uppercase();
    ImportError::Unsupported(name.escape_ascii().to_string())
}

fn failed(command: &str, reason: &dyn std::fmt::Display) -> ImportError {
    let (command, reason) = (command.to_uppercase(), reason.to_string());
    ImportError::Command { command, reason }
}

/// Runs a command and fails if its reply is an error.
fn checked(name: &str, run: impl FnOnce(&mut Reply<'_>)) -> Result<(), ImportError> {
    match refusal_of(run) {
        Some(refusal) => Err(failed(name, &refusal)),
        None => Ok(()),
    }
}

/// Runs a command, and returns its reply if that is an error.
fn refusal_of(run: impl FnOnce(&mut Reply<'_>)) -> Option<Refusal> {
    let reply = encoded(Protocol::Resp2, run);
    let line = reply.strip_prefix(b"-")?.trim_ascii();
    Some(Refusal::parse(&String::from_utf8_lossy(line)))
}

/// Redis turns approximate trimming into exact trimming, but leaves `LIMIT` for its replicas to ignore.
fn remove_trim_limit(args: &mut Vec<&[u8]>) {
    let mut at = 2;
    while let [option, next, ..] = args.get(at..).unwrap_or_default() {
        match option.to_ascii_lowercase().as_slice() {
            b"nomkstream" | b"keepref" | b"delref" | b"acked" => at += 1,
            b"maxlen" | b"minid" => at += if matches!(*next, b"=" | b"~") { 3 } else { 2 },
            b"idmpauto" => at += 2,
            b"idmp" => at += 3,
            b"limit" => drop(args.drain(at..at + 2)),
            _ => break,
        }
    }
}

/// Returns the member and its new score if a command increments a score. Redis adds binary floats, while counters
/// here add decimals. A different last digit could change the order, and so the members that later commands remove.
fn incremented<'a>(id: CommandId, args: &[&'a [u8]], draft: &Draft<'_>) -> Option<(&'a [u8], f64)> {
    let [_, key, options @ .., increment, member] = args else {
        return None;
    };
    let mut options = options.iter().take_while(|word| parse_f64(word).is_none());
    match id {
        CommandId::ZIncrBy => {}
        CommandId::ZAdd if options.any(|word| word.eq_ignore_ascii_case(b"incr")) => {}
        _ => return None,
    }
    let score = f64::from_le_bytes(*draft.element(key, Kind::Zset, member)?.first_chunk()?);
    let sum = score + parse_f64(increment)?;
    (!sum.is_nan()).then_some((member, sum))
}

/// Applies a single command or the commands of a transaction. `database` is the selected one.
pub(super) fn apply(
    writer: &mut Writer<'_>,
    commands: &[Vec<Vec<u8>>],
    database: &mut u32,
) -> Result<(), ImportError> {
    let commands = commands.iter().map(|words| Command::parse(words));
    let (mut record, mut messages) = (Vec::new(), Vec::new());
    for command in commands.collect::<Result<Vec<_>, _>>()? {
        match command.spec.id {
            CommandId::Publish => messages.push((Topic::Channel, command.args)),
            CommandId::SPublish => messages.push((Topic::ShardChannel, command.args)),
            // The effects of scripts are replicated, so their cache is not needed.
            CommandId::Ping | CommandId::Script => {}
            id if is_data_command(id) && command.transfer(*database).is_none() => {
                record.push(command);
            }
            _ => {
                write(writer, &std::mem::take(&mut record), *database)?;
                apply_alone(writer, &command, database)?;
            }
        }
    }
    write(writer, &record, *database)?;
    for (topic, args) in messages {
        writer
            .server
            .frontend
            .pubsub
            .publish(topic, args[1], args[2]);
        if let Some(links) = writer.server.links() {
            let numbering = writer.server.instance.store.numberings().current();
            links.publish(numbering.stored(*database), topic, args[1], args[2]);
        }
    }
    Ok(())
}

/// Writes commands on the keys of one database as one record, or as several if they do not fit.
fn write(
    writer: &mut Writer<'_>,
    commands: &[Command<'_>],
    database: u32,
) -> Result<(), ImportError> {
    if commands.is_empty() {
        return Ok(());
    }
    let keys = commands.iter().flat_map(|one| one.spec.keys_in(&one.args));
    let keys: Vec<&[u8]> = keys.collect();
    let mut locked = writer.lock(database, &keys)?;
    // SORT reads keys that its arguments do not name.
    if commands.iter().any(|one| one.spec.id == CommandId::Sort) {
        drop(locked);
        locked = writer.lock_all(database)?;
        locked.load_first(&keys)?;
    }
    let needs_no_values = |one: &Command<'_>| needs_only_outlines(one.spec.id, &one.args);
    locked.show_outlines(commands.iter().all(needs_no_values));
    let written = writer.write(locked, |draft, env| {
        commands.iter().try_for_each(|Command { spec, args }| {
            if let Some((member, score)) = incremented(spec.id, args, draft) {
                draft.put(args[1], Kind::Zset, member, &score.to_le_bytes());
                return Ok(());
            }
            if spec.group == Group::Stream {
                return checked(spec.name, |reply| {
                    replay_on_stream(spec, args, draft, env, reply);
                });
            }
            restore_emptied(spec.id, args, draft, env);
            match refusal_of(|reply| execute(spec, args, draft, env, reply)) {
                // Redis sends an addition even if its own filter has refused it.
                Some(refusal) if refusal == Refusal::fixed(Code::Err, FILTER_FULL) => Ok(()),
                Some(refusal) => Err(failed(spec.name, &refusal)),
                None => Ok(()),
            }
        })
    });
    match written {
        Err(ImportError::Store(StoreError::TooLarge { .. })) if commands.len() > 1 => {
            let mut halves = commands.chunks(commands.len().div_ceil(2));
            halves.try_for_each(|half| write(writer, half, database))
        }
        written => written,
    }
}

fn apply_alone(
    writer: &mut Writer<'_>,
    command: &Command<'_>,
    database: &mut u32,
) -> Result<(), ImportError> {
    if let Some((request, target)) = command.transfer(*database) {
        return transfer(writer, &request, *database, writer.select(target)?);
    }
    let number_at = |at: usize| {
        let number = parse_i64(command.args[at]).and_then(|number| number.try_into().ok());
        writer.select(number.unwrap_or(u32::MAX))
    };
    match command.spec.id {
        CommandId::Select => {
            *database = number_at(1)?;
            Ok(())
        }
        CommandId::SwapDb => {
            let swapped = writer.server.swap_databases((number_at(1)?, number_at(2)?));
            swapped.map(drop).map_err(|error| failed("swapdb", &error))
        }
        CommandId::FlushDb => writer.clear(*database),
        CommandId::FlushAll => writer.clear_all(),
        CommandId::Function => change_libraries(writer, &command.args[1..]),
        _ => Err(unsupported(command.args[0])),
    }
}

fn transfer(
    writer: &mut Writer<'_>,
    request: &CopyRequest<'_>,
    from: u32,
    to: u32,
) -> Result<(), ImportError> {
    // Databases are locked in the order of their stored numbers.
    let keys = [request.source, request.target];
    let (mut source, target) = if writer.stored(from) < writer.stored(to) {
        (writer.lock(from, &keys)?, writer.lock(to, &keys)?)
    } else {
        let target = writer.lock(to, &keys)?;
        (writer.lock(from, &keys)?, target)
    };
    let name = if request.moves { "move" } else { "copy" };
    let (copy, effects) = source.read(|view| {
        let mut removal = writer.draft(view);
        let copy = writer.prepare(&target, |copy, _| {
            checked(name, |reply| {
                copy_across(request, &mut removal, copy, reply);
            })
        });
        (copy, finish(removal))
    })?;
    writer.commit_and_serve(target, &copy?)?;
    Ok(writer.commit(&mut source, &effects)?)
}

/// Applies a subcommand of `FUNCTION`. The source has already checked it for conflicts.
pub(super) fn change_libraries(writer: &mut Writer<'_>, args: &[&[u8]]) -> Result<(), ImportError> {
    let failed = |reason: &dyn std::fmt::Display| failed("function", reason);
    let (mut codes, mut deleted, mut flushes) = (Vec::new(), None, false);
    match (args[0].to_ascii_lowercase().as_slice(), &args[1..]) {
        (b"load", [.., code]) => codes.push(code.to_vec()),
        (b"restore", [payload, policy @ ..]) => {
            codes = read_libraries(payload).map_err(|reason| failed(&reason))?;
            flushes = policy
                .iter()
                .any(|word| word.eq_ignore_ascii_case(b"flush"));
        }
        (b"delete", [name]) => deleted = Some(name),
        (b"flush", _) => flushes = true,
        (other, _) => return Err(unsupported(&[b"function ", other].concat())),
    }
    let mut interpreter = Interpreter::new(REDIS_VERSION, 0).map_err(|error| failed(&error))?;
    interpreter.set_limit(Limit::At(Instant::now() + LOAD_TIMEOUT));
    let libraries = codes.iter().map(|code| interpreter.machine.load(code));
    let libraries = libraries
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| failed(&error))?;
    writer.write(writer.lock_system(functions::KEY)?, |draft, _| {
        if flushes {
            draft.delete(functions::KEY);
        }
        if let Some(name) = deleted {
            draft.remove(functions::KEY, Kind::Hash, name);
        }
        for library in libraries {
            draft.put(
                functions::KEY,
                Kind::Hash,
                library.name.as_bytes(),
                &library.code,
            );
        }
        Ok(())
    })
}
