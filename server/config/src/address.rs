//! Addresses in the configuration.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub use tandem_proto::Address;

/// An address to listen on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct BindAddress {
    pub ip: IpAddr,
    /// Whether the server may start without this address if the system does not have it (`-`
    /// prefix).
    pub is_optional: bool,
}

impl BindAddress {
    /// Parses `127.0.0.1`, `-::1`, `*` (all IPv4 addresses) or `localhost`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (is_optional, text) = match text.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, text),
        };
        let ip = match text {
            "*" => Ipv4Addr::UNSPECIFIED.into(),
            "::*" => Ipv6Addr::UNSPECIFIED.into(),
            "localhost" => Ipv4Addr::LOCALHOST.into(),
            other => other.parse().ok()?,
        };
        Some(Self { ip, is_optional })
    }

    /// Whether a connection from this machine to `host` can arrive at this address.
    pub(crate) fn is_reached_by(self, host: &str) -> bool {
        let reached = |ip: IpAddr| {
            ip == self.ip || (self.ip.is_unspecified() && (ip.is_loopback() || ip.is_unspecified()))
        };
        if host.eq_ignore_ascii_case("localhost") {
            return reached(Ipv4Addr::LOCALHOST.into()) || reached(Ipv6Addr::LOCALHOST.into());
        }
        host.parse().is_ok_and(reached)
    }
}

impl fmt::Display for BindAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_optional {
            f.write_str("-")?;
        }
        self.ip.fmt(f)
    }
}
