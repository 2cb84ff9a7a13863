//! `HOTKEYS` and its subcommands.

use crate::state::server::Server;
use crate::stats::hotkeys::{Plan, Report};
use std::sync::Arc;
use std::time::Duration;
use tandem_instance::base::machine::wall_ms;
use tandem_proto::command::{CommandId, write_help};
use tandem_proto::number::parse_i64;
use tandem_proto::reply::Reply;
use tandem_proto::{Code, Refusal};

const IN_PROGRESS: Refusal =
    Refusal::fixed(Code::Err, "hotkey tracking session already in progress");
/// The last slot of Redis Cluster. A report names the range of all slots.
const SLOT_MAX: i64 = 16_383;

pub(super) fn run(server: &Arc<Server>, args: &[&[u8]], reply: &mut Reply<'_>) {
    let hotkeys = &server.stats.hotkeys;
    match args[1].to_ascii_lowercase().as_slice() {
        b"start" => reply.ok_or_error(start(server, &args[2..])),
        b"stop" if hotkeys.stop(None) => reply.ok(),
        b"stop" => reply.null(),
        b"reset" if hotkeys.reset() => reply.ok(),
        b"reset" => reply.error("ERR hotkey tracking session in progress, stop tracking first"),
        b"get" => match hotkeys.report() {
            Some(report) => write_report(&report, reply),
            None => reply.null(),
        },
        _ => write_help(CommandId::Hotkeys.spec(), reply),
    }
}

fn start(server: &Arc<Server>, words: &[&[u8]]) -> Result<(), Refusal> {
    let (plan, duration) = parse(words)?;
    let ended = server.stats.hotkeys.start(plan, wall_ms());
    let ended = ended.ok_or(IN_PROGRESS)?;
    if let Some(duration) = duration {
        let shared = Arc::downgrade(server);
        server.spawn(async move {
            let is_due = tokio::time::timeout(duration, ended.cancelled())
                .await
                .is_err();
            if is_due && let Some(server) = shared.upgrade() {
                server.stats.hotkeys.stop(Some(&ended));
            }
        });
    }
    Ok(())
}

/// Reads `METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio]`.
fn parse(words: &[&[u8]]) -> Result<(Plan, Option<Duration>), Refusal> {
    let (count, rest) = match words {
        [word, count, rest @ ..] if word.eq_ignore_ascii_case(b"metrics") => (count, rest),
        _ => return Err(Refusal::err("METRICS parameter is required")),
    };
    let count =
        up_to(count, 2).ok_or_else(|| Refusal::err("METRICS count must be > 0 and <= 2"))?;
    let (metrics, options) = rest.split_at_checked(count as usize).ok_or_else(|| {
        Refusal::err("METRICS count does not match number of metric types provided")
    })?;
    let mut plan = Plan {
        by_time: false,
        by_bytes: false,
        count: 10,
        ratio: 1,
    };
    for metric in metrics {
        match metric.to_ascii_lowercase().as_slice() {
            b"cpu" if plan.by_time => {
                return Err(Refusal::err("METRICS CPU defined more than once!"));
            }
            b"net" if plan.by_bytes => {
                return Err(Refusal::err("METRICS NET defined more than once!"));
            }
            b"cpu" => plan.by_time = true,
            b"net" => plan.by_bytes = true,
            _ => {
                return Err(Refusal::err(
                    "METRICS no valid metrics passed. Supported: CPU|NET",
                ));
            }
        }
    }
    let mut duration = None;
    for pair in options.chunks(2) {
        let [option, value] = pair else {
            return Err(Refusal::SYNTAX);
        };
        match option.to_ascii_lowercase().as_slice() {
            b"count" => {
                let count = up_to(value, 64)
                    .ok_or_else(|| Refusal::err("COUNT must be between 1 and 64"))?;
                plan.count = count as usize;
            }
            b"duration" => {
                let seconds = up_to(value, 1_000_000);
                let seconds = seconds
                    .ok_or_else(|| Refusal::err("DURATION must be between 1 and 1000000"))?;
                duration = Some(Duration::from_secs(seconds.into()));
            }
            b"sample" => {
                let ratio = up_to(value, i32::MAX as u32);
                plan.ratio = ratio.ok_or_else(|| Refusal::err("SAMPLE ratio must be positive"))?;
            }
            b"slots" => {
                return Err(Refusal::err(
                    "SLOTS parameter cannot be used in non-cluster mode",
                ));
            }
            _ => return Err(Refusal::SYNTAX),
        }
    }
    Ok((plan, duration))
}

/// Reads a number from 1 to `max`.
fn up_to(word: &[u8], max: u32) -> Option<u32> {
    let number = u32::try_from(parse_i64(word)?).ok()?;
    (1..=max).contains(&number).then_some(number)
}

fn write_report(report: &Report, reply: &mut Reply<'_>) {
    let field = |reply: &mut Reply<'_>, name: &str, value: u64| {
        reply.bulk(name.as_bytes());
        reply.integer(value as i64);
    };
    let ranking = |reply: &mut Reply<'_>, name: &str, keys: &[(Vec<u8>, u64)], unit: u64| {
        reply.bulk(name.as_bytes());
        reply.array(2 * keys.len());
        for (key, sum) in keys {
            reply.bulk(key);
            reply.integer((sum / unit) as i64);
        }
    };
    let ms = |time: Duration| time.as_millis() as u64;
    let plan = report.plan;
    reply.array(1);
    reply.map(7 + 3 * usize::from(plan.by_time) + 2 * usize::from(plan.by_bytes));
    field(reply, "tracking-active", report.is_active.into());
    field(reply, "sample-ratio", plan.ratio.into());
    reply.bulk(b"selected-slots");
    reply.array(1);
    reply.array(2);
    reply.integer(0);
    reply.integer(SLOT_MAX);
    field(reply, "all-commands-all-slots-us", report.nanos / 1_000);
    field(reply, "net-bytes-all-commands-all-slots", report.bytes);
    field(reply, "collection-start-time-unix-ms", report.started_ms);
    field(reply, "collection-duration-ms", ms(report.duration));
    if plan.by_time {
        field(reply, "total-cpu-time-user-ms", ms(report.user));
        field(reply, "total-cpu-time-sys-ms", ms(report.system));
    }
    if plan.by_bytes {
        field(reply, "total-net-bytes", report.sampled_bytes);
    }
    if plan.by_time {
        ranking(reply, "by-cpu-time-us", &report.by_nanos, 1_000);
    }
    if plan.by_bytes {
        ranking(reply, "by-net-bytes", &report.by_bytes, 1);
    }
}
