//! Converts the addresses of an instance between the form of the servers and that of the resources.

use tandem_api::instances::InstanceAddress;
use tandem_proto::Contact;

/// Returns the form of the resources.
pub(crate) fn to_address(contact: &Contact) -> InstanceAddress {
    let port = |port: u16| (port != 0).then_some(port);
    InstanceAddress {
        host: contact.host.clone(),
        port: port(contact.port),
        rw_port: port(contact.rw_port),
        sentinel_port: port(contact.sentinel_port),
    }
}

/// Returns the form of the servers. A missing port is that of `default`.
pub fn to_contact(address: &InstanceAddress, default: &Contact) -> Contact {
    Contact {
        host: address.host.clone(),
        port: address.port.unwrap_or(default.port),
        rw_port: address.rw_port.unwrap_or(default.rw_port),
        sentinel_port: address.sentinel_port.unwrap_or(default.sentinel_port),
    }
}
