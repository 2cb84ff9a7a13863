//! Mutual TLS 1.3 with raw public keys (RFC 7250). Each side derives both Ed25519 keys from their seeds, and accepts
//! nothing else. There is no authority to run and no certificate that expires.

use rustls::client::AlwaysResolvesClientRawPublicKeys;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{ring, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};
use std::sync::Arc;

use crate::tls::provider;

/// Bytes of a PKCS #8 document before the seed of an Ed25519 key (RFC 8410, section 10.3).
const PKCS8_HEAD: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The bytes from which a key is derived.
pub type Seed = [u8; 32];

/// Returns the settings with which `own` dials `other`.
pub fn client(own: &Seed, other: &Seed) -> Result<Arc<ClientConfig>, Error> {
    let own = AlwaysResolvesClientRawPublicKeys::new(derive(own)?);
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Pinned(derive(other)?)))
        .with_client_cert_resolver(Arc::new(own));
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Returns the settings with which `own` accepts `other`.
pub fn server(own: &Seed, other: &Seed) -> Result<Arc<ServerConfig>, Error> {
    let own = AlwaysResolvesServerRawPublicKeys::new(derive(own)?);
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(Pinned(derive(other)?)))
        .with_cert_resolver(Arc::new(own));
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn derive(seed: &Seed) -> Result<Arc<CertifiedKey>, Error> {
    let document = [PKCS8_HEAD, seed].concat();
    let private = ring::sign::any_eddsa_type(&document.into())?;
    let public = private
        .public_key()
        .ok_or(Error::NoCertificatesPresented)?
        .to_vec();
    Ok(Arc::new(CertifiedKey::new(vec![public.into()], private)))
}

/// Accepts the owner of one key.
#[derive(Debug)]
struct Pinned(Arc<CertifiedKey>);

impl Pinned {
    fn check(&self, presented: &CertificateDer<'_>) -> Result<(), Error> {
        let is_expected = self.0.end_entity_cert()? == presented;
        is_expected
            .then_some(())
            .ok_or(CertificateError::UnknownIssuer.into())
    }
}

/// The methods that both verifier traits have.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(CertificateError::BadSignature.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            key: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = provider().signature_verification_algorithms;
            verify_tls13_signature_with_raw_key(message, &key[..].into(), signature, &algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(presented)
            .map(|()| ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for Pinned {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(presented)
            .map(|()| ClientCertVerified::assertion())
    }

    verify_signatures!();
}
