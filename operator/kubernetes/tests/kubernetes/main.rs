//! Tests of the Kubernetes runtime without a cluster: the objects built from a specification, and the controllers
//! against an in-memory API server.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a failed setup fails the test"
)]

mod adoption;
mod archive;
mod backups;
mod cel;
mod claims;
mod encryption;
mod growth;
mod hub_cluster;
mod isolation;
mod moves;
mod objects;
mod operating;
mod planned;
mod policies;
mod repair;
mod reports;
mod restore;
mod secrets;
mod server;
mod sharded_cluster;
mod single_master;
mod too_old;
mod unbound;
mod validation;
mod waiting;
mod watches;

use tandem_api::double_master::ServerIds;
use tandem_api::{DoubleMaster, InstanceName};
use tandem_kubernetes::decode::from_json;
use tandem_kubernetes::desired::Desired;
use tandem_kubernetes::watch::world::Scope;
use tandem_plan::outcome::DesiredInstance;

/// A resource `dm` in namespace `ns` with this specification.
fn object(spec: &serde_json::Value) -> DoubleMaster {
    let mut object = DoubleMaster::new("dm", from_json(spec).unwrap());
    object.metadata.namespace = Some("ns".into());
    object
        .spec
        .server_ids
        .get_or_insert(ServerIds { a: 1, b: 2 });
    object.metadata.uid = Some("00000000-0000-0000-0000-000000000001".into());
    object
}

/// Returns the desired state for a specification.
fn desired(spec: &serde_json::Value) -> Desired {
    Desired::read(&object(spec), "tandem:operator").unwrap()
}

fn instance(desired: &Desired, name: &str) -> DesiredInstance {
    let name = InstanceName::parse(name).unwrap();
    desired.instance(&name).unwrap()
}

/// Returns the pod of an instance, as JSON.
fn pod_of(desired: &Desired, name: &str) -> serde_json::Value {
    let pod = tandem_kubernetes::objects::pod(desired, &instance(desired, name));
    serde_json::json!(pod)
}

/// Returns the revision of the pods of the first group.
fn revision(desired: &Desired) -> String {
    tandem_kubernetes::objects::revision(desired, &desired.valid.groups[0].template)
}

/// Returns the scope of an operator for the namespace `ns`.
fn scope() -> Scope {
    let namespaces = vec!["ns".into()];
    Scope { namespaces }
}
