//! The source's side of the start of a link: authentication before anything else is read. See
//! [`tandem_link::proof`].
//!
//! A link reads and writes all data. Without a `link-secret`, it therefore needs what a client needs for that: the
//! password of an [`Administrator`], unless every connection is one.

use super::authenticate::{PROOF_BYTES_MAX, is_encrypted, random_nonce};
use crate::state::client_state::Administrator;
use crate::state::shared::{Settings, Shared};
use crate::transport::wire::{WireError, read_frame, within, write_message};
use std::net::SocketAddr;
use std::time::Duration;
use tandem_config::password_hash;
use tandem_instance::base::unauthenticated::Permit;
use tandem_instance::socket::{self, Socket};
use tandem_link::message::{Call, FRAME_BYTES_MAX, OPENING_BYTES_MAX, RangeRequest};
use tandem_link::proof::{Challenge, Greeting, Side, Transcript};
use tandem_link::{Hello, Message, Refusal, RefuseCode, Version};
use tokio::time::sleep;

/// Timeout for the receiver's greeting and proofs.
const PROOF_TIMEOUT: Duration = Duration::from_secs(5);
/// Largest hello in bytes, and its timeout. Like the welcome, it lists every origin of every database.
const HELLO_BYTES_MAX: usize = FRAME_BYTES_MAX;
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the access of a connection is checked again.
const ACCESS_PERIOD: Duration = Duration::from_secs(1);

/// The purpose of a connection.
pub(crate) enum Purpose {
    Link(Box<Hello>),
    Repair(RangeRequest),
    Calls(Box<Call>),
}

/// A receiver that was let in.
pub(crate) struct Admitted {
    pub(crate) purpose: Purpose,
    pub(crate) access: Access,
}

/// The reason why a receiver was let in.
pub(crate) enum Access {
    /// The port needed nothing.
    Open,
    /// It has proved a secret of the configuration.
    Secret,
    /// It has given the password of this user.
    User(String),
}

/// The credentials that the link port accepts at present.
struct Credentials<'s> {
    settings: &'s Settings,
    /// Empty if there is a `link-secret`.
    administrators: Vec<Administrator>,
}

/// Authenticates the receiver, then reads its hello or request. Returns the connection with either result, because
/// it may be encrypted by then.
pub(crate) async fn accept(
    shared: &Shared,
    settings: &Settings,
    socket: Socket,
    address: SocketAddr,
    permit: &mut Permit,
) -> Result<(Socket, Result<Admitted, Refusal>), WireError> {
    let replaced = || WireError::Unexpected("a newer connection, which replaced this one");
    let accepted = Credentials::new(shared, settings);
    let proving = async {
        let admitting = Box::pin(accepted.admit(shared, socket, address));
        let (socket, access) = within(PROOF_TIMEOUT, admitting).await??;
        if access.as_ref().is_err_and(|it| it.code == RefuseCode::Auth) {
            sleep(shared.clients.note_failed_login(address)).await;
        }
        Ok::<_, WireError>((socket, access))
    };
    let (mut socket, access) = permit.hold(proving).await.ok_or_else(replaced)??;
    let access = match access {
        Ok(access) => access,
        Err(refusal) => return Ok((socket, Err(refusal))),
    };
    if accepted.needs_secret() {
        permit.mark_authenticated();
    }
    let reading = within(HELLO_TIMEOUT, read_purpose(&mut socket));
    let purpose = permit.hold(reading).await.ok_or_else(replaced)???;
    Ok((socket, Ok(Admitted { purpose, access })))
}

/// Resolves when a connection has to be admitted again.
pub(crate) async fn until_revoked(shared: &Shared, access: Access) {
    let is_revoked = || match &access {
        // As in Redis, a password alone ends no link. With `masterauth` or `link-secret` here, the others have one too.
        Access::Open => {
            let settings = shared.settings();
            !settings.secrets.given.is_empty() && Credentials::new(shared, &settings).needs_secret()
        }
        Access::Secret => false,
        Access::User(name) => !(shared.clients.administrators().iter()).any(|it| it.name == *name),
    };
    while !is_revoked() {
        sleep(ACCESS_PERIOD).await;
    }
}

async fn read_purpose(socket: &mut Socket) -> Result<Purpose, WireError> {
    let mut frame = Vec::new();
    read_frame(socket, &mut frame, HELLO_BYTES_MAX, HELLO_TIMEOUT).await?;
    if let Some(call) = Call::decode(&frame)? {
        return Ok(Purpose::Calls(Box::new(call)));
    }
    if let Some(request) = RangeRequest::decode(&frame)? {
        return Ok(Purpose::Repair(request));
    }
    match tokio::task::block_in_place(|| Message::decode(&frame))? {
        Message::Hello(hello) => Ok(Purpose::Link(hello)),
        _ => Err(WireError::Unexpected("something other than a hello")),
    }
}

impl<'s> Credentials<'s> {
    fn new(shared: &Shared, settings: &'s Settings) -> Self {
        let administrators = if settings.secrets.is_mutual {
            Vec::new()
        } else {
            shared.clients.administrators()
        };
        Self {
            settings,
            administrators,
        }
    }

    fn needs_secret(&self) -> bool {
        let is_open = self.administrators.iter().any(|it| it.is_implied);
        !is_open || !self.settings.secrets.taken.is_empty()
    }

    /// Runs the exchange up to the source's proof.
    async fn admit(
        &self,
        shared: &Shared,
        mut socket: Socket,
        address: SocketAddr,
    ) -> Result<(Socket, Result<Access, Refusal>), WireError> {
        let mut frame = Vec::new();
        read_frame(&mut socket, &mut frame, OPENING_BYTES_MAX, PROOF_TIMEOUT).await?;
        let greeting = Greeting::decode(&frame)?;
        let challenge = Challenge {
            version: greeting.version.min(Version::CURRENT),
            nonce: random_nonce()?,
            is_required: self.needs_secret(),
        };
        if let Err(refusal) = check_connection(shared, &socket, address, &challenge) {
            return Ok((socket, Err(refusal)));
        }
        write_message(&mut socket, &Message::Challenge(challenge), PROOF_TIMEOUT).await?;
        let mut binding = None;
        if is_encrypted(&challenge) {
            socket = socket::encrypt_accepted(socket).await?;
            binding = socket::binding(&socket)?;
        }
        let said = Transcript {
            greeting,
            challenge,
            binding,
        };
        let access = self.check_proofs(&mut socket, &said).await?;
        Ok((socket, access))
    }

    async fn check_proofs(
        &self,
        socket: &mut Socket,
        said: &Transcript,
    ) -> Result<Result<Access, Refusal>, WireError> {
        let mut frame = Vec::new();
        read_frame(socket, &mut frame, PROOF_BYTES_MAX, PROOF_TIMEOUT).await?;
        let Message::Proofs(proofs) = Message::decode(&frame)? else {
            return Err(WireError::Unexpected("something other than proofs"));
        };
        let proved =
            |key: Option<&[u8]>| Message::Proved(key.map(|it| said.prove(Side::Source, it)));
        let taken = self.settings.secrets.taken.iter();
        let secret = said.shared_secret(taken.map(|it| it.expose().as_bytes()), &proofs);
        if secret.is_some() || !said.challenge.is_required {
            write_message(socket, &proved(secret), PROOF_TIMEOUT).await?;
            let is_open = !said.challenge.is_required;
            return Ok(Ok(if is_open {
                Access::Open
            } else {
                Access::Secret
            }));
        }
        let user = self.administrators.iter().find_map(|user| {
            let hashes = user.hashes.iter().map(String::as_bytes);
            Some((&user.name, said.shared_secret(hashes, &proofs)?))
        });
        let Some((name, hash)) = user.filter(|_| said.binding.is_some()) else {
            return Ok(Err(self.wrong_secret()));
        };
        write_message(socket, &proved(Some(hash)), PROOF_TIMEOUT).await?;
        read_frame(socket, &mut frame, PROOF_BYTES_MAX, PROOF_TIMEOUT).await?;
        let is_right = matches!(
            Message::decode(&frame)?,
            Message::Password(given) if password_hash(given.expose().as_bytes()).as_bytes() == hash
        );
        Ok(is_right
            .then(|| Access::User(name.clone()))
            .ok_or_else(|| self.wrong_secret()))
    }

    fn wrong_secret(&self) -> Refusal {
        let text = if self.settings.secrets.is_mutual {
            "wrong or no `link-secret`; set the same one on both sides"
        } else {
            "wrong password; set `masterauth` of the receiver to the source's `requirepass` or to the password of \
             a user who may run TANDEM and use all keys there, or set the same `link-secret` on both sides"
        };
        Refusal::new(RefuseCode::Auth, text)
    }
}

/// Refuses a release that is too old, and a connection that the port for clients would not take.
fn check_connection(
    shared: &Shared,
    socket: &Socket,
    address: SocketAddr,
    challenge: &Challenge,
) -> Result<(), Refusal> {
    Refusal::unless_spoken(challenge.version)?;
    let config = shared.instance.config.read();
    let is_plain = matches!(socket, Socket::Left(_));
    let text = if config.denies(address.ip(), challenge.is_required) {
        "protected mode: the source has neither `link-secret` nor a password, and so takes links of its own \
         machine only; set one of them there, or `protected-mode no`"
    } else if config.is_tls_only() && is_plain && !challenge.is_required {
        "the source serves clients only with TLS, and this link would not be encrypted; set the same \
         `link-secret` on both sides, or `tls-replication yes`"
    } else {
        return Ok(());
    };
    Err(Refusal::new(RefuseCode::Auth, text))
}
