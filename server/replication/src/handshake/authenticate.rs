//! The start of a link, on both sides: authentication before anything else is read. See
//! [`tandem_link::proof`].

use crate::state::shared::{Settings, Shared};
use crate::state::spares::SourceInfo;
use crate::transport::wire::{Begun, WireError, begin_frame, read_frame, within, write_message};
use std::net::SocketAddr;
use std::time::Duration;
use tandem_instance::base::unauthenticated::Permit;
use tandem_instance::earlier;
use tandem_instance::socket::Socket;
use tandem_link::message::{
    Call, FORMAT, FRAME_BYTES_MAX, OPENING_BYTES_MAX, Opening, RangeRequest, agreed_format,
};
use tandem_link::proof::{Challenge, Greeting, Nonce, PROOFS_MAX, Proof, Side, Transcript};
use tandem_link::{Hello, Message, Refusal, RefuseCode, Version};
use tokio::time::sleep;

/// Timeout for the receiver's proof.
const PROOF_TIMEOUT: Duration = Duration::from_secs(5);
/// Largest frame after the greeting, in bytes.
const PROOF_BYTES_MAX: usize = 4 << 10;
/// Largest hello in bytes, and its timeout. Like the welcome, it lists every origin of every database.
const HELLO_BYTES_MAX: usize = FRAME_BYTES_MAX;
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// Reason why the handshake has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    /// The connection has failed.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// One side has refused the other.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// First message of a receiver.
enum Introduction {
    /// A greeting. The hello follows.
    Greeted,
    /// The beginning of a hello of [`Version::OLDEST`].
    Former(Begun, Vec<u8>),
}

/// The purpose of a connection.
pub(crate) enum Purpose {
    Link(Box<Hello>),
    Repair(RangeRequest),
    Calls(Box<Call>),
}

/// The source's side: authenticates the receiver, then reads its hello or request.
pub(crate) async fn accept_hello(
    shared: &Shared,
    settings: &Settings,
    socket: &mut Socket,
    address: SocketAddr,
    permit: &mut Permit,
) -> Result<Purpose, HandshakeError> {
    let replaced = || WireError::Unexpected("a newer connection, which replaced this one");
    let proving = async {
        let is_denied = shared
            .instance
            .config
            .read()
            .denies(address.ip(), !settings.secrets.taken.is_empty());
        let introduced = within(PROOF_TIMEOUT, admit(settings, socket, is_denied)).await?;
        if let Err(HandshakeError::Refused(refusal)) = &introduced
            && refusal.code == RefuseCode::Auth
        {
            sleep(shared.clients.note_failed_login(address)).await;
        }
        introduced
    };
    let introduced = permit.hold(proving).await.ok_or_else(replaced)??;
    if !settings.secrets.taken.is_empty() {
        permit.mark_authenticated();
    }
    let mut buffer = Vec::new();
    let reading = async {
        match introduced {
            Introduction::Greeted => {
                read_frame(socket, &mut buffer, HELLO_BYTES_MAX, HELLO_TIMEOUT).await
            }
            Introduction::Former(begun, beginning) => {
                buffer = beginning;
                begun
                    .finish(socket, &mut buffer, HELLO_TIMEOUT, || ())
                    .await
            }
        }
    };
    let read = permit.hold(within(HELLO_TIMEOUT, reading)).await;
    read.ok_or_else(replaced)???;
    if let Some(call) = Call::decode(&buffer).map_err(WireError::from)? {
        return Ok(Purpose::Calls(Box::new(call)));
    }
    if let Some(request) = RangeRequest::decode(&buffer).map_err(WireError::from)? {
        return Ok(Purpose::Repair(request));
    }
    match tokio::task::block_in_place(|| Message::decode(&buffer)).map_err(WireError::from)? {
        Message::Hello(hello) => Ok(Purpose::Link(hello)),
        _ => Err(WireError::Unexpected("something other than a hello").into()),
    }
}

/// Accepts the receiver if it proves one of the secrets, or if there is none.
async fn admit(
    settings: &Settings,
    socket: &mut Socket,
    is_denied: bool,
) -> Result<Introduction, HandshakeError> {
    let taken = &settings.secrets.taken;
    let mut beginning = Vec::new();
    let begun = begin_frame(socket, &mut beginning, HELLO_BYTES_MAX, OPENING_BYTES_MAX).await?;
    if is_denied {
        let text = "protected mode: the source has neither `link-secret` nor `requirepass`, and so takes \
                    links of its own machine only; set one of them there, or `protected-mode no`";
        return Err(Refusal::new(RefuseCode::Auth, text).into());
    }
    let greeting = match Opening::decode(&beginning).map_err(WireError::from)? {
        Opening::Greeting(greeting) => greeting,
        Opening::Former { password } => {
            return if earlier::links::accepts_password(&settings.secrets, password) {
                Ok(Introduction::Former(begun, beginning))
            } else {
                Err(authentication_failure(settings).into())
            };
        }
    };
    begun
        .finish(socket, &mut beginning, PROOF_TIMEOUT, || ())
        .await?;
    let challenge = Challenge {
        format: agreed_format(greeting.format),
        nonce: random_nonce()?,
        is_required: !taken.is_empty(),
    };
    write_message(socket, &Message::Challenge(challenge), PROOF_TIMEOUT).await?;
    read_frame(socket, &mut beginning, PROOF_BYTES_MAX, PROOF_TIMEOUT).await?;
    let Message::Proofs(proofs) = Message::decode(&beginning).map_err(WireError::from)? else {
        return Err(WireError::Unexpected("something other than proofs").into());
    };
    let said = Transcript {
        greeting,
        challenge,
    };
    let proof = if taken.is_empty() {
        None
    } else {
        let secrets = taken.iter().map(|secret| secret.expose().as_bytes());
        let shared = said.shared_secret(secrets, &proofs);
        let shared = shared.ok_or_else(|| authentication_failure(settings))?;
        Some(said.prove(Side::Source, shared))
    };
    write_message(socket, &Message::Proved(proof), PROOF_TIMEOUT).await?;
    Ok(Introduction::Greeted)
}

fn authentication_failure(settings: &Settings) -> Refusal {
    let text = if settings.secrets.is_mutual {
        "wrong or no `link-secret`; set the same one on both sides"
    } else {
        "wrong password; set `masterauth` of the receiver to the source's `requirepass`, or the same \
         `link-secret` on both sides"
    };
    Refusal::new(RefuseCode::Auth, text)
}

fn random_nonce() -> Result<Nonce, WireError> {
    let mut nonce = Nonce::default();
    getrandom::fill(&mut nonce).map_err(|error| std::io::Error::other(error.to_string()))?;
    Ok(nonce)
}

/// The receiver's side: proves its secrets and checks the source's proof.
pub(crate) async fn introduce(
    settings: &Settings,
    socket: &mut Socket,
) -> Result<SourceInfo, HandshakeError> {
    let secrets = &settings.secrets;
    let timeout = settings.timeout;
    let greeting = Greeting {
        format: FORMAT,
        nonce: random_nonce()?,
    };
    let mut buffer = Vec::new();
    greeting.encode(&mut buffer);
    crate::transport::wire::write_bytes(socket, &buffer, timeout).await?;
    read_frame(socket, &mut buffer, PROOF_BYTES_MAX, timeout).await?;
    let challenge = match Message::decode(&buffer).map_err(WireError::from)? {
        Message::Challenge(challenge) => challenge,
        Message::Refuse(refusal) if refusal.code == RefuseCode::Format => {
            return Ok(SourceInfo {
                version: earlier::links::fall_back(secrets, settings.allows_cleartext)?,
                is_trusted: secrets.given.is_empty(),
            });
        }
        Message::Refuse(refusal) => return Err(refusal.into()),
        _ => return Err(WireError::Unexpected("neither challenge nor refusal").into()),
    };
    let version = Version::latest_in(challenge.format);
    if !(Version::PROOFS..=Version::CURRENT).contains(&version) {
        let text = format!("the source requires link protocol {}", challenge.format);
        return Err(Refusal::new(RefuseCode::Format, text).into());
    }
    let said = Transcript {
        greeting,
        challenge,
    };
    let given = || {
        secrets
            .given
            .iter()
            .map(|secret| secret.expose().as_bytes())
    };
    let proofs = given().map(|secret| said.prove(Side::Receiver, secret));
    let proofs: Vec<Proof> = proofs.take(PROOFS_MAX).collect();
    write_message(socket, &Message::Proofs(proofs), timeout).await?;
    read_frame(socket, &mut buffer, PROOF_BYTES_MAX, timeout).await?;
    let proof = match Message::decode(&buffer).map_err(WireError::from)? {
        Message::Proved(proof) => proof,
        Message::Refuse(refusal) => return Err(refusal.into()),
        _ => return Err(WireError::Unexpected("neither proof nor refusal").into()),
    };
    let is_proved = proof.map(|proof| given().any(|own| said.is_proof(Side::Source, own, &proof)));
    if is_proved == Some(false) || (secrets.is_mutual && is_proved.is_none()) {
        let text = "the source does not know this `link-secret`; set the same one on both sides";
        return Err(Refusal::new(RefuseCode::Auth, text).into());
    }
    Ok(SourceInfo {
        version,
        is_trusted: is_proved.is_some() || secrets.given.is_empty(),
    })
}
