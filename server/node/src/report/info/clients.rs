//! `INFO clients`.

use super::text::{field, line};
use crate::notify::unblock::fails_on_removal;
use crate::state::server::Server;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use tandem_execute::time_limit;
use tandem_proto::command::Access;

pub(super) fn about(server: &Server, out: &mut String) {
    line(out, "# Clients");
    field(out, "connected_clients", server.clients.count());
    field(out, "cluster_connections", 0);
    field(out, "maxclients", server.clients_max());
    let clients = server.clients.list();
    let input = clients
        .iter()
        .map(|(_, client)| client.live.buffered.load(Relaxed));
    field(
        out,
        "client_recent_max_input_buffer",
        input.max().unwrap_or(0),
    );
    let output = clients
        .iter()
        .map(|(_, client)| client.live.unsent.load(Relaxed));
    field(
        out,
        "client_recent_max_output_buffer",
        output.max().unwrap_or(0),
    );
    let postponed = clients.iter().filter(|(_, client)| client.is_postponed());
    let blocked = server.frontend.blocked.count() + postponed.count();
    field(out, "blocked_clients", blocked);
    let listening = clients.iter().filter(|(_, client)| client.is_listening());
    field(out, "pubsub_clients", listening.count());
    let watching = clients
        .iter()
        .filter(|(_, client)| client.live.watched.load(Relaxed) > 0);
    field(out, "watching_clients", watching.count());
    field(out, "tracking_clients", server.tracker.totals().clients);
    about_blocked(server, out);
}

fn about_blocked(server: &Server, out: &mut String) {
    let requests = server.frontend.blocked.list();
    let mut with_timeout = 0;
    // For each key, whether its removal wakes a client.
    let mut keys: BTreeMap<(u32, &[u8]), bool> = BTreeMap::new();
    for request in &requests {
        let args: Vec<&[u8]> = request.args.iter().map(Vec::as_slice).collect();
        with_timeout += usize::from(time_limit(request.spec, &args).is_some());
        for (key, access) in request.spec.keys_with_access(&args) {
            if access != Access::Insert {
                *keys.entry((request.selected, key)).or_default() |= fails_on_removal(request.spec);
            }
        }
    }
    field(out, "clients_in_timeout_table", with_timeout);
    field(out, "total_blocking_keys", keys.len());
    let woken_by_removal = keys.values().filter(|wakes| **wakes).count();
    field(out, "total_blocking_keys_on_nokey", woken_by_removal);
}

/// Returns the bytes in the buffers of all clients.
pub(super) fn buffered_bytes(server: &Server) -> u64 {
    let mut bytes = 0;
    for (_, client) in server.clients.list() {
        let live = &client.live;
        bytes += live.buffered.load(Relaxed)
            + live.unsent.load(Relaxed)
            + live.queued_bytes.load(Relaxed);
    }
    bytes
}
