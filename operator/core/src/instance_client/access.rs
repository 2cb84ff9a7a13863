//! Credentials for the instances of a resource: a password, and a certificate for TLS.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use k8s_openapi::ByteString;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use super::connection::{Connection, Stream};

/// Keys of a Secret with a certificate, as cert-manager writes them.
pub const CERTIFICATE_KEY: &str = "tls.crt";
/// The private key of the certificate.
pub const PRIVATE_KEY_KEY: &str = "tls.key";
/// Certificates of the authorities that have signed those of instances and clients.
pub const AUTHORITIES_KEY: &str = "ca.crt";

/// Name that is sent to instances. They are known by the authority that signed their certificate, not by a name.
const SERVER_NAME: &str = "tandem";

/// Credentials for the instances of a resource.
#[derive(Debug, Clone, Default)]
pub struct Access {
    /// The present password, and older ones that an instance may still have.
    pub passwords: Vec<String>,
    /// The certificate that instances and the operator show to each other; `None` without TLS.
    pub identity: Option<Identity>,
}

impl Access {
    /// Returns a connection over `stream`, encrypted if the instances have a certificate.
    ///
    /// # Errors
    /// Fails if the instance is refused, or refuses.
    pub async fn connect(&self, stream: impl Stream + 'static) -> io::Result<Connection> {
        let Some(Identity(config)) = &self.identity else {
            return Ok(Connection::over(stream));
        };
        let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(config));
        Ok(Connection::over(connector.connect(name, stream).await?))
    }
}

/// A certificate, its key, and the authorities by which others are judged.
#[derive(Debug, Clone)]
pub struct Identity(Arc<ClientConfig>);

/// Reason why the certificate in a Secret is unusable.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A key is missing, or holds something else.
    #[error("the key `{key}` holds no {expected} in PEM format")]
    NotPem {
        key: &'static str,
        expected: &'static str,
    },
    /// The parts do not go together.
    #[error(transparent)]
    Rejected(#[from] tandem_node::base::tls::TlsError),
}

impl Identity {
    /// Reads the data of a Secret.
    ///
    /// # Errors
    /// Returns what is missing or cannot be used.
    pub fn read(data: &BTreeMap<String, ByteString>) -> Result<Self, IdentityError> {
        let text = |key| data.get(key).map_or(&[][..], |bytes| bytes.0.as_slice());
        let certificates = |key| {
            let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text(key)).collect();
            let found = found.ok().filter(|found| !found.is_empty());
            let expected = "certificate";
            found.ok_or(IdentityError::NotPem { key, expected })
        };
        let chain = certificates(CERTIFICATE_KEY)?;
        let key = PrivateKeyDer::from_pem_slice(text(PRIVATE_KEY_KEY));
        let key = key.map_err(|_| IdentityError::NotPem {
            key: PRIVATE_KEY_KEY,
            expected: "private key",
        })?;
        let mut roots = RootCertStore::empty();
        for authority in certificates(AUTHORITIES_KEY)? {
            roots
                .add(authority)
                .map_err(tandem_node::base::tls::TlsError::from)?;
        }
        Ok(Self(tandem_node::base::tls::dial(
            chain,
            key,
            &Arc::new(roots),
        )?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_without_a_certificate_is_refused_with_the_key() {
        let refused = |data: &BTreeMap<String, ByteString>| {
            let error = Identity::read(data).map(drop).unwrap_err();
            error.to_string()
        };
        let mut data = BTreeMap::new();
        assert!(refused(&data).contains("`tls.crt` holds no certificate"));
        data.insert(CERTIFICATE_KEY.into(), ByteString(b"no PEM".to_vec()));
        assert!(refused(&data).contains("`tls.crt` holds no certificate"));
    }
}
