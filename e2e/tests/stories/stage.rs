//! Setup that several stories share.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Proxy, Server, binary, ports};
use tandem_proto::status::{LinkKind, LinkState, Role};

/// How long instances may take to become equal once the load has ended.
pub(crate) const EQUAL_TIMEOUT: Duration = Duration::from_mins(1);
/// Timeout for all other waits.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// A log retention so short that a new or absent receiver needs a full resync.
pub(crate) const SHORT_LOG: &[(&str, &str)] = &[
    ("binlog-file-size", "1mb"),
    ("binlog-size-max", "4mb"),
    ("expire-logs-nums", "2"),
    ("member-absence-bound", "1"),
];

/// Makes a master wait for a command if the log that it needs is gone, as Pika does.
pub(crate) const WAITING: &[(&str, &str)] = &[("on-lost-place", "report")];

/// Two masters without an operator. `proxies[i]` leads to the link port of `masters[i]`, so cutting it keeps that
/// master's writes from the other.
pub(crate) struct Pair {
    pub(crate) masters: [Server; 2],
    pub(crate) proxies: [Proxy; 2],
}

impl Pair {
    /// Starts both and waits until they stream to each other.
    pub(crate) fn start(options: &[(&str, &str)]) -> Result<Self> {
        let own = [ports::free()?, ports::free()?];
        let proxies = [Proxy::to_links_of(own[0])?, Proxy::to_links_of(own[1])?];
        let seen = [proxies[0].port(), proxies[1].port()];
        let masters = Server::pair(own, seen, options)?;
        let pair = Self { masters, proxies };
        pair.wait_until_streaming()?;
        Ok(pair)
    }

    pub(crate) fn wait_until_streaming(&self) -> Result<()> {
        for instance in self.instances() {
            instance.wait_for_links(LinkKind::Peer, LinkState::Streaming, 1)?;
        }
        Ok(())
    }

    pub(crate) fn instances(&self) -> [Instance; 2] {
        [self.masters[0].instance(), self.masters[1].instance()]
    }

    /// Cuts both directions.
    pub(crate) fn cut(&self) {
        self.proxies.iter().for_each(Proxy::cut);
    }

    pub(crate) fn heal(&self) {
        self.proxies.iter().for_each(Proxy::heal);
    }

    pub(crate) fn delay(&self, by: Duration) {
        self.proxies.iter().for_each(|proxy| proxy.delay(by));
    }
}

/// Starts the primary of the group with id 1, with [`SHORT_LOG`].
pub(crate) fn primary_with_short_log() -> Result<Server> {
    Server::start(&[&[("server-id", "1")], SHORT_LOG].concat())
}

/// Starts a replica of the group with id 1, and waits until it streams.
pub(crate) fn replica_of(port: u16, options: &[(&str, &str)]) -> Result<Server> {
    replica_with_id(port, 1, options)
}

/// Like [`replica_of`], for a group with another id.
pub(crate) fn replica_with_id(
    port: u16,
    server_id: u32,
    options: &[(&str, &str)],
) -> Result<Server> {
    let target = format!("127.0.0.1 {port}");
    let server_id = server_id.to_string();
    let mut all = vec![("server-id", server_id.as_str())];
    all.extend(options);
    let mut replica = Server::prepare(ports::free()?, &all)?;
    replica.set_option("replicaof", &target);
    replica.start_again()?;
    streams_from_primary(&replica)?;
    Ok(replica)
}

/// Waits until a replica streams from its primary.
pub(crate) fn streams_from_primary(replica: &Server) -> Result<()> {
    let instance = replica.instance();
    instance.wait_for_links(LinkKind::Replica, LinkState::Streaming, 1)
}

/// Waits until a key has a value.
pub(crate) fn wait_for_value(instance: Instance, key: &str, value: &str) -> Result<()> {
    let what = format!("`{key}` = `{value}` on port {}", instance.port);
    wait_for(&what, TIMEOUT, || {
        let found: Option<String> = instance.ask(&["GET", key])?;
        Ok((found.as_deref() == Some(value)).then_some(()))
    })
}

/// Waits until an instance has a role.
pub(crate) fn wait_for_role(instance: Instance, role: Role) -> Result<()> {
    wait_for(&format!("the role {role:?} on {instance}"), TIMEOUT, || {
        Ok((instance.status()?.role == role).then_some(()))
    })
}

/// Waits until the first segment of the log is purged.
pub(crate) fn wait_for_purge(server: &Server) -> Result<()> {
    let first = server.data().join("db0/log/log.0000000001");
    wait_for("a purge of the log", TIMEOUT, || {
        Ok((!first.exists()).then_some(()))
    })
}

/// Saves repeatedly, until the log has at most this many segments.
pub(crate) fn shrink_log(server: &Server, segments_max: usize) -> Result<()> {
    wait_for("a purged log", TIMEOUT, || {
        server.instance().ask::<String>(&["SAVE"])?;
        let count = std::fs::read_dir(server.data().join("db0/log"))?.count();
        ensure!(count <= segments_max, "{count} segments");
        Ok(Some(()))
    })
}

/// Returns text that cannot be compressed.
pub(crate) fn noise(bytes: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric)
        .take(bytes)
        .collect()
}

/// Runs a subcommand of `tandem` against a server. Returns its exit code and all its output.
pub(crate) fn tool(at: Instance, command: &str) -> Result<(i32, String)> {
    let ended = Command::new(binary::path()?)
        .args(command.split(' '))
        .env("TANDEM_SERVER", at.address().to_string())
        .output()?;
    Ok((
        ended.status.code().unwrap_or(-1),
        String::from_utf8([ended.stdout, ended.stderr].concat())?,
    ))
}

/// Runs a tool that must succeed, and returns its output.
pub(crate) fn succeeds(at: Instance, command: &str) -> Result<String> {
    let (code, text) = tool(at, command)?;
    ensure!(code == 0, "`{command}` gives {text}");
    Ok(text)
}

/// Checks that a tool exits with 1 and prints `expected`.
pub(crate) fn fails(at: Instance, command: &str, expected: &str) -> Result<()> {
    let (code, text) = tool(at, command)?;
    ensure!(
        code == 1 && text.contains(expected),
        "`{command}` gives {text}"
    );
    Ok(())
}
