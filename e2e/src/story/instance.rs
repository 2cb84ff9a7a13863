//! A client of one instance, based on the redis crate.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use redis::{Connection, FromRedisValue, IntoConnectionInfo, RedisConnectionInfo};
use tandem_proto::status::quorum::ElectionMode;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};
use tandem_support::hold::Hold;

use crate::client::wait_for;

/// How long a reply may take.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The client address of an instance, or of a Service in front of several.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instance {
    host: IpAddr,
    /// The client port.
    pub port: u16,
    /// Password of its clients.
    password: Option<&'static str>,
    /// Whether the address is that of a Sentinel, which is asked for the master before each connection.
    is_sentinel: bool,
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address().fmt(f)
    }
}

impl Instance {
    /// The instance at a port on loopback.
    pub fn at(port: u16) -> Self {
        Self::on(Ipv4Addr::LOCALHOST.into(), port)
    }

    /// The instance at a port of a host.
    pub fn on(host: IpAddr, port: u16) -> Self {
        Self {
            host,
            port,
            password: None,
            is_sentinel: false,
        }
    }

    /// Sets the password of the clients.
    #[must_use]
    pub fn with_password(self, password: Option<&'static str>) -> Self {
        Self { password, ..self }
    }

    /// Returns the master that the Sentinel at this address names whenever a client connects.
    #[must_use]
    pub fn named_master(self) -> Self {
        Self {
            is_sentinel: true,
            ..self
        }
    }

    /// The address of its client port.
    pub fn address(self) -> SocketAddr {
        SocketAddr::new(self.host, self.port)
    }

    /// Connects.
    pub fn connect(self) -> Result<Connection> {
        self.connect_with(REPLY_TIMEOUT)
    }

    /// Connects; a reply may take `timeout`.
    pub fn connect_with(self, timeout: Duration) -> Result<Connection> {
        if self.is_sentinel {
            let mut sentinel = Self::on(self.host, self.port).connect_with(timeout)?;
            let question = command(&["SENTINEL", "get-master-addr-by-name", "mymaster"]);
            let (host, port): (String, u16) = question.query(&mut sentinel)?;
            let master = Self::on(host.parse()?, port);
            return master.with_password(self.password).connect_with(timeout);
        }
        let mut info = (self.host.to_string(), self.port).into_connection_info()?;
        if let Some(password) = self.password {
            info = info.set_redis_settings(RedisConnectionInfo::default().set_password(password));
        }
        let connection = redis::Client::open(info)?
            .get_connection_with_timeout(CONNECT_TIMEOUT.min(timeout))
            .with_context(|| format!("failed to connect to {self}"))?;
        connection.set_read_timeout(Some(timeout))?;
        connection.set_write_timeout(Some(timeout))?;
        Ok(connection)
    }

    /// Connects for reading. The replicas of a shard need `READONLY`, which other instances refuse.
    pub fn connect_for_reading(self) -> Result<Connection> {
        let mut connection = self.connect()?;
        redis::cmd("READONLY").exec(&mut connection).ok();
        Ok(connection)
    }

    /// Sends one command on a connection of its own.
    pub fn ask<T: FromRedisValue>(self, words: &[&str]) -> Result<T> {
        command(words).query(&mut self.connect()?).with_context(|| {
            let line: String = words.join(" ").chars().take(60).collect();
            format!("failed to run `{line}` on {self}")
        })
    }

    /// Waits until this primary of a quorum has voters that would replace it by themselves.
    pub fn wait_until_electing(self, limit: Duration) -> Result<()> {
        wait_for("automatic elections", limit, || {
            let status = self.status()?;
            let leader = status.leader().context("it leads no quorum")?;
            let mode = status.charter().map(|it| it.mode);
            let is_ready = leader.is_settled && mode == Some(ElectionMode::Automatic);
            ensure!(is_ready, "{:?}", status.quorum);
            Ok(Some(()))
        })
    }

    /// Sends a command that must fail, and returns the error.
    pub fn refusal(self, words: &[&str]) -> Result<String> {
        match command(words).query::<redis::Value>(&mut self.connect()?) {
            Ok(redis::Value::ServerError(error)) => Ok(format!("{error}")),
            Ok(value) => anyhow::bail!("{words:?} was answered with {value:?}, not refused"),
            Err(error) => {
                ensure!(
                    !error.is_io_error() && !error.is_connection_dropped(),
                    "{words:?} ended the connection: {error}"
                );
                Ok(error.to_string())
            }
        }
    }

    /// Checks that a command is refused with an error that contains `expected`.
    pub fn refuses(self, words: &[&str], expected: &str) -> Result<()> {
        let refusal = self.refusal(words)?;
        ensure!(refusal.contains(expected), "{words:?} gives `{refusal}`");
        Ok(())
    }

    /// Returns `TANDEM STATUS`.
    pub fn status(self) -> Result<InstanceStatus> {
        self.status_within(REPLY_TIMEOUT)
    }

    /// Returns `TANDEM STATUS`, which may take `timeout`.
    pub fn status_within(self, timeout: Duration) -> Result<InstanceStatus> {
        let text: String = command(&["TANDEM", "STATUS"])
            .query(&mut self.connect_with(timeout)?)
            .with_context(|| format!("failed to run `TANDEM STATUS` on {self}"))?;
        serde_json::from_str(&text).context("failed to decode the answer of TANDEM STATUS")
    }

    /// Holds a background task until the result is dropped.
    pub fn hold(self, task: &'static str) -> Result<Hold> {
        Hold::begin(self.address(), task)
    }

    /// Digest of a database's visible content.
    pub fn digest(self, database: u32) -> Result<String> {
        self.ask(&["TANDEM", "DIGEST", &database.to_string()])
    }

    /// Number of keys of database 0.
    pub fn keys(self) -> Result<u64> {
        self.ask(&["DBSIZE"])
    }

    /// The fields of a section of `INFO`.
    pub fn info(self, section: &str) -> Result<BTreeMap<String, String>> {
        let text: String = self.ask(&["INFO", section])?;
        Ok(text
            .lines()
            .filter_map(|line| line.trim_end().split_once(':'))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect())
    }

    /// Waits until it answers.
    pub fn wait_until_it_answers(self, timeout: Duration) -> Result<()> {
        let what = format!("an answer from {self}");
        wait_for(&what, timeout, || {
            let pong: String = self.ask(&["PING"])?;
            Ok((pong == "PONG").then_some(()))
        })
    }

    /// Waits until the instance has `count` links of this kind, all in `state`.
    pub fn wait_for_links(self, kind: LinkKind, state: LinkState, count: usize) -> Result<()> {
        let what = format!("{count} {kind:?} links in {state:?} on {self}");
        wait_for(&what, Duration::from_secs(30), || {
            let status = self.status()?;
            let links: Vec<_> = status.links.iter().filter(|l| l.kind == kind).collect();
            if links.len() == count && links.iter().all(|link| link.state == state) {
                return Ok(Some(()));
            }
            anyhow::bail!("links are {links:?}")
        })
    }

    /// Returns the numbers of completed full and partial resyncs on its outgoing links.
    pub fn resyncs(self) -> Result<(u64, u64)> {
        let status = self.status()?;
        let full = status.links.iter().map(|link| link.full_resyncs).sum();
        let partial = status.links.iter().map(|link| link.partial_resyncs).sum();
        Ok((full, partial))
    }

    /// Returns the number of records that it has sent back to their origin, which must be 0.
    pub fn echoes(self) -> Result<u64> {
        let status = self.status()?;
        Ok(status.receivers.iter().map(|r| r.echoes).sum())
    }
}

/// Returns the statuses of these instances.
pub fn statuses(instances: &[Instance]) -> Result<Vec<InstanceStatus>> {
    instances.iter().map(|it| it.status()).collect()
}

/// A command from its words.
pub fn command(words: &[&str]) -> redis::Cmd {
    let mut command = redis::Cmd::new();
    for word in words {
        command.arg(word);
    }
    command
}
