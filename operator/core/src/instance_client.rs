//! The operator's client for one instance: one connection, with a timeout for each command.
//!
//! Each command waits for the [`Leadership`], so that a leader that was replaced during a stall changes nothing. Only
//! `TANDEM STATUS` is exempt: a probe that waited would count as missed, and a healthy instance would look hung.

mod access;
mod endpoint;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tandem_client::anonymous;
use tandem_plan::Address;
use tandem_proto::admin::{
    AdminCommand, ArchiveCommand, BulkCommand, CutOverCommand, Peer, QuorumCommand, RwCommand,
    ShardsCommand,
};
use tandem_proto::shards::{Assignment, Directory, ShardStatus, Successor};
use tandem_proto::status::quorum::{CharterStamp, Preferences, Voters};
use tandem_proto::status::{InstanceStatus, Route, StatusError};
use tandem_proto::value::Value;
use tandem_proto::{Epoch, InstanceId, ServerId};
use tokio::time::timeout;

use crate::leadership::{Deposed, Leadership};

pub use access::{
    AUTHORITIES_KEY, Access, CERTIFICATE_KEY, Identity, IdentityError, PRIVATE_KEY_KEY,
};
pub use endpoint::{BULK_TIMEOUT, Endpoint, Server, ServerParser, call_for_bytes, full_status};
pub use tandem_client::tls::Usage;
pub use tandem_client::{Connection, Error as Failure, Pipeline};

/// Timeout for the TCP handshake. The kernel answers it, however busy the instance is.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Time for which a login may stay unanswered before the next password is tried as well.
const NEXT_PASSWORD_DELAY: Duration = Duration::from_millis(500);

/// Timeout for a short command.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);

/// Failure of a command to an instance.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The instance is unreachable or returned an error.
    #[error("{address}: {verb} failed")]
    Command {
        address: Address,
        verb: String,
        #[source]
        source: Failure,
    },
    /// The reply has an unexpected format.
    #[error("{address}: the answer to {verb} cannot be read")]
    Decode {
        address: Address,
        verb: String,
        #[source]
        source: serde_json::Error,
    },
    /// The reply to `TANDEM STATUS` cannot be used.
    #[error("{address}: failed to read the status")]
    Status {
        address: Address,
        #[source]
        source: StatusError,
    },
    /// The command was not sent.
    #[error(transparent)]
    Deposed(#[from] Deposed),
}

impl Error {
    /// Whether the instance rejected the password.
    pub fn is_wrong_password(&self) -> bool {
        matches!(
            self,
            Self::Command {
                source: Failure::WrongPassword(_),
                ..
            }
        )
    }

    /// Whether the instance runs a release before the previous one.
    pub fn is_too_old(&self) -> bool {
        matches!(
            self,
            Self::Status {
                source: StatusError::TooOld,
                ..
            }
        )
    }

    /// Whether the command timed out.
    fn is_timeout(&self) -> bool {
        matches!(
            self,
            Self::Command {
                source: Failure::Timeout(_),
                ..
            }
        )
    }
}

/// The reply to `TANDEM PROMOTE`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Promotion {
    /// Epoch of the new primary.
    pub epoch: Epoch,
    pub incarnation: String,
    /// Number of records that it collected from other instances.
    pub collected_records: u64,
    /// Duration of the collection.
    pub elapsed_ms: u64,
}

/// A connection to one instance.
#[derive(Debug)]
pub struct InstanceClient {
    address: Address,
    connection: Connection,
    leadership: Leadership,
    response_timeout: Duration,
    /// Whether the last probe has shown an `rw-port`. Without one, `PROBE` has nothing to confirm.
    has_rw_port: bool,
}

impl InstanceClient {
    /// Connects without a certificate. `response_timeout` applies to the login and to each command.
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
        let connected = log_in(address, access, password, response_timeout).await;
        let connection = connected.map_err(|source| Error::Command {
            address: address.clone(),
            verb: "connect".into(),
            source,
        })?;
        Ok(Self {
            address: address.clone(),
            connection,
            leadership: access.leadership.clone(),
            response_timeout,
            has_rw_port: false,
        })
    }

    /// Tries each password in turn, then none.
    ///
    /// A late reply says nothing about a password: the instance may be busy, or delay it after recent failed logins.
    /// So that login stays pending while the next one begins.
    pub async fn connect_with_any(
        address: &Address,
        access: &Access,
        response_timeout: Duration,
    ) -> Result<Self, Error> {
        let mut untried = access.passwords.iter();
        let mut logins = FuturesUnordered::new();
        let mut timed_out = None;
        loop {
            if let Some(password) = untried.next() {
                logins.push(Self::open(
                    address,
                    access,
                    Some(password),
                    response_timeout,
                ));
            }
            let Ok(ended) = timeout(NEXT_PASSWORD_DELAY, logins.next()).await else {
                continue;
            };
            match ended {
                Some(Err(error)) if error.is_wrong_password() => {}
                Some(Err(error)) if error.is_timeout() => timed_out = Some(error),
                Some(outcome) => return outcome,
                None => break,
            }
        }
        match timed_out {
            Some(error) => Err(error),
            None => Self::open(address, access, None, response_timeout).await,
        }
    }

    pub(crate) fn into_connection(self) -> Connection {
        self.connection
    }

    /// Waits until the instance closes the connection.
    pub async fn closed(&mut self) {
        self.connection.closed().await;
    }

    /// Sends `TANDEM STATUS`.
    pub async fn status(&mut self) -> Result<InstanceStatus, Error> {
        self.ask_status(AdminCommand::Status).await
    }

    async fn ask_status(&mut self, command: AdminCommand) -> Result<InstanceStatus, Error> {
        let args = command.to_args();
        let reply = self.call_without_leadership("TANDEM STATUS", &args).await?;
        InstanceStatus::parse(reply.as_bytes().unwrap_or_default()).map_err(|source| {
            Error::Status {
                address: self.address.clone(),
                source,
            }
        })
    }

    /// Sends `TANDEM STATUS` as a probe, which confirms to the instance that the operator reaches it.
    pub async fn probe(&mut self, hang_timeout_ms: u64) -> Result<InstanceStatus, Error> {
        let command = if self.has_rw_port {
            AdminCommand::Probe { hang_timeout_ms }
        } else {
            AdminCommand::Status
        };
        let status = self.ask_status(command).await?;
        self.has_rw_port = status.rw.is_some();
        Ok(status)
    }

    /// Sends [`CutOverCommand::Status`].
    pub async fn successor(&mut self) -> Result<Option<Successor>, Error> {
        self.json(AdminCommand::CutOver(CutOverCommand::Status))
            .await
    }

    /// Sends [`ShardsCommand::Status`].
    pub async fn shard_status(&mut self) -> Result<ShardStatus, Error> {
        self.json(AdminCommand::Shards(ShardsCommand::Status)).await
    }

    /// Sends [`ShardsCommand::Set`].
    pub async fn assign(&mut self, assignment: Assignment) -> Result<(), Error> {
        self.run(AdminCommand::Shards(ShardsCommand::Set(assignment)))
            .await
    }

    /// Sends [`ShardsCommand::Directory`].
    pub async fn store_directory(&mut self, directory: Directory) -> Result<(), Error> {
        self.run(AdminCommand::Shards(ShardsCommand::Directory(directory)))
            .await
    }

    /// Sends [`RwCommand::Set`].
    pub async fn set_route(&mut self, route: &Route) -> Result<(), Error> {
        self.run(AdminCommand::Rw(RwCommand::Set(route.clone())))
            .await
    }

    /// Sends [`RwCommand::Release`].
    pub async fn release_rw(&mut self, route: &Route) -> Result<(), Error> {
        self.run(AdminCommand::Rw(RwCommand::Release(route.clone())))
            .await
    }

    /// Sends [`RwCommand::Open`].
    pub async fn open_rw(&mut self, revision: u64) -> Result<(), Error> {
        self.run(AdminCommand::Rw(RwCommand::Open { revision }))
            .await
    }

    /// Sends [`AdminCommand::Promote`] or [`QuorumCommand::Lead`].
    pub async fn promote(&mut self, command: AdminCommand) -> Result<Promotion, Error> {
        self.json(command).await
    }

    /// Sends [`QuorumCommand::Voters`].
    pub async fn set_voters(&mut self, epoch: Epoch, voters: &Voters) -> Result<(), Error> {
        let voters = voters.clone();
        self.run(AdminCommand::Quorum(QuorumCommand::Voters {
            epoch,
            voters,
        }))
        .await
    }

    /// Sends [`QuorumCommand::Prefer`].
    pub async fn prefer(
        &mut self,
        epoch: Epoch,
        seen: CharterStamp,
        preferences: &Preferences,
    ) -> Result<(), Error> {
        let command = QuorumCommand::Prefer {
            epoch,
            seen,
            preferences: preferences.clone(),
        };
        self.run(AdminCommand::Quorum(command)).await
    }

    /// Sends [`AdminCommand::Follow`].
    pub async fn follow(&mut self, epoch: Epoch, primary: &Address) -> Result<(), Error> {
        let primary = primary.clone();
        self.run(AdminCommand::Follow { epoch, primary }).await
    }

    /// Sends [`AdminCommand::Demote`].
    pub async fn demote(&mut self, epoch: Epoch) -> Result<(), Error> {
        self.run(AdminCommand::Demote { epoch }).await
    }

    /// Sends `DEBUG CUT-LINKS`, which simulates a network partition.
    pub async fn cut_links(&mut self, duration: Duration) -> Result<(), Error> {
        let words = ["DEBUG", "CUT-LINKS", &duration.as_millis().to_string()];
        self.call("DEBUG CUT-LINKS", &words).await.map(drop)
    }

    /// Sends [`ArchiveCommand::End`].
    pub async fn end_archive(&mut self) -> Result<(), Error> {
        self.run(AdminCommand::Bulk(BulkCommand::Archive(
            ArchiveCommand::End,
        )))
        .await
    }

    /// Sends [`AdminCommand::Drain`].
    pub async fn disconnect_clients(&mut self) -> Result<(), Error> {
        self.run(AdminCommand::Drain).await
    }

    /// Sends [`AdminCommand::Recall`].
    pub async fn recall_clients(
        &mut self,
        age_ms: std::ops::RangeInclusive<u64>,
    ) -> Result<(), Error> {
        self.run(AdminCommand::Recall { age_ms }).await
    }

    /// Replaces the peers.
    pub async fn set_peers(&mut self, peers: &[(Address, ServerId)]) -> Result<(), Error> {
        let peer = |(target, server_id)| Peer {
            target,
            server_id,
            password: None,
        };
        let peers = peers.iter().cloned().map(peer).collect();
        self.run(AdminCommand::Peers(peers)).await
    }

    /// Sends [`AdminCommand::Remove`] without `FORCE`.
    pub async fn remove(&mut self, server_id: ServerId) -> Result<(), Error> {
        let is_forced = false;
        self.run(AdminCommand::Remove {
            server_id,
            is_forced,
        })
        .await
    }

    /// Sends [`AdminCommand::Members`].
    pub async fn members(&mut self, server_ids: &[ServerId]) -> Result<(), Error> {
        self.run(AdminCommand::Members(server_ids.to_vec())).await
    }

    /// Sends [`AdminCommand::Meet`].
    pub async fn meet(&mut self, addresses: Vec<Address>) -> Result<(), Error> {
        self.run(AdminCommand::Meet(addresses)).await
    }

    /// Sends [`AdminCommand::LateWrites`].
    pub async fn expect_late_writes(&mut self, is_on: bool) -> Result<(), Error> {
        self.run(AdminCommand::LateWrites(is_on)).await
    }

    /// Sends [`AdminCommand::Await`].
    pub async fn await_duplication(&mut self, is_on: bool) -> Result<(), Error> {
        self.run(AdminCommand::Await(is_on)).await
    }

    /// Sends [`AdminCommand::Instances`].
    pub async fn instances(&mut self, ids: &[InstanceId]) -> Result<(), Error> {
        self.run(AdminCommand::Instances(ids.to_vec())).await
    }

    /// Sends `SLAVEOF`, which starts a full resync that merges the data of the peer. With `force`, that data replaces
    /// the local data, as on a replica.
    pub async fn full_resync(&mut self, source: &Address, force: bool) -> Result<(), Error> {
        let port = source.port.to_string();
        let mut words = vec!["SLAVEOF", &source.host, &port];
        words.extend(force.then_some("force"));
        self.call("SLAVEOF", &words).await.map(drop)
    }

    /// Sends `CONFIG SET`, which applies all of `settings` or none.
    pub async fn configure(&mut self, settings: &BTreeMap<String, String>) -> Result<(), Error> {
        let pairs = settings.iter().flat_map(|(key, value)| [&**key, &**value]);
        let words: Vec<&str> = ["CONFIG", "SET"].into_iter().chain(pairs).collect();
        self.call("CONFIG SET", &words).await.map(drop)
    }

    /// Sends `CONFIG GET` for one key.
    pub(crate) async fn setting(&mut self, key: &str) -> Result<Option<String>, Error> {
        let reply = self.call("CONFIG GET", &["CONFIG", "GET", key]).await?;
        let value = reply.as_elements().and_then(|pair| pair.get(1));
        Ok(value.and_then(Value::as_str).map(str::to_owned))
    }

    /// Sends `DUP`, which changes a duplication.
    pub async fn dup(&mut self, arguments: &[String]) -> Result<(), Error> {
        let arguments = arguments.iter().map(String::as_str);
        let words: Vec<&str> = ["DUP"].into_iter().chain(arguments).collect();
        self.call("DUP", &words).await.map(drop)
    }

    async fn run(&mut self, command: AdminCommand) -> Result<(), Error> {
        let verb = format!("TANDEM {}", command.name());
        self.call(&verb, &command.to_args()).await.map(drop)
    }

    async fn json<T: DeserializeOwned>(&mut self, command: AdminCommand) -> Result<T, Error> {
        let verb = format!("TANDEM {}", command.name());
        let reply = self.call(&verb, &command.to_args()).await?;
        let text = reply.as_bytes().unwrap_or_default();
        serde_json::from_slice(text).map_err(|source| Error::Decode {
            address: self.address.clone(),
            verb,
            source,
        })
    }

    /// Sends a command. `verb` names it in errors, which must not show its arguments.
    async fn call(&mut self, verb: &str, args: &[impl AsRef<[u8]>]) -> Result<Value, Error> {
        self.leadership.confirm().await?;
        self.call_without_leadership(verb, args).await
    }

    async fn call_without_leadership(
        &mut self,
        verb: &str,
        args: &[impl AsRef<[u8]>],
    ) -> Result<Value, Error> {
        let reply = self.connection.call(args, self.response_timeout).await;
        reply.map_err(|source| Error::Command {
            address: self.address.clone(),
            verb: verb.into(),
            source,
        })
    }
}

/// Opens an encrypted connection. TLS and `AUTH` need the instance to run, so together they get as much time as a command.
async fn log_in(
    address: &Address,
    access: &Access,
    password: Option<&str>,
    response_timeout: Duration,
) -> Result<Connection, Failure> {
    let connecting = tandem_client::connect((address.host.as_str(), address.port));
    let connected = timeout(CONNECT_TIMEOUT, connecting).await;
    let stream = connected.map_err(|_| Failure::Timeout(CONNECT_TIMEOUT))??;
    let login = async {
        let mut connection = access.connect(stream).await?;
        if access.identity.is_none() {
            connection = Box::pin(anonymous::encrypt(connection)).await?;
        }
        if let Some(password) = password {
            connection.authenticate(password, response_timeout).await?;
        }
        Ok(connection)
    };
    let outcome = timeout(response_timeout, login).await;
    outcome.unwrap_or(Err(Failure::Timeout(response_timeout)))
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(30);

    async fn listen() -> (TcpListener, Address) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address {
            host: "127.0.0.1".into(),
            port: listener.local_addr().unwrap().port(),
        };
        (listener, address)
    }

    /// Accepts the operator, as an instance does.
    async fn accept(listener: &TcpListener) -> impl tandem_client::Stream + use<> {
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut request = [0; anonymous::REQUEST.len()];
        socket.read_exact(&mut request).await.unwrap();
        assert_eq!(request, anonymous::REQUEST);
        socket.write_all(anonymous::CONSENT).await.unwrap();
        anonymous::accept(socket).await.unwrap()
    }

    #[tokio::test]
    async fn a_stalled_leader_probes_but_sends_no_other_command() {
        let (listener, address) = listen().await;
        let access = Access::default();
        let login = InstanceClient::connect_with_any(&address, &access, PATIENCE);
        let (client, mut instance) = tokio::join!(login, accept(&listener));
        let mut client = client.unwrap();
        let before_stall = Instant::now().checked_sub(Duration::from_secs(2));
        access.leadership.begin(before_stall.unwrap());

        instance.write_all(b"+OK\r\n").await.unwrap();
        let probed = timeout(PATIENCE, client.probe(600)).await.unwrap();
        assert!(matches!(probed, Err(Error::Status { .. })));

        let change = client.store_directory(Directory::default());
        let (changed, ()) = futures::future::join(change, async { access.leadership.end() }).await;
        assert!(matches!(changed, Err(Error::Deposed(_))));

        drop(client);
        let mut received = Vec::new();
        let end = instance.read_to_end(&mut received).await.unwrap_err();
        assert_eq!(end.kind(), std::io::ErrorKind::UnexpectedEof);
        assert_eq!(received, b"*2\r\n$6\r\nTANDEM\r\n$6\r\nSTATUS\r\n");
    }

    #[tokio::test]
    async fn a_slow_login_succeeds_after_the_next_password_was_tried() {
        let (listener, address) = listen().await;
        let access = Access {
            passwords: vec!["current".into(), "former".into()],
            ..Access::default()
        };
        let instance = async {
            let mut first = accept(&listener).await;
            let second = accept(&listener).await;
            first.read_u8().await.unwrap();
            first.write_all(b"+OK\r\n").await.unwrap();
            [first, second]
        };
        let login = InstanceClient::connect_with_any(&address, &access, PATIENCE);
        let (client, _streams) = tokio::join!(login, instance);
        client.unwrap();
    }
}
