//! Client for one instance: one connection, each command with a deadline.

mod access;
mod connection;
mod endpoint;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use tandem_plan::Address;
use tandem_proto::status::{InstanceStatus, Route};
use tandem_proto::value::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;

pub use access::{
    AUTHORITIES_KEY, Access, CERTIFICATE_KEY, Identity, IdentityError, PRIVATE_KEY_KEY,
};
pub use connection::{Connection, Failure};
pub use endpoint::{BULK_TIMEOUT, Endpoint};

/// Deadline of a connection attempt, with the password.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Deadline of a short command.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);

/// Failure of a command to an instance.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The instance is unreachable or returned an error.
    #[error("{address}: {verb} failed")]
    Command {
        address: Address,
        verb: &'static str,
        #[source]
        source: Failure,
    },
    /// The reply has an unexpected format.
    #[error("{address}: the answer to {verb} cannot be read")]
    Decode {
        address: Address,
        verb: &'static str,
        #[source]
        source: serde_json::Error,
    },
}

impl Error {
    /// Whether the instance has another password.
    pub fn is_wrong_password(&self) -> bool {
        matches!(
            self,
            Self::Command {
                source: Failure::WrongPassword(_),
                ..
            }
        )
    }

    /// Whether there was no answer in time.
    fn is_late(&self) -> bool {
        matches!(
            self,
            Self::Command {
                source: Failure::Timeout(_),
                ..
            }
        )
    }
}

/// The answer to a promotion.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Promotion {
    /// The epoch it writes under.
    pub epoch: u64,
    pub incarnation: String,
    /// Records it collected first.
    pub collected_records: u64,
    /// Duration of the collection.
    pub elapsed_ms: u64,
}

/// A connection to one instance.
#[derive(Debug)]
pub struct InstanceClient {
    address: Address,
    connection: Connection,
    response_timeout: Duration,
    /// Whether the last probe has shown an `rw-port`. Releases without one do not know `PROBE`.
    has_rw_port: bool,
}

impl InstanceClient {
    /// Connects without TLS; every later command ends within `response_timeout`.
    pub async fn connect(
        address: &Address,
        password: Option<&str>,
        response_timeout: Duration,
    ) -> Result<Self, Error> {
        Self::open(address, &Access::default(), password, response_timeout).await
    }

    async fn open(
        address: &Address,
        access: &Access,
        password: Option<&str>,
        response_timeout: Duration,
    ) -> Result<Self, Error> {
        let connecting = async {
            let stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
            stream.set_nodelay(true)?;
            let mut connection = access.connect(stream).await?;
            if let Some(password) = password {
                connection.authenticate(password, CONNECT_TIMEOUT).await?;
            }
            Ok(connection)
        };
        let connected = timeout(CONNECT_TIMEOUT, connecting).await;
        let connected = connected.unwrap_or(Err(Failure::Timeout(CONNECT_TIMEOUT)));
        let connection = connected.map_err(|source| Error::Command {
            address: address.clone(),
            verb: "connect",
            source,
        })?;
        Ok(Self {
            address: address.clone(),
            connection,
            response_timeout,
            has_rw_port: false,
        })
    }

    /// Connects with the first password that is taken; without any when none is. An instance that
    /// was given wrong ones lately is slow to refuse one more, so the next one is tried at a timeout, too.
    pub async fn connect_with_any(
        address: &Address,
        access: &Access,
        response_timeout: Duration,
    ) -> Result<Self, Error> {
        for (at, password) in access.passwords.iter().enumerate() {
            let is_last = at + 1 == access.passwords.len();
            match Self::open(address, access, Some(password), response_timeout).await {
                Err(error) if error.is_wrong_password() || (error.is_late() && !is_last) => {}
                outcome => return outcome,
            }
        }
        Self::open(address, access, None, response_timeout).await
    }

    /// `TANDEM STATUS`.
    pub async fn status(&mut self) -> Result<InstanceStatus, Error> {
        self.json("TANDEM STATUS", &["STATUS".into()]).await
    }

    /// `TANDEM STATUS` as a probe, which tells the instance that the operator reaches it.
    pub async fn probe(&mut self, hang_ms: u64) -> Result<InstanceStatus, Error> {
        let words = ["STATUS".into(), "PROBE".into(), hang_ms.to_string()];
        let words = if self.has_rw_port {
            &words
        } else {
            &words[..1]
        };
        let status: InstanceStatus = self.json("TANDEM STATUS", words).await?;
        self.has_rw_port = status.rw.is_some();
        Ok(status)
    }

    /// `TANDEM RW SET`: names the holder of the `rw-port`.
    pub async fn set_route(&mut self, route: &Route) -> Result<(), Error> {
        self.route("SET", route).await
    }

    /// `TANDEM RW RELEASE`: the same for the former holder, which replies when its clients have left.
    pub async fn release_rw(&mut self, route: &Route) -> Result<(), Error> {
        self.route("RELEASE", route).await
    }

    async fn route(&mut self, verb: &str, route: &Route) -> Result<(), Error> {
        let Address { host, port } = route.address.clone().unwrap_or_default();
        let (term, port) = (route.term.to_string(), port.to_string());
        let words = ["TANDEM", "RW", verb, &term, &route.holder, &host, &port];
        self.call("TANDEM RW", &words).await.map(drop)
    }

    /// `TANDEM RW OPEN`: the holder begins to serve the `rw-port`.
    pub async fn open_rw(&mut self, term: u64) -> Result<(), Error> {
        let words = ["TANDEM", "RW", "OPEN", &term.to_string()];
        self.call("TANDEM RW", &words).await.map(drop)
    }

    /// `TANDEM PROMOTE`: collects from `from`, at most `collect`, and opens under `epoch`.
    pub async fn promote(
        &mut self,
        epoch: u64,
        from: &[Address],
        collect: Duration,
    ) -> Result<Promotion, Error> {
        let mut arguments = vec!["PROMOTE".to_string(), epoch.to_string()];
        for address in from {
            arguments.push("FROM".into());
            arguments.push(address.to_string());
        }
        arguments.push("TIMEOUT".into());
        arguments.push(collect.as_millis().to_string());
        self.json("TANDEM PROMOTE", &arguments).await
    }

    /// `TANDEM FOLLOW`.
    pub async fn follow(&mut self, epoch: u64, primary: &Address) -> Result<(), Error> {
        let arguments = [
            "FOLLOW".to_string(),
            epoch.to_string(),
            primary.host.clone(),
            primary.port.to_string(),
        ];
        self.tandem("TANDEM FOLLOW", &arguments).await.map(drop)
    }

    /// `TANDEM DEMOTE`: it writes no more, and takes no role under an epoch up to this one.
    pub async fn demote(&mut self, epoch: u64) -> Result<(), Error> {
        let arguments = ["DEMOTE".to_string(), epoch.to_string()];
        self.tandem("TANDEM DEMOTE", &arguments).await.map(drop)
    }

    /// `DEBUG CUT-LINKS`: simulates a network partition.
    pub async fn cut_links(&mut self, duration: Duration) -> Result<(), Error> {
        let words = ["DEBUG", "CUT-LINKS", &duration.as_millis().to_string()];
        self.call("DEBUG CUT-LINKS", &words).await.map(drop)
    }

    /// `TANDEM DISCONNECT`: clients that have written are disconnected, each between two commands.
    pub async fn disconnect_clients(&mut self) -> Result<(), Error> {
        self.tandem("TANDEM DISCONNECT", &["DISCONNECT".to_string()])
            .await
            .map(drop)
    }

    /// `TANDEM PEERS`: all groups that it is linked with. A former release knows only `TANDEM PEER`, which is
    /// for one.
    pub async fn set_peers(&mut self, peers: &[(Address, u32)]) -> Result<(), Error> {
        let (verb, word) = match peers {
            [_] => ("TANDEM PEER", "PEER"),
            _ => ("TANDEM PEERS", "PEERS"),
        };
        let mut arguments = vec![word.to_string()];
        for (peer, server_id) in peers {
            arguments.extend([
                peer.host.clone(),
                peer.port.to_string(),
                server_id.to_string(),
            ]);
        }
        self.tandem(verb, &arguments).await.map(drop)
    }

    /// `TANDEM REMOVE`: a group that has left the data set.
    pub async fn remove(&mut self, server_id: u32) -> Result<(), Error> {
        let arguments = ["REMOVE".to_string(), server_id.to_string()];
        self.tandem("TANDEM REMOVE", &arguments).await.map(drop)
    }

    /// `TANDEM MEMBERS`.
    pub async fn members(&mut self, server_ids: &[u32]) -> Result<(), Error> {
        let mut arguments = vec!["MEMBERS".to_string()];
        arguments.extend(server_ids.iter().map(u32::to_string));
        self.tandem("TANDEM MEMBERS", &arguments).await.map(drop)
    }

    /// `TANDEM INSTANCES`: sets the instances of the group. Any others have been removed.
    pub async fn instances(&mut self, ids: &[String]) -> Result<(), Error> {
        let arguments: Vec<String> = std::iter::once("INSTANCES".to_string())
            .chain(ids.iter().cloned())
            .collect();
        self.tandem("TANDEM INSTANCES", &arguments).await.map(drop)
    }

    /// `SLAVEOF`: a full resync, by merge from the peer; with `force` it takes the source's state
    /// instead of its own, as a replica does.
    pub async fn full_resync(&mut self, source: &Address, force: bool) -> Result<(), Error> {
        let port = source.port.to_string();
        let mut words = vec!["SLAVEOF", &source.host, &port];
        words.extend(force.then_some("force"));
        self.call("SLAVEOF", &words).await.map(drop)
    }

    /// `CONFIG SET` of all of `settings`, which take effect together or not at all.
    pub async fn configure(&mut self, settings: &BTreeMap<String, String>) -> Result<(), Error> {
        let pairs = settings.iter().flat_map(|(key, value)| [&**key, &**value]);
        let words: Vec<&str> = ["CONFIG", "SET"].into_iter().chain(pairs).collect();
        self.call("CONFIG SET", &words).await.map(drop)
    }

    /// `DUP`: changes a duplication.
    pub async fn dup(&mut self, arguments: &[String]) -> Result<(), Error> {
        let arguments = arguments.iter().map(String::as_str);
        let words: Vec<&str> = ["DUP"].into_iter().chain(arguments).collect();
        self.call("DUP", &words).await.map(drop)
    }

    async fn tandem(&mut self, verb: &'static str, arguments: &[String]) -> Result<Value, Error> {
        let arguments = arguments.iter().map(String::as_str);
        let words: Vec<&str> = ["TANDEM"].into_iter().chain(arguments).collect();
        self.call(verb, &words).await
    }

    async fn json<T: for<'de> Deserialize<'de>>(
        &mut self,
        verb: &'static str,
        arguments: &[String],
    ) -> Result<T, Error> {
        let answer = self.tandem(verb, arguments).await?;
        let text = answer.as_bytes().unwrap_or_default();
        serde_json::from_slice(text).map_err(|source| Error::Decode {
            address: self.address.clone(),
            verb,
            source,
        })
    }

    async fn call(&mut self, verb: &'static str, words: &[&str]) -> Result<Value, Error> {
        let answer = self.connection.call(words, self.response_timeout).await;
        answer.map_err(|source| Error::Command {
            address: self.address.clone(),
            verb,
            source,
        })
    }
}
