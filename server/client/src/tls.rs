//! The client side of TLS. Instances, the operator and the tools know each other by their CA. A foreign server is also
//! checked by its name, because its CA may have signed the certificates of strangers.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use tandem_proto::{Refusal, Wording};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const NAME_REMEDY: &str = "use a name that the certificate has, or give the server's CA and use rediss://HOST:PORT?ssl_check_hostname=false";
/// Longest reply to the question whether a server is Tandem.
const REPLY_BYTES_MAX: u64 = 256;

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

/// Returns the algorithms of TLS, for clients and servers.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but builds much faster than aws-lc"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// A certificate with its chain, and its key.
type Own = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn config(
    own: Option<Own>,
    authorities: Arc<RootCertStore>,
    checks_name: bool,
) -> Result<Arc<ClientConfig>, InvalidIdentity> {
    let provider = provider();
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
    fn is_mutual(&self) -> bool {
        let Some((chain, _)) = &self.own else {
            return false;
        };
        let is_valid = |usage| verify(chain, &self.authorities, usage).is_ok();
        !self.is_public && (is_valid(Usage::Server) || is_valid(Usage::Client))
    }

    /// Starts a session to which a password may be sent. The caller sets the deadline.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        self,
        host: &str,
        naming: Naming,
        stream: S,
    ) -> io::Result<TlsStream<S>> {
        if self.is_public && naming == Naming::Any {
            let reason = "without a check of its name, any server with a public CA would pass; give the server's CA";
            return Err(io::Error::other(reason));
        }
        let may_be_own = naming == Naming::HostOrOwn && self.is_mutual();
        let config = config(
            self.own,
            Arc::new(self.authorities),
            !may_be_own && naming != Naming::Any,
        );
        let mut session = handshake(config.map_err(io::Error::other)?, host, stream)
            .await
            .map_err(|error| explain(&error))?;
        if may_be_own
            && !names(
                session.get_ref().1.peer_certificates().unwrap_or_default(),
                host,
            )
        {
            session.write_all(b"*1\r\n$6\r\nTANDEM\r\n").await?;
            session.flush().await?;
            let mut reply = String::new();
            BufReader::new((&mut session).take(REPLY_BYTES_MAX))
                .read_line(&mut reply)
                .await?;
            let refusal = reply.trim_end().strip_prefix('-').map(Refusal::parse);
            if refusal.and_then(|it| it.wording()) != Some(Wording::WrongArity) {
                return Err(io::Error::other(format!(
                    "the certificate is not valid for name `{host}`; {NAME_REMEDY}"
                )));
            }
        }
        Ok(session)
    }
}

/// The side of a connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// The side that accepts.
    Server,
    /// The side that dials.
    Client,
}

/// Checks a chain as a peer with these `authorities` would now, except for its name.
pub fn verify(
    chain: &[CertificateDer<'_>],
    authorities: &RootCertStore,
    usage: Usage,
) -> Result<(), rustls::Error> {
    let (own, rest) = chain
        .split_first()
        .ok_or(rustls::Error::NoCertificatesPresented)?;
    let provider = provider();
    let now = UnixTime::now();
    match usage {
        Usage::Server => {
            let own = ParsedCertificate::try_from(own)?;
            let algorithms = provider.signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&own, authorities, rest, now, algorithms)
        }
        Usage::Client => {
            let authorities = Arc::new(authorities.clone());
            let verifier =
                WebPkiClientVerifier::builder_with_provider(authorities, provider).build();
            let verifier = verifier.map_err(|error| rustls::Error::General(error.to_string()))?;
            verifier.verify_client_cert(own, rest, now).map(drop)
        }
    }
}

/// The names that a server's certificate may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Naming {
    /// The host.
    Host,
    /// Any if the server is one of our own instances, whose addresses change. It counts as that if one CA has signed
    /// both certificates, and it knows the command `TANDEM`.
    HostOrOwn,
    /// Any.
    Any,
}

/// Adds the remedy to a failed check of a certificate.
fn explain(error: &io::Error) -> io::Error {
    let remedy = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => NAME_REMEDY,
        Some(rustls::Error::InvalidCertificate(_)) => {
            "the server needs a valid certificate from a separate CA, which you give or the system has"
        }
        _ => "check that this port uses TLS",
    };
    io::Error::new(error.kind(), format!("{error}; {remedy}"))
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
