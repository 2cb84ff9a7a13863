//! Passes the `Duplication` objects from their watch to the controllers of their sources.

use std::collections::BTreeMap;

use kube::ResourceExt as _;
use parking_lot::Mutex;
use tandem_api::Duplication;
use tandem_api::duplication::Source;
use tandem_operator_core::system::clock::unix_ms;
use tandem_operator_core::view::Announcer;
use tandem_plan::duplication::{Declared, Report, fills};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::desired::Desired;

/// One object and the tasks that publish its status and events. Dropping the value aborts them.
#[derive(Debug)]
pub struct WatchedDuplication {
    /// The object with the status of the latest plan, which the API server may not have yet. Only
    /// a plan notifies the receivers.
    pub latest: watch::Sender<Duplication>,
    /// Receives its events.
    pub announcer: Announcer,
    /// Why the object cannot be decoded completely. It is not applied then, and its remote is not removed.
    pub problem: Option<String>,
    pub tasks: JoinSet<()>,
}

impl WatchedDuplication {
    /// Publishes the reason why the object cannot be decoded, if there is one.
    fn report_problem(&self) {
        if let Some(problem) = &self.problem {
            let why = ("InvalidSpecification", format!("{problem}; correct it"));
            let report = Report::new(&self.latest.borrow(), Some(why), unix_ms());
            self.report(report);
        }
    }

    fn report(&self, report: Report) {
        if self.latest.borrow().metadata.uid == report.uid {
            for event in &report.events {
                self.announcer.event(event);
            }
            self.latest
                .send_modify(|object| object.status = Some(report.status));
        }
    }
}

/// All watched objects.
#[derive(Debug, Default)]
pub struct Duplications(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// By namespace and name.
    objects: BTreeMap<String, BTreeMap<String, WatchedDuplication>>,
    /// Namespaces that have been listed; `None` stands for all.
    listed: Vec<Option<String>>,
}

impl Duplications {
    /// Stores a version of an object. `start` is called for an object that is new.
    pub fn put(
        &self,
        object: Duplication,
        problem: Option<String>,
        start: impl FnOnce(Duplication) -> WatchedDuplication,
    ) {
        let mut inner = self.0.lock();
        let all = inner
            .objects
            .entry(object.namespace().unwrap_or_default())
            .or_default();
        let name = object.name_any();
        let known = all.get(&name);
        match known.filter(|known| known.latest.borrow().metadata.uid == object.metadata.uid) {
            Some(known) => {
                known.latest.send_if_modified(|latest| {
                    (latest.metadata, latest.spec) = (object.metadata, object.spec);
                    false
                });
            }
            None => drop(all.insert(name.clone(), start(object))),
        }
        if let Some(watched) = all.get_mut(&name) {
            watched.problem = problem;
            watched.report_problem();
        }
    }

    /// Keeps the objects for whose namespace and name `exists` holds.
    pub fn retain(&self, exists: impl Fn(&str, &str) -> bool) {
        self.0.lock().objects.retain(|namespace, all| {
            all.retain(|name, _| exists(namespace, name));
            !all.is_empty()
        });
    }

    /// Forgets all objects and ends their tasks, when they are no longer watched.
    pub fn clear(&self) {
        *self.0.lock() = Inner::default();
    }

    /// Records that all objects of a namespace, or of all namespaces, have been stored.
    pub fn set_listed(&self, namespace: Option<String>) {
        let listed = &mut self.0.lock().listed;
        if !listed.contains(&namespace) {
            listed.push(namespace);
        }
    }

    /// Whether an object fills this resource, or the sharded cluster that it belongs to.
    pub(crate) fn fill(&self, desired: &Desired) -> bool {
        let cluster = desired.cluster().map(Source::sharded);
        let inner = self.0.lock();
        let all = inner.objects.get(&desired.key.namespace).into_iter();
        all.flat_map(BTreeMap::values).any(|watched| {
            let spec = &watched.latest.borrow().spec;
            let is_own = spec.source.kind == desired.kind && spec.source.name == desired.key.name;
            (is_own || cluster.as_ref() == Some(&spec.source)) && fills(spec)
        })
    }

    /// Returns the objects whose gateway is in this resource, without their invitations.
    pub(crate) fn of(&self, desired: &Desired) -> Declared {
        let (key, cluster) = (&desired.key, desired.cluster().map(Source::sharded));
        let inner = self.0.lock();
        let mut listed = inner.listed.iter();
        let is_complete =
            listed.any(|only| only.as_ref().is_none_or(|only| *only == key.namespace));
        let all = inner.objects.get(&key.namespace).filter(|_| is_complete);
        let all = all.into_iter().flat_map(BTreeMap::values);
        let (mut objects, mut is_complete) = (Vec::new(), is_complete);
        for watched in all {
            let object = watched.latest.borrow();
            let source = &object.spec.source;
            let is_own = (source.kind == desired.kind || cluster.as_ref() == Some(source))
                && source.gateway_resource() == key.name;
            if watched.problem.is_some() {
                is_complete &= !is_own && !source.name.is_empty();
            } else if is_own {
                objects.push(object.clone());
            }
        }
        objects.sort_by_key(Duplication::creation_timestamp);
        Declared {
            objects,
            is_complete,
            invitations: BTreeMap::new(),
        }
    }

    /// Publishes the status and events of an object.
    pub fn report(&self, namespace: &str, report: Report) {
        let inner = self.0.lock();
        let all = inner.objects.get(namespace);
        let watched = all.and_then(|all| all.get(&report.name));
        if let Some(watched) = watched.filter(|watched| watched.problem.is_none()) {
            watched.report(report);
        }
    }
}
