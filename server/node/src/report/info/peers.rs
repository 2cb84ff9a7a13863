//! The section `Peers`: other groups and the links with them in both directions.

use super::text::{field, line};
use crate::state::server::Server;
use tandem_instance::identity::Target;
use tandem_proto::status::{LinkKind, LinkState};

/// Whether there are other groups.
pub(super) fn are_declared(server: &Server) -> bool {
    !server.instance.meta().peers.is_empty() || server.instance.catalog.is_in_use()
}

pub(super) fn about(server: &Server, out: &mut String) {
    let meta = server.instance.meta();
    let links = server.links().map(|links| links.status());
    let (dialled, receivers) = links.unwrap_or_default();
    let is_hub = server.instance.config.read().hub;
    line(out, "# Peers");
    field(out, "hub", u8::from(is_hub));
    field(out, "peers", meta.peers.len());
    for (at, peer) in meta.peers.iter().enumerate() {
        let target = &peer.target;
        let mut links = dialled.iter().filter(|one| one.kind == LinkKind::Peer);
        let link = links.find(|one| one.port == target.port && one.host == target.host);
        let received = link.map_or_else(String::new, |link| {
            format!(
                ",state={},lag_records={},lag_seconds={},full_resyncs={}",
                link.state.as_str(),
                link.lag_records,
                link.lag_ms / 1000,
                link.full_resyncs
            )
        });
        let mut receivers = receivers.iter().filter(|one| one.kind == LinkKind::Peer);
        let receiver = receivers.find(|one| one.server_id == peer.server_id);
        let sent = match receiver {
            Some(one) => format!(
                ",send_state={},send_lag_records={},send_lag_bytes={},send_lag_seconds={}",
                one.state.as_str(),
                one.lag_records,
                one.lag_bytes,
                one.last_durable_ms / 1000
            ),
            None => format!(",send_state={}", LinkState::Connecting.as_str()),
        };
        let (server_id, Target { host, port }) = (peer.server_id, target);
        let text = format!("server_id={server_id},ip={host},port={port}{received}{sent}");
        field(out, &format!("peer{at}"), text);
        if let Some(link) = link.filter(|link| !link.reason.is_empty()) {
            field(out, &format!("peer{at}_error"), &link.reason);
        }
    }
    about_sites(server, out);
}

fn about_sites(server: &Server, out: &mut String) {
    for (at, group) in server.instance.group_lags().into_iter().enumerate() {
        let lag = group
            .lag_ms
            .map_or_else(|| "-1".to_owned(), |it| it.to_string());
        let text = format!("server_id={},lag_ms={lag}", group.server_id);
        field(out, &format!("site{at}"), text);
    }
    if let Some(wait) = server.instance.freshness.wait() {
        field(out, "returning", wait);
    }
    if let Some(reason) = server.site_hold.reason() {
        field(out, "held_writes", reason);
    }
}
