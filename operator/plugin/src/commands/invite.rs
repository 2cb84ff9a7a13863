//! `kubectl tandem invite`: prepares this cluster for a duplication, and prints the manifest for
//! the other one. Running it again prints the same manifest.

mod manifests;

use std::io::Write as _;
use std::path::Path;

use k8s_openapi::api::core::v1::{Secret, Service};
use kube::api::{Patch, PatchParams, PostParams};
use kube::runtime::wait::await_condition;
use tandem_api::Duplication;
use tandem_api::duplication::Source;
use tandem_kubernetes::names::PORT_DUPLICATION;
use tandem_local::commands::read_manifest;
use tandem_local::net::ports::BASE_DEFAULT;
use tandem_operator_core::resource::invitation::{from_secret, to_secret};
use tandem_operator_core::view;
use tandem_plan::duplication::Invitation;
use tandem_plan::suffix::SUFFIX_DUPLICATION;
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;

use crate::args::Invite;
use crate::cluster::api::{Cluster, Resource};
use crate::error::Error;
use manifests::{Host, document};

/// Invites to a resource on Kubernetes.
pub(crate) async fn run(cluster: &Cluster, options: &Invite) -> Result<(), Error> {
    let resource = cluster.resource_or_first_shard(&options.name).await?;
    let host = Host::new(options, &resource, &cluster.duplications().await?)?;
    let (secrets, name) = (cluster.api::<Secret>(), &host.spec.remote.secret_name);
    let known = secrets.get_opt(name).await;
    let known = known.map_err(Error::api(format!("get secrets/{name}")))?;
    let known = usable(name, known.map(from_secret))?;
    let summary = resource.status.and_then(|status| status.duplication);
    let own_name = summary
        .map(|summary| summary.cluster)
        .filter(|name| !name.is_empty());
    let invitation = host.invitation(known.as_ref(), own_name.as_ref())?;
    let secret = to_secret(name, &invitation);
    if known.is_none() {
        let created = secrets.create(&PostParams::default(), &secret).await;
        created.map_err(Error::api(format!("create secrets/{name}")))?;
    }
    if let Some(object) = host.object() {
        let created = cluster
            .api::<Duplication>()
            .create(&PostParams::default(), &object)
            .await;
        created.map_err(Error::api("create duplications"))?;
    }
    let addresses = addresses(cluster, &host.spec.source, options).await?;
    let manifest = host.guest(&invitation, addresses)?;
    // Last, because a second attempt would drop the key that is still in use.
    if known.is_some_and(|known| known.keys != invitation.keys) {
        let patched = secrets
            .patch(name, &PatchParams::default(), &Patch::Merge(&secret))
            .await;
        patched.map_err(Error::api(format!("patch secrets/{name}")))?;
    }
    view::put(&manifest);
    Ok(())
}

/// Invites to the resource in a manifest of `tandem local`, and appends the new objects to that file.
pub(crate) fn run_local(path: &Path, options: &Invite) -> Result<(), Error> {
    let manifest = read_manifest(path)?;
    let (resource, declared): (Resource, _) = (manifest.fields()?, manifest.duplications()?);
    let host = Host::new(options, &resource, &declared.objects)?;
    if host.spec.source.name != options.name {
        let problem = format!("`{}` describes {}", path.display(), host.spec.source.name);
        return Err(Error::invalid(problem, "use that name"));
    }
    let name = &host.spec.remote.secret_name;
    let known = usable(name, declared.invitations.get(name).cloned())?;
    let other = declared.invitations.values().flatten().next();
    let invitation = host.invitation(known.as_ref(), other.map(|other| &other.cluster))?;
    let mut text = String::new();
    if known.is_none() {
        text += &document(&to_secret(name, &invitation))?;
    }
    if let Some(object) = host.object() {
        text += &document(&object)?;
    }
    let file = std::fs::File::options().append(true).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(Error::write(path))?;
    let mut addresses = options.addresses.clone();
    if addresses.is_empty() {
        addresses.push(("127.0.0.1".into(), BASE_DEFAULT + DUPLICATION_PORT_OFFSET));
    }
    view::put(&host.guest(&invitation, addresses)?);
    Ok(())
}

fn usable(
    name: &str,
    found: Option<Result<Invitation, String>>,
) -> Result<Option<Invitation>, Error> {
    found.transpose().map_err(|why| {
        Error::invalid(
            format!("Secret `{name}`: {why}"),
            "correct or delete the Secret",
        )
    })
}

/// Returns the addresses from the command line, or waits for those of the Service.
async fn addresses(
    cluster: &Cluster,
    source: &Source,
    options: &Invite,
) -> Result<Vec<(String, u16)>, Error> {
    if !options.addresses.is_empty() {
        return Ok(options.addresses.clone());
    }
    let name = format!("{}-{SUFFIX_DUPLICATION}", source.gateway_resource());
    let is_ready = |service: Option<&Service>| service.and_then(load_balancer).is_some();
    let waiting = await_condition(cluster.api::<Service>(), &name, is_ready);
    let no_address = |why: String| {
        let problem = format!("failed to find the address of Service `{name}`: {why}");
        Error::invalid(problem, "run the command again, or use --address")
    };
    let service = tokio::time::timeout(options.timeout, waiting).await;
    let service = service.map_err(|error| no_address(error.to_string()))?;
    let service = service.map_err(|error| no_address(error.to_string()))?;
    let mut hosts = service.as_ref().and_then(load_balancer).unwrap_or_default();
    if hosts.is_empty() {
        let place = if source.is_sharded() {
            "the template's "
        } else {
            "spec."
        };
        view::complain(&format!(
            "The invitation works only inside this Kubernetes cluster. For another one, set \
             {place}services.duplication.type to LoadBalancer, or use --address.\n",
        ));
        hosts.push(format!("{name}.{}.svc", cluster.namespace));
    }
    Ok(hosts
        .into_iter()
        .map(|host| (host, PORT_DUPLICATION))
        .collect())
}

/// Returns the hosts of a load balancer, or `None` while it has none. Other Services have an empty
/// list.
fn load_balancer(service: &Service) -> Option<Vec<String>> {
    if service.spec.as_ref()?.type_.as_deref() != Some("LoadBalancer") {
        return Some(Vec::new());
    }
    let all = service.status.clone()?.load_balancer?.ingress?.into_iter();
    let hosts: Vec<String> = all.filter_map(|one| one.hostname.or(one.ip)).collect();
    (!hosts.is_empty()).then_some(hosts)
}
