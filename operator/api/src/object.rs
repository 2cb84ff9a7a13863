//! The trait that all custom resources implement.

use std::collections::BTreeMap;
use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::core::object::HasStatus;
use kube::{CustomResourceExt, Resource};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::instances::{Extras, FleetStatus, SharedFields};

/// A custom resource that runs Tandem servers.
pub trait Object:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + CustomResourceExt
    + HasStatus<Status = FleetStatus>
    + Clone
    + Debug
    + Serialize
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    /// Name of the kind, as in a manifest.
    const KIND: &'static str;

    /// Returns the fields that all kinds have.
    fn shared_fields(&self) -> SharedFields<'_>;

    /// Returns the server configuration of the specification.
    fn config_mut(&mut self) -> &mut BTreeMap<String, String>;

    /// Returns the additions to the pods.
    fn extras_mut(&mut self) -> &mut Extras;
}
