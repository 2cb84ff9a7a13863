//! Statistics of commands, with the fields that Redis exporters read.

use super::text::{field, line};
use crate::state::server::Server;

pub(super) fn calls(server: &Server, out: &mut String) {
    line(out, "# Commandstats");
    for one in server.stats.commands.commands() {
        let micros = one.time.as_micros();
        let each = one.time.as_nanos() as f64 / 1000.0 / one.calls.max(1) as f64;
        let text = format!(
            "calls={},usec={micros},usec_per_call={each:.2},rejected_calls={},failed_calls={}",
            one.calls, one.rejected, one.failed
        );
        field(out, &format!("cmdstat_{}", one.name), text);
    }
}

pub(super) fn errors(server: &Server, out: &mut String) {
    line(out, "# Errorstats");
    for (code, count) in server.stats.commands.errors() {
        field(out, &format!("errorstat_{code}"), format!("count={count}"));
    }
}

pub(super) fn latency(server: &Server, out: &mut String) {
    line(out, "# Latencystats");
    for one in server.stats.commands.commands() {
        if one.calls > 0 {
            let [p50, p99, p999] = [50.0, 99.0, 99.9].map(|percent| one.percentile(percent));
            let text = format!("p50={p50:.3},p99={p99:.3},p99.9={p999:.3}");
            field(out, &format!("latency_percentiles_usec_{}", one.name), text);
        }
    }
}
