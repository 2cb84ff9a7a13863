//! Encryption of connections.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Encryption of client connections and replication.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// Secret with the keys `tls.crt`, `tls.key` and `ca.crt`, as cert-manager creates it. All instances use the
    /// certificate, as servers and as clients of each other. A renewed certificate applies without a restart.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub secret_name: String,
    /// Whether clients need a certificate from the CA in `ca.crt`.
    #[serde(default)]
    pub client_certificates: ClientCertificates,
    /// Also accepts connections without TLS, on the same ports. It is required to add `tls` to an existing resource.
    /// Remove it once all clients use TLS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_plaintext: bool,
}

impl Tls {
    /// Type of the condition that is true if all instances require TLS.
    pub const CONDITION: &str = "Encrypted";
    /// Its reason while some instances may not offer TLS yet.
    pub const PREPARING: &str = "Preparing";
    /// Its reason while all instances offer TLS, and some have yet to be replaced.
    pub const ROLLING_OUT: &str = "RollingOut";
    /// Type of the condition that reports a problem with the certificate.
    pub const CERTIFICATE_CONDITION: &str = "CertificateHealthy";
}

/// Whether clients need a certificate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ClientCertificates {
    /// Clients without a certificate are refused.
    Required,
    /// A certificate is verified if the client has one.
    Optional,
    /// No certificate is requested.
    #[default]
    NotRequested,
}

impl ClientCertificates {
    /// Returns the value of the server's setting `tls-auth-clients`.
    pub fn as_setting(self) -> &'static str {
        match self {
            Self::Required => "yes",
            Self::Optional => "optional",
            Self::NotRequested => "no",
        }
    }
}
