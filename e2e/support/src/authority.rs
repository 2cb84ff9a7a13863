//! A certificate authority for tests.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
use serde_json::{Value, json};

/// The name in the certificate of a Secret.
pub const HOST: &str = "tandem.test";

/// A certificate and its key, in PEM.
#[derive(Debug)]
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// Its private key.
    pub key: String,
}

/// An authority that signs certificates of servers.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its own certificate, which clients trust.
    pub certificate: rcgen::Certificate,
}

impl Authority {
    /// Generates a new authority.
    pub fn new() -> Result<Self> {
        let key = KeyPair::generate()?;
        let mut parameters = CertificateParams::new(Vec::new())?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = parameters.self_signed(&key)?;
        let issuer = Issuer::new(parameters, key);
        Ok(Self {
            issuer,
            certificate,
        })
    }

    /// Returns a Secret with a new certificate, as cert-manager lays it out.
    pub fn secret(&self, name: &str) -> Result<Value> {
        Ok(self.secret_with(name, &self.issue(HOST)?))
    }

    /// Returns a Secret with a certificate that expires after `life`.
    pub fn secret_valid_for(&self, name: &str, life: Duration) -> Result<Value> {
        let mut parameters = CertificateParams::new(vec![HOST.to_owned()])?;
        parameters.not_after = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed()? + life;
        Ok(self.secret_with(name, &self.sign(&parameters)?))
    }

    /// Writes the files of a Secret, with a certificate for a host, into a new directory.
    pub fn write(&self, directory: &Path, host: &str) -> Result<()> {
        let issued = self.issue(host)?;
        std::fs::create_dir_all(directory)?;
        std::fs::write(directory.join("tls.crt"), issued.certificate)?;
        std::fs::write(directory.join("tls.key"), issued.key)?;
        std::fs::write(directory.join("ca.crt"), self.certificate.pem())?;
        Ok(())
    }

    /// Signs a new certificate for a host.
    pub fn issue(&self, host: &str) -> Result<Issued> {
        self.sign(&CertificateParams::new(vec![host.to_owned()])?)
    }

    fn sign(&self, parameters: &CertificateParams) -> Result<Issued> {
        let key = KeyPair::generate()?;
        Ok(Issued {
            certificate: parameters.signed_by(&key, &self.issuer)?.pem(),
            key: key.serialize_pem(),
        })
    }

    fn secret_with(&self, name: &str, issued: &Issued) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "type": "kubernetes.io/tls",
            "metadata": {"name": name},
            "stringData": {
                "tls.crt": issued.certificate,
                "tls.key": issued.key,
                "ca.crt": self.certificate.pem(),
            },
        })
    }
}
