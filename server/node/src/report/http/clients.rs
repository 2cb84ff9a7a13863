//! Metrics of clients and their commands.

use super::exposition::{Page, read};
use crate::state::server::Server;
use crate::stats::{Family, LOG_LINES_DROPPED};
use std::fmt::Result;
use tandem_client::validity::Validity;

pub(super) fn write(server: &Server, page: &mut Page<'_>) -> Result {
    clients(server, page)?;
    encryption(server, page)?;
    commands(server, page)
}

fn clients(server: &Server, page: &mut Page<'_>) -> Result {
    let stats = &server.stats;
    page.counter(
        "tandem_authentication_failures",
        "Failed authentications of clients and links.",
        server.frontend.failures.count(),
    )?;
    page.gauge(
        "tandem_connected_clients",
        "Connected clients.",
        server.clients.count(),
    )?;
    page.gauge(
        "tandem_clients_max",
        "Maximum number of clients (maxclients).",
        server.clients_max(),
    )?;
    let counters = [
        (
            "tandem_connections",
            "Accepted connections.",
            &stats.connections,
        ),
        (
            "tandem_connections_rejected",
            "Connections refused because of maxclients.",
            &stats.rejected,
        ),
        (
            "tandem_keyspace_hits",
            "Successful key lookups.",
            &stats.hits,
        ),
        (
            "tandem_keyspace_misses",
            "Failed key lookups.",
            &stats.misses,
        ),
        (
            "tandem_expired_keys",
            "Expired keys that were removed.",
            &stats.expired,
        ),
        (
            "tandem_evicted_keys",
            "Keys that were removed to make room.",
            &stats.evicted_keys,
        ),
        (
            "tandem_cache_evictions",
            "Times that objects were unloaded from memory. Their keys stay on disk.",
            &stats.unloaded,
        ),
        (
            "tandem_network_input_bytes",
            "Bytes received from clients.",
            &stats.input_bytes,
        ),
        (
            "tandem_network_output_bytes",
            "Bytes sent to clients.",
            &stats.output_bytes,
        ),
        (
            "tandem_log_lines_dropped",
            "Lines of the server log that could not be written.",
            &LOG_LINES_DROPPED,
        ),
    ];
    for (name, help, counter) in counters {
        page.counter(name, help, read(counter))?;
    }
    page.gauge(
        "tandem_slowlog_entries",
        "Entries in the slow log.",
        server.command_logs.slow.len(),
    )
}

fn encryption(server: &Server, page: &mut Page<'_>) -> Result {
    let tls = &server.instance.tls;
    let validity = tls.current().and_then(|identity| identity.validity);
    page.optional_gauge(
        "tandem_certificate_expiry_timestamp_seconds",
        "Unix time at which the TLS certificate in use expires, or its CA if that is earlier.",
        validity.map(|it| it.not_after),
    )?;
    page.optional_gauge(
        "tandem_certificate_lifetime_seconds",
        "Whole period of validity of the certificate that expires first.",
        validity.map(Validity::lifetime_seconds),
    )?;
    page.gauge(
        "tandem_plaintext_clients",
        "Connected clients without TLS on ports that offer it.",
        read(&tls.plaintext.connected),
    )?;
    page.counter(
        "tandem_plaintext_connections",
        "Connections of clients without TLS on ports that offer it.",
        read(&tls.plaintext.total),
    )
}

fn commands(server: &Server, page: &mut Page<'_>) -> Result {
    let labels = Family::ALL.map(|family| [("family", family.name())]);
    page.counters(
        "tandem_commands",
        "Commands processed, by family.",
        labels.into_iter().zip(server.stats.families()),
    )?;
    page.histograms(
        "tandem_command_duration_seconds",
        "Execution time of commands, by family.",
        labels
            .into_iter()
            .zip(Family::ALL.map(|family| server.stats.latencies(family))),
    )
}
