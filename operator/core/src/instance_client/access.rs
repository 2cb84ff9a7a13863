//! Credentials for the instances of a resource: a password, and a certificate for TLS.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use k8s_openapi::ByteString;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tandem_client::tls::{InvalidIdentity, Usage, client_config, handshake, names, verify};
use tandem_client::validity::Validity;
use tandem_client::{Connection, Stream};
use tandem_plan::Address;

use crate::leadership::Leadership;

/// Key of the certificate in a Secret, as cert-manager writes it.
pub const CERTIFICATE_KEY: &str = "tls.crt";
/// Key of the certificate's private key.
pub const PRIVATE_KEY_KEY: &str = "tls.key";
/// Key of the CA certificates that have signed those of instances and clients.
pub const AUTHORITIES_KEY: &str = "ca.crt";

/// Name that is sent as SNI. Instances are verified by their CA, not by their name.
const SERVER_NAME: &str = "tandem";

/// Credentials for the instances of a resource.
#[derive(Debug, Clone, Default)]
pub struct Access {
    /// The current password, followed by older ones that an instance may still have.
    pub passwords: Vec<String>,
    /// The certificate that the instances and the operator present to each other; `None` without TLS.
    pub identity: Option<Identity>,
    /// The right to send commands other than requests for the status.
    pub leadership: Leadership,
}

impl Access {
    /// Returns a connection over `stream`, encrypted if the instances have a certificate.
    ///
    /// # Errors
    /// Fails if the TLS handshake fails.
    pub async fn connect(&self, stream: impl Stream + 'static) -> io::Result<Connection> {
        let Some(identity) = &self.identity else {
            return Ok(Connection::new(stream));
        };
        let session = handshake(Arc::clone(&identity.config), SERVER_NAME, stream).await;
        session.map(Connection::new).map_err(|error| {
            match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(cause) => io::Error::new(error.kind(), describe(cause)),
                None => error,
            }
        })
    }
}

/// Describes an error without the current time, so that a status that quotes it does not change every second.
fn describe(error: &rustls::Error) -> String {
    let rustls::Error::InvalidCertificate(problem) = error else {
        return error.to_string();
    };
    match problem {
        CertificateError::ExpiredContext { .. } => "the certificate has expired".into(),
        CertificateError::NotValidYetContext { .. } => "the certificate is not valid yet".into(),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("no CA in `{AUTHORITIES_KEY}` has signed the certificate")
        }
        other => other.to_string(),
    }
}

/// A certificate, its key, and the CAs that verify the other side.
#[derive(Debug, Clone)]
pub struct Identity {
    config: Arc<ClientConfig>,
    chain: Arc<[CertificateDer<'static>]>,
    roots: Arc<RootCertStore>,
    /// Dates of the certificate, or of its CA if that expires first.
    pub validity: Option<Validity>,
}

/// Reason why the certificate in a Secret is unusable.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A key is missing, or holds something else.
    #[error("the key `{key}` holds no {expected} in PEM format")]
    NotPem {
        key: &'static str,
        expected: &'static str,
    },
    /// The certificate, key and CA do not match.
    #[error(transparent)]
    Rejected(#[from] InvalidIdentity),
    /// The other side of a connection would refuse the certificate.
    #[error("{0}")]
    Untrusted(String),
}

impl Identity {
    /// Reads the data of a Secret.
    ///
    /// # Errors
    /// Fails if an entry is missing or invalid.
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
        let authorities = certificates(AUTHORITIES_KEY)?;
        let validity = Validity::of(&chain, &authorities);
        let mut roots = RootCertStore::empty();
        for authority in authorities {
            roots.add(authority).map_err(InvalidIdentity::from)?;
        }
        let roots = Arc::new(roots);
        Ok(Self {
            config: client_config(chain.clone(), key, Arc::clone(&roots))?,
            chain: chain.into(),
            roots,
            validity,
        })
    }

    /// Checks that an instance with the same CAs would accept the certificate now.
    pub fn verify(&self, usage: Usage) -> Result<(), IdentityError> {
        verify(&self.chain, &self.roots, usage)
            .map_err(|error| IdentityError::Untrusted(describe(&error)))
    }

    /// Whether an instance presents an expired certificate. The caller sets the deadline.
    ///
    /// # Errors
    /// Fails if the handshake fails for another reason.
    pub async fn finds_expired(&self, address: &Address) -> io::Result<bool> {
        // A resumed session would skip the check of the certificate.
        let mut config = ClientConfig::clone(&self.config);
        config.resumption = Resumption::disabled();
        let stream = tandem_client::connect((address.host.as_str(), address.port)).await?;
        let Err(error) = handshake(Arc::new(config), SERVER_NAME, stream).await else {
            return Ok(false);
        };
        let cause: Option<&rustls::Error> = error.get_ref().and_then(|it| it.downcast_ref());
        match cause {
            Some(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
                ..
            })) => Ok(true),
            _ => Err(error),
        }
    }

    /// Whether the certificate is valid for a host.
    pub fn names(&self, host: &str) -> bool {
        names(&self.chain, host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_the_invalid_key_of_the_secret() {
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
