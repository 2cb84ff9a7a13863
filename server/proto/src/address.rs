//! The address of a server.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Host and client port of a server. Links use the client port + 2000.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Address {
    /// Host name or IP address, without brackets.
    pub host: String,
    /// Client port.
    pub port: u16,
}

/// Writes `host:port`, the form in commands and in the status. `{:#}` puts an IPv6 address in brackets for messages.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if f.alternate() && self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Returns a host name or an IP address without its brackets, or `None` if the text is neither.
pub fn parse_host(text: &str) -> Option<&str> {
    let unbracketed = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let host = unbracketed.unwrap_or(text);
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte);
    // RFC 1035 limits a name to 253 characters.
    ((1..=253).contains(&host.len()) && host.bytes().all(is_allowed)).then_some(host)
}

/// Whether the text is a host name or an IP address.
pub fn is_host(text: &str) -> bool {
    parse_host(text).is_some()
}

/// The network from which a client has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Side {
    /// That of the instances.
    #[default]
    Internal,
    /// One that reaches them only through a load balancer or a gateway.
    External,
}

/// The host and the ports at which the clients of one side reach an instance. A port that it lacks is 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contact {
    /// Host name or IP address. Empty if the instance has no stable one.
    pub host: String,
    /// The client port.
    pub port: u16,
    /// The `rw-port`.
    pub rw_port: u16,
    /// The `sentinel-port`.
    pub sentinel_port: u16,
}

impl Contact {
    /// Returns the address of the instance as a master, or as a replica.
    pub fn address(&self, is_master: bool) -> Address {
        let has_own_port = is_master && self.rw_port != 0;
        Address {
            host: self.host.clone(),
            port: if has_own_port {
                self.rw_port
            } else {
                self.port
            },
        }
    }
}

/// Writes the value of `external-address`.
impl fmt::Display for Contact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            host,
            port,
            rw_port,
            sentinel_port,
        } = self;
        write!(f, "{host} {port} {rw_port} {sentinel_port}")
    }
}

/// How the clients of each side reach an instance, if they can.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contacts {
    /// For [`Side::Internal`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub internal: Option<Contact>,
    /// For [`Side::External`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external: Option<Contact>,
}

impl Contacts {
    /// Returns the contact for one side.
    pub fn on(&self, side: Side) -> Option<&Contact> {
        match side {
            Side::Internal => self.internal.as_ref(),
            Side::External => self.external.as_ref(),
        }
    }
}
