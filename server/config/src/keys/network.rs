//! Keys of the listeners, TLS and client connections.

use super::Change::{AtRunTime, AtStart};
use super::words::AUTH_CLIENTS_WORDS;
use super::{Key, Read, key, read, show};
use crate::value::{self, GIB, MIB, SECONDS_MAX};

pub(super) static KEYS: &[Key] = &[
    key!(
        "port",
        AtStart,
        One,
        |c, v| c.port = value::port_or_none(v)?,
        |c| c.port.to_string()
    ),
    key!(
        "tls-port",
        AtStart,
        One,
        |c, v| c.tls_port = value::port_or_none(v)?,
        |c| c.tls_port.to_string()
    ),
    key!(
        "tls-cert-file",
        AtRunTime,
        One,
        |c, v| c.tls_cert_file = read::path(v),
        |c| show::path(c.tls_cert_file.as_ref())
    ),
    key!(
        "tls-key-file",
        AtRunTime,
        One,
        |c, v| c.tls_key_file = read::path(v),
        |c| show::path(c.tls_key_file.as_ref())
    ),
    key!(
        "tls-ca-cert-file",
        AtRunTime,
        One,
        |c, v| c.tls_ca_cert_file = read::path(v),
        |c| show::path(c.tls_ca_cert_file.as_ref())
    ),
    key!(
        "tls-auth-clients",
        AtRunTime,
        One,
        |c, v| c.tls_auth_clients = value::choice(v, AUTH_CLIENTS_WORDS)?,
        |c| show::word(AUTH_CLIENTS_WORDS, c.tls_auth_clients)
    ),
    key!(
        "tls-replication",
        AtRunTime,
        One,
        |c, v| c.tls_replication = value::flag(v)?,
        |c| show::yes_no(c.tls_replication)
    ),
    key!(
        "tls-allow-plaintext",
        AtRunTime,
        One,
        |c, v| c.tls_allow_plaintext = value::flag(v)?,
        |c| show::yes_no(c.tls_allow_plaintext)
    ),
    key!(
        "bind",
        AtStart,
        Words,
        |c, v| c.bind = value::bind(v)?,
        |c| show::join(&c.bind)
    ),
    key!(
        "rw-port",
        AtStart,
        One,
        |c, v| c.rw_port = read::rw_port(v)?,
        |c| show::rw_port(c.rw_port)
    ),
    key!(
        "rw-port-writer-only",
        AtRunTime,
        One,
        |c, v| c.rw_port_writer_only = value::flag(v)?,
        |c| show::yes_no(c.rw_port_writer_only)
    ),
    key!(
        "metrics-port",
        AtStart,
        One,
        |c, v| c.metrics_port = value::number(v, 0..=65_535)?,
        |c| c.metrics_port.to_string()
    ),
    key!(
        "metrics-bind",
        AtStart,
        Words,
        |c, v| c.metrics_bind = if v == [""] {
            Vec::new()
        } else {
            value::bind(v)?
        },
        |c| show::join(&c.metrics_bind)
    ),
    key!(
        "tcp-backlog",
        AtStart,
        One,
        |c, v| c.tcp_backlog = value::number(v, 1..=i32::MAX as u32)?,
        |c| c.tcp_backlog.to_string()
    ),
    key!(
        "tcp-keepalive",
        AtStart,
        One,
        |c, v| c.tcp_keepalive = value::seconds_or_never(v, SECONDS_MAX)?,
        |c| show::seconds_or_never(c.tcp_keepalive)
    ),
    key!(
        "io-threads" | "server-threads",
        AtStart,
        One,
        |c, v| c.io_threads = value::number(v, 0..=128)?,
        |c| c.io_threads.to_string()
    ),
    key!(
        "maxclients",
        AtRunTime,
        One,
        |c, v| c.maxclients = value::number(v, 1..=u32::MAX)?,
        |c| c.maxclients.to_string()
    ),
    key!(
        "timeout",
        AtRunTime,
        One,
        |c, v| c.timeout = value::seconds_or_never(v, SECONDS_MAX)?,
        |c| show::seconds_or_never(c.timeout)
    ),
    key!(
        "proto-max-bulk-len",
        AtStart,
        One,
        |c, v| c.proto_max_bulk_len = value::size(v, MIB..=512 * MIB)?,
        |c| c.proto_max_bulk_len.to_string()
    ),
    key!(
        "client-query-buffer-limit",
        AtStart,
        One,
        |c, v| c.client_query_buffer_limit = value::size(v, MIB..=4 * GIB - MIB)?,
        |c| c.client_query_buffer_limit.to_string()
    ),
    key!(
        "client-output-buffer-limit",
        AtRunTime,
        Words,
        |c, v| read::output_limits(&mut c.client_output_buffer_limit, v)?,
        |c| show::output_limits(&c.client_output_buffer_limit)
    ),
    key!(
        "extended-replies",
        AtRunTime,
        One,
        |c, v| c.extended_replies = value::flag(v)?,
        |c| show::yes_no(c.extended_replies)
    ),
    key!(
        "tracking-table-max-keys",
        AtRunTime,
        One,
        |c, v| c.tracking_table_max_keys = value::number(v, 0..=usize::MAX)?,
        |c| c.tracking_table_max_keys.to_string()
    ),
];
