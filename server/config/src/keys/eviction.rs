//! Keys of a cache.

use super::Change::AtRunTime;
use super::{Key, Read, key};
use crate::{EvictionPolicy, value};

pub(super) static KEYS: &[Key] = &[
    key!(
        "maxmemory-policy",
        AtRunTime,
        One,
        |c, v| c.eviction.policy = value::choice(v, EvictionPolicy::WORDS)?,
        |c| c.eviction.policy.name().to_owned()
    ),
    key!(
        "maxdata",
        AtRunTime,
        One,
        |c, v| c.eviction.maxdata = value::size(v, 0..=u64::MAX / 2)?,
        |c| c.eviction.maxdata.to_string()
    ),
    key!(
        "maxmemory-samples",
        AtRunTime,
        One,
        |c, v| c.eviction.samples = value::number(v, 0..=u32::MAX)?,
        |c| c.eviction.samples.to_string()
    ),
    key!(
        "lfu-log-factor",
        AtRunTime,
        One,
        |c, v| c.eviction.lfu_log_factor = value::number(v, 0..=u32::MAX)?,
        |c| c.eviction.lfu_log_factor.to_string()
    ),
    key!(
        "lfu-decay-time",
        AtRunTime,
        One,
        |c, v| c.eviction.lfu_decay_minutes = value::number(v, 0..=u32::MAX)?,
        |c| c.eviction.lfu_decay_minutes.to_string()
    ),
];
