//! Names of all labels and annotations.

/// Prefix of all labels and annotations of the operator, and API group of its resources.
pub const PREFIX: &str = "tandem.dev";
/// API version of the resources.
pub const VERSION: &str = "v1alpha1";
/// Name of the resource that an object belongs to.
pub const RESOURCE: &str = "tandem.dev/resource";
/// Annotation of a volume: kind of that resource.
pub const KIND: &str = "tandem.dev/kind";
/// Name of an instance's group.
pub const SLOT: &str = "tandem.dev/slot";
/// Role that the operator assigned to an instance. Removed from a failed instance.
pub const ROLE: &str = "tandem.dev/role";
/// Set on the instance that the `-rw` Service routes to.
pub const WRITER: &str = "tandem.dev/writer";
/// Annotation: server id of the group whose data a volume holds.
pub const SERVER_ID: &str = "tandem.dev/server-id";
/// Annotation: last epoch of that group.
pub const EPOCH: &str = "tandem.dev/epoch";
/// Annotation of a resource and its pods: whether links use a secret of their own and clients need a
/// password by default. `false` for resources created by releases without secrets.
pub const SECURED: &str = "tandem.dev/secured";
/// Annotation: uid of the resource that the object was created for. It identifies the owner after the
/// owner references were removed.
pub const OWNER: &str = "tandem.dev/owner";
/// Name of the `ShardedCluster` that a shard and its objects belong to. It is passed on through
/// `spec.commonMetadata`, which refuses [`PREFIX`] itself.
pub const CLUSTER: &str = "shards.tandem.dev/cluster";
/// Recommended Kubernetes label for the tool that manages an object.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Value of [`MANAGED_BY`].
pub const MANAGER: &str = "tandem";
