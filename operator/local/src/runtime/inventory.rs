//! The instances and services of a local runtime, and the processes that it finds at its start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tandem_api::{GroupName, InstanceName, ServiceName};
use tandem_plan::fleet::Fleet;
use tandem_plan::observed::VolumeIdentity;
use tandem_plan::outcome::DesiredInstance;
use tokio::sync::Notify;

use super::adopt::{self, Expected};
use super::args::arguments;
use crate::error::Error;
use crate::files::layout::Layout;
use crate::files::state::{PublishedStatus, State, with_directory};
use crate::net::listen::check_ports;
use crate::net::ports::Ports;
use crate::net::proxy::Proxy;
use crate::process::child::Child;

/// The state found when opening a runtime.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Opened {
    /// Instances whose running processes were taken over.
    pub adopted: Vec<InstanceName>,
}

/// The parts of a runtime that change with its groups.
#[derive(Debug)]
pub(crate) struct Inventory {
    pub(crate) valid: Fleet,
    pub(crate) ports: Ports,
    pub(crate) children: BTreeMap<InstanceName, Arc<Child>>,
    pub(crate) proxies: BTreeMap<ServiceName, Proxy>,
    /// Identities of the data that existed at startup, or at the last change of the groups.
    pub(crate) retained: BTreeMap<InstanceName, VolumeIdentity>,
    /// Whether the runtime is shutting down. Steps that are still under way must not start a process then.
    pub(crate) is_closed: bool,
}

impl Inventory {
    /// Creates a child for every possible instance, and adopts its process if one is running.
    pub(crate) async fn adopt_running(
        &mut self,
        layout: &Layout,
        password: Option<&str>,
        before: Option<&State>,
        changed: &Arc<Notify>,
    ) -> Result<Opened, Error> {
        let published = PublishedStatus::read(layout).unwrap_or_default();
        let mut opened = Opened::default();
        for instance in self.possible_instances(layout) {
            let address = self.ports.instance(&instance.name);
            let arguments = arguments(&self.valid, layout, &instance, &self.ports);
            let expected = Expected {
                name: &instance.name,
                arguments: &arguments,
                address: &address,
                password,
                recorded: before
                    .and_then(|state| state.processes.get(&instance.name))
                    .copied(),
            };
            let child = Arc::new(Child::new(instance.name.clone(), Arc::clone(changed)));
            if let Some(id) = adopt::find(layout, published.as_ref(), &expected).await? {
                child.adopt(id)?;
                opened.adopted.push(instance.name.clone());
            } else if self.is_desired(&instance.name) {
                check_ports(&instance.name, &self.ports).await?;
            }
            self.children.insert(instance.name, child);
        }
        Ok(opened)
    }

    /// Returns the desired instances, and all others that have a directory, for example after a scale-down or the
    /// removal of a group.
    fn possible_instances(&self, layout: &Layout) -> Vec<DesiredInstance> {
        let groups = self.valid.groups.iter();
        let desired = groups.flat_map(|group| self.valid.instances(group, None));
        let found = with_directory(layout, &self.valid.name);
        let names: BTreeSet<InstanceName> = desired.chain(found).collect();
        let possible = names.into_iter().filter_map(|name| {
            let server_id = match self.valid.group_of(&name) {
                Some(group) => group.server_id,
                None => self.retained.get(&name)?.server_id,
            };
            let group = GroupName::parse(name.group()).ok()?;
            Some(DesiredInstance {
                name,
                group,
                server_id,
            })
        });
        possible.collect()
    }

    fn is_desired(&self, name: &InstanceName) -> bool {
        let group = self.valid.group_of(name);
        group.is_some_and(|group| name.ordinal() <= group.replicas)
    }
}
