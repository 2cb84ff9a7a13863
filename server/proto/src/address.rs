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
