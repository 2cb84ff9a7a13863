//! A certificate authority for a story.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
use serde_json::{Value, json};

/// The name in the certificate of a Secret.
pub const HOST: &str = "tandem.test";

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
        self.secret_for(name, HOST)
    }

    /// Returns a Secret with a certificate that expires after `life`.
    pub fn secret_valid_for(&self, name: &str, life: Duration) -> Result<Value> {
        let mut parameters = CertificateParams::new(vec![HOST.to_owned()])?;
        parameters.not_after = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed()? + life;
        self.sign(name, &parameters)
    }

    /// Writes the files of a Secret, with a certificate for a host, into a new directory.
    pub fn write(&self, directory: &Path, host: &str) -> Result<()> {
        let secret = self.secret_for("", host)?;
        std::fs::create_dir_all(directory)?;
        for (name, text) in secret["stringData"].as_object().into_iter().flatten() {
            std::fs::write(directory.join(name), text.as_str().unwrap_or_default())?;
        }
        Ok(())
    }

    fn secret_for(&self, name: &str, host: &str) -> Result<Value> {
        self.sign(name, &CertificateParams::new(vec![host.to_owned()])?)
    }

    fn sign(&self, name: &str, parameters: &CertificateParams) -> Result<Value> {
        let key = KeyPair::generate()?;
        let signed = parameters.signed_by(&key, &self.issuer)?;
        Ok(json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "type": "kubernetes.io/tls",
            "metadata": {"name": name},
            "stringData": {
                "tls.crt": signed.pem(),
                "tls.key": key.serialize_pem(),
                "ca.crt": self.certificate.pem(),
            },
        }))
    }
}
