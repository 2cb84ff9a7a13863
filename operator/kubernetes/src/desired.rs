//! The desired state of a resource, computed once per version.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use tandem_api::instances::{Extras, Tls, live_key};
use tandem_api::{GroupName, InstanceName};
use tandem_config::is_key;
use tandem_operator_core::error::chain;
use tandem_operator_core::resource::server_config;
use tandem_plan::fleet::{Fleet, InvalidSpec, Template};
use tandem_plan::outcome::DesiredInstance;
use tandem_plan::{Kind, Request, RequestKind};

use crate::cache::store::Key;
use crate::earlier;
use crate::error::{Error, as_sentence};
use crate::names::INHERITED;
use crate::tls_stage::TlsStage;

/// Desired state of one resource of any kind.
#[derive(Debug, Clone)]
pub struct Desired {
    pub key: Key,
    pub kind: &'static str,
    pub valid: Fleet,
    /// Owner reference for the objects of the resource.
    pub owner: OwnerReference,
    /// Namespace of the operator's pods, which network policies must admit.
    pub operator_namespace: String,
    /// The `SingleMaster` that the cluster of a shard grows from, which network policies must admit too.
    pub grows_from: Option<String>,
    /// Default server image.
    pub image: String,
    /// Settings that apply without a restart.
    pub live: BTreeMap<String, String>,
    /// Settings that need a restart.
    pub at_start: BTreeMap<String, String>,
    /// Errors in `spec.config` and `spec.extras`. While there are any, instances keep their configuration, so that a
    /// typo does not disable failover.
    pub refused_config: Option<String>,
    pub requests: Vec<Request>,
    /// Stage of new pods. The runtime holds it back while TLS is being turned on.
    pub tls_stage: TlsStage,
}

impl Desired {
    /// Validates a resource. `image` is the default image.
    pub fn read<K: Kind>(object: &K, image: &str) -> Result<Self, Error> {
        let mut usable = object.clone();
        let config = usable.config_mut();
        config.retain(|key, value| !earlier::had_no_effect(key, value));
        let (taken, refused) = server_config::separate(config);
        let refused = refused.iter().map(|error| as_sentence(chain(error)));
        let mut refused: Vec<String> = refused.collect();
        *config = taken;
        if let Err(problem) = usable.extras_mut().parse() {
            refused.push(format!("{}.", InvalidSpec::Extras(problem)));
            *usable.extras_mut() = Extras::default();
        }
        let valid = usable.validate()?;
        let (live, at_start) = split_config(&valid);
        let namespace = object.meta().namespace.clone().unwrap_or_default();
        let owner = object.controller_owner_ref(&()).ok_or(Error::NotStored)?;
        Ok(Self {
            operator_namespace: namespace.clone(),
            grows_from: grows_from(object.meta()),
            key: Key::new(namespace, valid.name.to_string()),
            kind: K::KIND,
            owner,
            image: image.to_string(),
            live,
            at_start,
            refused_config: (!refused.is_empty()).then(|| refused.join(" ")),
            requests: requests(object.meta()),
            tls_stage: TlsStage::wanted(valid.tls.as_ref()),
            valid,
        })
    }

    /// Returns the settings of TLS, if new pods offer it.
    pub(crate) fn served_tls(&self) -> Option<&Tls> {
        let tls = self.valid.tls.as_ref()?;
        (self.tls_stage >= TlsStage::Accepting).then_some(tls)
    }

    /// Returns the settings of TLS, if all pods offer it, so that the operator and its Jobs use it.
    pub(crate) fn dialled_tls(&self) -> Option<&Tls> {
        let tls = self.valid.tls.as_ref()?;
        (self.tls_stage >= TlsStage::Dialling).then_some(tls)
    }

    /// Whether the resource has a generated password without `spec.auth`. It then has a link secret too.
    pub(crate) fn has_password_by_default(&self) -> bool {
        self.valid.link_secret.is_some()
    }

    /// Returns the name of the `ShardedCluster` that the resource is a shard of.
    pub fn cluster(&self) -> Option<&str> {
        let labels = &self.valid.common_metadata.labels;
        labels.get(tandem_api::labels::CLUSTER).map(String::as_str)
    }

    /// Returns the instance with this name, if its group is in the specification.
    pub fn instance(&self, name: &InstanceName) -> Option<DesiredInstance> {
        let group = self.valid.group_of(name)?;
        Some(DesiredInstance {
            name: name.clone(),
            group: group.name.clone(),
            server_id: group.server_id,
        })
    }

    /// Returns the pod and volume settings of a group. A group that was removed has those of the first one.
    pub fn template(&self, group: &GroupName) -> Arc<Template> {
        let groups = &self.valid.groups;
        let found = groups.iter().find(|found| found.name == *group);
        let found = found.or(groups.first());
        found.map_or_else(Arc::default, |group| Arc::clone(&group.template))
    }
}

fn grows_from(meta: &ObjectMeta) -> Option<String> {
    let inherited = meta.annotations.as_ref()?.get(INHERITED)?;
    let inherited: serde_json::Value = serde_json::from_str(inherited).ok()?;
    Some(inherited["source"].as_str()?.into())
}

/// Reads the user requests from the annotations.
fn requests(meta: &ObjectMeta) -> Vec<Request> {
    let annotations = meta.annotations.as_ref();
    RequestKind::ALL
        .into_iter()
        .filter_map(|kind| {
            let text = annotations?.get(&request_annotation(kind))?.clone();
            Some(Request { kind, text })
        })
        .collect()
}

/// Returns the name of the annotation that carries a request.
pub fn request_annotation(kind: RequestKind) -> String {
    format!("{}/{}", tandem_api::labels::PREFIX, kind.as_str())
}

type Settings = BTreeMap<String, String>;

/// Splits the settings into those that apply without a restart and those that need one. Keys without effect are in
/// neither, so that they restart no pod.
fn split_config(valid: &Fleet) -> (Settings, Settings) {
    let config = valid.config.clone().into_iter();
    let config = config.filter(|(key, _)| is_key(key));
    let (mut live, at_start): (Settings, Settings) =
        config.partition(|(key, _)| live_key(key).is_some());
    let derived = valid.derived_config.iter();
    live.extend(derived.map(|(key, value)| ((*key).to_string(), value.clone())));
    (live, at_start)
}

#[cfg(test)]
mod tests {
    use tandem_api::DoubleMaster;

    use super::*;
    use crate::decode::from_json;

    fn object(spec: &serde_json::Value) -> DoubleMaster {
        let mut object = DoubleMaster::new("dm", from_json(spec).unwrap());
        object.metadata.namespace = Some("ns".into());
        object.metadata.uid = Some("u".into());
        object
    }

    #[test]
    fn settings_are_split_by_whether_they_need_a_restart() {
        let spec = serde_json::json!({"config": {"maxmemory": "1gb", "databases": "4"}, "sync": {"durableAcks": 1}});
        let desired = Desired::read(&object(&spec), "tandem:1").unwrap();
        let live: Vec<&str> = desired.live.keys().map(String::as_str).collect();
        assert_eq!(live, ["maxmemory", "min-replicas-to-write"]);
        assert!(desired.at_start.contains_key("databases"));
        assert_eq!(desired.image, "tandem:1");
    }

    #[test]
    fn invalid_keys_are_reported_and_the_valid_ones_are_kept() {
        let spec =
            serde_json::json!({"config": {"maxmemry": "1gb", "port": "1", "databases": "4"}});
        let desired = Desired::read(&object(&spec), "tandem:1").unwrap();
        assert_eq!(desired.at_start.len(), 1);
        let text = desired.refused_config.unwrap();
        assert!(text.contains("did you mean `maxmemory`? "), "{text}");
        assert!(
            text.contains("`port`, which is set by the operator"),
            "{text}"
        );
    }

    #[test]
    fn requests_are_annotations() {
        let mut object = object(&serde_json::json!({}));
        let asked = ("tandem.dev/switchover".to_string(), "a=dm-a-1".to_string());
        object.metadata.annotations = Some([asked].into());
        let desired = Desired::read(&object, "tandem:1").unwrap();
        assert_eq!(
            desired.requests,
            [Request {
                kind: RequestKind::Switchover,
                text: "a=dm-a-1".into()
            }]
        );
    }
}
