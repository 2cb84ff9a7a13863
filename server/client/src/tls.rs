//! The client side of TLS. Instances, the operator and the tools know each other by their CA. A foreign server is also
//! checked by its name, because its CA may have signed the certificates of strangers.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// A certificate, its key and the CA do not work together, for this reason.
#[derive(Debug, thiserror::Error)]
#[error("certificate, key or CA cannot be used: {0}")]
pub struct InvalidIdentity(pub String);

impl From<rustls::Error> for InvalidIdentity {
    fn from(error: rustls::Error) -> Self {
        Self(error.to_string())
    }
}

/// Returns a configuration that presents `chain`, and accepts any server whose certificate one of the `authorities`
/// has signed.
pub fn client_config(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    authorities: Arc<RootCertStore>,
) -> Result<Arc<ClientConfig>, InvalidIdentity> {
    config(Some((chain, key)), authorities, false)
}

/// A certificate with its chain, and its key.
type Own = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn config(
    own: Option<Own>,
    authorities: Arc<RootCertStore>,
    checks_name: bool,
) -> Result<Arc<ClientConfig>, InvalidIdentity> {
    let provider = Arc::new(default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(authorities, Arc::clone(&provider))
        .build()
        .map_err(|error| InvalidIdentity(error.to_string()))?;
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let builder = if checks_name {
        builder.with_webpki_verifier(verifier)
    } else {
        builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyHost(verifier)))
    };
    Ok(Arc::new(match own {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key)?,
        None => builder.with_no_client_auth(),
    }))
}

/// Certificates for a connection to a server that need not be Tandem.
#[derive(Debug)]
pub struct Trust {
    own: Option<Own>,
    authorities: RootCertStore,
    /// Whether the authorities include those of the system.
    is_public: bool,
}

impl Trust {
    /// Reads a certificate with its key, and CAs. Without the latter, those of the system are trusted.
    pub fn read(
        own: Option<(&Path, &Path)>,
        authorities: Option<&Path>,
    ) -> Result<Self, InvalidIdentity> {
        let invalid =
            |path: &Path, error| InvalidIdentity(format!("`{}`: {error}", path.display()));
        let certificates = |path: &Path| {
            let all = CertificateDer::pem_file_iter(path)
                .and_then(Iterator::collect::<Result<Vec<_>, _>>);
            match all {
                Ok(all) if all.is_empty() => Err(invalid(path, pem::Error::NoItemsFound)),
                all => all.map_err(|error| invalid(path, error)),
            }
        };
        let mut trust = Self {
            own: None,
            authorities: RootCertStore::empty(),
            is_public: false,
        };
        if let Some((chain, key)) = own {
            let read = PrivateKeyDer::from_pem_file(key).map_err(|error| invalid(key, error));
            trust.own = Some((certificates(chain)?, read?));
        }
        match authorities {
            Some(path) => certificates(path)?
                .into_iter()
                .try_for_each(|one| trust.authorities.add(one))?,
            None => trust.add_system(),
        }
        Ok(trust)
    }

    /// Also trusts the CAs of the system, or Mozilla's if it has none, as in the image.
    pub fn add_system(&mut self) {
        if std::mem::replace(&mut self.is_public, true) {
            return;
        }
        let mut roots = rustls_native_certs::load_native_certs().certs;
        if roots.is_empty() {
            roots = webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec();
        }
        self.authorities.add_parsable_certificates(roots);
    }

    /// Whether the CAs have signed the own certificate, as among the instances of a deployment.
    pub fn is_mutual(&self) -> bool {
        let roots = Arc::new(self.authorities.clone());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(roots, Arc::new(default_provider()));
        let own = self.own.as_ref().and_then(|(chain, _)| chain.split_first());
        let both = own.filter(|_| !self.is_public).zip(verifier.build().ok());
        both.is_some_and(|((own, rest), verifier)| {
            verifier
                .verify_client_cert(own, rest, UnixTime::now())
                .is_ok()
        })
    }

    /// Returns the configuration.
    pub fn config(self, checks_name: bool) -> Result<Arc<ClientConfig>, InvalidIdentity> {
        if self.is_public && !checks_name {
            let reason = "without a check of its name, any server with a public CA would pass; give the server's CA";
            return Err(InvalidIdentity(reason.to_owned()));
        }
        config(self.own, Arc::new(self.authorities), checks_name)
    }
}

/// Whether the first certificate of a chain is valid for a host.
pub fn names(chain: &[CertificateDer<'_>], host: &str) -> bool {
    let parsed = chain
        .first()
        .and_then(|it| ParsedCertificate::try_from(it).ok());
    let both = parsed.zip(ServerName::try_from(host).ok());
    both.is_some_and(|(certificate, name)| verify_server_name(&certificate, &name).is_ok())
}

/// Starts a TLS session over `stream`, and sends `server_name` as SNI. The caller sets the deadline.
pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    config: Arc<ClientConfig>,
    server_name: &str,
    stream: S,
) -> io::Result<TlsStream<S>> {
    let name = ServerName::try_from(server_name.to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(config).connect(name, stream).await
}

/// Accepts every certificate that is signed by the CA, whatever host it names, because the addresses of instances
/// change. Redis does the same.
#[derive(Debug)]
struct AnyHost(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for AnyHost {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        // The name is verified last, so this error means that everything else is valid.
        match self
            .0
            .verify_server_cert(certificate, intermediates, name, ocsp, now)
        {
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(ServerCertVerified::assertion()),
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
