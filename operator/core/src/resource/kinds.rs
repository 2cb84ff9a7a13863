//! Registry of the kinds of resources that run instances.

use kube::core::ApiResource;
use tandem_api::{DoubleMaster, HubCluster, SingleMaster};
use tandem_plan::Kind;

/// A value that exists once per kind, such as a table of functions that are generic over [`Kind`].
pub trait PerKind {
    /// Returns the value for the kind `K`.
    fn of<K: Kind>() -> Self;
}

/// Returns one `T` for each supported kind. Register a new kind here.
pub fn all<T: PerKind>() -> impl Iterator<Item = T> {
    [
        T::of::<DoubleMaster>(),
        T::of::<HubCluster>(),
        T::of::<SingleMaster>(),
    ]
    .into_iter()
}

impl PerKind for ApiResource {
    fn of<K: Kind>() -> Self {
        K::api_resource()
    }
}

/// Returns the API resource of each kind.
pub fn resources() -> impl Iterator<Item = ApiResource> {
    all()
}
