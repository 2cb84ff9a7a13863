//! Traits that all custom resources implement.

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
    + HasStatus<Status: Status>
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

/// Status of a kind: [`FleetStatus`] or a type that contains one.
pub trait Status:
    AsRef<FleetStatus>
    + AsMut<FleetStatus>
    + Clone
    + Debug
    + Default
    + PartialEq
    + Serialize
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<T> Status for T where
    T: AsRef<FleetStatus>
        + AsMut<FleetStatus>
        + Clone
        + Debug
        + Default
        + PartialEq
        + Serialize
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}
