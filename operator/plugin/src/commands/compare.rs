//! `kubectl tandem compare`: whether two clusters have the same data in the databases that they share.

use kube::ResourceExt as _;
use tandem_api::instances::MemberStatus;
use tandem_api::labels;
use tandem_operator_core::tools::compare::{Comparison, Side, Verdict};

use crate::args::{Compare, Target};
use crate::cluster::api::Cluster;
use crate::cluster::tunnel::Tunnel;
use crate::error::Error;

pub(crate) async fn run(
    cluster: &Cluster,
    target: &Target,
    options: &Compare,
) -> Result<(), Error> {
    let other = Target {
        namespace: options
            .remote_namespace
            .clone()
            .or_else(|| Some(cluster.namespace.clone())),
        context: options
            .remote_context
            .clone()
            .or_else(|| target.context.clone()),
        kubeconfig: target.kubeconfig.clone(),
    };
    let other_name = options.remote_resource.as_ref().unwrap_or(&options.name);
    let mut here = open(cluster, &options.name).await?;
    let mut there = open(&Cluster::connect(&other).await?, other_name).await?;
    let remote = there.status().await?.cluster.unwrap_or_default().name;
    let mut shared = here
        .status()
        .await?
        .cluster
        .unwrap_or_default()
        .duplications;
    shared.retain(|one| one.terms.remote == remote);
    if shared.is_empty() {
        return Err(Error::invalid(
            "the two resources share no database",
            "name the other side with --remote-context, --remote-namespace or --remote-resource",
        ));
    }
    let mut is_equal = true;
    for one in shared {
        let comparison = Comparison {
            here: Side(&mut here.connection, one.terms.database.0),
            there: Side(&mut there.connection, one.terms.target.0),
            timeout: options.timeout,
        };
        let verdict = comparison.run().await;
        is_equal &= verdict.map_err(|error| Error::Compare(error.into()))? == Verdict::Equal;
    }
    is_equal.then_some(()).ok_or(Error::KeysDiffer)
}

/// Connects to the first instance of a resource that answers.
async fn open(cluster: &Cluster, name: &str) -> Result<Tunnel, Error> {
    let resource = cluster.resource_or_first_shard(name).await?;
    if resource.labels().contains_key(labels::CLUSTER) {
        return Err(Error::invalid(
            format!("`{name}` is sharded, and this command reaches only one instance"),
            "run `tandem compare` in a pod that reaches the shards of both clusters",
        ));
    }
    let access = cluster.access(&resource).await?;
    let mut opened = Err(Error::NoStatus(name.into()));
    for MemberStatus { name, .. } in resource.status.iter().flat_map(|status| &status.members) {
        opened = Tunnel::open(&cluster.pods(), name, &access).await;
        if opened.is_ok() {
            break;
        }
    }
    opened
}
