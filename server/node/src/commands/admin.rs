//! Administrative commands.

use super::context::Context;
use super::flow::Flow;
use super::holds;
use super::long_read::{Attempt, LongRead};
use super::resolve::database;
use super::step::Step;
use crate::report::info;
use crate::state::read_slots::Extent;
use crate::state::server::Server;
use crate::state::sharing::{Edit, SHARED_SETTINGS};
use tandem_config::{DebugAccess, Effect};
use tandem_instance::base::background::Task;
use tandem_proto::command::{CommandId, answer_command, write_help};
use tandem_proto::number::parse_i64;
use tandem_proto::reply::{NOT_INTEGER, Reply, SYNTAX};
use tandem_store::StoreError;

pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    let server = context.server;
    let args = step.args;
    let id = step.spec.id;
    match id {
        CommandId::Command => answer_command(args, reply),
        CommandId::Acl => super::acl::run(context, step, reply)?,
        CommandId::Cluster | CommandId::Module if args[1].eq_ignore_ascii_case(b"help") => {
            write_help(id.spec(), reply);
        }
        CommandId::Module => super::connection::list_modules(reply),
        CommandId::Cluster | CommandId::Asking | CommandId::ReadOnly | CommandId::ReadWrite => {
            super::cluster::run(context, step, reply)?;
        }
        CommandId::Info => {
            let sections: Vec<String> = args[1..]
                .iter()
                .map(|word| String::from_utf8_lossy(word).to_ascii_lowercase())
                .collect();
            let text = info::render(server, &sections);
            reply.verbatim(*b"txt", text.as_bytes());
        }
        CommandId::Config => config(context, args, reply),
        CommandId::Time => {
            let micros = std::time::SystemTime::now()
                .duration_since(std::time::UNIX_EPOCH)
                .map_or(0, |d| d.as_micros());
            reply.array(2);
            reply.bulk((micros / 1_000_000).to_string().as_bytes());
            reply.bulk((micros % 1_000_000).to_string().as_bytes());
        }
        CommandId::SlowLog | CommandId::CommandLog => {
            super::command_log::run(server, id, args, reply);
        }
        CommandId::Compact => return Ok(super::compact::run(server, args, reply)),
        CommandId::Hotkeys => super::hotkeys::run(server, args, reply),
        CommandId::Monitor => {
            context.session.monitor(server);
            reply.ok();
        }
        CommandId::Latency => super::latency::run(server, args, reply),
        CommandId::Debug if may_debug(context) => return debug(context, step, reply),
        CommandId::Debug => reply.error(
            "ERR DEBUG command not allowed; set `enable-debug-command` to `yes`, or to `local` and connect \
             from the server's machine, and restart the server",
        ),
        CommandId::Shutdown => return Ok(shut_down(server, &args[1..], reply)),
        CommandId::Lolwut => lolwut(args, reply),
        _ => reply.error("ERR command is not available here"),
    }
    Ok(Flow::Next)
}

/// `SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [ABORT]`
fn shut_down(server: &Server, options: &[&[u8]], reply: &mut Reply<'_>) -> Flow {
    let is = |option: &[u8], word: &str| option.eq_ignore_ascii_case(word.as_bytes());
    let has = |word| options.iter().any(|option| is(option, word));
    let known = ["nosave", "save", "now", "force"];
    let is_known = |option: &&[u8]| known.iter().any(|word| is(option, word));
    if options.len() == 1 && has("abort") {
        reply.error("ERR No shutdown in progress.");
    } else if !options.iter().all(is_known) || (has("save") && has("nosave")) {
        reply.error(SYNTAX);
    } else {
        server.shut_down();
        return Flow::Close;
    }
    Flow::Next
}

/// `LOLWUT [VERSION version]`. Answers as Redis does for a version without a picture.
fn lolwut(args: &[&[u8]], reply: &mut Reply<'_>) {
    if let [_, option, version, ..] = args
        && option.eq_ignore_ascii_case(b"version")
        && parse_i64(version).is_none()
    {
        return reply.error(NOT_INTEGER);
    }
    let text = format!(
        "Redis ver. {}\n",
        tandem_instance::base::version::REDIS_VERSION
    );
    reply.verbatim(*b"txt", text.as_bytes());
}

fn config(context: &mut Context<'_>, args: &[&[u8]], reply: &mut Reply<'_>) {
    let server = context.server;
    let turn = &mut *context.turn;
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    match (args[1].to_ascii_lowercase().as_slice(), &args[2..]) {
        (b"get", patterns) => {
            let mut config = server.instance.current_config();
            if config.cluster_enabled {
                // As in Redis Cluster: clients take it for the number of databases that they can select.
                config.databases = 1;
            }
            let mut found = std::collections::BTreeMap::new();
            for pattern in patterns {
                found.extend(config.matching(pattern));
            }
            reply.map(found.len());
            for (name, value) in found {
                reply.bulk(name.as_bytes());
                reply.bulk(value.as_bytes());
            }
        }
        (b"set", words) if !words.len().is_multiple_of(2) => {
            reply.error(SYNTAX);
        }
        (b"set", words) => {
            let words: Vec<String> = words.iter().map(|word| text(word)).collect();
            let (pairs, _) = words.as_chunks::<2>();
            let pairs: Vec<(&str, &str)> = pairs
                .iter()
                .map(|[k, v]| (k.as_str(), v.as_str()))
                .collect();
            // The operator sets each instance by itself. A stored value would return after its key has left the resource.
            let outcome = if context.session.route.is_tool && !server.instance.shards.is_enabled() {
                set(server, &pairs, &mut Vec::new())
            } else {
                server.define(|edits| set(server, &pairs, edits))
            };
            match outcome {
                Ok(effect) => {
                    for warning in &effect.warnings {
                        tracing::warn!(warning = warning.as_str(), "CONFIG SET");
                    }
                    server.reconfigured(&effect);
                    reply.ok();
                }
                Err(error) => reply.error_display(format_args!("ERR {error}")),
            }
        }
        (b"resetstat", _) => {
            turn.measure(None);
            server.stats.reset();
            // This command is the first one to be counted.
            server.stats.commands.renew(&mut turn.timing.counts);
            reply.ok();
        }
        (b"rewrite", _) => match server.rewrite_config() {
            Ok(()) => reply.ok(),
            Err(error) => reply.error_display(format_args!("ERR Rewriting config file: {error}")),
        },
        _ => write_help(CommandId::Config.spec(), reply),
    }
}

/// Sets several keys. If one is rejected or names an invalid certificate, none is changed.
fn set(server: &Server, pairs: &[(&str, &str)], edits: &mut Vec<Edit>) -> Result<Effect, String> {
    let mut config = server.instance.config.write();
    let mut next = config.clone();
    let effect = next.set(pairs).map_err(|error| error.to_string())?;
    if effect.has("tls-") {
        let loaded = server.instance.tls.load(&next);
        loaded.map_err(|error| format!("CONFIG SET failed - {error}"))?;
    }
    // A value that is already in effect here may differ in other shards.
    let is_named = |key: &str| pairs.iter().any(|(name, _)| name.eq_ignore_ascii_case(key));
    let shared = SHARED_SETTINGS
        .into_iter()
        .filter(|key| effect.changed.contains(key) || is_named(key));
    edits.extend(shared.filter_map(|key| Some(Edit::Setting(key, next.get(key)?))));
    *config = next;
    Ok(effect)
}

const DEBUG_HELP: [&str; 13] = [
    "DEBUG <subcommand> [<arg> ...]. Subcommands are:",
    "CHECKPOINT: writes a checkpoint of all databases.",
    "CUT-LINKS milliseconds: interrupts replication, as a network partition would.",
    "DIGEST: returns a hash of all data.",
    "ERROR text: returns this error.",
    "TASKS: lists the background tasks, with their progress.",
    "HOLD task: keeps a background task from running, for tests.",
    "LOG text: writes a line to the server's log.",
    "OBJECT key: describes how a key is stored.",
    "RELEASE task: lets a held task run again.",
    "SET-ACTIVE-EXPIRE 0|1: disables or enables the removal of expired keys.",
    "SLEEP seconds: delays the reply.",
    "STEP task: runs one step of a task, and holds it.",
];

/// `DEBUG DIGEST`
fn digest(attempt: Attempt<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
    let mut sum = 0u128;
    for database in attempt.server.instance.store.opened() {
        let (digest, _) = database.digest_while(attempt.now, attempt.goes_on)?;
        let number = attempt.session.numbering.number_of(database.number);
        sum = sum.wrapping_add(digest.rotate_left(number % 128));
    }
    reply.simple(&format!("{sum:032x}"));
    Ok(())
}

fn may_debug(context: &Context<'_>) -> bool {
    match context.server.instance.config.read().enable_debug_command {
        DebugAccess::Yes => true,
        DebugAccess::Local => context.session.peer.ip().to_canonical().is_loopback(),
        DebugAccess::No => false,
    }
}

/// `DEBUG` subcommands that tools and tests of Redis use.
fn debug(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<Flow, StoreError> {
    let server = context.server;
    let args = step.args;
    match (args[1].to_ascii_lowercase().as_slice(), &args[2..]) {
        (b"digest", []) => {
            let read = LongRead {
                extent: Extent::Whole,
                answer: digest,
            };
            return read.run(context, step, reply);
        }
        (b"checkpoint", []) => {
            for database in server.instance.store.opened() {
                while !database.checkpoint()? {}
            }
            reply.ok();
        }
        (b"object", [key]) => {
            let Some(number) = server
                .instance
                .shards
                .served_database_of(key, step.database)
            else {
                reply.error("ERR no such key");
                return Ok(Flow::Next);
            };
            let locked = database(server, number)?.lock_one(key, context.turn.now)?;
            locked.read(|view| {
                let held = tandem_merge::Objects::object(view, key);
                let held = held.filter(|it| it.holds_content() || !it.has_absence());
                match held.filter(|object| !object.is_void()) {
                    Some(object) => reply.simple(&format!(
                        "bytes:{} deadline:{} contributions:{}",
                        object.heap_bytes(),
                        object.deadline(),
                        object.has_contributions()
                    )),
                    None => reply.error("ERR no such key"),
                }
            })?;
        }
        (b"sleep", [seconds]) => {
            let seconds: Option<f64> = std::str::from_utf8(seconds)
                .ok()
                .and_then(|text| text.parse().ok());
            let Some(seconds) = seconds.filter(|s| (0.0..=600.0).contains(s)) else {
                reply.error("ERR value is not a valid float between 0 and 600");
                return Ok(Flow::Next);
            };
            return Ok(Flow::Spawn(Box::pin(async move {
                tokio::time::sleep(std::time::Duration::from_secs_f64(seconds)).await;
                b"+OK\r\n".to_vec()
            })));
        }
        (b"cut-links", [ms]) => match (String::from_utf8_lossy(ms).parse(), server.links()) {
            (Ok(ms @ 0..=600_000), Some(links)) => {
                links.cut(ms);
                reply.ok();
            }
            _ => reply.error("ERR value is not an integer between 0 and 600000"),
        },
        (b"hold", [task]) => return Ok(holds::hold(server, task, reply)),
        (b"step", [task]) => return Ok(holds::step(server, task, reply)),
        (b"tasks", []) => holds::list(server, reply),
        (b"release", [task]) => holds::release(server, task, reply),
        (b"set-active-expire", [mode]) => {
            let expiry = server.instance.work(Task::Expiry).hold_point();
            if *mode == b"0" {
                expiry.hold();
            } else {
                expiry.release();
            }
            reply.ok();
        }
        (b"log", [line]) => {
            tracing::warn!(line = %line.escape_ascii(), "DEBUG LOG");
            reply.ok();
        }
        (b"error", [text]) => reply.error_display(text.escape_ascii()),
        (b"help", []) => {
            reply.array(DEBUG_HELP.len());
            for line in DEBUG_HELP {
                reply.simple(line);
            }
        }
        _ => reply.error("ERR unknown DEBUG subcommand. Try DEBUG HELP."),
    }
    Ok(Flow::Next)
}
