//! All writes to the objects of a resource. Objects of other owners are never changed, and each outcome is recorded for
//! the backoff and the status.

use std::sync::Arc;
use std::time::Instant;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams, Preconditions};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tandem_plan::Obstacle;

use super::failures::{Failures, Part, Target};
use crate::cache::store::Key;
use crate::desired::Desired;
use crate::error::Error;
use crate::names::{FIELD_OWNER, create_params};
use crate::ownership;
use crate::patch::is_merged;
use crate::watch::world::World;

/// Writes the objects of one resource.
#[derive(Debug)]
pub struct Writes {
    world: Arc<World>,
    failures: Mutex<Failures>,
}

impl Writes {
    pub fn new(world: Arc<World>) -> Self {
        Self {
            world,
            failures: Mutex::default(),
        }
    }

    /// Returns the end of the backoff for a target, if any.
    pub fn backoff_until(&self, target: &Target) -> Option<Instant> {
        self.failures.lock().backoff_until(target, Instant::now())
    }

    /// Returns the persistent failures.
    pub fn obstacles(&self) -> Vec<Obstacle> {
        self.failures.lock().obstacles(Instant::now())
    }

    /// Records an outcome and returns it.
    pub fn record<T>(&self, target: &Target, outcome: Result<T, Error>) -> Result<T, Error> {
        let result = outcome.as_ref().map(drop);
        self.failures
            .lock()
            .note(target.clone(), result, Instant::now());
        outcome
    }

    fn api(&self, desired: &Desired, target: &Target) -> Api<DynamicObject> {
        let kind = World::resource(target.kind);
        self.world.api_of(&kind, Some(&desired.key.namespace))
    }

    /// Reads an object from the API server. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the request fails or the object has another owner.
    pub async fn read(
        &self,
        desired: &Desired,
        target: &Target,
    ) -> Result<Option<DynamicObject>, Error> {
        let found = self
            .api(desired, target)
            .get_opt(&target.name)
            .await
            .map_err(Error::api("get", &target.name))?;
        if let Some(object) = &found {
            ownership::check(target.kind, &object.metadata, desired)?;
            self.world
                .cache_response(&desired.key, target.kind, object.clone());
        }
        Ok(found)
    }

    /// Creates an object, unless the resource already owns one of that name.
    pub async fn create(
        &self,
        desired: &Desired,
        target: &Target,
        object: Value,
    ) -> Result<(), Error> {
        let outcome = self.try_create(desired, target, object).await;
        self.record(target, outcome)
    }

    async fn try_create(
        &self,
        desired: &Desired,
        target: &Target,
        object: Value,
    ) -> Result<(), Error> {
        let object: DynamicObject =
            serde_json::from_value(object).map_err(|source| Error::Encode {
                what: target.kind,
                source,
            })?;
        let api = self.api(desired, target);
        match api.create(&create_params(), &object).await {
            Ok(object) => {
                self.world.cache_response(&desired.key, target.kind, object);
                Ok(())
            }
            Err(kube::Error::Api(status)) if status.is_already_exists() => {
                self.read(desired, target).await.map(drop)
            }
            Err(error) => Err(Error::api("create", &target.name)(error)),
        }
    }

    /// Applies a merge patch to the object `live`, but never to a successor with the same name.
    pub async fn merge(
        &self,
        desired: &Desired,
        target: &Target,
        live: &ObjectMeta,
        change: Value,
    ) -> Result<(), Error> {
        let outcome = self.try_merge(desired, target, live, change).await;
        self.record(target, outcome)
    }

    async fn try_merge(
        &self,
        desired: &Desired,
        target: &Target,
        live: &ObjectMeta,
        mut change: Value,
    ) -> Result<(), Error> {
        ownership::check(target.kind, live, desired)?;
        let owners = change["metadata"]["ownerReferences"].as_array();
        if owners.is_some_and(|all| all.iter().any(|one| one["uid"] == *desired.owner.uid)) {
            self.check_resource(desired).await?;
        }
        change["metadata"]["uid"] = json!(live.uid);
        let parameters = PatchParams {
            field_manager: Some(FIELD_OWNER.into()),
            ..PatchParams::default()
        };
        let api = self.api(desired, target);
        match api
            .patch(&target.name, &parameters, &Patch::Merge(&change))
            .await
        {
            Ok(object) => {
                let stored = serde_json::to_value(&object).unwrap_or_default();
                self.world.cache_response(&desired.key, target.kind, object);
                // A version in the patch is a precondition, and the write has raised it.
                if let Some(metadata) = change["metadata"].as_object_mut() {
                    metadata.remove("resourceVersion");
                }
                // The API server normalises quantities, so sizes cannot be compared as text. Admission may rewrite a CronJob.
                if target.part != Part::Size
                    && target.kind != "CronJob"
                    && !is_merged(&change, Some(&stored))
                {
                    let (kind, name) = (target.kind, target.name.clone());
                    return Err(Error::Reverted { kind, name });
                }
                Ok(())
            }
            Err(kube::Error::Api(status)) if status.is_not_found() => {
                self.world.evict(&desired.key, target.kind, live);
                Ok(())
            }
            Err(error) => Err(Error::api("patch", &target.name)(error)),
        }
    }

    /// Checks with the API server that the resource exists and is not being deleted. The cache can be behind, and
    /// an object that is adopted during an orphaning delete would be garbage collected.
    pub(crate) async fn check_resource(&self, desired: &Desired) -> Result<(), Error> {
        let Key { namespace, name } = &desired.key;
        let kind = World::resource(desired.kind);
        let api = self.world.api_of(&kind, Some(namespace));
        let found = api.get_metadata_opt(name).await;
        let found = found.map_err(Error::api("get resource", name))?;
        let is_there = found.is_some_and(|found| {
            found.metadata.uid.as_ref() == Some(&desired.owner.uid)
                && found.metadata.deletion_timestamp.is_none()
        });
        is_there.then_some(()).ok_or(Error::ResourceGone)
    }

    /// Deletes the object `live`, but never a successor with the same name. `grace_seconds` overrides the termination
    /// grace period of a pod.
    pub async fn delete(
        &self,
        desired: &Desired,
        target: &Target,
        live: &ObjectMeta,
        grace_seconds: Option<u32>,
    ) -> Result<(), Error> {
        let outcome = self.try_delete(desired, target, live, grace_seconds).await;
        self.record(target, outcome)
    }

    async fn try_delete(
        &self,
        desired: &Desired,
        target: &Target,
        live: &ObjectMeta,
        grace_seconds: Option<u32>,
    ) -> Result<(), Error> {
        ownership::check(target.kind, live, desired)?;
        let parameters = DeleteParams {
            grace_period_seconds: grace_seconds,
            preconditions: Some(Preconditions {
                uid: live.uid.clone(),
                resource_version: None,
            }),
            ..DeleteParams::default()
        };
        let api = self.api(desired, target);
        match api.delete(&target.name, &parameters).await {
            Ok(answer) => {
                match answer.left() {
                    Some(left) if left.metadata.deletion_timestamp.is_some() => {
                        self.world.cache_response(&desired.key, target.kind, left);
                    }
                    _ if grace_seconds == Some(0) => {
                        self.world.evict(&desired.key, target.kind, live);
                    }
                    _ => {}
                }
                Ok(())
            }
            // The object is already deleted or replaced.
            Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {
                Ok(())
            }
            Err(error) => Err(Error::api("delete", &target.name)(error)),
        }
    }
}
