//! `INFO` of a node: which node relays, the other nodes, and the links with the members.

use crate::node::{Node, REQUEST_TIMEOUT};
use crate::registry::{Member, Registry};
use crate::relay::plan::is_writer;
use crate::topology::status_within;
use futures::future::{join, join_all};
use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};
use tandem_proto::ServerId;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};

/// Renders all sections.
pub(crate) async fn render(node: &Node) -> String {
    let registry = node.registry().unwrap_or_default();
    let (own, others) = (node.status(), node.others());
    let relay = others.iter().chain([&own]).find(|one| one.relays.is_some());
    let relay = relay.and_then(|relay| Some((relay.id, registry.nodes.get(&relay.id)?)));
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let statistics = &node.statistics;
    let role = if own.relays.is_some() {
        "Primary"
    } else {
        "Secondary"
    };
    let mut out = Lines(String::new());
    out.line("# Server");
    out.line(format_args!("tandem_version:{}", env!("CARGO_PKG_VERSION")));
    out.line("\r\n# Stats");
    out.line(format_args!(
        "total_connections_received:{}",
        load(&statistics.connections)
    ));
    out.line(format_args!(
        "total_commands_processed:{}",
        load(&statistics.commands)
    ));
    out.line(format_args!("\r\n# Info for [{role}]"));
    let address = relay.map_or_else(String::new, |(_, relay)| relay.address.to_string());
    out.line(format_args!("primary:{address}"));
    out.line("\r\n# Pika-Hubs");
    for (id, other) in &registry.nodes {
        let is_up = *id == own.id || others.iter().any(|one| one.id == *id);
        let state = match relay {
            Some((relay, _)) if relay == *id => "primary",
            _ if is_up => "secondary",
            _ => "unreachable",
        };
        let (address, port) = (&other.address, other.server_port);
        out.line(format_args!("{address}, state:{state}, server_port:{port}"));
    }
    out.line("\r\n# Pika-Servers");
    let relay = relay.map(|(_, relay)| Member::new(relay.server(), None));
    members(node, &registry, relay, &mut out).await;
    out.0
}

/// Describes the members, the leaving members, and the server ids that only the instances know.
async fn members(node: &Node, registry: &Registry, relay: Option<Member>, out: &mut Lines) {
    let asked = registry.members.values();
    let asked = join_all(asked.map(|member| status_within(node, member, REQUEST_TIMEOUT)));
    let relay = async {
        status_within(node, relay.as_ref()?, REQUEST_TIMEOUT)
            .await
            .ok()
    };
    let (relay, answers) = join(relay, asked).await;
    for ((id, member), found) in registry.members.iter().zip(answers) {
        let (host, port) = (&member.target.host, member.target.port);
        let problem = found.ok().and_then(|found| problem(*id, member, &found));
        let links = relay.as_ref().map(|relay| links(relay, *id, problem));
        let links = links.unwrap_or_else(|| "sync_status:0".to_owned());
        out.line(format_args!(
            "server_id:{id}, ip:{host}, port:{port}, {links}"
        ));
    }
    for id in registry.leaving.keys() {
        out.line(format_args!(
            "server_id:{id}, sync_status:3, error:waiting for its last writes; if it is lost, TRANSFER it to a \
             replica and remove it again, or run `REMOVE {id} FORCE`"
        ));
    }
    let Some(relay) = relay else { return };
    let is_known = |id: &&ServerId| {
        **id == relay.server_id
            || registry.removed.contains(id)
            || registry.with_leaving().any(|(known, _)| known == **id)
    };
    for id in relay.members.iter().filter(|id| !is_known(id)) {
        out.line(format_args!(
            "server_id:{id}, sync_status:2, error:the members know it, but this hub node does not; run `ADD {id} \
             HOST PORT`, or `REMOVE {id} FORCE` if it is lost"
        ));
    }
}

/// Returns the reason if the status of a member shows that it needs manual action.
fn problem(id: ServerId, member: &Member, found: &InstanceStatus) -> Option<String> {
    if found.server_id != id || !is_writer(found) {
        return member.promotes.is_none().then(|| {
            format!(
                "it has the role {} and server_id {}; name the master of server_id {id} with TRANSFER, or repeat COPY",
                found.role.as_str(),
                found.server_id
            )
        });
    }
    let mut links = found.links.iter();
    let stopped = links.find(|link| link.kind == LinkKind::Peer && is_stopped(link.state))?;
    Some(format!("on the member: {}", stopped.reason))
}

fn is_stopped(state: LinkState) -> bool {
    matches!(state, LinkState::LostPlace | LinkState::Refused)
}

/// Text with CRLF line endings, as `INFO` has them.
struct Lines(String);

impl Lines {
    fn line(&mut self, line: impl std::fmt::Display) {
        // Writing into a String cannot fail.
        let _ = write!(self.0, "{line}\r\n");
    }
}

/// Describes the links between the relay and a member, in both directions.
fn links(relay: &InstanceStatus, id: ServerId, problem: Option<String>) -> String {
    let mut dialled = relay.links.iter();
    let received = dialled.find(|link| link.kind == LinkKind::Peer && link.server_id == id);
    let mut receivers = relay.receivers.iter();
    let sent = receivers.find(|one| one.kind == LinkKind::Peer && one.server_id == id);
    let state = received.map_or(LinkState::Connecting, |link| link.state);
    let is_sending = sent.is_some_and(|sent| sent.state.is_up());
    let flag = |is_set: bool| u8::from(is_set);
    let sync_status = if problem.is_some() || is_stopped(state) {
        2
    } else {
        flag(state.is_up() && is_sending)
    };
    let mut text = format!(
        "sync_status:{sync_status}, receive_fd_num:{}, send_fd:{}, lag_records:{}, send_lag_records:{}, \
         last_contact_ms:{}",
        flag(state.is_up()),
        flag(is_sending),
        received.map_or(0, |link| link.lag_records),
        sent.map_or(0, |sent| sent.lag_records),
        received
            .and_then(|link| link.last_contact_ms)
            .map_or(-1, |ms| ms as i64),
    );
    let reason = received.map(|link| link.reason.clone());
    let reasons = reason.into_iter().filter(|reason| !reason.is_empty());
    let reason = reasons.chain(problem).collect::<Vec<_>>().join("; ");
    if !reason.is_empty() {
        let _ = write!(text, ", error:{reason}");
    }
    text
}
