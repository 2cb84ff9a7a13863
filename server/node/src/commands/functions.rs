//! `FUNCTION` and its subcommands.

use super::compile::interpreter;
use super::context::Context;
use super::data::commit;
use super::resolve::database;
use super::scripting::{busy_reason, kill};
use super::step::Step;
use crate::state::functions::{KEY, Libraries};
use crate::state::interpreter::Limit;
use crate::state::server::Server;
use crate::state::sharing::Edit;
use crate::state::turn::Turn;
use std::time::{Duration, Instant};
use tandem_execute::{dump_libraries, read_libraries};
use tandem_instance::base::memory::definition_bytes_max;
use tandem_merge::{Draft, Kind};
use tandem_proto::Refusal;
use tandem_proto::command::{CommandId, write_help};
use tandem_proto::glob;
use tandem_proto::reply::Reply;
use tandem_script::Library;
use tandem_store::{SYSTEM, StoreError};

/// Time limit for loading a library, whose code only registers functions. As in Redis.
const LOAD_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs a subcommand of `FUNCTION`.
pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let server = context.server;
    let session = &mut *context.session;
    let turn = &mut *context.turn;
    let args = step.args;
    let name = args[1].to_ascii_lowercase();
    let change = match (name.as_slice(), &args[2..]) {
        (b"kill", _) => {
            kill(server, true, reply);
            return Ok(());
        }
        (b"load", words) => parse_load(words, turn),
        (b"delete", [name]) => Ok(Change::Delete(name)),
        (b"flush", mode) => parse_flush(mode),
        (b"restore", words) => parse_restore(words, turn),
        (b"dump" | b"list" | b"stats", words) => {
            let interpreter = match interpreter(turn) {
                Ok(_) => turn.interpreter.as_mut(),
                Err(refusal) => {
                    reply.refusal(&refusal);
                    return Ok(());
                }
            };
            let Some(interpreter) = interpreter else {
                return Ok(());
            };
            interpreter.set_limit(Limit::At(Instant::now() + LOAD_TIMEOUT));
            let store = &server.instance.store;
            let libraries = server.functions.present(store, interpreter, turn.now)?;
            match name.as_slice() {
                b"dump" => reply.bulk(&dump(&libraries)),
                b"list" => list(&libraries, words, reply),
                _ => stats(server, &libraries, reply),
            }
            return Ok(());
        }
        _ => {
            write_help(CommandId::Function.spec(), reply);
            return Ok(());
        }
    };
    match change.and_then(|change| server.accepts_writes().map(|()| change)) {
        Ok(change) => {
            session.mark_writer(server);
            apply(context, &change, reply)
        }
        Err(refusal) => {
            reply.refusal(&refusal);
            Ok(())
        }
    }
}

/// A change of the libraries.
enum Change<'a> {
    Load {
        libraries: Vec<Library>,
        /// Whether existing libraries with the same names are replaced.
        replaces: bool,
        /// Whether all existing libraries are removed.
        flushes: bool,
        /// Whether the reply is the name of the library.
        is_named: bool,
    },
    Delete(&'a [u8]),
    Flush,
}

/// Runs the code of a library to discover its functions.
fn load(code: &[u8], turn: &mut Turn) -> Result<Library, Refusal> {
    let interpreter = interpreter(turn)?;
    interpreter.set_limit(Limit::At(Instant::now() + LOAD_TIMEOUT));
    let loaded = interpreter.machine.load(code);
    interpreter.report_memory();
    loaded.map_err(Refusal::err)
}

/// `LOAD [REPLACE] code`
fn parse_load(words: &[&[u8]], turn: &mut Turn) -> Result<Change<'static>, Refusal> {
    let (code, options) = words
        .split_last()
        .ok_or_else(|| Refusal::err("Function code is missing"))?;
    for option in options {
        if !option.eq_ignore_ascii_case(b"replace") {
            let option = String::from_utf8_lossy(option);
            return Err(Refusal::err(format_args!("Unknown option given: {option}")));
        }
    }
    Ok(Change::Load {
        libraries: vec![load(code, turn)?],
        replaces: !options.is_empty(),
        flushes: false,
        is_named: true,
    })
}

fn surplus_arguments(name: &str) -> Refusal {
    Refusal::err(format_args!(
        "unknown subcommand or wrong number of arguments for '{name}'. Try FUNCTION HELP."
    ))
}

fn parse_flush(mode: &[&[u8]]) -> Result<Change<'static>, Refusal> {
    let is_known = match mode {
        [] => true,
        [mode] => matches!(mode.to_ascii_lowercase().as_slice(), b"async" | b"sync"),
        _ => return Err(surplus_arguments("flush")),
    };
    is_known
        .then_some(Change::Flush)
        .ok_or_else(|| Refusal::err("FUNCTION FLUSH only supports SYNC|ASYNC option"))
}

/// `RESTORE dump [FLUSH | APPEND | REPLACE]`
fn parse_restore(words: &[&[u8]], turn: &mut Turn) -> Result<Change<'static>, Refusal> {
    let policy = match words {
        [_] => b"append".to_vec(),
        [_, policy] => policy.to_ascii_lowercase(),
        _ => return Err(surplus_arguments("restore")),
    };
    if !matches!(policy.as_slice(), b"append" | b"flush" | b"replace") {
        return Err(Refusal::err(
            "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        ));
    }
    let codes = read_libraries(words[0]).map_err(Refusal::err)?;
    let libraries = codes.iter().map(|code| load(code, turn));
    Ok(Change::Load {
        libraries: libraries.collect::<Result<_, _>>()?,
        replaces: policy == b"replace",
        flushes: policy == b"flush",
        is_named: false,
    })
}

fn apply(
    context: &mut Context<'_>,
    change: &Change<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let server = context.server;
    let session = &mut *context.session;
    let turn = &mut *context.turn;
    let mut locked = database(server, SYSTEM)?.lock_one(KEY, turn.now)?;
    let present = match interpreter(turn) {
        Ok(interpreter) => {
            interpreter.set_limit(Limit::At(Instant::now() + LOAD_TIMEOUT));
            server.functions.read(&mut locked, interpreter)?
        }
        Err(refusal) => {
            reply.refusal(&refusal);
            return Ok(());
        }
    };
    if let Err(refusal) = check(change, &present)
        && !is_repeated(server, change, &present)
    {
        reply.refusal(&refusal);
        return Ok(());
    }
    ((), turn.effects) = locked.draft(|draft| write(change, draft))?;
    commit(&mut locked, session, turn)?;
    if let Change::Load { libraries, .. } = change {
        server.functions.renew(libraries);
    }
    if let Some(interpreter) = &mut turn.interpreter {
        server.functions.read(&mut locked, interpreter)?;
    }
    server.define(|edits| {
        if let Change::Load { libraries, .. } = change {
            edits.extend(libraries.iter().map(|it| Edit::Library(it.name.clone())));
        }
    });
    match change {
        Change::Load {
            libraries,
            is_named: true,
            ..
        } => libraries
            .iter()
            .for_each(|one| reply.bulk(one.name.as_bytes())),
        _ => reply.ok(),
    }
    Ok(())
}

/// Whether this very change has just arrived from another shard. Cluster clients send it to all of them.
fn is_repeated(server: &Server, change: &Change<'_>, present: &Libraries) -> bool {
    match change {
        Change::Flush => false,
        Change::Delete(name) => server.sharing.is_repeated(KEY, name),
        Change::Load { libraries, .. } => libraries.iter().all(|library| {
            let known = present.all.get(&library.name);
            known.is_some_and(|it| it.library.code == library.code)
                && server.sharing.is_repeated(KEY, library.name.as_bytes())
        }),
    }
}

/// Checks a change for conflicts with the loaded libraries. The errors are those of Redis.
fn check(change: &Change<'_>, present: &Libraries) -> Result<(), Refusal> {
    match change {
        Change::Flush => Ok(()),
        Change::Delete(name) => {
            let name = String::from_utf8_lossy(name);
            let is_known = present.all.contains_key(&*name);
            is_known
                .then_some(())
                .ok_or_else(|| Refusal::err("Library not found"))
        }
        Change::Load {
            libraries,
            replaces,
            flushes,
            is_named,
        } => {
            let mut all = if *flushes {
                Libraries::default()
            } else {
                present.clone()
            };
            for library in libraries {
                if !replaces && all.all.contains_key(&library.name) {
                    let quote = if *is_named { "'" } else { "" };
                    let name = &library.name;
                    return Err(Refusal::err(format_args!(
                        "Library {quote}{name}{quote} already exists"
                    )));
                }
                if let Some(name) = all.taken(library) {
                    return Err(Refusal::err(format_args!("Function {name} already exists")));
                }
                all.add_new(library.clone());
            }
            let bytes_max = definition_bytes_max();
            if all.bytes() > bytes_max.max(present.bytes()) {
                return Err(Refusal::err(format_args!(
                    "the libraries of functions can take at most {bytes_max} bytes; remove unused ones with FUNCTION \
                     DELETE"
                )));
            }
            Ok(())
        }
    }
}

fn write(change: &Change<'_>, draft: &mut Draft<'_>) {
    match change {
        Change::Flush => {
            draft.delete(KEY);
        }
        Change::Delete(name) => {
            draft.remove(KEY, Kind::Hash, name);
        }
        Change::Load {
            libraries, flushes, ..
        } => {
            if *flushes {
                draft.delete(KEY);
            }
            for library in libraries {
                draft.put(KEY, Kind::Hash, library.name.as_bytes(), &library.code);
            }
        }
    }
}

fn dump(libraries: &Libraries) -> Vec<u8> {
    let all = libraries.all.values();
    dump_libraries(all.map(|known| known.library.code.as_slice()))
}

/// `LIST [LIBRARYNAME pattern] [WITHCODE]`
fn list(libraries: &Libraries, mut words: &[&[u8]], reply: &mut Reply<'_>) {
    let (mut pattern, mut has_code) = (None, false);
    while let [word, rest @ ..] = words {
        words = rest;
        if !has_code && word.eq_ignore_ascii_case(b"withcode") {
            has_code = true;
        } else if pattern.is_none() && word.eq_ignore_ascii_case(b"libraryname") {
            let [given, rest @ ..] = rest else {
                return reply.error("ERR library name argument was not given");
            };
            (pattern, words) = (Some(*given), rest);
        } else {
            let word = String::from_utf8_lossy(word);
            return reply.error_display(format_args!("ERR Unknown argument {word}"));
        }
    }
    let matches = |name: &str| {
        pattern.is_none_or(|pattern| glob::matches_ignoring_case(pattern, name.as_bytes()))
    };
    let found = libraries.all.values().map(|known| &known.library);
    let found: Vec<_> = found.filter(|library| matches(&library.name)).collect();
    reply.array(found.len());
    for library in found {
        reply.map(3 + usize::from(has_code));
        reply.bulk(b"library_name");
        reply.bulk(library.name.as_bytes());
        reply.bulk(b"engine");
        reply.bulk(b"LUA");
        reply.bulk(b"functions");
        reply.array(library.functions.len());
        for function in &library.functions {
            reply.map(3);
            reply.bulk(b"name");
            reply.bulk(function.name.as_bytes());
            reply.bulk(b"description");
            match &function.description {
                Some(description) => reply.bulk(description.as_bytes()),
                None => reply.null(),
            }
            reply.bulk(b"flags");
            reply.set(function.flags.names().count());
            function.flags.names().for_each(|name| reply.simple(name));
        }
        if has_code {
            reply.bulk(b"library_code");
            reply.bulk(&library.code);
        }
    }
}

fn stats(server: &Server, libraries: &Libraries, reply: &mut Reply<'_>) {
    let busy = server.scripts.busy();
    if busy.as_ref().is_some_and(|busy| !busy.is_function) {
        return reply.refusal(&busy_reason(false));
    }
    reply.map(2);
    reply.bulk(b"running_script");
    match busy {
        None => reply.null(),
        Some(busy) => {
            reply.map(3);
            reply.bulk(b"name");
            reply.bulk(busy.name.as_bytes());
            reply.bulk(b"command");
            reply.bulks(&busy.command);
            reply.bulk(b"duration_ms");
            reply.integer(busy.started.elapsed().as_millis() as i64);
        }
    }
    reply.bulk(b"engines");
    reply.map(1);
    reply.bulk(b"LUA");
    reply.map(2);
    reply.bulk(b"libraries_count");
    reply.integer(libraries.all.len() as i64);
    reply.bulk(b"functions_count");
    reply.integer(libraries.function_count() as i64);
}
