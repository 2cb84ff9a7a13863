//! Sends commands to the client port of other instances, with the certificates and passwords of this one.

use std::fmt;
use std::time::Duration;
use tandem_client::{Connection, Error, Stream, anonymous};
use tandem_proto::admin::AdminCommand;
use tandem_proto::status::InstanceStatus;
use tandem_proto::{Refusal, Secret, Value};

use crate::identity::Target;
use crate::socket;
use crate::state::Instance;

/// Largest accepted reply by default.
const REPLY_BYTES_MAX: usize = 16 << 20;

/// Failure of a command to another instance. The message includes the cause, because it is used in error replies.
#[derive(Debug, thiserror::Error)]
pub struct CallError {
    target: Target,
    cause: Error,
}

impl CallError {
    /// Returns the error reply, if the instance sent one.
    pub fn refusal(&self) -> Option<&Refusal> {
        match &self.cause {
            Error::Refused(refusal) | Error::WrongPassword(refusal) => Some(refusal),
            _ => None,
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { target, cause } = self;
        match cause {
            Error::Refused(refusal) | Error::WrongPassword(refusal) => {
                write!(f, "{target} answered: {refusal}")
            }
            Error::Timeout(_) => write!(f, "{target} does not answer in time"),
            Error::Protocol(_) => write!(f, "{target} does not speak RESP: {cause}"),
            Error::Io(_) | Error::TooLong(_) => write!(f, "failed to ask {target}: {cause}"),
        }
    }
}

/// Sends a command over a new connection.
pub async fn call(
    instance: &Instance,
    target: &Target,
    command: &AdminCommand,
    timeout: Duration,
) -> Result<Value, CallError> {
    let mut caller = Caller::new(target.clone(), None);
    caller.call(instance, &command.to_args(), timeout).await
}

/// A client for another instance. It connects for the first command, and again after the connection has closed.
#[derive(Debug)]
pub struct Caller {
    target: Target,
    password: Option<Secret>,
    connection: Option<Connection>,
    reply_bytes_max: usize,
}

impl Caller {
    /// Creates a client without connecting. Without a `password`, it uses the one that the calling instance has for
    /// `target`.
    pub fn new(target: Target, password: Option<Secret>) -> Self {
        Self {
            target,
            password,
            connection: None,
            reply_bytes_max: REPLY_BYTES_MAX,
        }
    }

    /// Sets the size of the largest accepted reply.
    #[must_use]
    pub fn with_reply_bytes_max(mut self, bytes: usize) -> Self {
        self.reply_bytes_max = bytes;
        self
    }

    /// Sends a command on behalf of `instance`. `timeout` includes connecting.
    pub async fn call(
        &mut self,
        instance: &Instance,
        args: &[impl AsRef<[u8]>],
        timeout: Duration,
    ) -> Result<Value, CallError> {
        let result = tokio::time::timeout(timeout, self.send(instance, args, timeout)).await;
        let result = result.unwrap_or(Err(Error::Timeout(timeout)));
        let target = self.target.clone();
        result.map_err(|cause| CallError { target, cause })
    }

    /// Sends `TANDEM STATUS`. Returns `None` if the reply is not a status.
    pub async fn status(
        &mut self,
        instance: &Instance,
        timeout: Duration,
    ) -> Result<Option<InstanceStatus>, CallError> {
        let reply = self
            .call(instance, &AdminCommand::Status.to_args(), timeout)
            .await?;
        Ok(reply
            .as_bytes()
            .and_then(|json| serde_json::from_slice(json).ok()))
    }

    /// Returns the connection of the last command, for another protocol.
    pub fn into_stream(self) -> std::io::Result<Box<dyn Stream>> {
        let connection = self.connection.ok_or(std::io::ErrorKind::NotConnected)?;
        connection.into_stream()
    }

    /// Waits until the other instance closes the connection. Never completes without an open one.
    pub async fn closed(&mut self) {
        match self.connection.as_mut().filter(|one| one.is_open()) {
            Some(connection) => connection.closed().await,
            None => std::future::pending().await,
        }
    }

    async fn send(
        &mut self,
        instance: &Instance,
        args: &[impl AsRef<[u8]>],
        timeout: Duration,
    ) -> Result<Value, Error> {
        if let Some(connection) = self.connection.as_mut().filter(|one| one.is_open()) {
            return connection.call(args, timeout).await;
        }
        let own_password = self.password.clone();
        let own_password = own_password.or_else(|| instance.peer_password(&self.target));
        let connection = open(instance, &self.target, own_password.is_some()).await?;
        let connection = connection.with_reply_bytes_max(self.reply_bytes_max);
        let connection = self.connection.insert(connection);
        if own_password.is_none() && log_in_as_user(instance, connection, timeout).await? {
            return connection.call(args, timeout).await;
        }
        let password = own_password.or_else(|| instance.config.read().given_password());
        let password = password.as_ref().map(Secret::expose);
        connection.call_with_password(password, args, timeout).await
    }
}

/// Opens a connection, which is encrypted if there is a certificate or a secret.
async fn open(
    instance: &Instance,
    target: &Target,
    has_password: bool,
) -> Result<Connection, Error> {
    let (has_certificate, has_secret) = {
        let config = instance.config.read();
        // While TLS is being turned on, the other instance is known to offer it only once the links use it.
        let is_tls = config.port == 0 && (config.tls_replication || !config.tls_allow_plaintext);
        (is_tls, !config.link_secrets().given.is_empty())
    };
    let socket = socket::dial(instance, &target.host, target.port, has_certificate).await?;
    let connection = Connection::new(socket);
    if !has_certificate && (has_secret || has_password) {
        return Box::pin(anonymous::encrypt(connection)).await;
    }
    Ok(connection)
}

/// Logs in as `masteruser`, and returns whether that has succeeded. The user may exist only on a Redis that is imported.
async fn log_in_as_user(
    instance: &Instance,
    connection: &mut Connection,
    timeout: Duration,
) -> Result<bool, Error> {
    let credentials = instance.config.read().master_credentials();
    let [user, password] = &credentials[..] else {
        return Ok(false);
    };
    let login = ["AUTH", user.expose(), password.expose()];
    match connection.call(&login, timeout).await {
        Err(Error::Refused(_)) => Ok(false),
        outcome => outcome.map(|_| true),
    }
}
