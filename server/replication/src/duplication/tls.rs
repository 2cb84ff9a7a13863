//! Mutual TLS 1.3 between two clusters, with raw public keys (RFC 7250).
//!
//! Each cluster derives its own Ed25519 key and that of the other one from the key that they share, and
//! accepts nothing else. There is no authority to run and no certificate that expires. The dialling side
//! puts its name and the id of the key in the server name, so that the listener finds the matching entry.

use rustls::client::AlwaysResolvesClientRawPublicKeys;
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
use tandem_client::tls::provider;
use tandem_link::duplication::Key;

/// Bytes of a PKCS #8 document before the seed of an Ed25519 key (RFC 8410, section 10.3).
const PKCS8_HEAD: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Returns the server name that the cluster `dialler` asks for with this key.
pub(super) fn server_name(key: &Key, dialler: &str) -> String {
    format!("{dialler}.k{}.tandem", key.id())
}

/// Returns the settings with which `own` dials `other`.
pub(super) fn client(key: &Key, own: &str, other: &str) -> Result<Arc<ClientConfig>, Error> {
    let own = AlwaysResolvesClientRawPublicKeys::new(derive(key, own)?);
    let config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Pinned(derive(key, other)?)))
        .with_client_cert_resolver(Arc::new(own));
    Ok(Arc::new(config))
}

/// Returns the settings with which `own` accepts `other`.
pub(super) fn server(key: &Key, own: &str, other: &str) -> Result<Arc<ServerConfig>, Error> {
    let own = AlwaysResolvesServerRawPublicKeys::new(derive(key, own)?);
    let config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(Pinned(derive(key, other)?)))
        .with_cert_resolver(Arc::new(own));
    Ok(Arc::new(config))
}

fn derive(key: &Key, cluster: &str) -> Result<Arc<CertifiedKey>, Error> {
    let document = [PKCS8_HEAD, &key.seed_of(cluster)].concat();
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

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    #[tokio::test]
    async fn each_side_needs_the_key_and_the_expected_name() {
        let [right, wrong] = ["a", "b"].map(|digit| Key::parse(&digit.repeat(64)).unwrap());
        let cases = [
            (&right, "east", "west", true),
            (&wrong, "east", "west", false),
            (&right, "north", "west", false),
            (&right, "east", "north", false),
        ];
        for (key, own, other, expected) in cases {
            let (near, far) = tokio::io::duplex(16 << 10);
            let name = server_name(key, own).try_into().unwrap();
            let dialling = TlsConnector::from(client(key, own, other).unwrap()).connect(name, near);
            let accepting = TlsAcceptor::from(server(&right, "west", "east").unwrap()).accept(far);
            let (_dialled, accepted) = tokio::join!(dialling, accepting);
            assert_eq!(accepted.is_ok(), expected, "{own} dials {other}");
        }
    }
}
