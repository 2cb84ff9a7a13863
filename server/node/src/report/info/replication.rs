//! The section `Replication`, with the fields of Redis and of Pika.
//!
//! Offsets are numbers of records in all databases. They have the same meaning on all instances, so
//! the offset of a replica can be compared with that of its primary.

use super::text::{field, line};
use crate::state::server::Server;
use tandem_instance::identity::Meta;
use tandem_merge::VersionVector;
use tandem_proto::status::{LinkKind, LinkState, LinkStatus, ReceiverStatus};
use tandem_store::{Database, Lsn};

fn records(vv: &VersionVector) -> u64 {
    vv.rows().map(|(_, row)| row.high).sum()
}

/// Returns the number of records in all databases.
pub fn offset(server: &Server) -> u64 {
    let opened = server.instance.store.opened();
    opened
        .map(|database| records(&database.commit().history.vv))
        .sum()
}

/// Returns the number of records that were purged from the logs.
fn base_offset(server: &Server) -> u64 {
    let opened = server.instance.store.opened();
    opened
        .map(|database| records(&database.commit().history.base))
        .sum()
}

pub(super) fn about(server: &Server, out: &mut String) {
    let meta = server.instance.meta();
    let (dialled, receivers) = server.links().map_or_default(|links| links.status());
    let held = offset(server);
    line(out, "# Replication");
    if server.instance.acts_as_primary() {
        super::import::about_master(&server.instance, out);
    } else {
        let link = dialled.iter().find(|one| one.kind == LinkKind::Replica);
        about_link(server, &meta, link, held, out);
    }
    about_receivers(server, &receivers, held, out);
    about_reservations(server, out);
    field(out, "master_failover_state", server.failover.phase().name());
    field(out, "ReplicationID", &meta.cluster_id);
    field(out, "master_replid", &meta.cluster_id);
    field(out, "master_replid2", "0".repeat(40));
    field(out, "master_repl_offset", held);
    field(out, "second_repl_offset", -1);
    let (size, files) = {
        let config = server.instance.config.read();
        (config.binlog_file_size, u64::from(config.expire_logs_nums))
    };
    let base = base_offset(server);
    field(out, "repl_backlog_active", 1);
    field(out, "repl_backlog_size", size.saturating_mul(files));
    field(out, "repl_backlog_first_byte_offset", base + 1);
    field(out, "repl_backlog_histlen", held.saturating_sub(base));
    let feed = server.feed.status();
    field(out, "psync_followers", feed.followers);
    field(out, "psync_offset", feed.offset);
    field(out, "psync_snapshots", feed.snapshots);
    let eligible = server.instance.not_eligible().is_none();
    field(out, "is_eligible_for_master_election", eligible);
    for database in server.instance.store.opened() {
        about_log(server, database, out);
    }
}

/// Writes the fields that only a replica has.
fn about_link(
    server: &Server,
    meta: &Meta,
    link: Option<&LinkStatus>,
    held: u64,
    out: &mut String,
) {
    let priority = server.instance.config.read().replica_priority;
    let state = link.map(|link| link.state);
    let up = state == Some(LinkState::Streaming);
    let idle_ms = link.and_then(|link| link.last_contact_ms);
    field(out, "role", "slave");
    if let Some(primary) = &meta.follow {
        field(out, "master_host", &primary.host);
        field(out, "master_port", primary.port);
    }
    field(out, "master_link_status", if up { "up" } else { "down" });
    let timeout = idle_ms.map_or(-1, |ms| (ms / 1000) as i64);
    field(out, "master_last_io_seconds_ago", timeout);
    let syncing =
        state == Some(LinkState::FullResync) || server.instance.time_in_first_copy().is_some();
    field(out, "master_sync_in_progress", u8::from(syncing));
    if let Some(transfer) = link.and_then(|link| link.transfer) {
        field(out, "master_sync_total_bytes", transfer.total_bytes);
        field(out, "master_sync_read_bytes", transfer.done_bytes);
        field(out, "master_sync_left_bytes", transfer.left_bytes());
        field(out, "master_sync_perc", transfer.percent());
        field(out, "master_sync_last_io_seconds_ago", timeout);
        let left = transfer.seconds_left.map_or(-1, |seconds| seconds as i64);
        field(out, "master_sync_eta_seconds", left);
    }
    field(out, "slave_read_repl_offset", held);
    field(out, "slave_repl_offset", held);
    if !up {
        let since_start = server.instance.started.elapsed().as_millis() as u64;
        let down_ms = idle_ms.unwrap_or(since_start);
        field(out, "master_link_down_since_seconds", down_ms / 1000);
    }
    field(out, "repl_connect_status", connect_status(state));
    if let Some(link) = link {
        field(out, "slave_lag_records", link.lag_records);
        if !link.reason.is_empty() {
            field(out, "master_link_error", &link.reason);
        }
    }
    field(out, "slave_priority", priority);
    // Always 1: a replica cannot write, whatever `replica-read-only` says.
    field(out, "slave_read_only", 1);
    field(out, "replica_announced", 1);
}

/// Returns Pika's name for the state of a link.
fn connect_status(state: Option<LinkState>) -> &'static str {
    match state {
        Some(LinkState::Streaming) => "connected",
        Some(LinkState::FullResync) => "syncing_full",
        Some(LinkState::Connecting) => "connecting",
        Some(LinkState::LostPlace | LinkState::Refused) => "error",
        None => "no_connect",
    }
}

fn about_receivers(server: &Server, receivers: &[ReceiverStatus], held: u64, out: &mut String) {
    let replicas: Vec<_> = receivers
        .iter()
        .filter(|one| one.kind == LinkKind::Replica)
        .collect();
    field(out, "connected_slaves", replicas.len());
    if server.instance.config.read().min_replicas_to_write > 0 {
        field(out, "min_slaves_good_slaves", server.good_replicas());
    }
    if let Some(quorum) = server.instance.quorum_status() {
        field(out, "quorum_term", quorum.promised);
        let mode = quorum.charter.map_or_default(|it| it.mode);
        field(out, "quorum_elections", mode);
        if let Some(obstacle) = quorum.obstacle {
            field(out, "quorum_obstacle", obstacle);
        }
        field(out, "quorum_restored", u8::from(quorum.restored.is_some()));
        if let Some(leader) = quorum.leader {
            let is_changing = leader.pending.is_some() || (mode.is_binding() && !leader.is_settled);
            field(out, "quorum_change_pending", u8::from(is_changing));
            field(out, "quorum_voters", leader.voters.current.len());
            field(out, "quorum_voters_in_sync", leader.in_sync.len());
        }
    }
    // A replica may connect before it has adopted the server id of its primary.
    let server_id = server.instance.meta().server_id;
    for (at, replica) in replicas.iter().enumerate() {
        let state = match replica.state {
            LinkState::Streaming => "online",
            LinkState::FullResync => "send_bulk",
            _ => "wait_bgsave",
        };
        // Lettuce skips this line if a name in it has an underscore. `sid` is Pika's.
        let text = format!(
            "ip={},port={},state={state},offset={},lag={},sid={server_id}",
            replica.host,
            replica.port,
            held.saturating_sub(replica.lag_records),
            replica.last_ack_ms / 1000,
        );
        field(out, &format!("slave{at}"), text);
        field(out, &format!("replica{at}_lag_bytes"), replica.lag_bytes);
    }
}

/// Writes a line for each reservation: absence of its owner in seconds and size of the log it
/// keeps.
fn about_reservations(server: &Server, out: &mut String) {
    let reservations = server.links().map(|links| links.reservations());
    for (at, one) in reservations.iter().flatten().enumerate() {
        let text = format!(
            "owner={},away={},log_bytes={},needs_full_resync={}",
            one.owner,
            one.away_ms.unwrap_or(0) / 1000,
            one.log_bytes,
            u8::from(one.needs_full_resync),
        );
        field(out, &format!("reservation{at}"), text);
    }
}

/// Writes Pika's line about the log of a database: its end, and the file up to which it may be
/// purged.
fn about_log(server: &Server, database: &Database, out: &mut String) {
    let position = database.commit().position();
    let needed = server.log_needed_from(database);
    let replay_from = database.replay_from().min(needed.unwrap_or(Lsn::MAX));
    let segments = database.log.segments();
    let purgeable = segments
        .windows(2)
        .rfind(|pair| pair[1].base <= replay_from)
        .map(|pair| format!("write2file{}", pair[0].number));
    let text = format!(
        "binlog_offset={} {},safety_purge={}",
        position.segment,
        position.offset,
        purgeable.as_deref().unwrap_or("none"),
    );
    field(out, &format!("db{}", database.number), text);
}
