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
