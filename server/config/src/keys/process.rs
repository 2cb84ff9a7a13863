//! Keys that concern the process: how it is started, found by clients and logged.

use super::Change::{AtRunTime, AtStart};
use super::words::{LOG_LEVEL_WORDS, SUPERVISED_WORDS};
use super::{Key, Read, key, read, show};
use crate::value;

pub(super) static KEYS: &[Key] = &[
    key!(
        "unixsocket",
        AtStart,
        One,
        |c, v| c.unixsocket = read::path(v),
        |c| show::path(c.unixsocket.as_ref())
    ),
    key!(
        "unixsocketperm",
        AtStart,
        One,
        |c, v| c.unixsocketperm = read::mode(v)?,
        |c| format!("{:o}", c.unixsocketperm)
    ),
    key!(
        "cluster-enabled",
        AtStart,
        One,
        |c, v| c.cluster_enabled = value::flag(v)?,
        |c| show::yes_no(c.cluster_enabled)
    ),
    key!(
        "sentinel-port",
        AtStart,
        One,
        |c, v| c.sentinel_port = value::number(v, 0..=65_535)?,
        |c| c.sentinel_port.to_string()
    ),
    key!(
        "sentinel-master-name",
        AtStart,
        One,
        |c, v| c.sentinel_master_name = read::master_name(v)?,
        |c| c.sentinel_master_name.clone()
    ),
    key!(
        "external-port-offset",
        AtStart,
        One,
        |c, v| c.external_port_offset = value::number(v, 0..=65_535)?,
        |c| c.external_port_offset.to_string()
    ),
    key!(
        "external-address",
        AtRunTime,
        Words,
        |c, v| c.external_address = read::contact(v)?,
        |c| show::join(c.external_address.as_slice())
    ),
    key!(
        "cluster-emulation",
        AtRunTime,
        Words,
        |c, v| c.cluster_emulation = value::address(v)?,
        |c| show::address(c.cluster_emulation.as_ref())
    ),
    key!(
        "daemonize",
        AtStart,
        One,
        |c, v| c.daemonize = value::flag(v)?,
        |c| show::yes_no(c.daemonize)
    ),
    key!(
        "supervised",
        AtStart,
        One,
        |c, v| c.supervised = value::choice(v, SUPERVISED_WORDS)?,
        |c| show::word(SUPERVISED_WORDS, c.supervised)
    ),
    key!(
        "pidfile",
        AtStart,
        One,
        |c, v| c.pidfile = read::path(v),
        |c| show::path(c.pidfile.as_ref())
    ),
    key!(
        "loglevel",
        AtStart,
        One,
        |c, v| c.loglevel = value::choice(v, LOG_LEVEL_WORDS)?,
        |c| show::word(LOG_LEVEL_WORDS, c.loglevel)
    ),
    key!(
        "logfile",
        AtStart,
        One,
        |c, v| c.logfile = read::path(v),
        |c| show::path(c.logfile.as_ref())
    ),
];
