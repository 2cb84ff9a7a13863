//! The commands of the hub: those for administrators, with the replies of `pika_hub`, and `NODE` for the other nodes.

use crate::config::{PROTECTION, UNPROTECTED};
use crate::config::{address, parse_address};
use crate::node::Node;
use crate::registry::{Member, Outcome, not_found};
use crate::{info, topology};
use std::net::SocketAddr;
use tandem_config::{SERVER_ID_MAX, Secret};
use tandem_proto::reply::{Protocol, Reply};
use tandem_proto::{Address, Refusal, ServerId};

/// A client of either port.
pub(crate) struct Client {
    pub(crate) peer: SocketAddr,
    /// Whether it has authenticated, or no password is set.
    pub(crate) is_authenticated: bool,
}

/// Whether a command takes `count` arguments; `None` for an unknown command.
fn accepts(name: &str, count: usize) -> Option<bool> {
    let counts: &[usize] = match name {
        "ping" | "info" | "recover" => &[0],
        // A node, or a member with or without a password.
        "add" => &[1, 3, 4],
        "auth" => &[1],
        "remove" => &[1, 2],
        "node" => &[2],
        "transfer" => &[3],
        "copy" => &[4, 5],
        _ => return None,
    };
    Some(counts.contains(&count))
}

/// Runs a command and returns the encoded reply.
pub(crate) async fn run(node: &Node, client: &mut Client, words: &[String]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut reply = Reply::new(&mut out, Protocol::Resp2);
    let Some((name, args)) = words.split_first() else {
        return out;
    };
    let name = name.to_lowercase();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match accepts(&name, args.len()) {
        None => reply.error_display(format_args!(
            "ERR unknown or unsupported command '{}'",
            name.escape_debug()
        )),
        Some(false) => reply.error_display(format_args!(
            "ERR wrong number of arguments for '{name}' command"
        )),
        Some(true) if name == "auth" => match authenticate(node, client, &args.concat()).await {
            Ok(()) => reply.ok(),
            Err(refusal) => reply.refusal(&refusal),
        },
        Some(true) if !client.is_authenticated => reply.error("NOAUTH Authentication required."),
        Some(true) => match (name.as_str(), args.as_slice()) {
            ("ping", _) => reply.simple("PONG"),
            ("info", _) => reply.bulk(info::render(node).await.as_bytes()),
            ("node", [id, message]) => match answer(node, id, message) {
                Some(answer) => reply.bulk(answer.as_bytes()),
                None => reply.error("ERR this is another node, or one of another release"),
            },
            _ => match change(node, &name, &args).await {
                Ok(()) => reply.ok(),
                Err(refusal) => reply.refusal(&refusal),
            },
        },
    }
    out
}

async fn authenticate(node: &Node, client: &mut Client, password: &str) -> Result<(), Refusal> {
    let is_correct = node
        .instance
        .config
        .read()
        .takes_password(password.as_bytes());
    match is_correct {
        None => Err(Refusal::err("Client sent AUTH, but no password set")),
        Some(true) => {
            client.is_authenticated = true;
            Ok(())
        }
        Some(false) => {
            tokio::time::sleep(node.frontend.failures.note(client.peer, "hub")).await;
            Err(Refusal::err("invalid password"))
        }
    }
}

/// Answers another node.
fn answer(node: &Node, id: &str, message: &str) -> Option<String> {
    let message = serde_json::from_str(message).ok()?;
    let answer = node.answer(id.parse().ok()?, message);
    answer.unwrap_or_else(|error| {
        tracing::error!(%error, "failed to store the vote of this node");
        None
    })
}

/// Runs a command that changes the members or the nodes.
async fn change(node: &Node, name: &str, args: &[&str]) -> Outcome {
    match (name, args) {
        ("transfer", [id, host, port]) => {
            topology::transfer(node, number("server_id", id)?, target(host, port)?).await
        }
        ("copy", [source, id, host, port, rest @ ..]) => {
            let source = number("src_server_id", source)?;
            topology::copy(
                node,
                source,
                new_id(node, id)?,
                member(node, host, port, rest)?,
            )
            .await
        }
        ("add", [id, host, port, rest @ ..]) => {
            topology::add(node, new_id(node, id)?, member(node, host, port, rest)?).await
        }
        ("add", [at]) => {
            let added = match address(at) {
                Ok(address) => topology::add_node(node, address).await,
                Err(_) => Err(Refusal::err("give HOST:PORT, as in `floyd-servers`")),
            };
            added.map_err(|cause| Refusal::err(format!("Add pika hub failed: {}", cause.text)))
        }
        ("remove", [at]) => match address(at) {
            Ok(address) => topology::remove_node(node, address).await,
            Err(_) => topology::remove(node, number("server_id", at)?, false).await,
        },
        ("remove", [at, word]) if word.eq_ignore_ascii_case("force") => match address(at) {
            Ok(_) => Err(Refusal::err(
                "FORCE is for members; to drop hub nodes without a majority, use RECOVER",
            )),
            Err(_) => topology::remove(node, number("server_id", at)?, true).await,
        },
        ("recover", []) => node.recover().await,
        _ => Err(Refusal::SYNTAX),
    }
}

fn number(name: &str, text: &str) -> Result<ServerId, Refusal> {
    text.parse()
        .map_err(|_| not_found(name, text.escape_debug()))
}

/// Parses the server id of a new member, which must differ from that of the hub.
fn new_id(node: &Node, text: &str) -> Result<ServerId, Refusal> {
    let own = node.instance.meta().server_id;
    let is_valid = |id: &ServerId| (1..=SERVER_ID_MAX).contains(&id.0) && *id != own;
    let id = text.parse().ok().filter(is_valid);
    id.ok_or_else(|| Refusal::err(format!("`{}` is no server id", text.escape_debug())))
}

fn target(host: &str, port: &str) -> Result<Address, Refusal> {
    parse_address(host, port).ok_or_else(|| Refusal::err("give the address as HOST PORT"))
}

fn member(node: &Node, host: &str, port: &str, password: &[&str]) -> Result<Member, Refusal> {
    let password = password.first();
    let password = password.and_then(|password| Secret::new(password));
    if password.is_some() && node.instance.config.read().requirepass.is_none() {
        return Err(Refusal::err(format!("{UNPROTECTED}; {PROTECTION}")));
    }
    Ok(Member::new(target(host, port)?, password))
}
