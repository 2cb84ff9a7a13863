//! The files that outlive the runtime: its processes and ports, and its last status.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tandem_api::{FleetStatus, GroupName, InstanceName, ResourceName, ServiceName};
use tandem_operator_core::error::chain;
use tandem_plan::observed::VolumeIdentity;
use tandem_proto::{Epoch, ServerId};

use super::atomic::{Durable, write_atomically};
use super::layout::Layout;
use crate::error::Error;
use crate::net::ports::Ports;
use crate::process::table::ProcessId;

/// Format version of both files.
const FORMAT: u32 = 1;

/// `state.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    pub format: u32,
    /// Name of the resource the directory belongs to.
    pub resource: String,
    /// First port.
    pub base_port: u16,
    /// Groups with assigned ports, in the order of their numbers.
    #[serde(default)]
    pub groups: Vec<GroupName>,
    /// The runtime that wrote the file.
    pub runtime: ProcessId,
    /// The servers that were running when the file was written.
    pub processes: BTreeMap<InstanceName, ProcessId>,
    /// The resource, from which `tandem status` takes the desired state.
    pub manifest: serde_json::Value,
}

impl State {
    /// Creates a state without processes.
    pub fn new(
        resource: &str,
        ports: &Ports,
        runtime: ProcessId,
        manifest: serde_json::Value,
    ) -> Self {
        let processes = BTreeMap::new();
        Self {
            format: FORMAT,
            resource: resource.into(),
            base_port: ports.base(),
            groups: ports.groups().to_vec(),
            runtime,
            processes,
            manifest,
        }
    }

    /// Reads the file. Returns `None` if it does not exist.
    pub fn read(layout: &Layout) -> Result<Option<Self>, Error> {
        read_json(&layout.state())
    }

    pub fn write(&self, layout: &Layout) -> Result<(), Error> {
        write_json(&layout.state(), self, "the state", Durable::Yes)
    }
}

/// Returns the instances of a resource that have a directory.
pub(crate) fn with_directory(layout: &Layout, resource: &ResourceName) -> Vec<InstanceName> {
    let entries = std::fs::read_dir(layout.instances()).into_iter().flatten();
    entries
        .flatten()
        .filter_map(|entry| InstanceName::parse(entry.file_name().to_str()?).ok())
        .filter(|name| name.resource() == resource.as_str())
        .collect()
}

/// Reads the identity of the data of each instance.
pub fn retained(
    layout: &Layout,
    resource: &ResourceName,
) -> BTreeMap<InstanceName, VolumeIdentity> {
    let instances = with_directory(layout, resource).into_iter();
    instances
        .filter_map(|name| {
            let path = layout
                .data(&name)
                .join(tandem_config::deployment::IDENTITY_FILE);
            let found = read_json::<Identity>(&path).unwrap_or_else(|error| {
                // The server reports the same error and does not start.
                tracing::warn!(error = %chain(&error), "failed to read the identity of an instance");
                None
            });
            let Identity { server_id, epoch } = found?;
            (server_id != ServerId::NONE).then_some((name, VolumeIdentity { server_id, epoch }))
        })
        .collect()
}

/// The relevant fields of an instance's identity file.
#[derive(Deserialize)]
struct Identity {
    server_id: ServerId,
    epoch: Epoch,
}

/// `status.json`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PublishedStatus {
    /// Time of the write in Unix milliseconds.
    pub updated_at_ms: u64,
    /// Targets of the services.
    pub services: BTreeMap<ServiceName, Vec<InstanceName>>,
    pub status: FleetStatus,
}

impl PublishedStatus {
    /// Reads the file. Returns `None` if it does not exist, or a power loss has damaged it.
    pub fn read(layout: &Layout) -> Result<Option<Self>, Error> {
        read_status(&layout.status())
    }

    pub fn write(&self, layout: &Layout) -> Result<(), Error> {
        write_json(&layout.status(), self, "the status", Durable::No)
    }

    pub fn forget(layout: &Layout) -> Result<(), Error> {
        let path = layout.status();
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::write(&path)(error)),
            _ => Ok(()),
        }
    }
}

pub(crate) fn read_json<T: for<'de> Deserialize<'de>>(path: &Path) -> Result<Option<T>, Error> {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        // If a parent is a regular file, the first write reports a clearer error.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        Err(error) => return Err(Error::read(path)(error)),
    };
    serde_json::from_slice(&bytes)
        .map(Some)
        .map_err(|source| Error::Decode {
            path: path.into(),
            source,
        })
}

/// Reads a status, which is not synced. A damaged one counts as missing until the runtime writes the next.
pub(crate) fn read_status<T: for<'de> Deserialize<'de>>(path: &Path) -> Result<Option<T>, Error> {
    match read_json(path) {
        Err(Error::Decode { .. }) => Ok(None),
        read => read,
    }
}

pub(crate) fn write_json<T: Serialize>(
    path: &Path,
    value: &T,
    what: &'static str,
    durable: Durable,
) -> Result<(), Error> {
    let bytes =
        serde_json::to_vec_pretty(value).map_err(|source| Error::Encode { what, source })?;
    write_atomically(path, &bytes, durable)
}
