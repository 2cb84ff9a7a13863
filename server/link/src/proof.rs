//! Mutual authentication: both sides prove that they know the same secret.
//!
//! ```text
//! receiver (dials)                          source
//!   Greeting: version, nonce ─────────────▶
//!   ◀───────────── Challenge: version, nonce, whether a proof is required
//!   ◀═══ TLS begins, if a proof is required ═══▶
//!   Proofs: two for each of its secrets ──▶ looks for a proof of a secret or hash that it has
//!   ◀────────── Proved: the source's proof of the same; or Refuse
//!   Password, if that was a hash ─────────▶
//! ```
//!
//! A proof covers the nonces and protocol versions of both sides, which side made it, and the TLS session. So it cannot
//! be replayed, and a third party that relays it between two sessions is refused by both.
//!
//! Of the password of a user, the source has only the hash. The receiver therefore proves each secret and its hash. A
//! hash does not let a client in, so the receiver then sends the password, to a source that has proved the hash.

use crate::version::Version;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

/// Random bytes that a side generates for each connection.
pub type Nonce = [u8; 32];
/// HMAC-SHA256 of a [`Transcript`].
pub type Proof = [u8; 32];
/// Bytes that only the two ends of one TLS session know (RFC 9266).
pub type Binding = [u8; 32];

/// Maximum number of proofs in a message: for four secrets and their hashes.
pub const PROOFS_MAX: usize = 8;

/// Domain separation from other uses of the same secret.
const DOMAIN: &[u8] = b"tandem link\0";

/// First message of the dialling side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Greeting {
    /// Latest protocol version that it supports.
    pub version: Version,
    /// Its nonce.
    pub nonce: Nonce,
}

/// Answer of the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Challenge {
    /// Protocol version for this connection.
    pub version: Version,
    /// Its nonce.
    pub nonce: Nonce,
    /// Whether the receiver has to prove a secret.
    pub is_required: bool,
}

/// The side that makes a proof.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The dialling side.
    Receiver = 1,
    /// The side that accepts connections.
    Source = 2,
}

/// Messages that a proof covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transcript {
    /// Message of the receiver.
    pub greeting: Greeting,
    /// Message of the source.
    pub challenge: Challenge,
    /// The TLS session, if the proofs are sent in one.
    pub binding: Option<Binding>,
}

impl Transcript {
    /// Computes the proof for a secret.
    pub fn prove(&self, side: Side, secret: &[u8]) -> Proof {
        self.mac(side, secret).finalize().into_bytes().into()
    }

    /// Checks a proof in constant time.
    pub fn is_proof(&self, side: Side, secret: &[u8], proof: &Proof) -> bool {
        self.mac(side, secret).verify_slice(proof).is_ok()
    }

    /// Returns the first of `secrets` that one of the receiver's proofs was made with.
    pub fn shared_secret<'s>(
        &self,
        secrets: impl IntoIterator<Item = &'s [u8]>,
        proofs: &[Proof],
    ) -> Option<&'s [u8]> {
        secrets.into_iter().find(|secret| {
            let is_proof = |proof| self.is_proof(Side::Receiver, secret, proof);
            proofs.iter().any(is_proof)
        })
    }

    fn mac(&self, side: Side, secret: &[u8]) -> Hmac<Sha256> {
        let Self {
            greeting,
            challenge,
            binding,
        } = self;
        let mut mac =
            Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes keys of any length");
        mac.update(DOMAIN);
        mac.update(&[side as u8, u8::from(challenge.is_required)]);
        mac.update(&greeting.version.0.to_le_bytes());
        mac.update(&greeting.nonce);
        mac.update(&challenge.version.0.to_le_bytes());
        mac.update(&challenge.nonce);
        if let Some(binding) = binding {
            mac.update(binding);
        }
        mac
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transcript() -> Transcript {
        Transcript {
            greeting: Greeting {
                version: Version(2),
                nonce: [1; 32],
            },
            challenge: Challenge {
                version: Version(2),
                nonce: [2; 32],
                is_required: true,
            },
            binding: Some([3; 32]),
        }
    }

    #[test]
    fn the_secret_that_both_have_is_found() {
        let exchange = transcript();
        let proofs = [b"new", b"old"].map(|secret| exchange.prove(Side::Receiver, secret));
        let shared =
            |secrets: &[&'static [u8]]| exchange.shared_secret(secrets.iter().copied(), &proofs);
        assert_eq!(shared(&[b"other", b"old"]), Some(&b"old"[..]));
        assert_eq!(shared(&[b"other", b""]), None);
        assert_eq!(shared(&[]), None);
        assert_eq!(exchange.shared_secret([&b"new"[..]], &[]), None);
    }

    #[test]
    fn a_proof_is_invalid_in_another_exchange() {
        let exchange = transcript();
        let proof = exchange.prove(Side::Receiver, b"secret");
        assert!(exchange.is_proof(Side::Receiver, b"secret", &proof));
        assert!(
            !exchange.is_proof(Side::Source, b"secret", &proof),
            "a side cannot send back what it was sent"
        );
        let others: [fn(&mut Transcript); 7] = [
            |exchange| exchange.greeting.nonce[31] ^= 1,
            |exchange| exchange.challenge.nonce[0] ^= 1,
            |exchange| exchange.greeting.version = Version(3),
            |exchange| exchange.challenge.version = Version(1),
            |exchange| exchange.challenge.is_required = false,
            |exchange| exchange.binding = Some([4; 32]),
            |exchange| exchange.binding = None,
        ];
        for change in others {
            let mut other = exchange;
            change(&mut other);
            assert!(
                !other.is_proof(Side::Receiver, b"secret", &proof),
                "{other:?}"
            );
        }
    }
}
