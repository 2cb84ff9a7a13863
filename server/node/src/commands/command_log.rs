//! `COMMANDLOG`, and `SLOWLOG`, which reaches one of its logs.

use crate::state::server::Server;
use crate::stats::command_log::CommandLog;
use tandem_proto::command::{CommandId, write_help};
use tandem_proto::number::parse_i64;
use tandem_proto::reply::Reply;

const BAD_COUNT: &str = "ERR count should be greater than or equal to -1";

pub(super) fn run(server: &Server, id: CommandId, args: &[&[u8]], reply: &mut Reply<'_>) {
    let subcommand = args[1].to_ascii_lowercase();
    let logs = &server.command_logs;
    let (log, rest) = match args[2..].split_last() {
        Some((name, rest)) if id == CommandId::CommandLog => {
            let log = match name.to_ascii_lowercase().as_slice() {
                b"slow" => Some(&logs.slow),
                b"large-request" => Some(&logs.large_request),
                b"large-reply" => Some(&logs.large_reply),
                _ => None,
            };
            (log, rest)
        }
        _ => (Some(&logs.slow), &args[2..]),
    };
    let count = match rest.first().map(|word| parse_i64(word)) {
        None => Some(10),
        Some(Some(-1)) => Some(usize::MAX),
        Some(count) => count.and_then(|count| usize::try_from(count).ok()),
    };
    match (subcommand.as_slice(), count, log) {
        (b"get", ..) if rest.len() > 1 => reply.error(
            "ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP.",
        ),
        (_, None, _) => reply.error(BAD_COUNT),
        (_, _, None) => {
            reply
                .error("ERR type should be one of the following: slow, large-request, large-reply");
        }
        (b"get", Some(count), Some(log)) => write_entries(log, count, reply),
        (b"len", _, Some(log)) => reply.integer(log.len() as i64),
        (b"reset", _, Some(log)) => {
            log.reset();
            reply.ok();
        }
        _ => write_help(id.spec(), reply),
    }
}

fn write_entries(log: &CommandLog, count: usize, reply: &mut Reply<'_>) {
    let entries = log.newest(count);
    reply.array(entries.len());
    for entry in entries {
        reply.array(6);
        reply.integer(entry.id as i64);
        reply.integer(entry.at as i64);
        reply.integer(entry.value as i64);
        reply.bulks(&entry.args);
        reply.bulk(entry.peer.to_string().as_bytes());
        reply.bulk(&entry.name);
    }
}
