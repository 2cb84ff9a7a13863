//! Keys that tune and monitor a server: throttles, reactions to faults, timers, the slow log and events.

use super::Change::{AtRunTime, AtStart};
use super::words::LOST_PLACE_WORDS;
use super::{Key, Read, key, show};
use crate::EventClasses;
use crate::value;
use std::time::Duration;

pub(super) static KEYS: &[Key] = &[
    key!(
        "write-throttling",
        AtRunTime,
        One,
        |c, v| c.write_throttling = v.parse()?,
        |c| c.write_throttling.to_string()
    ),
    key!(
        "write-throttling-by-size",
        AtRunTime,
        One,
        |c, v| c.write_throttling_by_size = v.parse()?,
        |c| c.write_throttling_by_size.to_string()
    ),
    key!(
        "read-throttling",
        AtRunTime,
        One,
        |c, v| c.read_throttling = v.parse()?,
        |c| c.read_throttling.to_string()
    ),
    key!(
        "on-lost-place",
        AtRunTime,
        One,
        |c, v| c.on_lost_place = value::choice(v, LOST_PLACE_WORDS)?,
        |c| show::word(LOST_PLACE_WORDS, c.on_lost_place)
    ),
    key!(
        "accept-damaged-data",
        AtStart,
        One,
        |c, v| c.accept_damaged_data = value::flag(v)?,
        |c| show::yes_no(c.accept_damaged_data)
    ),
    key!(
        "disable-thp",
        AtStart,
        One,
        |c, v| c.disable_thp = value::flag(v)?,
        |c| show::yes_no(c.disable_thp)
    ),
    key!(
        "hz",
        AtRunTime,
        One,
        // Redis clamps the value, too.
        |c, v| c.hz = value::number(v, 0..=u32::MAX)?.clamp(1, 500),
        |c| c.hz.to_string()
    ),
    key!(
        "busy-reply-threshold" | "lua-time-limit",
        AtRunTime,
        One,
        |c, v| c.busy_reply_threshold =
            Duration::from_millis(value::number(v, 0..=i64::MAX as u64)?),
        |c| c.busy_reply_threshold.as_millis().to_string()
    ),
    key!(
        "slowlog-log-slower-than" | "commandlog-execution-slower-than",
        AtRunTime,
        One,
        |c, v| c.slowlog_log_slower_than = value::number(v, -1..=i64::MAX)?,
        |c| c.slowlog_log_slower_than.to_string()
    ),
    key!(
        "slowlog-max-len" | "commandlog-slow-execution-max-len",
        AtRunTime,
        One,
        |c, v| c.slowlog_max_len = value::number(v, 0..=u32::MAX)?,
        |c| c.slowlog_max_len.to_string()
    ),
    key!(
        "latency-monitor-threshold",
        AtRunTime,
        One,
        |c, v| c.latency_monitor_threshold = value::number(v, 0..=i64::MAX as u64)?,
        |c| c.latency_monitor_threshold.to_string()
    ),
    key!(
        "notify-keyspace-events",
        AtRunTime,
        One,
        |c, v| c.notify_keyspace_events = EventClasses::parse(v)?,
        |c| c.notify_keyspace_events.show()
    ),
];
