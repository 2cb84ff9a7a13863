//! One value in a Secret. The operator restores its own Secrets, and only reads those of the user.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::ObjectMeta;
use serde_json::{Value, json};
use tandem_operator_core::error::chain;

use super::owned::Owned;
use crate::cache::store::Key;
use crate::desired::Desired;
use crate::error::Error;
use crate::names::create_params;
use crate::patch::{Tie, entries, metadata};
use crate::watch::world::World;
use crate::write::failures::{Part, Target};
use crate::write::writer::Writes;
use crate::{objects, ownership};

/// Contents for a Secret of the operator that has lost its value.
#[derive(Debug)]
pub(crate) struct Replacement {
    pub(crate) value: String,
    pub(crate) annotations: BTreeMap<String, String>,
}

/// The value in a Secret, as last read.
#[derive(Debug, Default)]
pub(crate) struct SecretValue {
    /// The latest usable value. It stays while the Secret is missing.
    pub(crate) value: Option<String>,
    /// Metadata of the Secret that it was read from.
    pub(crate) meta: ObjectMeta,
    /// Why pods cannot start with the Secret, and the remedy.
    pub(crate) problem: Option<String>,
    /// The key, and the generation of the resource, at the last successful read.
    read_for: Option<(String, i64)>,
}

impl SecretValue {
    /// Whether this Secret has been seen, and was not made by the operator.
    pub(crate) fn is_foreign(&self, name: &str, desired: &Desired) -> bool {
        let check = ownership::check("Secret", &self.meta, desired);
        self.meta.name.as_deref() == Some(name) && matches!(check, Err(Error::NameTaken { .. }))
    }

    /// Reads the Secret if it has changed. Without a `replacement`, nothing is written.
    pub(crate) async fn refresh(
        &mut self,
        Owned { world, desired }: Owned<'_>,
        writes: &Writes,
        name: &str,
        key: &str,
        replacement: Option<Replacement>,
    ) -> Result<(), Error> {
        let version = world.secret_version(&Key::new(desired.key.namespace.clone(), name));
        let read_for = Some((key.to_string(), desired.valid.generation));
        if version.is_some() && version == self.meta.resource_version && read_for == self.read_for {
            return Ok(());
        }
        self.read_for = None;
        let found = read(world, &desired.key.namespace, name).await?;
        let secret = match (found, replacement) {
            (Some(secret), None) => secret,
            (Some(secret), Some(replacement)) => {
                repair(desired, writes, secret, key, replacement).await?
            }
            (None, Some(Replacement { value, annotations })) => {
                let mut secret = Secret {
                    metadata: objects::retained_meta(desired, name),
                    data: Some([(key.to_string(), ByteString(value.into_bytes()))].into()),
                    ..Secret::default()
                };
                let all = secret.metadata.annotations.get_or_insert_default();
                all.extend(annotations);
                let api: Api<Secret> = world.api(Some(&desired.key.namespace));
                let created = api.create(&create_params(), &secret).await;
                let created = created.map_err(Error::api("create secret", name))?;
                tracing::info!(resource = %desired.key, secret = name, "secret created");
                created
            }
            (None, None) => {
                self.problem = Some(format!(
                    "Secret `{name}` does not exist, and no pod can start without it. Create it with the key `{key}`."
                ));
                return Ok(());
            }
        };
        if let Some(value) = text(&secret, key) {
            (self.value, self.problem, self.read_for) = (Some(value), None, read_for);
        } else {
            self.problem = Some(format!(
                "Secret `{name}` has no text under the key `{key}`, and no pod can start without it. Add the key."
            ));
        }
        self.meta = secret.metadata;
        self.meta.managed_fields = None;
        Ok(())
    }
}

/// Reads a Secret from the API server, because the cache has only its metadata.
pub(crate) async fn read(
    world: &World,
    namespace: &str,
    name: &str,
) -> Result<Option<Secret>, Error> {
    let found = world.api::<Secret>(Some(namespace)).get_opt(name).await;
    found.map_err(Error::api("get secret", name))
}

/// Returns the value under a key, if a server can start with it as an environment variable.
pub(crate) fn text(secret: &Secret, key: &str) -> Option<String> {
    let text = String::from_utf8(secret.data.as_ref()?.get(key)?.0.clone()).ok()?;
    (!text.trim().is_empty() && !text.contains('\0')).then_some(text)
}

/// Returns the patch that gives a Secret the labels, annotations and owner of `expected`. It is `null` if there is
/// nothing to change.
pub(crate) fn metadata_change(
    desired: &Desired,
    expected: &ObjectMeta,
    live: &ObjectMeta,
) -> Value {
    let tie = match expected.owner_references {
        Some(_) => Tie::Owned,
        None => Tie::Free,
    };
    let (labels, annotations) = entries(expected, live);
    let change = metadata(live, &labels, annotations, &desired.owner, tie);
    if change.is_empty() {
        return Value::Null;
    }
    json!({"metadata": change})
}

/// Returns the target of a write to a Secret.
pub(crate) fn target(name: &str) -> Target {
    Target::new("Secret", name, Part::Whole)
}

/// Restores the value and the metadata of a Secret that the resource owns.
async fn repair(
    desired: &Desired,
    writes: &Writes,
    mut secret: Secret,
    key: &str,
    replacement: Replacement,
) -> Result<Secret, Error> {
    if ownership::check("Secret", &secret.metadata, desired).is_err() {
        return Ok(secret);
    }
    let name = secret.metadata.name.clone().unwrap_or_default();
    let target = target(&name);
    if text(&secret, key).is_none() {
        let Replacement { value, annotations } = replacement;
        let value = ByteString(value.into_bytes());
        let change = json!({"metadata": {"annotations": annotations}, "data": {key: value}});
        writes
            .merge(desired, &target, &secret.metadata, change)
            .await?;
        let data = secret.data.get_or_insert_default();
        data.insert(key.into(), value);
        let all = secret.metadata.annotations.get_or_insert_default();
        all.extend(annotations);
    }
    let expected = objects::retained_meta(desired, &name);
    let change = metadata_change(desired, &expected, &secret.metadata);
    // The value is usable in any case. The status reports a write that keeps failing.
    if !change.is_null()
        && let Err(error) = writes
            .merge(desired, &target, &secret.metadata, change)
            .await
    {
        tracing::warn!(secret = name, error = %chain(&error), "failed to update the metadata, retrying");
        // Without a version, the next check reads the Secret again.
        secret.metadata.resource_version = None;
    }
    Ok(secret)
}
