//! The arguments of `MIGRATE`, and its exchange with the target. Errors have the wording of Redis.

use crate::state::session::Delivery;
use std::time::{Duration, Instant};
use tandem_client::{Connection, Error, connect};
use tandem_proto::number::parse_i64;
use tandem_proto::{Code, Refusal};

/// Timeout of a request that gives none above zero, as in Redis.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);
/// Largest reply of the target, which sends only `OK` and errors.
const REPLY_BYTES_MAX: usize = 64 << 10;

/// The arguments of `MIGRATE` other than its keys.
pub(super) struct Request {
    host: String,
    port: u16,
    database: i64,
    /// Limit for connecting, and for each command.
    timeout: Duration,
    /// `COPY`: the keys are not removed.
    pub(super) keeps_keys: bool,
    replaces: bool,
    /// Arguments of `AUTH`; empty for none.
    credentials: Vec<Vec<u8>>,
}

impl Request {
    /// Parses a command with at least six words.
    pub(super) fn parse(args: &[&[u8]]) -> Result<Self, Refusal> {
        let (mut keeps_keys, mut replaces, mut credentials) = (false, false, &args[..0]);
        let mut rest = &args[6..];
        while let [option, tail @ ..] = rest {
            rest = tail;
            match option.to_ascii_lowercase().as_slice() {
                b"copy" => keeps_keys = true,
                b"replace" => replaces = true,
                b"auth" if !tail.is_empty() => (credentials, rest) = tail.split_at(1),
                b"auth2" if tail.len() >= 2 => (credentials, rest) = tail.split_at(2),
                b"keys" if args[3].is_empty() => break,
                b"keys" => {
                    return Err(Refusal::err(
                        "When using MIGRATE KEYS option, the key argument must be set to the empty string",
                    ));
                }
                _ => return Err(Refusal::SYNTAX),
            }
        }
        let integer = |at: usize| parse_i64(args[at]).ok_or(Refusal::NOT_INTEGER);
        Ok(Self {
            host: String::from_utf8_lossy(args[1]).into_owned(),
            port: u16::try_from(integer(2)?)
                .ok()
                .ok_or(Refusal::NOT_INTEGER)?,
            database: integer(4)?,
            timeout: match integer(5)? {
                timeout_ms @ 1.. => Duration::from_millis(timeout_ms.unsigned_abs()),
                _ => TIMEOUT_DEFAULT,
            },
            keeps_keys,
            replaces,
            credentials: credentials.iter().map(|word| word.to_vec()).collect(),
        })
    }
}

/// A key with the output of `DUMP`.
pub(super) struct Dumped {
    pub(super) key: Vec<u8>,
    pub(super) payload: Vec<u8>,
    /// Time to live, counted from `at`; `None` if the key does not expire.
    pub(super) ttl: Option<Duration>,
    pub(super) at: Instant,
}

/// Restores the keys at the target. A key that the target refuses does not stop the others.
pub(super) async fn deliver(request: &Request, dumps: Vec<Dumped>) -> Delivery {
    let mut delivery = Delivery::default();
    let mut connection = match open(request).await {
        Ok(connection) => connection,
        Err(failure) => {
            delivery.failure = Some(failure);
            return delivery;
        }
    };
    for Dumped {
        key,
        payload,
        ttl,
        at,
    } in dumps
    {
        // Zero means that the key does not expire.
        let left_ms = |ttl: Duration| ttl.saturating_sub(at.elapsed()).as_millis().max(1);
        let ttl_ms = ttl.map_or(0, left_ms).to_string();
        let mut restore: Vec<&[u8]> = vec![b"RESTORE", &key, ttl_ms.as_bytes(), &payload];
        if request.replaces {
            restore.push(b"REPLACE");
        }
        match call(&mut connection, &restore, request.timeout).await {
            Ok(()) => delivery.acknowledged.push(key),
            Err(failure) if connection.is_open() => {
                delivery.failure.get_or_insert(failure);
            }
            Err(failure) => {
                delivery.failure = Some(failure);
                break;
            }
        }
    }
    delivery
}

/// Connects, authenticates and selects the database.
async fn open(request: &Request) -> Result<Connection, Refusal> {
    let connecting = connect((request.host.as_str(), request.port));
    let Ok(Ok(stream)) = tokio::time::timeout(request.timeout, connecting).await else {
        return Err(Refusal::fixed(
            Code::IoErr,
            "error or timeout connecting to the client",
        ));
    };
    let mut connection = Connection::new(stream).with_reply_bytes_max(REPLY_BYTES_MAX);
    if !request.credentials.is_empty() {
        let mut auth: Vec<&[u8]> = vec![b"AUTH"];
        auth.extend(request.credentials.iter().map(Vec::as_slice));
        call(&mut connection, &auth, request.timeout).await?;
    }
    let database = request.database.to_string();
    call(
        &mut connection,
        &[b"SELECT", database.as_bytes()],
        request.timeout,
    )
    .await?;
    Ok(connection)
}

/// Sends a command. Only `OK` counts as an acknowledgement.
async fn call(
    connection: &mut Connection,
    args: &[&[u8]],
    timeout: Duration,
) -> Result<(), Refusal> {
    match connection.call(args, timeout).await {
        Ok(reply) if reply.as_str() == Some("OK") => Ok(()),
        Ok(_) => Err(Refusal::err(
            "Target instance replied with neither OK nor an error",
        )),
        Err(Error::Refused(refusal)) => Err(Refusal::err(format!(
            "Target instance replied with error: {refusal}"
        ))),
        Err(_) => Err(Refusal::fixed(
            Code::IoErr,
            "error or timeout reading to target instance",
        )),
    }
}
