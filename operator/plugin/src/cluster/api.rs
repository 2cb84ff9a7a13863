//! The plugin's requests to the API server: resources, claims, events, failover reports and Secrets.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Event, PersistentVolumeClaim, Pod, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, Preconditions};
use kube::core::Object;
use kube::{Api, Client};
use serde::Deserialize;
use serde_json::{Value, json};
use tandem_api::hub_cluster::Member;
use tandem_api::instances::{
    Auth, FailoverSummary, FleetStatus, Maintenance, Resources, Sync, Tls, secret_name,
};
use tandem_api::sharded_cluster::{self, shard_name};
use tandem_api::{Duplication, ShardedCluster};
use tandem_config::deployment::password_in;
use tandem_operator_core::instance_client::{Access, Identity};
use tandem_operator_core::resource::kinds;
use tandem_plan::report::FailoverReport;

use super::{connect, helm};
use crate::args::Target;
use crate::error::Error;

/// Maximum number of events to list.
const EVENTS_MAX: u32 = 500;
/// The leading operator renews its Lease every two seconds.
const LEASE_FRESH: Duration = Duration::from_secs(5);

/// A resource of any kind, with the fields that the plugin needs.
pub(crate) type Resource = Object<Specification, FleetStatus>;

/// Returns the status, or an error if the operator has not reported one yet.
pub(crate) fn status_of(object: &Resource) -> Result<&FleetStatus, Error> {
    let name = || Error::NoStatus(object.metadata.name.clone().unwrap_or_default());
    object.status.as_ref().ok_or_else(name)
}

/// Drops the status that the API server fills in until the operator has reported one.
fn reported<S: Default + PartialEq>(status: Option<S>) -> Option<S> {
    status.filter(|it| *it != S::default())
}

/// Specification fields that the plugin needs.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Specification {
    /// Whether reconciliation is paused.
    pub(crate) pause: bool,
    /// Replicas per master, if the kind has such a setting.
    pub(crate) replicas_per_master: Option<u8>,
    pub(crate) maintenance: Maintenance,
    pub(crate) sync: Sync,
    pub(crate) resources: Resources,
    /// Client authentication.
    pub(crate) auth: Option<Auth>,
    /// Encryption.
    pub(crate) tls: Option<Tls>,
    /// Members, if the kind has them.
    pub(crate) members: Vec<Member>,
}

/// A client and the selected namespace.
pub(crate) struct Cluster {
    pub(crate) client: Client,
    pub(crate) namespace: String,
}

impl Cluster {
    /// Connects with the options of the command line.
    pub(crate) async fn connect(target: &Target) -> Result<Self, Error> {
        let client = connect::client(target).await?;
        let namespace = target.namespace.clone();
        let namespace = namespace.unwrap_or_else(|| client.default_namespace().into());
        Ok(Self { client, namespace })
    }

    /// Returns the API of one kind in the namespace.
    pub(crate) fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Returns all Duplications in the namespace.
    pub(crate) async fn duplications(&self) -> Result<Vec<Duplication>, Error> {
        let found = self.api().list(&ListParams::default()).await;
        Ok(found.map_err(Error::api("list duplications"))?.items)
    }

    pub(crate) fn pods(&self) -> Api<Pod> {
        self.api()
    }

    /// Returns the resource with this name, of any kind.
    pub(crate) async fn resource(&self, name: &str) -> Result<Resource, Error> {
        let get = async |resources: Api<Resource>| resources.get(name).await;
        self.of_any_kind("get", name, get).await
    }

    /// Returns the resource with this name, or the first shard of the `ShardedCluster` with this name.
    pub(crate) async fn resource_or_first_shard(&self, name: &str) -> Result<Resource, Error> {
        match Box::pin(self.resource(name)).await {
            Err(Error::Sharded(_)) => Box::pin(self.resource(&shard_name(name, 0))).await,
            other => other,
        }
    }

    /// Returns the `ShardedCluster` with this name, unless the name is that of a resource with instances.
    pub(crate) async fn sharded(&self, name: &str) -> Result<Option<Box<ShardedCluster>>, Error> {
        match Box::pin(self.resource(name)).await {
            Err(Error::Sharded(_)) => {
                let api = self.api::<ShardedCluster>();
                let get = async { api.get_opt(name).await.map(|it| it.map(Box::new)) };
                let found = Box::pin(get).await;
                let mut found = found.map_err(Error::api(format!("get shardedclusters/{name}")))?;
                if let Some(object) = &mut found {
                    object.status = reported(object.status.take());
                }
                Ok(found)
            }
            other => other.map(|_| None),
        }
    }

    /// Merges a change into the template of a `ShardedCluster`. Returns whether that has changed.
    pub(crate) async fn patch_template(
        &self,
        object: &ShardedCluster,
        change: Value,
    ) -> Result<bool, Error> {
        let kind = if object.spec.template.double_master.is_some() {
            "doubleMaster"
        } else {
            "singleMaster"
        };
        let change = json!({"spec": {"template": {kind: change}}});
        let (name, api) = (
            object.metadata.name.as_deref().unwrap_or_default(),
            self.api::<ShardedCluster>(),
        );
        let patched = Box::pin(helm::merge(&api, name, &change)).await;
        let patched = patched.map_err(Error::api(format!("patch shardedclusters/{name}")))?;
        Ok(patched.metadata.generation != object.metadata.generation)
    }

    /// Calls the API for the resource with this name. Names are unique across kinds.
    async fn of_any_kind(
        &self,
        verb: &str,
        name: &str,
        act: impl AsyncFn(Api<Resource>) -> kube::Result<Resource>,
    ) -> Result<Resource, Error> {
        let mut is_installed = false;
        for kind in kinds::resources() {
            let resources = Api::namespaced_with(self.client.clone(), &self.namespace, &kind);
            match act(resources).await {
                Ok(mut resource) => {
                    resource.status = reported(resource.status.take());
                    return Ok(resource);
                }
                // The response names a missing object, but not a missing kind.
                Err(kube::Error::Api(status)) if status.is_not_found() => {
                    is_installed |= status.details.is_some_and(|details| details.name == name);
                }
                Err(error) => {
                    let what = format!("{verb} {}/{name}", kind.plural);
                    return Err(Error::api(what)(error));
                }
            }
        }
        if let Ok(Some(_)) = self.api::<ShardedCluster>().get_metadata_opt(name).await {
            return Err(Error::Sharded(name.into()));
        }
        Err(if is_installed {
            Error::Missing {
                name: name.into(),
                namespace: self.namespace.clone(),
            }
        } else {
            Error::NotInstalled
        })
    }

    /// Returns the claim Leases of these groups.
    pub(crate) async fn claims(
        &self,
        name: &str,
        groups: &[&str],
    ) -> Result<Vec<(String, Lease)>, Error> {
        let leases: Api<Lease> = self.api();
        let mut claims = Vec::new();
        for slot in groups {
            let found = leases
                .get_opt(&format!("{name}-{slot}"))
                .await
                .map_err(Error::api(format!("get leases/{name}-{slot}")))?;
            claims.extend(found.map(|lease| ((*slot).to_string(), lease)));
        }
        Ok(claims)
    }

    /// Returns the last renewal of the Lease `namespace/name` if it has no active leader; `None` if it has one or
    /// cannot be read. A Lease that looks stale is read twice, so clock skew does not matter.
    pub(crate) async fn leaderless_since(&self, lease: &str) -> Option<Timestamp> {
        let (namespace, name) = lease.split_once('/')?;
        let leases: Api<Lease> = Api::namespaced(self.client.clone(), namespace);
        let renewed = |lease: Lease| {
            let spec = lease.spec?;
            let is_held = spec
                .holder_identity
                .is_some_and(|holder| !holder.is_empty());
            Some((spec.renew_time?.0, is_held))
        };
        let (before, is_held) = renewed(leases.get(name).await.ok()?)?;
        if is_held && Timestamp::now().duration_since(before).unsigned_abs() < LEASE_FRESH {
            return None;
        }
        if is_held {
            tokio::time::sleep(LEASE_FRESH).await;
        }
        let (now, is_held) = renewed(leases.get(name).await.ok()?)?;
        (!is_held || now == before).then_some(now)
    }

    /// Returns the pods in the namespace of the operator, and the name of the one that leads.
    pub(crate) async fn leader(&self, status: &FleetStatus) -> Result<(Api<Pod>, String), Error> {
        let unknown = || {
            Error::invalid(
                "no operator holds the leader election Lease",
                "check that the operator is running",
            )
        };
        let lease = status
            .operator_lease
            .as_deref()
            .and_then(|lease| lease.split_once('/'));
        let (namespace, name) = lease.ok_or_else(unknown)?;
        let lease = Api::<Lease>::namespaced(self.client.clone(), namespace)
            .get(name)
            .await;
        let lease = lease.map_err(Error::api(format!("get leases/{name} in {namespace}")))?;
        let holder = lease.spec.and_then(|spec| spec.holder_identity);
        let holder = holder
            .filter(|holder| !holder.is_empty())
            .ok_or_else(unknown)?;
        Ok((Api::namespaced(self.client.clone(), namespace), holder))
    }

    /// Returns a volume claim.
    pub(crate) async fn volume(&self, name: &str) -> Result<PersistentVolumeClaim, Error> {
        let found = self.volumes().get(name).await;
        found.map_err(Error::api(format!("get persistentvolumeclaims/{name}")))
    }

    fn volumes(&self) -> Api<PersistentVolumeClaim> {
        self.api()
    }

    /// Deletes a volume claim, unless it has changed since it was read.
    pub(crate) async fn delete_volume(&self, claim: &PersistentVolumeClaim) -> Result<(), Error> {
        let name = claim.metadata.name.as_deref().unwrap_or_default();
        let parameters = DeleteParams {
            preconditions: Some(Preconditions {
                uid: claim.metadata.uid.clone(),
                resource_version: claim.metadata.resource_version.clone(),
            }),
            ..DeleteParams::default()
        };
        let deleted = self.volumes().delete(name, &parameters).await;
        deleted
            .map(drop)
            .map_err(Error::api(format!("delete persistentvolumeclaims/{name}")))
    }

    /// Returns the events of the resource, oldest first.
    pub(crate) async fn events(&self, name: &str) -> Result<Vec<Event>, Error> {
        let events: Api<Event> = self.api();
        let selector = format!("involvedObject.name={name}");
        let params = ListParams::default().fields(&selector).limit(EVENTS_MAX);
        let mut found = events
            .list(&params)
            .await
            .map_err(Error::api("list events"))?
            .items;
        let mut kinds: Vec<String> = kinds::resources().map(|kind| kind.kind).collect();
        kinds.push(sharded_cluster::KIND.into());
        let is_ours = |kind: Option<&String>| kind.is_some_and(|kind| kinds.contains(kind));
        found.retain(|event| is_ours(event.involved_object.kind.as_ref()));
        found.sort_by_key(last_seen_ms);
        Ok(found)
    }

    /// Returns the report that a summary refers to, or `None` if it was deleted.
    pub(crate) async fn report(
        &self,
        summary: &FailoverSummary,
    ) -> Result<Option<FailoverReport>, Error> {
        let Some((name, key)) = report_location(&summary.report) else {
            return Ok(None);
        };
        let maps: Api<ConfigMap> = self.api();
        let data = maps
            .get_opt(name)
            .await
            .map_err(Error::api(format!("get configmaps/{name}")))?
            .and_then(|map| map.data)
            .unwrap_or_default();
        data.get(key)
            .map(|text| serde_json::from_str(text).map_err(Error::Json))
            .transpose()
    }

    /// Returns the credentials for the instances of the resource.
    pub(crate) async fn access(&self, resource: &Resource) -> Result<Access, Error> {
        let mut access = Access::default();
        if let Some(name) = secret_name(&resource.metadata, resource.spec.auth.as_ref()) {
            let data = self.secret(&name).await?;
            let key = resource
                .spec
                .auth
                .as_ref()
                .map_or(Auth::DEFAULT_KEY, Auth::key);
            let password = data.get(key);
            let password = password.and_then(|bytes| String::from_utf8(bytes.0.clone()).ok());
            let password = password.ok_or_else(|| Error::NoPassword {
                secret: name,
                key: key.into(),
            })?;
            access.passwords.push(password_in(&password).into());
        }
        let status = resource.status.as_ref();
        let encrypted = status.and_then(|it| it.condition(Tls::CONDITION));
        if let Some(tls) = &resource.spec.tls
            && encrypted.is_none_or(|it| it.reason != Tls::PREPARING)
        {
            let data = self.secret(&tls.secret_name).await?;
            let identity = Identity::read(&data).map_err(|source| Error::Certificate {
                secret: tls.secret_name.clone(),
                source,
            })?;
            access.identity = Some(identity);
        }
        Ok(access)
    }

    async fn secret(&self, name: &str) -> Result<BTreeMap<String, ByteString>, Error> {
        let secrets: Api<Secret> = self.api();
        let secret = secrets.get(name).await;
        let secret = secret.map_err(Error::api(format!("get secrets/{name}")))?;
        Ok(secret.data.unwrap_or_default())
    }

    /// Submits a request as an annotation of the resource.
    pub(crate) async fn annotate(
        &self,
        name: &str,
        annotation: &str,
        value: &str,
    ) -> Result<(), Error> {
        let change = json!({ "metadata": { "annotations": { annotation: value } } });
        self.patch(name, change).await.map(drop)
    }

    /// Merges a change into the resource.
    pub(crate) async fn patch(&self, name: &str, change: Value) -> Result<Resource, Error> {
        let patch =
            async |resources: Api<Resource>| Box::pin(helm::merge(&resources, name, &change)).await;
        self.of_any_kind("patch", name, patch).await
    }
}

/// Splits `configmap/NAME/KEY` into the name and the key.
fn report_location(location: &str) -> Option<(&str, &str)> {
    location.strip_prefix("configmap/")?.split_once('/')
}

/// Returns the time of the last occurrence in Unix milliseconds, or 0 if unknown.
pub(crate) fn last_seen_ms(event: &Event) -> i64 {
    let series = event
        .series
        .as_ref()
        .and_then(|series| series.last_observed_time.as_ref())
        .map(|time| time.0.as_millisecond());
    let times = [
        series,
        event.last_timestamp.as_ref().map(|t| t.0.as_millisecond()),
        event.event_time.as_ref().map(|t| t.0.as_millisecond()),
        event
            .metadata
            .creation_timestamp
            .as_ref()
            .map(|t| t.0.as_millisecond()),
    ];
    times.into_iter().flatten().max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_status_of_a_definition_is_not_a_report() {
        let read = |status: Value| reported(serde_json::from_value::<FleetStatus>(status).ok());
        let default = json!({"observedGeneration": 0, "conditions": [], "writers": ""});
        assert_eq!(read(default), None);
        assert!(read(json!({"observedGeneration": 1})).is_some());
    }

    #[test]
    fn a_report_is_a_key_of_a_config_map() {
        assert_eq!(
            report_location("configmap/demo-failovers/0003-a"),
            Some(("demo-failovers", "0003-a"))
        );
        assert_eq!(report_location(".tandem/demo/failovers/1.json"), None);
        assert_eq!(report_location(""), None);
    }
}
