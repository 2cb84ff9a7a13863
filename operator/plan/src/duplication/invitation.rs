//! The contents of the Secret that connects a cluster with another one.

use std::collections::BTreeMap;
use std::fmt;

use data_encoding::HEXLOWER;
use sha2::{Digest as _, Sha256};

const CLUSTER: &str = "cluster";
const KEYS: [&str; 2] = ["key", "previousKey"];
const ADDRESSES: &str = "addresses";

/// The key from which two clusters derive their TLS keys: 64 hex digits.
#[derive(Clone, PartialEq, Eq)]
pub struct SharedKey(pub(super) String);

impl SharedKey {
    /// Creates a key from random bytes.
    pub fn new(random: [u8; 32]) -> Self {
        Self(HEXLOWER.encode(&random))
    }

    /// Returns the fingerprint that servers report.
    pub fn id(&self) -> String {
        HEXLOWER.encode(&Sha256::digest(&self.0)[..8])
    }
}

impl fmt::Debug for SharedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedKey({})", self.id())
    }
}

/// One cluster's half of an invitation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invitation {
    /// Name of the cluster that holds the Secret.
    pub cluster: String,
    /// The current key, and the previous one during a rotation.
    pub keys: Vec<SharedKey>,
    /// Hosts and ports of the other cluster.
    pub addresses: Vec<(String, u16)>,
}

impl Invitation {
    /// Reads the entries of a Secret.
    ///
    /// # Errors
    /// Names the invalid entry. The message never contains a key.
    pub fn parse(entries: &BTreeMap<String, String>) -> Result<Self, String> {
        let entry = |name: &str| entries.get(name).map_or("", |text| text.trim());
        let cluster = entry(CLUSTER).to_string();
        check_cluster_name(&cluster).map_err(|why| format!("`{CLUSTER}` {why}"))?;
        let mut keys = Vec::new();
        for name in KEYS {
            let text = entry(name);
            if text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                keys.push(SharedKey(text.to_ascii_lowercase()));
            } else if keys.is_empty() || !text.is_empty() {
                return Err(format!("`{name}` must consist of 64 hex digits"));
            }
        }
        let addresses = entry(ADDRESSES).split(',').map(str::trim);
        let addresses = addresses.filter(|text| !text.is_empty());
        Ok(Self {
            cluster,
            keys,
            addresses: addresses.map(Self::address).collect::<Result<_, _>>()?,
        })
    }

    /// Parses `host:port`.
    ///
    /// # Errors
    /// Describes the expected form.
    pub fn address(text: &str) -> Result<(String, u16), String> {
        let (host, port) = text.rsplit_once(':').unwrap_or_default();
        match (host.trim_matches(['[', ']']), port.parse()) {
            (host, Ok(port @ 1..)) if !host.is_empty() => Ok((host.into(), port)),
            _ => Err(format!("the address `{text}` must have the form host:port")),
        }
    }

    /// Returns the entries of the Secret.
    pub fn entries(&self) -> BTreeMap<String, String> {
        let mut entries = BTreeMap::from([(CLUSTER.to_string(), self.cluster.clone())]);
        for (name, key) in KEYS.into_iter().zip(&self.keys) {
            entries.insert(name.into(), key.0.clone());
        }
        let addresses = self.addresses.iter();
        let addresses: Vec<String> = addresses
            .map(|(host, port)| format!("{host}:{port}"))
            .collect();
        if !addresses.is_empty() {
            entries.insert(ADDRESSES.into(), addresses.join(","));
        }
        entries
    }
}

/// Checks the name of a cluster.
///
/// # Errors
/// Describes a valid name, as the end of a sentence.
pub fn check_cluster_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if (1..=63).contains(&name.len()) && name.bytes().all(is_allowed) && name != "any" {
        return Ok(());
    }
    Err("must consist of 1 to 63 lower-case letters, digits and `-`, and must not be `any`")
}
