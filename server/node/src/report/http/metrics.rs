//! The metrics. Names, units and labels are stable. A test compares them with the manual.

use super::exposition::Page;
use super::subject::Subject;
use crate::base::memory;
use crate::state::server::Server;
use crate::stats::{Family, LOG_LINES_DROPPED, Latencies};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, text};
use prometheus_client::registry::Registry;
use std::fmt::Result;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tandem_proto::status::{LinkState, LinkStatus, ReceiverStatus, Role};
use tandem_store::Database;
use tandem_store::disk::{Disk, RealDisk, Space};
use tandem_store::log::{BOUNDS_US, GROUPS};

/// Formats all metrics.
pub(super) fn render(subject: &Arc<Subject>) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Arc::clone(subject)));
    let mut page = String::new();
    // Writing to a String cannot fail.
    let _ = text::encode(&mut page, &registry);
    page
}

impl Collector for Subject {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> Result {
        let mut page = Page(encoder);
        page.gauges(
            "tandem_build_info",
            "Version of the server; always 1.",
            [([("version", env!("CARGO_PKG_VERSION"))], 1_u32)],
        )?;
        page.gauge(
            "tandem_uptime_seconds",
            "Time since the process started.",
            self.started.elapsed().as_secs_f64(),
        )?;
        let server = self.server();
        page.gauge(
            "tandem_recovering",
            "Whether the server is recovering its log. Most other metrics are missing until then.",
            u32::from(server.is_none()),
        )?;
        let Some(server) = server else { return Ok(()) };
        identity(&server, &mut page)?;
        clients(&server, &mut page)?;
        commands(&server, &mut page)?;
        resources(&server, &mut page)?;
        databases(&server, &mut page)?;
        syncs(&server, &mut page)?;
        super::archive::write(&server, &mut page)?;
        super::duplication::write(&server, &mut page)?;
        links(&server, &mut page)
    }
}

fn read(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

fn identity(server: &Server, page: &mut Page<'_>) -> Result {
    let instance = &server.instance;
    let meta = instance.meta();
    let labels = [
        ("instance_id", meta.instance_id.clone()),
        ("cluster_id", meta.cluster_id.clone()),
        ("server_id", meta.server_id.to_string()),
    ];
    page.gauges(
        "tandem_instance_info",
        "Identity of the instance; always 1.",
        [(labels, 1_u32)],
    )?;
    page.gauges(
        "tandem_role",
        "1 for the current role, 0 for the others.",
        Role::ALL.map(|role| ([("role", role.as_str())], u32::from(role == meta.role()))),
    )?;
    page.gauge(
        "tandem_hub",
        "Whether the instance belongs to a hub, which refuses the writes of clients.",
        u32::from(instance.config.read().hub),
    )?;
    page.gauge(
        "tandem_epoch",
        "Highest known epoch of the group.",
        meta.epoch,
    )?;
    page.gauge(
        "tandem_writable",
        "Whether the instance accepts writes from clients.",
        u32::from(
            server.accepts_writes().is_ok()
                && instance.store.opened().all(|one| one.log.check().is_ok()),
        ),
    )?;
    let leader = instance.quorum_status().and_then(|quorum| quorum.leader);
    page.gauge(
        "tandem_quorum_voters",
        "Voters of the quorum that the instance leads.",
        leader.as_ref().map_or(0, |it| it.voters.current.len()) as u64,
    )?;
    page.gauge(
        "tandem_quorum_voters_in_sync",
        "Voters of that quorum that have answered recently, including the primary.",
        leader.map_or(0, |it| it.in_sync.len()) as u64,
    )?;
    page.gauge(
        "tandem_eligible",
        "Whether the instance can be promoted.",
        u32::from(instance.not_eligible().is_none()),
    )?;
    page.gauge(
        "tandem_clock_skew_seconds",
        "How far the newest timestamp of another master is ahead of the wall clock.",
        seconds(read(&server.upkeep.skew_ms)),
    )?;
    let ahead_ms = server.upkeep.clock_ahead_ms.load(Ordering::Relaxed);
    page.gauge(
        "tandem_clock_ahead_seconds",
        "How far the clock that expires keys is ahead of the wall clock.",
        ahead_ms as f64 / 1000.0,
    )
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

fn resources(server: &Server, page: &mut Page<'_>) -> Result {
    let (maxmemory, directory) = {
        let config = server.instance.config.read();
        (config.maxmemory, config.dir.clone())
    };
    let space = RealDisk.space(&directory).unwrap_or(Space {
        free_bytes: 0,
        total_bytes: 0,
    });
    let pressure = &server.instance.pressure;
    let gauges = [
        (
            "tandem_memory_objects_bytes",
            "Memory used by cached objects.",
            pressure.held(),
        ),
        (
            "tandem_memory_resident_bytes",
            "Resident memory of the process.",
            memory::resident_bytes(),
        ),
        (
            "tandem_memory_limit_bytes",
            "Memory budget: maxmemory, or its default.",
            memory::total_bytes(maxmemory),
        ),
        (
            "tandem_writes_throttled",
            "Whether writes are throttled because the memory budget is exceeded.",
            u64::from(pressure.is_short()),
        ),
        (
            "tandem_disk_free_bytes",
            "Free space of the file system with the data directory.",
            space.free_bytes,
        ),
        (
            "tandem_disk_total_bytes",
            "Size of the file system with the data directory.",
            space.total_bytes,
        ),
    ];
    for (name, help, value) in gauges {
        page.gauge(name, help, value)?;
    }
    let (system, user) = memory::cpu_seconds();
    let modes = [("system", system), ("user", user)];
    page.counters(
        "tandem_cpu_seconds",
        "CPU time, by mode.",
        modes.map(|(mode, time)| ([("mode", mode)], time)),
    )
}

type Look = fn(&Database) -> u64;

/// Gauges of each database.
const DATABASE_GAUGES: [(&str, &str, Look); 17] = [
    (
        "tandem_keys",
        "Keys, including expired keys that are not removed yet.",
        |d| d.cells.reported_counts().keys.max(0) as u64,
    ),
    ("tandem_keys_with_expiry", "Keys with a TTL.", |d| {
        d.cells.reported_counts().expires.max(0) as u64
    }),
    (
        "tandem_data_bytes",
        "Size of the data on disk, without the log.",
        |d| d.cells.tree().disk_bytes(),
    ),
    ("tandem_log_bytes", "Size of the log on disk.", |d| {
        d.log.bytes()
    }),
    ("tandem_log_files", "Number of log segments.", |d| {
        d.log.segments().len() as u64
    }),
    (
        "tandem_log_position_file",
        "End of the log: number of the segment.",
        |d| d.commit().position().segment,
    ),
    (
        "tandem_log_position_offset_bytes",
        "End of the log: offset in the segment.",
        |d| d.commit().position().offset,
    ),
    (
        "tandem_log_unsynced_bytes",
        "Bytes of the log that are not synced to disk yet.",
        |d| d.log.written().saturating_sub(d.log.durable()),
    ),
    (
        "tandem_log_replay_bytes",
        "Bytes of the log since the last checkpoint, which a restart replays.",
        |d| d.log.written().saturating_sub(d.replay_from()),
    ),
    (
        "tandem_log_full",
        "Whether writes are refused because the disk is full.",
        |d| u64::from(d.log.is_full()),
    ),
    (
        "tandem_log_poisoned",
        "Whether an fsync failed. Writes are refused until a restart.",
        |d| u64::from(d.log.is_poisoned()),
    ),
    (
        "tandem_holes",
        "Whether data is missing, for example after damage in the log.",
        |d| u64::from(d.has_holes()),
    ),
    (
        "tandem_damaged",
        "Whether a data file is damaged, so that some reads fail.",
        |d| u64::from(d.damage().is_some()),
    ),
    ("tandem_runs", "Sorted runs of data files.", |d| {
        d.cells.tree().run_count() as u64
    }),
    (
        "tandem_compaction_stalled",
        "Whether compaction is due but cannot run.",
        |d| u64::from(d.compaction_stall().is_some()),
    ),
    (
        "tandem_checkpoint_running",
        "Whether a checkpoint is being written.",
        |d| u64::from(d.is_checkpointing()),
    ),
    (
        "tandem_resync_running",
        "Whether a full resync is being received.",
        |d| u64::from(d.is_resyncing()),
    ),
];

/// Counters of each database.
const DATABASE_COUNTERS: [(&str, &str, Look); 4] = [
    (
        "tandem_log_written_bytes",
        "Bytes written to the log.",
        |d| d.log.written(),
    ),
    (
        "tandem_log_durable_bytes",
        "Bytes of the log synced to disk.",
        |d| d.log.durable(),
    ),
    (
        "tandem_records_held",
        "Records received and written, of all origins.",
        |d| d.commit().history.vv.rows().map(|(_, row)| row.high).sum(),
    ),
    (
        "tandem_conflicts_merged",
        "Received records that were concurrent with local data and were merged.",
        Database::concurrent,
    ),
];

fn databases(server: &Server, page: &mut Page<'_>) -> Result {
    let each = |value: Look| {
        let opened = server.instance.store.opened();
        opened.map(move |database| ([("database", database.number)], value(database)))
    };
    for (name, help, value) in DATABASE_GAUGES {
        page.gauges(name, help, each(value))?;
    }
    for (name, help, value) in DATABASE_COUNTERS {
        page.counters(name, help, each(value))?;
    }
    Ok(())
}

fn syncs(server: &Server, page: &mut Page<'_>) -> Result {
    let (mut counts, mut sum_us) = ([0; GROUPS], 0);
    for database in server.instance.store.opened() {
        let (one, us) = database.log.timing().read();
        for (count, more) in counts.iter_mut().zip(one) {
            *count += more;
        }
        sum_us += us;
    }
    let bounds = BOUNDS_US.iter().map(|us| *us as f64 / 1e6);
    let latencies = Latencies {
        buckets: bounds.chain([f64::INFINITY]).zip(counts).collect(),
        sum: sum_us as f64 / 1e6,
    };
    page.histogram(
        "tandem_fsync_duration_seconds",
        "Duration of an fsync of the log.",
        &latencies,
    )?;
    page.gauge(
        "tandem_fsync_age_seconds",
        "Time since the last fsync. Grows if the disk hangs.",
        seconds(server.instance.syncer.age_ms()),
    )
}

fn links(server: &Server, page: &mut Page<'_>) -> Result {
    let refills = server.links().map_or(0, |it| read(&it.shared.refills));
    page.counter(
        "tandem_refills",
        "Full resyncs begun by an instance that had keys.",
        refills,
    )?;
    let Some(links) = server.links() else {
        return Ok(());
    };
    let (dialled, receivers) = links.status();
    pulled_links(&dialled, page)?;
    served_links(&receivers, page)?;
    let reservations = links.reservations();
    let owner = |owner: &str| [("owner", owner.to_owned())];
    page.gauges(
        "tandem_reserved_log_bytes",
        "Bytes of the log that are kept for a receiver.",
        reservations
            .iter()
            .map(|one| (owner(&one.owner), one.log_bytes)),
    )?;
    page.gauges(
        "tandem_reservation_lost",
        "Whether a receiver needs a full resync because its log was purged.",
        reservations
            .iter()
            .map(|one| (owner(&one.owner), u32::from(one.needs_full_resync))),
    )?;
    let (full, partial) = links.served();
    let counters = [
        (
            "tandem_full_resyncs_served",
            "Full resyncs served to other instances.",
            full,
        ),
        (
            "tandem_partial_resyncs_served",
            "Partial resyncs served to other instances.",
            partial,
        ),
        (
            "tandem_partial_resyncs_refused",
            "Partial resyncs refused because the log was purged.",
            links.refused_places(),
        ),
        (
            "tandem_duplicate_records",
            "Records that were received more than once.",
            links.duplicates(),
        ),
    ];
    for (name, help, value) in counters {
        page.counter(name, help, value)?;
    }
    page.gauge(
        "tandem_replicas_in_sync",
        "Replicas that count for min-replicas-to-write.",
        server.good_replicas(),
    )
}

/// Labels of a link, by kind and address of the other side.
fn link_labels(kind: &'static str, host: &str, port: u16) -> [(&'static str, String); 2] {
    [
        ("kind", kind.to_owned()),
        ("peer", format!("{host}:{port}")),
    ]
}

/// Writes 1 for the current state of each link and 0 for the others.
fn link_states(
    name: &str,
    help: &str,
    links: impl Iterator<Item = ([(&'static str, String); 2], LinkState)>,
    page: &mut Page<'_>,
) -> Result {
    let samples = links.flat_map(|(labels, current)| {
        LinkState::ALL.map(|state| {
            let labels = (labels.clone(), [("state", state.as_str())]);
            (labels, u32::from(state == current))
        })
    });
    page.gauges(name, help, samples)
}

/// Writes the metrics of links that this instance dials.
fn pulled_links(dialled: &[LinkStatus], page: &mut Page<'_>) -> Result {
    let labels = |link: &LinkStatus| link_labels(link.kind.as_str(), &link.host, link.port);
    link_states(
        "tandem_link_state",
        "Links that this instance pulls over: 1 for the state of each, 0 for the others.",
        dialled.iter().map(|link| (labels(link), link.state)),
        page,
    )?;
    page.gauges(
        "tandem_link_lag_records",
        "Records that the source holds and this instance has not applied.",
        dialled.iter().map(|link| (labels(link), link.lag_records)),
    )?;
    page.gauges(
        "tandem_link_lag_seconds",
        "Time since all records of the source were last known to be applied; 0 while they are.",
        dialled
            .iter()
            .map(|link| (labels(link), seconds(link.lag_ms))),
    )?;
    page.gauges(
        "tandem_link_last_message_age_seconds",
        "Time since anything came from the source; absent before the first contact.",
        dialled
            .iter()
            .filter_map(|link| Some((labels(link), seconds(link.last_contact_ms?)))),
    )?;
    page.counters(
        "tandem_full_resyncs",
        "Full resyncs received, by link.",
        dialled.iter().map(|link| (labels(link), link.full_resyncs)),
    )?;
    page.counters(
        "tandem_partial_resyncs",
        "Continuations from the log received, by link.",
        dialled
            .iter()
            .map(|link| (labels(link), link.partial_resyncs)),
    )
}

/// Name, help text and value of a metric of receivers.
type OfReceiver = (&'static str, &'static str, fn(&ReceiverStatus) -> f64);

/// Writes the metrics of receivers.
fn served_links(receivers: &[ReceiverStatus], page: &mut Page<'_>) -> Result {
    let labels = |one: &ReceiverStatus| link_labels(one.kind.as_str(), &one.host, one.port);
    link_states(
        "tandem_receiver_state",
        "Receivers that pull from this instance: 1 for the state of each, 0 for the others.",
        receivers.iter().map(|one| (labels(one), one.state)),
        page,
    )?;
    let families: [OfReceiver; 4] = [
        (
            "tandem_receiver_lag_records",
            "Records held here that a receiver has not acknowledged.",
            |one| one.lag_records as f64,
        ),
        (
            "tandem_receiver_lag_bytes",
            "Bytes of log that a receiver has not applied.",
            |one| one.lag_bytes as f64,
        ),
        (
            "tandem_receiver_lag_seconds",
            "Time since what a receiver has made durable last reached the end of the log.",
            |one| seconds(one.last_durable_ms),
        ),
        (
            "tandem_receiver_ack_age_seconds",
            "Time since a receiver's last ack.",
            |one| seconds(one.last_ack_ms),
        ),
    ];
    for (name, help, value) in families {
        let samples = receivers.iter().map(|one| (labels(one), value(one)));
        page.gauges(name, help, samples)?;
    }
    Ok(())
}
