//! Keys of replication: the identity of this instance, and its links to replicas, peers and other clusters.

use super::Change::{AtRunTime, AtStart, ByCommand};
use super::words::{ABSENT_SITE_WORDS, BOOT_ROLE_WORDS};
use super::{Key, Read, key, read, show};
use crate::SERVER_ID_MAX;
use crate::value::{self, GIB, MIB, SECONDS_MAX};
use tandem_proto::ServerId;

pub(super) static KEYS: &[Key] = &[
    key!(
        "server-id",
        AtRunTime,
        One,
        |c, v| c.server_id = ServerId(value::number(v, 0..=SERVER_ID_MAX)?),
        |c| c.server_id.to_string()
    ),
    key!(
        "cluster-id",
        AtStart,
        One,
        |c, v| c.cluster_id = value::cluster_id(v)?,
        |c| c.cluster_id.clone().unwrap_or_default()
    ),
    key!(
        "boot-role",
        AtStart,
        One,
        |c, v| c.boot_role = value::choice(v, BOOT_ROLE_WORDS)?,
        |c| show::word(BOOT_ROLE_WORDS, c.boot_role)
    ),
    key!(
        "replicaof" | "slaveof",
        ByCommand("REPLICAOF HOST PORT"),
        Words,
        |c, v| c.replicaof = value::address(v)?,
        |c| show::address(c.replicaof.as_ref())
    ),
    key!(
        "double-master-ip",
        AtRunTime,
        One,
        |c, v| c.double_master_ip = read::host(v)?.unwrap_or_default(),
        |c| c.double_master_ip.clone()
    ),
    key!(
        "double-master-port",
        AtRunTime,
        One,
        |c, v| c.double_master_port = value::port_or_none(v)?,
        |c| c.double_master_port.to_string()
    ),
    key!(
        "double-master-server-id",
        AtRunTime,
        One,
        |c, v| c.double_master_server_id = ServerId(value::number(v, 0..=SERVER_ID_MAX)?),
        |c| c.double_master_server_id.to_string()
    ),
    key!(
        "replica-priority" | "slave-priority",
        AtRunTime,
        One,
        |c, v| c.replica_priority = value::number(v, 0..=i32::MAX as u32)?,
        |c| c.replica_priority.to_string()
    ),
    key!(
        "replica-serve-stale-data" | "slave-serve-stale-data",
        AtRunTime,
        One,
        |c, v| c.replica_serve_stale_data = value::flag(v)?,
        |c| show::yes_no(c.replica_serve_stale_data)
    ),
    key!(
        "replica-read-only" | "slave-read-only",
        AtRunTime,
        One,
        |c, v| c.replica_read_only = value::flag(v)?,
        |c| show::yes_no(c.replica_read_only)
    ),
    key!(
        "replica-announce-ip" | "slave-announce-ip",
        AtStart,
        One,
        |c, v| c.replica_announce_ip = read::host(v)?,
        |c| c.replica_announce_ip.clone().unwrap_or_default()
    ),
    key!(
        "replica-announce-port" | "slave-announce-port",
        AtStart,
        One,
        |c, v| c.replica_announce_port = if v == "0" {
            None
        } else {
            Some(value::port(v)?)
        },
        |c| c.replica_announce_port.unwrap_or(0).to_string()
    ),
    key!(
        "repl-timeout",
        AtRunTime,
        One,
        |c, v| c.repl_timeout = value::seconds(v, 1..=SECONDS_MAX)?,
        |c| show::seconds(c.repl_timeout)
    ),
    key!(
        "repl-ping-replica-period" | "repl-ping-slave-period",
        AtRunTime,
        One,
        |c, v| c.repl_ping_replica_period = value::seconds(v, 1..=SECONDS_MAX)?,
        |c| show::seconds(c.repl_ping_replica_period)
    ),
    key!(
        "min-replicas-to-write" | "min-slaves-to-write",
        AtRunTime,
        One,
        |c, v| c.min_replicas_to_write = value::number(v, 0..=1000)?,
        |c| c.min_replicas_to_write.to_string()
    ),
    key!(
        "min-replicas-max-lag" | "min-slaves-max-lag",
        AtRunTime,
        One,
        |c, v| c.min_replicas_max_lag = value::seconds(v, 0..=SECONDS_MAX)?,
        |c| show::seconds(c.min_replicas_max_lag)
    ),
    key!(
        "throttle-bytes-per-second",
        AtRunTime,
        One,
        |c, v| c.throttle_bytes_per_second = value::size(v, 0..=u64::MAX)?,
        |c| c.throttle_bytes_per_second.to_string()
    ),
    key!(
        "max-rsync-parallel-num",
        AtStart,
        One,
        |c, v| c.max_rsync_parallel_num = value::number(v, 1..=64)?,
        |c| c.max_rsync_parallel_num.to_string()
    ),
    key!(
        "sync-window-bytes",
        AtRunTime,
        One,
        |c, v| c.sync_window_bytes = value::size(v, MIB..=4 * GIB)?,
        |c| c.sync_window_bytes.to_string()
    ),
    key!(
        "sync-window-size",
        AtRunTime,
        One,
        |c, v| c.sync_window_size = value::number(v, 1..=90_000)?,
        |c| c.sync_window_size.to_string()
    ),
    key!(
        "max-clock-skew",
        AtRunTime,
        One,
        |c, v| c.max_clock_skew = value::seconds(v, 0..=86_400)?,
        |c| show::seconds(c.max_clock_skew)
    ),
    key!(
        "member-absence-bound",
        AtStart,
        One,
        |c, v| c.member_absence_bound = value::seconds(v, 1..=SECONDS_MAX)?,
        |c| show::seconds(c.member_absence_bound)
    ),
    key!("hub", AtRunTime, One, |c, v| c.hub = value::flag(v)?, |c| {
        show::yes_no(c.hub)
    }),
    key!(
        "peer-log-limit",
        AtRunTime,
        One,
        |c, v| c.peer_log_limit = value::size(v, 0..=u64::MAX)?,
        |c| c.peer_log_limit.to_string()
    ),
    key!(
        "peer-log-max-age",
        AtRunTime,
        One,
        |c, v| c.peer_log_max_age = value::seconds_or_never(v, SECONDS_MAX)?,
        |c| show::seconds_or_never(c.peer_log_max_age)
    ),
    key!(
        "return-timeout",
        AtRunTime,
        One,
        |c, v| c.return_timeout = value::seconds_or_forever(v, SECONDS_MAX)?,
        |c| show::seconds_or_forever(c.return_timeout)
    ),
    key!(
        "max-site-lag",
        AtRunTime,
        One,
        |c, v| c.max_site_lag = value::seconds_or_never(v, SECONDS_MAX)?,
        |c| show::seconds_or_never(c.max_site_lag)
    ),
    key!(
        "on-absent-site",
        AtRunTime,
        One,
        |c, v| c.on_absent_site = value::choice(v, ABSENT_SITE_WORDS)?,
        |c| show::word(ABSENT_SITE_WORDS, c.on_absent_site)
    ),
    key!(
        "duplication-port",
        AtStart,
        One,
        |c, v| c.duplication_port = value::number(v, 0..=65_535)?,
        |c| c.duplication_port.to_string()
    ),
    key!(
        "duplication-enabled",
        AtRunTime,
        One,
        |c, v| c.duplication_enabled = value::flag(v)?,
        |c| show::yes_no(c.duplication_enabled)
    ),
];
