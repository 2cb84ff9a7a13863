//! The commands of administration, with the replies of `pika_hub`, and those of the other nodes.

use crate::config::address;
use crate::info;
use crate::node::{ASK_TIMEOUT, Node, status};
use crate::registry::{Change, HubNode, Member, Outcome, Registry};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tandem_node::caller::{CallError, Caller};
use tandem_node::config::{Secret, is_host};
use tandem_node::meta::Target;
use tandem_proto::reply::{Protocol, Reply};
use tandem_proto::status::{InstanceStatus, Role};
use tandem_proto::value::Value;

/// Records that a copy may lack when it becomes a member.
const MISSING_MAX: u64 = 10_000;

/// A master that has not answered for so long is taken as lost.
const OFFLINE_AFTER: Duration = Duration::from_secs(3);

/// A client of the ports.
pub(crate) struct Client {
    pub(crate) peer: SocketAddr,
    /// Whether it has given the password, or there is none.
    pub(crate) is_known: bool,
}

/// Whether a command takes this many arguments; `None` for one that does not exist.
fn takes(name: &str, count: usize) -> Option<bool> {
    let counts: &[usize] = match name {
        "ping" | "info" => &[0],
        // A node, or a member with or without a password.
        "add" => &[1, 3, 4],
        "auth" | "remove" => &[1],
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
    match takes(&name, args.len()) {
        None => reply.error_display(format_args!(
            "ERR unknown or unsupported command '{}'",
            name.escape_debug()
        )),
        Some(false) => reply.error_display(format_args!(
            "ERR wrong number of arguments for '{name}' command"
        )),
        Some(true) if name == "auth" => match authenticate(node, client, &args.concat()).await {
            Ok(()) => reply.ok(),
            Err(refusal) => reply.error(refusal),
        },
        Some(true) if !client.is_known => reply.error("NOAUTH Authentication required."),
        Some(true) => match (name.as_str(), args.as_slice()) {
            ("ping", _) => reply.simple("PONG"),
            ("info", _) => reply.bulk(info::render(node).await.as_bytes()),
            ("node", [id, message]) => match answer(node, id, message) {
                Some(answer) => reply.bulk(answer.as_bytes()),
                None => reply.error("ERR this is another node, or one of another release"),
            },
            _ => match change(node, &name, &args).await {
                Ok(()) => reply.ok(),
                Err(refusal) => reply.error(&refusal),
            },
        },
    }
    out
}

async fn authenticate(
    node: &Node,
    client: &mut Client,
    password: &str,
) -> Result<(), &'static str> {
    let taken = node
        .instance
        .config
        .read()
        .takes_password(password.as_bytes());
    match taken {
        None => Err("ERR Client sent AUTH, but no password set"),
        Some(true) => {
            client.is_known = true;
            Ok(())
        }
        Some(false) => {
            tokio::time::sleep(node.instance.failures.note(client.peer, "hub")).await;
            Err("ERR invalid password")
        }
    }
}

/// Answers another node.
fn answer(node: &Node, id: &str, message: &str) -> Option<String> {
    let message = serde_json::from_str(message).ok()?;
    let answer = node.answer(id.parse().ok()?, message);
    answer.unwrap_or_else(|error| {
        tracing::error!(%error, "the vote of this node is not written");
        None
    })
}

/// Makes a change.
async fn change(node: &Node, name: &str, args: &[&str]) -> Outcome {
    match (name, args) {
        ("transfer", [id, host, port]) => transfer(node, id, target(host, port)?).await,
        ("copy", [source, id, host, port, rest @ ..]) => {
            let source = number("src_server_id", source)?;
            copy(node, source, id, member(host, port, rest)?).await
        }
        ("add", [id, host, port, rest @ ..]) => add(node, id, member(host, port, rest)?).await,
        ("add", [at]) => {
            let added = add_node(node, at).await;
            added.map_err(|cause| format!("ERR Add pika hub failed: {cause}"))
        }
        ("remove", [at]) => {
            let change = match address(at) {
                Ok(address) => Change::RemoveNode { address },
                Err(_) => Change::Remove {
                    id: number("server_id", at)?,
                },
            };
            node.change(&change).await
        }
        _ => Err("ERR syntax error".to_owned()),
    }
}

fn number(name: &str, text: &str) -> Result<u32, String> {
    let number = text.parse();
    number.map_err(|_| format!("ERR {name} {text} is not found in pika_servers"))
}

fn target(host: &str, port: &str) -> Result<Target, String> {
    let port = port.parse().ok().filter(|port| *port != 0);
    match port.filter(|_| is_host(host)) {
        Some(port) => Ok(Target {
            host: host.to_owned(),
            port,
        }),
        None => Err("ERR give the address as HOST PORT".to_owned()),
    }
}

fn member(host: &str, port: &str, password: &[&str]) -> Result<Member, String> {
    let password = password.first();
    let password = password.and_then(|password| Secret::new(password));
    Ok(Member::new(target(host, port)?, password))
}

/// Asks an instance one command.
async fn ask(node: &Node, member: &Member, words: &[&str]) -> Result<Value, String> {
    let caller = Caller::new(member.target.clone(), member.password.clone());
    node.ask(caller, words)
        .await
        .map_err(|error| format!("ERR {} does not answer: {error}", member.target))
}

async fn ask_status(node: &Node, member: &Member) -> Result<InstanceStatus, String> {
    let answer = ask(node, member, &["TANDEM", "STATUS"]).await?;
    status(&answer).ok_or_else(|| format!("ERR {} is no Tandem server", member.target))
}

fn registry(node: &Node) -> Result<Registry, String> {
    let unformed = || "ERR this node does not belong to a hub yet; see its log".to_owned();
    node.registry().ok_or_else(unformed)
}

/// Whether an instance is a master.
pub(crate) fn is_writer(status: &InstanceStatus) -> bool {
    matches!(status.role, Role::Primary | Role::DoubleMaster)
}

/// Whether the master of a member answers within some seconds. One that refuses the password does.
async fn is_online(node: &Node, id: u32, member: &Member) -> bool {
    let deadline = Instant::now() + OFFLINE_AFTER;
    while Instant::now() < deadline {
        let caller = Caller::new(member.target.clone(), member.password.clone());
        match node.ask(caller, &["TANDEM", "STATUS"]).await {
            Ok(answer) => {
                let found = status(&answer);
                return found.is_none_or(|found| found.server_id == id && is_writer(&found));
            }
            Err(CallError::Refused { .. }) => return true,
            Err(_) => tokio::time::sleep(ASK_TIMEOUT / 5).await,
        }
    }
    false
}

/// The identity of a member goes to one of its replicas, which is promoted if it was not yet.
async fn transfer(node: &Node, id: &str, target: Target) -> Outcome {
    let id = number("server_id", id)?;
    let registry = registry(node)?;
    let change = Change::Transfer {
        id,
        target: target.clone(),
    };
    registry.check(&change)?;
    let Some(present) = registry.members.get(&id) else {
        return Ok(());
    };
    if is_online(node, id, present).await {
        return Err(format!("ERR server_id {id} is online, could not transfer"));
    }
    let replica = Member::new(target, present.password.clone());
    let found = ask_status(node, &replica).await?;
    if found.server_id != id {
        return Err(format!(
            "ERR {} belongs to server_id {}; give an instance of server_id {id}",
            replica.target, found.server_id
        ));
    }
    if !is_writer(&found) {
        ask(node, &replica, &["SLAVEOF", "NO", "ONE"]).await?;
    }
    node.change(&change).await
}

async fn add(node: &Node, id: &str, member: Member) -> Outcome {
    let id = new_id(id)?;
    let found = ask_status(node, &member).await?;
    if found.server_id != id {
        return Err(format!(
            "ERR {} has server_id {}; start it with `server-id {id}`, or use COPY if it is a replica",
            member.target, found.server_id
        ));
    }
    let source = None;
    node.change(&Change::Add { id, source, member }).await
}

fn new_id(text: &str) -> Result<u32, String> {
    let id = text.parse().ok().filter(|id| *id != 0);
    id.ok_or_else(|| format!("ERR `{}` is no server id", text.escape_debug()))
}

/// A replica of a member becomes a member of its own.
async fn copy(node: &Node, source: u32, id: &str, member: Member) -> Outcome {
    let id = new_id(id)?;
    let source_id = source;
    let change = Change::Add {
        id,
        source: Some(source),
        member: member.clone(),
    };
    registry(node)?.check(&change)?;
    let found = ask_status(node, &member).await?;
    if found.server_id != id && (found.server_id != source_id || is_writer(&found)) {
        let target = &member.target;
        return Err(format!(
            "ERR {target} is no replica of server_id {source_id}"
        ));
    }
    let own = Member::new(node.own().server(), None);
    let missing = missing(&ask_status(node, &own).await?, &found, source_id);
    if missing > MISSING_MAX {
        return Err(format!(
            "ERR {} lacks {missing} records of server_id {source_id}; wait until it is close",
            member.target
        ));
    }
    if found.server_id != id {
        let (epoch, id) = (found.epoch.to_string(), id.to_string());
        // It must not follow a master when it gets its number: its master would give it the old one back.
        ask(node, &member, &["TANDEM", "DEMOTE", &epoch]).await?;
        ask(node, &member, &["CONFIG", "SET", "server-id", &id]).await?;
        // Without a file, its next start needs other arguments.
        drop(ask(node, &member, &["CONFIG", "REWRITE"]).await);
    }
    if found.server_id != id || !is_writer(&found) {
        ask(node, &member, &["SLAVEOF", "NO", "ONE"]).await?;
    }
    node.change(&change).await
}

/// Number of records of a member that one instance holds and another one lacks.
fn missing(held: &InstanceStatus, other: &InstanceStatus, server_id: u32) -> u64 {
    let rows = |status: &InstanceStatus| -> BTreeMap<_, u64> {
        let databases = status.databases.iter();
        let rows =
            databases.flat_map(|one| one.version_vector.iter().map(|row| (one.database, row)));
        let rows = rows.filter(|(_, row)| row.server_id == server_id);
        rows.map(|(database, row)| ((database, row.epoch, row.incarnation.clone()), row.high))
            .collect()
    };
    let theirs = rows(other);
    let missing = rows(held).into_iter().map(|(life, high)| {
        let there = theirs.get(&life).copied();
        high.saturating_sub(there.unwrap_or(0))
    });
    missing.sum()
}

async fn add_node(node: &Node, at: &str) -> Result<(), String> {
    let Ok(address) = address(at) else {
        return Err("give HOST:PORT, as in `floyd-servers`".to_owned());
    };
    let found = node.look(&address).await;
    let found = found.map_err(|error| error.to_string())?;
    if found.belongs && !registry(node)?.nodes.contains_key(&found.id) {
        return Err(format!(
            "{address} belongs to another hub; start it with an empty `floyd-path`, and name a node of this \
             hub in its `floyd-servers`"
        ));
    }
    let added = HubNode {
        address,
        server_port: found.server_port,
    };
    let change = Change::AddNode {
        id: found.id,
        node: added,
    };
    node.change(&change).await
}
