//! Keys of the databases and their logs.

use super::Change::{AtRunTime, AtStart};
use super::words::{DIRECT_READS_WORDS, FSYNC_WORDS};
use super::{Key, Read, key, read, show};
use crate::value::{self, GIB, MIB};

pub(super) static KEYS: &[Key] = &[
    key!(
        "stream-node-max-entries",
        AtRunTime,
        One,
        |c, v| c.stream_node_max_entries = value::number(v, 0..=usize::MAX)?,
        |c| c.stream_node_max_entries.to_string()
    ),
    key!(
        "stream-node-max-bytes",
        AtRunTime,
        One,
        |c, v| c.stream_node_max_bytes = value::size(v, 0..=i64::MAX as u64)?,
        |c| c.stream_node_max_bytes.to_string()
    ),
    key!(
        "stream-idmp-duration",
        AtRunTime,
        One,
        |c, v| c.stream_idmp_duration = value::number(v, 1..=86_400)?,
        |c| c.stream_idmp_duration.to_string()
    ),
    key!(
        "stream-idmp-maxsize",
        AtRunTime,
        One,
        |c, v| c.stream_idmp_maxsize = value::number(v, 1..=10_000)?,
        |c| c.stream_idmp_maxsize.to_string()
    ),
    key!(
        "dir" | "db-path",
        AtStart,
        One,
        |c, v| c.dir = read::path(v).ok_or("the path of a directory")?,
        |c| c.dir.display().to_string()
    ),
    key!(
        "databases",
        AtStart,
        One,
        |c, v| c.databases = value::number(v, 1..=256)?,
        |c| c.databases.to_string()
    ),
    key!(
        "maxmemory",
        AtRunTime,
        One,
        |c, v| c.maxmemory = value::size(v, 0..=u64::MAX)?,
        |c| c.maxmemory.to_string()
    ),
    key!(
        "appendfsync",
        AtRunTime,
        One,
        |c, v| c.appendfsync = value::choice(v, FSYNC_WORDS)?,
        |c| show::word(FSYNC_WORDS, c.appendfsync)
    ),
    key!(
        "direct-reads",
        AtRunTime,
        One,
        |c, v| c.direct_reads = value::choice(v, DIRECT_READS_WORDS)?,
        |c| show::word(DIRECT_READS_WORDS, c.direct_reads)
    ),
    key!(
        "binlog-file-size",
        AtStart,
        One,
        |c, v| c.binlog_file_size = value::size(v, MIB..=2 * GIB)?,
        |c| c.binlog_file_size.to_string()
    ),
    key!(
        "expire-logs-days",
        AtRunTime,
        One,
        |c, v| c.expire_logs_days = value::number(v, 1..=36_500)?,
        |c| c.expire_logs_days.to_string()
    ),
    key!(
        "expire-logs-nums",
        AtRunTime,
        One,
        |c, v| c.expire_logs_nums = value::number(v, 1..=1_000_000)?,
        |c| c.expire_logs_nums.to_string()
    ),
    key!(
        "binlog-size-max",
        AtRunTime,
        One,
        |c, v| c.binlog_size_max = value::size(v, 0..=u64::MAX)?,
        |c| c.binlog_size_max.to_string()
    ),
    key!(
        "binlog-space-percent",
        AtRunTime,
        One,
        |c, v| c.binlog_space_percent = value::number(v, 1..=100)?,
        |c| c.binlog_space_percent.to_string()
    ),
];
