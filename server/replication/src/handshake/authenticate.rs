//! The receiver's side of the start of a link: it proves its secrets, and checks the source's proof. See
//! [`tandem_link::proof`].

use crate::state::shared::Settings;
use crate::state::spares::SourceInfo;
use crate::transport::wire::{WireError, read_frame, within, write_bytes, write_message};
use tandem_config::{Secret, password_hash};
use tandem_instance::socket::{self, Socket};
use tandem_link::proof::{Challenge, Greeting, Nonce, PROOFS_MAX, Side, Transcript};
use tandem_link::{Message, Refusal, RefuseCode, Version};

/// Largest frame between the greeting and the hello, in bytes.
pub(super) const PROOF_BYTES_MAX: usize = 20 << 10;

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

pub(super) fn random_nonce() -> Result<Nonce, WireError> {
    let mut nonce = Nonce::default();
    getrandom::fill(&mut nonce).map_err(|error| std::io::Error::other(error.to_string()))?;
    Ok(nonce)
}

/// Whether the proofs, and everything after them, are sent in a TLS session that they cover.
pub(super) fn is_encrypted(challenge: &Challenge) -> bool {
    challenge.is_required && !challenge.version.is_previous()
}

/// Authenticates a new connection, and returns it ready for a hello, a call or a request.
pub(crate) async fn introduce(
    settings: &Settings,
    mut socket: Socket,
) -> Result<(Socket, SourceInfo), HandshakeError> {
    let mut said = greet(settings, &mut socket).await?;
    if is_encrypted(&said.challenge) {
        let encrypting = Box::pin(socket::encrypt_dialled(socket));
        let encrypted = within(settings.timeout, encrypting).await?;
        socket = encrypted.map_err(WireError::from)?;
        said.binding = socket::binding(&socket).map_err(WireError::from)?;
    }
    let is_proved = exchange_proofs(settings, &mut socket, &said).await?;
    let source = SourceInfo {
        version: said.challenge.version,
        is_trusted: is_proved || settings.secrets.given.is_empty(),
    };
    Ok((socket, source))
}

async fn greet(settings: &Settings, socket: &mut Socket) -> Result<Transcript, HandshakeError> {
    let greeting = Greeting {
        version: Version::CURRENT,
        nonce: random_nonce()?,
    };
    let mut buffer = Vec::new();
    greeting.encode(&mut buffer);
    write_bytes(socket, &buffer, settings.timeout).await?;
    read_frame(socket, &mut buffer, PROOF_BYTES_MAX, settings.timeout).await?;
    let challenge = match Message::decode(&buffer).map_err(WireError::from)? {
        Message::Challenge(challenge) => challenge,
        Message::Refuse(refusal) => return Err(refusal.into()),
        _ => return Err(WireError::Unexpected("neither challenge nor refusal").into()),
    };
    Refusal::unless_spoken(challenge.version)?;
    Ok(Transcript {
        greeting,
        challenge,
        binding: None,
    })
}

/// Returns whether the source has proved a secret. One that requires none proves none.
async fn exchange_proofs(
    settings: &Settings,
    socket: &mut Socket,
    said: &Transcript,
) -> Result<bool, HandshakeError> {
    let secrets = &settings.secrets;
    // Each key of a proof, with the password that it is the hash of.
    let mut keys: Vec<(String, Option<&Secret>)> = Vec::new();
    for secret in &secrets.given {
        keys.push((secret.expose().to_owned(), None));
        if said.binding.is_some() {
            keys.push((password_hash(secret.expose().as_bytes()), Some(secret)));
        }
    }
    let proofs = keys.iter().take(PROOFS_MAX);
    let proofs = proofs.map(|(key, _)| said.prove(Side::Receiver, key.as_bytes()));
    write_message(socket, &Message::Proofs(proofs.collect()), settings.timeout).await?;
    let mut buffer = Vec::new();
    read_frame(socket, &mut buffer, PROOF_BYTES_MAX, settings.timeout).await?;
    let proved = match Message::decode(&buffer).map_err(WireError::from)? {
        Message::Proved(Some(proof)) => keys
            .iter()
            .find(|(key, _)| said.is_proof(Side::Source, key.as_bytes(), &proof)),
        Message::Proved(None) if !secrets.is_mutual => return Ok(false),
        Message::Proved(None) => None,
        Message::Refuse(refusal) => return Err(refusal.into()),
        _ => return Err(WireError::Unexpected("neither proof nor refusal").into()),
    };
    let Some((_, password)) = proved else {
        let text = "the source does not know this `link-secret`; set the same one on both sides";
        return Err(Refusal::new(RefuseCode::Auth, text).into());
    };
    if let Some(password) = password {
        let message = Message::Password((*password).clone());
        write_message(socket, &message, settings.timeout).await?;
    }
    Ok(true)
}
