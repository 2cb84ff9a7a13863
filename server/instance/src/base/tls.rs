//! TLS certificates for clients and links.
//!
//! The files are read again while the server runs, so that renewed certificates need no restart.
//! Invalid files are ignored with a warning.

use super::plaintext::PlaintextClients;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_client::tls::{InvalidIdentity, client_config};
use tandem_client::validity::Validity;
use tandem_config::{AuthClients, Config};
use tandem_lock::{Mutex, RwLock, order};

/// Reason why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("`{key}`: failed to read `{}`: {source}", path.display())]
    Read {
        /// Configuration key that names the file.
        key: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// A file does not contain valid PEM data of the expected kind.
    #[error("`{key}`: `{}` holds no {expected} in PEM format", path.display())]
    NotPem {
        /// Configuration key that names the file.
        key: &'static str,
        path: PathBuf,
        /// Expected contents.
        expected: &'static str,
    },
    /// Certificate, key and CA do not match.
    #[error(transparent)]
    Rejected(#[from] InvalidIdentity),
}

/// The active certificates.
#[derive(Debug, Default)]
pub struct Tls {
    current: RwLock<Option<Arc<Identity>>, order::Innermost>,
    /// Error of the last attempt to load the files.
    problem: Mutex<Option<String>>,
    pub plaintext: Arc<PlaintextClients>,
}

/// TLS settings for connections.
#[derive(Debug)]
pub struct Identity {
    files: Files,
    /// For client connections.
    pub clients: Arc<ServerConfig>,
    /// For links; `None` without a CA certificate, which is needed to verify the other side.
    pub(crate) links: Option<LinkTls>,
    /// Dates of the certificate, or of its CA if that expires first.
    pub validity: Option<Validity>,
}

/// TLS settings of links, for the two sides.
#[derive(Debug, Clone)]
pub(crate) struct LinkTls {
    pub(crate) accept: Arc<ServerConfig>,
    pub(crate) dial: Arc<ClientConfig>,
}

/// Contents of the files, and whether clients need certificates.
#[derive(Debug, PartialEq, Eq)]
struct Files {
    certificate: Vec<u8>,
    key: Vec<u8>,
    authorities: Option<Vec<u8>>,
    clients: AuthClients,
}

impl Tls {
    /// Loads the configured files. Returns whether they have changed. After an error, the previous
    /// certificates remain active.
    pub fn load(&self, config: &Config) -> Result<bool, TlsError> {
        let files = Files::read(config)?;
        if self.current().as_deref().map(|held| &held.files) == files.as_ref() {
            return Ok(false);
        }
        let identity = files
            .map(|files| Identity::new(files, config))
            .transpose()?;
        *self.current.write() = identity.map(Arc::new);
        Ok(true)
    }

    /// Loads the files if they have changed, and logs the result.
    pub fn refresh(&self, config: &Config) {
        let mut problem = self.problem.lock();
        match self.load(config) {
            Ok(is_new) => {
                *problem = None;
                if is_new {
                    tracing::info!("loaded new TLS certificates");
                }
            }
            Err(error) => {
                let text = error.to_string();
                if problem.as_ref() != Some(&text) {
                    tracing::error!(
                        error = text.as_str(),
                        "new TLS certificates are invalid, keeping the previous ones"
                    );
                    *problem = Some(text);
                }
            }
        }
    }

    /// Returns the active settings, or `None` without certificates.
    pub fn current(&self) -> Option<Arc<Identity>> {
        self.current.read().clone()
    }
}

const CERTIFICATE_KEY: &str = "tls-cert-file";
const PRIVATE_KEY_KEY: &str = "tls-key-file";
const AUTHORITIES_KEY: &str = "tls-ca-cert-file";

fn read(key: &'static str, path: &Path) -> Result<Vec<u8>, TlsError> {
    tandem_config::read_small(path).map_err(|source| TlsError::Read {
        key,
        path: path.to_owned(),
        source,
    })
}

impl Files {
    /// Returns `None` if no certificate is configured.
    fn read(config: &Config) -> Result<Option<Self>, TlsError> {
        let (Some(certificate), Some(key)) = (&config.tls_cert_file, &config.tls_key_file) else {
            return Ok(None);
        };
        let authorities = config.tls_ca_cert_file.as_ref();
        Ok(Some(Self {
            certificate: read(CERTIFICATE_KEY, certificate)?,
            key: read(PRIVATE_KEY_KEY, key)?,
            authorities: authorities
                .map(|path| read(AUTHORITIES_KEY, path))
                .transpose()?,
            clients: config.tls_auth_clients,
        }))
    }
}

/// Parses the certificates in a file, at least one.
fn certificates(
    key: &'static str,
    path: Option<&PathBuf>,
    text: &[u8],
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| TlsError::NotPem {
        key,
        path: path.cloned().unwrap_or_default(),
        expected: "certificate",
    })
}

impl Identity {
    fn new(files: Files, config: &Config) -> Result<Self, TlsError> {
        let rejected = |error: &dyn std::error::Error| InvalidIdentity(error.to_string());
        let chain = certificates(
            CERTIFICATE_KEY,
            config.tls_cert_file.as_ref(),
            &files.certificate,
        )?;
        let key = PrivateKeyDer::from_pem_slice(&files.key).map_err(|_| TlsError::NotPem {
            key: PRIVATE_KEY_KEY,
            path: config.tls_key_file.clone().unwrap_or_default(),
            expected: "private key",
        })?;
        let authorities = match &files.authorities {
            Some(text) => certificates(AUTHORITIES_KEY, config.tls_ca_cert_file.as_ref(), text)?,
            None => Vec::new(),
        };
        let validity = Validity::of(&chain, &authorities);
        let mut roots = RootCertStore::empty();
        for one in authorities {
            roots.add(one).map_err(|error| rejected(&error))?;
        }
        let roots = Arc::new(roots);
        let provider = tandem_client::tls::provider();
        let accepting = |asked: AuthClients| {
            let versions = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions();
            let builder = versions.map_err(|error| rejected(&error))?;
            let builder = if asked == AuthClients::No {
                builder.with_no_client_auth()
            } else {
                let verifier = WebPkiClientVerifier::builder_with_provider(
                    Arc::clone(&roots),
                    Arc::clone(&provider),
                );
                let verifier = if asked == AuthClients::Optional {
                    verifier.allow_unauthenticated()
                } else {
                    verifier
                };
                builder
                    .with_client_cert_verifier(verifier.build().map_err(|error| rejected(&error))?)
            };
            let config = builder.with_single_cert(chain.clone(), key.clone_key());
            config.map(Arc::new).map_err(|error| rejected(&error))
        };
        let links = if files.authorities.is_some() {
            Some(LinkTls {
                accept: accepting(AuthClients::Yes)?,
                dial: client_config(chain.clone(), key.clone_key(), Arc::clone(&roots))?,
            })
        } else {
            None
        };
        Ok(Self {
            clients: accepting(files.clients)?,
            links,
            validity,
            files,
        })
    }
}
