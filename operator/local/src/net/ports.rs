//! Assigns stable ports relative to a base port.
//!
//! ```text
//! base + 0  -rw    base + 1  -ro    base + 2 + g   service of group g
//! base + 11 + 10 g + n              instance n of group g, without a hub
//! base + 101 + 10 g + n             the same with a hub
//! base + 9, or + 99 with a hub      -sentinel
//! + 20, or + 1000 with a hub        Sentinel port of each instance
//! base + 10, or + 100 with a hub    the live page
//! + 2000                            link port of each instance
//! + 3000                            port for other clusters: of the gateway, and of the service at base + 3000
//! ```
//!
//! A group keeps its number `g` while other groups come and go.

use std::collections::BTreeMap;

use tandem_api::hub_cluster::HUB;
use tandem_api::{GroupName, InstanceName, ServiceName};
use tandem_plan::Address;
use tandem_plan::fleet::Fleet;
use tandem_plan::suffix::{SUFFIX_RO, SUFFIX_RW};

use crate::error::Error;

/// Default base port.
pub const BASE_DEFAULT: u16 = 7000;

/// Distance of link ports from client ports, as in Pika v4.
const LINK_OFFSET: u16 = 2000;
/// Offset of the first Service of a group.
const SERVICES_OF_GROUPS: u16 = 2;
/// Offset of the first instance if there are at most two groups.
const INSTANCES_OF_PAIR: u16 = 11;
/// Offset of the first instance if there are more groups, whose Services need more ports.
const INSTANCES_OF_MORE: u16 = 101;
const GROUP_STRIDE: u16 = 10;
/// Distance of Sentinel ports from client ports if there are more than two groups, whose number can grow.
const SENTINEL_OFFSET_OF_MORE: u16 = 1000;

/// Ports of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ports {
    base: u16,
    has_sentinel: bool,
    groups: Vec<GroupName>,
    services: BTreeMap<ServiceName, Address>,
}

impl Ports {
    /// Assigns ports from `base`. `former` lists the groups that already have ports, in the order of their numbers.
    pub fn new(base: u16, fleet: &Fleet, former: &[GroupName]) -> Result<Self, Error> {
        let mut groups = former.to_vec();
        let named = fleet.groups.iter().map(|group| &group.name);
        for name in named {
            if !groups.contains(name) {
                groups.push(name.clone());
            }
        }
        let mut ports = Self {
            base,
            has_sentinel: fleet.sentinel.is_some(),
            groups,
            services: BTreeMap::new(),
        };
        let last = ports.first_instance() + GROUP_STRIDE * ports.groups.len() as u16 - 1;
        let highest = u32::from(base) + u32::from(last) + 1 + u32::from(LINK_OFFSET);
        if base == 0 || highest > u32::from(u16::MAX) {
            return Err(Error::BasePort { base, last });
        }
        for suffix in fleet.service_suffixes() {
            let offset = match suffix {
                SUFFIX_RW => 0,
                SUFFIX_RO => 1,
                _ if fleet.is_sentinel_service(suffix) => ports.first_instance() - 2,
                group => SERVICES_OF_GROUPS + ports.number(group),
            };
            let name = fleet.name.service(suffix);
            ports.services.insert(name, loopback(base + offset));
        }
        Ok(ports)
    }

    /// Number of a group.
    fn number(&self, group: &str) -> u16 {
        let mut groups = self.groups.iter();
        groups
            .position(|found| found.as_str() == group)
            .unwrap_or(0) as u16
    }

    fn first_instance(&self) -> u16 {
        if self.groups.len() > 2 || self.groups.iter().any(|group| group.as_str() == HUB) {
            INSTANCES_OF_MORE
        } else {
            INSTANCES_OF_PAIR
        }
    }

    /// Port of the live page.
    pub fn page(&self) -> u16 {
        self.base + self.first_instance() - 1
    }

    pub fn base(&self) -> u16 {
        self.base
    }

    /// Returns the groups with assigned ports, in the order of their numbers.
    pub fn groups(&self) -> &[GroupName] {
        &self.groups
    }

    /// Address of an instance.
    pub fn instance(&self, name: &InstanceName) -> Address {
        let group = self.number(name.group()) * GROUP_STRIDE;
        let ordinal = u16::from(name.ordinal()).min(GROUP_STRIDE - 1);
        loopback(self.base + self.first_instance() + group + ordinal)
    }

    /// Port on which an instance answers Sentinel clients, if it does.
    pub fn sentinel(&self, name: &InstanceName) -> Option<u16> {
        let offset = match self.first_instance() {
            INSTANCES_OF_PAIR => 2 * GROUP_STRIDE,
            _ => SENTINEL_OFFSET_OF_MORE,
        };
        self.has_sentinel.then(|| self.instance(name).port + offset)
    }

    /// Addresses of the services.
    pub fn services(&self) -> BTreeMap<ServiceName, Address> {
        self.services.clone()
    }
}

fn loopback(port: u16) -> Address {
    Address {
        host: "127.0.0.1".into(),
        port,
    }
}

#[cfg(test)]
mod tests {
    use tandem_api::DoubleMaster;
    use tandem_plan::Kind as _;
    use tandem_plan::fleet::GroupSpec;

    use super::*;

    /// A resource with this many groups.
    fn fleet(count: usize) -> Fleet {
        let object = DoubleMaster::new("dm", serde_json::from_str("{}").unwrap());
        let mut fleet = object.validate().unwrap();
        let group = fleet.groups[0].clone();
        let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
        let named = |name: &&str| GroupName::parse(name).unwrap();
        let groups = names.iter().take(count).map(named);
        fleet.groups = groups
            .map(|name| GroupSpec {
                name,
                ..group.clone()
            })
            .collect();
        fleet
    }

    #[test]
    fn all_ports_are_distinct() {
        for (count, first) in [(1, 7011), (2, 7011), (3, 7101), (12, 7101)] {
            let mut fleet = fleet(count);
            fleet.sentinel = Some("mymaster".into());
            let ports = Ports::new(7000, &fleet, &[]).unwrap();
            let services = ports.services();
            let mut seen: Vec<u16> = services.values().map(|address| address.port).collect();
            seen.push(ports.page());
            for group in &fleet.groups {
                for ordinal in 0..=5 {
                    let name = fleet.name.instance(&group.name, ordinal);
                    let port = ports.instance(&name).port;
                    seen.extend([port, port + LINK_OFFSET, ports.sentinel(&name).unwrap()]);
                }
            }
            let all = seen.len();
            seen.sort_unstable();
            seen.dedup();
            assert_eq!(seen.len(), all);
            let lowest = fleet.name.instance(&GroupName::a(), 0);
            assert_eq!(ports.instance(&lowest).port, first);
        }
    }

    #[test]
    fn a_group_keeps_its_ports_while_others_come_and_go() {
        let all = fleet(4);
        let before = Ports::new(7000, &all, &[]).unwrap();
        let mut fewer = all.clone();
        fewer.groups.remove(1);
        let after = Ports::new(7000, &fewer, before.groups()).unwrap();
        let last = &all.groups[3].name;
        let (instance, service) = (all.name.instance(last, 0), all.name.service(last.as_str()));
        assert_eq!(before.instance(&instance), after.instance(&instance));
        assert_eq!(before.services()[&service], after.services()[&service]);
        assert_eq!(after.services().len(), 5);
    }

    #[test]
    fn a_base_without_room_is_refused() {
        assert!(Ports::new(63_600, &fleet(2), &[]).is_err());
        assert!(Ports::new(0, &fleet(2), &[]).is_err());
        let error = Ports::new(65_000, &fleet(2), &[]).unwrap_err().to_string();
        assert!(error.contains("up to base + 30"), "{error}");
    }
}
