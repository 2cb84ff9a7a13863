//! Commands to other instances, through their client port.

use std::io;
use std::time::Duration;
use tandem_proto::error::ProtocolError;
use tandem_proto::status::InstanceStatus;
use tandem_proto::value::{Value, decode, encode_command_into};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

use super::identity::Target;
use super::socket;
use super::socket::Socket;
use super::state::Instance;
use tandem_config::Secret;

/// Largest accepted reply, in bytes.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// Reason why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The connection failed.
    #[error("failed to ask {target}: {source}")]
    Io { target: Target, source: io::Error },
    /// The instance has not answered in time.
    #[error("{0} does not answer in time")]
    Late(Target),
    /// The answer is not a valid reply.
    #[error("{target} does not speak RESP: {source}")]
    Protocol {
        target: Target,
        source: ProtocolError,
    },
    /// The reply is an error.
    #[error("{target} answered: {text}")]
    Refused { target: Target, text: String },
}

/// Sends a command over a new connection. An error reply becomes [`CallError::Refused`].
pub(crate) async fn call(
    instance: &Instance,
    target: &Target,
    words: &[&str],
    timeout: Duration,
) -> Result<Value, CallError> {
    Caller::new(target.clone(), None)
        .call(instance, words, timeout)
        .await
}

/// Returns the `TANDEM STATUS` of an instance.
pub(crate) async fn ask_status(
    instance: &Instance,
    target: &Target,
    timeout: Duration,
) -> Option<InstanceStatus> {
    let answer = call(instance, target, &["TANDEM", "STATUS"], timeout)
        .await
        .ok()?;
    serde_json::from_slice(answer.as_bytes()?).ok()
}

/// A connection to the client port of another instance. It is opened for the first command, and kept until one
/// fails.
pub struct Caller {
    target: Target,
    password: Option<Secret>,
    socket: Option<Socket>,
}

impl std::fmt::Debug for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Caller").field(&self.target).finish()
    }
}

impl Caller {
    /// Creates a closed connection. Without a password, `instance` provides the one for this address.
    pub fn new(target: Target, password: Option<Secret>) -> Self {
        Self {
            target,
            password,
            socket: None,
        }
    }

    /// Sends a command. `instance` provides the certificates. An error reply becomes [`CallError::Refused`].
    pub async fn call(
        &mut self,
        instance: &Instance,
        words: &[&str],
        timeout: Duration,
    ) -> Result<Value, CallError> {
        let deadline = Instant::now() + timeout;
        timeout_at(deadline, self.ask(instance, words))
            .await
            .map_err(|_| CallError::Late(self.target.clone()))?
    }

    async fn ask(&mut self, instance: &Instance, words: &[&str]) -> Result<Value, CallError> {
        let target = &self.target;
        let failed = |source| CallError::Io {
            target: target.clone(),
            source,
        };
        let refused = |text| CallError::Refused {
            target: target.clone(),
            text,
        };
        let mut bytes = Vec::new();
        // Taken out: the answer to a command that is given up must not be read as that to the next one.
        let (mut socket, password) = if let Some(socket) = self.socket.take() {
            (socket, None)
        } else {
            // Use TLS if the plaintext port is disabled.
            let is_encrypted = instance.config.read().port == 0;
            let address = (&*target.host, target.port);
            let socket = socket::dial(instance, address, is_encrypted).await;
            let password = self.password.clone();
            let password = password.or_else(|| instance.password_of(target));
            (socket.map_err(failed)?, password)
        };
        if let Some(password) = &password {
            encode_command_into(["AUTH", password.expose()], &mut bytes);
        }
        encode_command_into(words, &mut bytes);
        socket.write_all(&bytes).await.map_err(failed)?;
        let mut input = Vec::new();
        if password.is_some() {
            match next(&mut socket, &mut input, target).await? {
                // A server without a password says so, and answers all the same.
                Value::Error(text) if text.starts_with("WRONGPASS") => return Err(refused(text)),
                _ => {}
            }
        }
        let answer = next(&mut socket, &mut input, target).await?;
        self.socket = Some(socket);
        match answer {
            Value::Error(text) => Err(refused(text)),
            value => Ok(value),
        }
    }
}

async fn next(
    socket: &mut Socket,
    input: &mut Vec<u8>,
    target: &Target,
) -> Result<Value, CallError> {
    let failed = |source| CallError::Io {
        target: target.clone(),
        source,
    };
    loop {
        let decoded = decode(input).map_err(|source| CallError::Protocol {
            target: target.clone(),
            source,
        })?;
        if let Some((value, used)) = decoded {
            input.drain(..used);
            return Ok(value);
        }
        if input.len() > ANSWER_BYTES_MAX {
            return Err(failed(io::Error::other("the answer is too long")));
        }
        if socket.read_buf(input).await.map_err(failed)? == 0 {
            return Err(failed(io::ErrorKind::UnexpectedEof.into()));
        }
    }
}
