//! `LATENCY`: slow events and latency histograms.

use crate::state::server::Server;
use crate::stats::CommandSummary;
use crate::stats::latency::{Sample, report};
use tandem_instance::base::machine::wall_ms;
use tandem_proto::command::{CommandId, write_help};
use tandem_proto::reply::Reply;

pub(super) fn run(server: &Server, args: &[&[u8]], reply: &mut Reply<'_>) {
    let latency = &server.latency;
    let now = wall_ms() / 1000;
    match (args[1].to_ascii_lowercase().as_slice(), &args[2..]) {
        (b"latest", _) => {
            let events = latency.events();
            reply.array(events.len());
            for (event, series) in events {
                let last = series.samples.back().copied();
                let Sample { at, took_ms } = last.unwrap_or(Sample { at: 0, took_ms: 0 });
                reply.array(4);
                reply.bulk(event.name().as_bytes());
                reply.integer(at as i64);
                reply.integer(took_ms as i64);
                reply.integer(series.longest_ms as i64);
            }
        }
        (b"history", [name]) => {
            let samples = latency.event(name).samples;
            reply.array(samples.len());
            for Sample { at, took_ms } in samples {
                reply.array(2);
                reply.integer(at as i64);
                reply.integer(took_ms as i64);
            }
        }
        (b"graph", [name]) => {
            let series = latency.event(name);
            let name = String::from_utf8_lossy(name);
            if series.samples.is_empty() {
                let refusal = format_args!("ERR No samples available for event '{name}'");
                return reply.error_display(refusal);
            }
            let drawn = report::draw(&name.to_lowercase(), &series, now);
            reply.verbatim(*b"txt", drawn.as_bytes());
        }
        (b"doctor", _) => {
            let text = report::explain(&latency.events(), latency.threshold_ms(), now);
            reply.verbatim(*b"txt", text.as_bytes());
        }
        (b"reset", names) => reply.integer(latency.reset(names) as i64),
        (b"histogram", names) => histogram(&server.stats.commands.commands(), names, reply),
        _ => write_help(CommandId::Latency.spec(), reply),
    }
}

/// Whether a command has this name or is a subcommand of it.
fn belongs_to(command: &CommandSummary, name: &[u8]) -> bool {
    let name = String::from_utf8_lossy(name).to_lowercase();
    let rest = command.name.strip_prefix(&*name);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
}

fn histogram(commands: &[CommandSummary], names: &[&[u8]], reply: &mut Reply<'_>) {
    let named = names.iter().flat_map(|name| {
        let commands = commands.iter();
        commands.filter(|command| belongs_to(command, name))
    });
    let all = commands.iter().filter(|_| names.is_empty());
    let shown: Vec<_> = all.chain(named).filter(|one| one.calls > 0).collect();
    reply.map(shown.len());
    for command in shown {
        reply.bulk(command.name.as_bytes());
        reply.map(2);
        reply.bulk(b"calls");
        reply.integer(command.calls as i64);
        reply.bulk(b"histogram_usec");
        let histogram = command.histogram();
        reply.map(histogram.len());
        for (micros, calls) in histogram {
            reply.integer(micros as i64);
            reply.integer(calls as i64);
        }
    }
}
