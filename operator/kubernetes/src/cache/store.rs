//! Cache of watched objects, indexed by resource so that a lookup does not depend on the number of resources.
//!
//! Responses to the operator's writes are cached too, so that a reconcile never plans from stale data. Events that are
//! older than the cached version are ignored.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::Resource;
use parking_lot::RwLock;
use tandem_api::labels;

use super::slim::Cached;

/// Namespace and name of a resource.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    pub namespace: String,
    pub name: String,
}

impl Key {
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// Returns the resource of an object from its owner, its name or its label. The label is last because users
    /// change it most easily.
    pub fn of<K: Resource + Cached>(object: &K) -> Option<Self> {
        let meta = object.meta();
        let is_resource = |owner: &&OwnerReference| {
            owner.controller == Some(true) && owner.api_version.starts_with("tandem.dev/")
        };
        let owner = meta.owner_references.iter().flatten().find(is_resource);
        let name = owner
            .map(|owner| owner.name.clone())
            .or_else(|| object.resource())
            .or_else(|| meta.labels.as_ref()?.get(labels::RESOURCE).cloned())?;
        Some(Self::new(meta.namespace.clone()?, name))
    }
}

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

type Objects<K> = BTreeMap<String, Entry<K>>;

/// State of an object name.
#[derive(Debug)]
enum Entry<K> {
    There(Arc<K>),
    /// A tombstone, so that a late response does not restore the deleted object.
    Gone {
        uid: Option<String>,
        version: Option<u64>,
    },
}

impl<K> Entry<K> {
    fn object(&self) -> Option<&Arc<K>> {
        match self {
            Self::There(object) => Some(object),
            Self::Gone { .. } => None,
        }
    }
}

/// The objects of one kind.
#[derive(Debug)]
pub struct Cache<K> {
    objects: RwLock<HashMap<Key, Objects<K>>>,
}

impl<K> Default for Cache<K> {
    fn default() -> Self {
        Self {
            objects: RwLock::new(HashMap::new()),
        }
    }
}

impl<K: Resource + Cached> Cache<K> {
    /// Returns the objects of a resource by name.
    pub fn of(&self, key: &Key) -> BTreeMap<String, Arc<K>> {
        let objects = self.objects.read();
        let own = objects.get(key).into_iter().flatten();
        own.filter_map(|(name, entry)| Some((name.clone(), Arc::clone(entry.object()?))))
            .collect()
    }

    /// Returns the matching objects of all resources.
    pub(crate) fn select(&self, matches: impl Fn(&K) -> bool) -> Vec<(Key, Arc<K>)> {
        let mut found = Vec::new();
        for (key, own) in &*self.objects.read() {
            let all = own.values().filter_map(Entry::object);
            let matching = all.filter(|object| matches(object));
            found.extend(matching.map(|object| (key.clone(), Arc::clone(object))));
        }
        found
    }

    /// Returns the objects of a namespace that have a label. Its cost grows with the number of resources.
    pub(crate) fn labelled(&self, namespace: &str, label: &str, value: &str) -> Vec<Arc<K>> {
        let objects = self.objects.read();
        let near = objects.iter().filter(|(key, _)| key.namespace == namespace);
        let all = near.flat_map(|(_, own)| own.values().filter_map(Entry::object));
        let found = all.filter(|object| {
            let labels = object.meta().labels.as_ref();
            labels
                .and_then(|all| all.get(label))
                .is_some_and(|it| it == value)
        });
        found.cloned().collect()
    }

    pub fn get(&self, key: &Key, name: &str) -> Option<Arc<K>> {
        let objects = self.objects.read();
        objects.get(key)?.get(name)?.object().cloned()
    }

    /// Stores an object unless the cached version is at least as new. Returns whether it did.
    pub fn put(&self, key: &Key, mut object: K) -> bool {
        object.meta_mut().managed_fields = None;
        object.slim();
        let Some(name) = object.meta().name.clone() else {
            return false;
        };
        let mut objects = self.objects.write();
        let own = objects.entry(key.clone()).or_default();
        let is_old = match own.get(&name) {
            Some(Entry::There(old)) => !is_newer(&object, old),
            Some(Entry::Gone { uid, version }) => {
                *uid == object.meta().uid && version_of(object.meta()) <= *version
            }
            None => false,
        };
        if is_old {
            return false;
        }
        // A clone has no spare capacity: the parser allocates four elements for a list of one.
        own.insert(name, Entry::There(Arc::new(object.clone())));
        true
    }

    /// Removes an object, unless a newer one with the same name has replaced it.
    pub fn remove(&self, key: &Key, meta: &ObjectMeta) {
        let Some(name) = meta.name.as_deref() else {
            return;
        };
        let mut objects = self.objects.write();
        let own = objects.entry(key.clone()).or_default();
        let uid = &meta.uid;
        let is_other = own
            .get(name)
            .and_then(Entry::object)
            .is_some_and(|old| old.meta().uid != *uid);
        if !is_other {
            let (uid, version) = (uid.clone(), version_of(meta));
            own.insert(name.into(), Entry::Gone { uid, version });
        }
    }

    /// Removes the tombstones of a deleted resource if it has no objects left.
    pub fn forget(&self, key: &Key) {
        let mut objects = self.objects.write();
        let is_empty = |own: &Objects<K>| own.values().all(|entry| entry.object().is_none());
        if objects.get(key).is_some_and(is_empty) {
            objects.remove(key);
        }
    }

    /// Returns the cached objects that a complete list of `namespace` (all if `None`) lacks.
    pub fn missing(
        &self,
        namespace: Option<&str>,
        listed: &HashMap<(Key, String), Option<String>>,
    ) -> Vec<(Key, Arc<K>)> {
        let objects = self.objects.read();
        let is_listed = |key: &Key, name: &String, object: &K| {
            let uid = listed.get(&(key.clone(), name.clone()));
            uid.is_some_and(|uid| *uid == object.meta().uid)
        };
        objects
            .iter()
            .filter(|(key, _)| namespace.is_none_or(|only| only == key.namespace))
            .flat_map(|(key, own)| own.iter().map(move |(name, entry)| (key, name, entry)))
            .filter_map(|(key, name, entry)| Some((key, name, entry.object()?)))
            .filter(|(key, name, object)| !is_listed(key, name, object))
            .map(|(key, _, object)| (key.clone(), Arc::clone(object)))
            .collect()
    }
}

/// Whether `new` is a later version than `old`. Versions also increase when an object is recreated.
fn is_newer<K: Resource>(new: &K, old: &K) -> bool {
    match (version_of(new.meta()), version_of(old.meta())) {
        (Some(new), Some(old)) => new > old,
        _ => true,
    }
}

fn version_of(meta: &ObjectMeta) -> Option<u64> {
    meta.resource_version.as_ref()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{
        Container, PersistentVolumeClaim, Pod, PodSpec, ResourceRequirements,
    };
    use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
    use kube::api::DynamicObject;
    use serde_json::json;

    use super::*;

    fn pod(name: &str, uid: &str, version: u64) -> Pod {
        let mut pod = Pod::default();
        pod.metadata.name = Some(name.into());
        pod.metadata.uid = Some(uid.into());
        pod.metadata.resource_version = Some(version.to_string());
        pod
    }

    #[test]
    fn an_older_event_does_not_undo_the_response_to_a_write() {
        let cache = Cache::default();
        let key = Key::new("ns", "dm");
        assert!(cache.put(&key, pod("p", "u", 7)));
        assert!(!cache.put(&key, pod("p", "u", 6)));
        assert!(!cache.put(&key, pod("p", "u", 7)));
        assert!(
            cache.put(&key, pod("p", "u", 10)),
            "versions compare as numbers"
        );
    }

    #[test]
    fn a_cached_pod_keeps_only_its_node_and_limits() {
        let (cache, key) = (Cache::default(), Key::new("ns", "dm"));
        let mut pod = pod("p", "u", 7);
        pod.spec = Some(PodSpec {
            node_name: Some("n".into()),
            hostname: Some("h".into()),
            containers: vec![Container {
                name: "tandem".into(),
                resources: Some(ResourceRequirements {
                    limits: Some([("memory".into(), Quantity("1Gi".into()))].into()),
                    ..ResourceRequirements::default()
                }),
                ..Container::default()
            }],
            ..PodSpec::default()
        });
        cache.put(&key, pod);
        let spec = cache.get(&key, "p").unwrap().spec.clone().unwrap();
        assert_eq!(
            (spec.node_name.as_deref(), spec.hostname),
            (Some("n"), None)
        );
        let container = &spec.containers[0];
        let resources = container.resources.as_ref().unwrap();
        assert!(container.name.is_empty() && resources.limits.is_some());
    }

    #[test]
    fn reports_and_statuses_are_not_cached() {
        let (cache, key) = (Cache::default(), Key::new("ns", "dm"));
        let kept = |name: &str| {
            let object =
                json!({"metadata": {"name": name}, "data": {"k": "v"}, "status": {"x": 1}});
            let object: DynamicObject = serde_json::from_value(object).unwrap();
            cache.put(&key, object);
            cache.get(&key, name).unwrap().data.clone()
        };
        assert_eq!(kept("dm-config"), json!({"data": {"k": "v"}}));
        assert_eq!(kept("dm-failovers"), json!({}));
    }

    #[test]
    fn deleting_an_old_object_keeps_its_successor() {
        let cache = Cache::default();
        let key = Key::new("ns", "dm");
        cache.put(&key, pod("p", "new", 9));
        cache.remove(&key, &pod("p", "old", 8).metadata);
        assert!(cache.get(&key, "p").is_some());
        cache.remove(&key, &pod("p", "new", 12).metadata);
        assert!(cache.get(&key, "p").is_none());
    }

    #[test]
    fn a_late_response_does_not_restore_a_deleted_object() {
        let cache = Cache::default();
        let key = Key::new("ns", "dm");
        cache.put(&key, pod("p", "u", 7));
        cache.remove(&key, &pod("p", "u", 8).metadata);
        assert!(!cache.put(&key, pod("p", "u", 7)));
        assert!(cache.of(&key).is_empty());
        assert!(cache.put(&key, pod("p", "new", 9)));
        assert_eq!(cache.of(&key).len(), 1);
        cache.remove(&key, &pod("p", "new", 10).metadata);
        cache.forget(&key);
        assert!(cache.get(&key, "p").is_none());
    }

    #[test]
    fn an_object_returns_when_its_label_is_restored() {
        let cache = Cache::default();
        let key = Key::new("ns", "dm");
        cache.put(&key, pod("p", "u", 7));
        cache.remove(&key, &pod("p", "u", 8).metadata);
        assert!(cache.put(&key, pod("p", "u", 9)), "it was never deleted");
        assert!(cache.get(&key, "p").is_some());
    }

    #[test]
    fn objects_that_a_list_lacks_are_reported_as_missing() {
        let cache = Cache::default();
        let key = Key::new("ns", "dm");
        cache.put(&key, pod("p", "u", 9));
        cache.put(&key, pod("q", "v", 9));
        let listed = HashMap::from([((key.clone(), "p".into()), Some("u".into()))]);
        assert!(cache.missing(Some("other"), &listed).is_empty());
        let missing = cache.missing(Some("ns"), &listed);
        let names: Vec<_> = missing
            .iter()
            .map(|(_, pod)| pod.metadata.name.as_deref())
            .collect();
        assert_eq!(names, [Some("q")]);
    }

    #[test]
    fn an_object_belongs_to_its_controller_and_a_volume_to_the_resource_in_its_name() {
        let mut pod = pod("dm-a-0", "u", 1);
        pod.metadata.namespace = Some("ns".into());
        pod.metadata.labels = Some([(labels::RESOURCE.to_string(), "x".to_string())].into());
        assert_eq!(Key::of(&pod), Some(Key::new("ns", "x")));
        pod.metadata.owner_references = Some(vec![OwnerReference {
            api_version: "tandem.dev/v1alpha1".into(),
            kind: "DoubleMaster".into(),
            name: "dm".into(),
            controller: Some(true),
            ..OwnerReference::default()
        }]);
        assert_eq!(Key::of(&pod), Some(Key::new("ns", "dm")));
        let mut volume = PersistentVolumeClaim::default();
        volume.metadata.name = Some("data-my-dm-a-0".into());
        volume.metadata.namespace = Some("ns".into());
        assert_eq!(Key::of(&volume), Some(Key::new("ns", "my-dm")));
    }
}
