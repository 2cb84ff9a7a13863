//! Keeps the Secret that pods mount for their users: the last valid file of `spec.auth.usersSecretName`.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;
use tandem_operator_core::error::chain;
use tandem_operator_core::resource::users_file::{KEY, copy_name, copy_of};
use tandem_plan::Obstacle;

use super::owned::Owned;
use super::secret;
use crate::cache::store::Key;
use crate::error::Error;
use crate::write::writer::Writes;
use crate::{objects, ownership};

/// Versions of the resource, the user's Secret and the copy.
#[derive(Debug, PartialEq, Eq)]
struct Versions {
    generation: i64,
    source: Option<String>,
    copy: Option<String>,
}

/// The users of one resource.
#[derive(Debug, Default)]
pub(crate) struct Users {
    /// The content that the copy should have; `None` until a valid file or an existing copy was read.
    content: Option<Vec<u8>>,
    /// The reason why the user's Secret is not applied.
    pub(crate) obstacle: Option<Obstacle>,
    /// The versions that the last successful update began with.
    checked: Option<Versions>,
}

impl Users {
    /// Updates the copy if a Secret or the resource has changed. Returns false if that has to be repeated.
    pub(crate) async fn keep(&mut self, own: Owned<'_>, writes: &Writes) -> bool {
        let Owned { world, desired } = own;
        let version =
            |name: &str| world.secret_version(&Key::new(desired.key.namespace.clone(), name));
        let source = desired.valid.users_secret.as_deref();
        let versions = Versions {
            generation: desired.valid.generation,
            source: source.and_then(version),
            copy: version(&copy_name(&desired.valid.name)),
        };
        if source.is_none() && (versions.copy.is_none() || desired.valid.pause) {
            *self = Self::default();
            return true;
        }
        if versions.copy.is_some() && self.checked.as_ref() == Some(&versions) {
            return true;
        }
        if let Err(error) = Box::pin(self.update(own, writes)).await {
            tracing::warn!(resource = %desired.key, error = %chain(&error), "failed to update the users, retrying");
            return false;
        }
        self.checked = Some(versions);
        true
    }

    async fn update(&mut self, own: Owned<'_>, writes: &Writes) -> Result<(), Error> {
        let Owned { world, desired } = own;
        let wanted = match &desired.valid.users_secret {
            Some(name) => {
                let found = secret::read(world, &desired.key.namespace, name).await?;
                copy_of(&desired.valid, name, found.as_ref().and_then(file_in))
            }
            // The operator cannot delete Secrets, and these users must not return if the field does.
            None => Ok(Vec::new()),
        };
        match wanted {
            Ok(content) => {
                self.content = Some(content);
                self.obstacle = None;
            }
            Err(obstacle) => {
                tracing::warn!(resource = %desired.key, reason = obstacle.message, "users are not applied");
                self.obstacle = Some(obstacle);
            }
        }
        self.write(own, writes).await
    }

    /// Creates or corrects the copy. A paused resource gets no new Secret, but its users can still be revoked.
    async fn write(&mut self, own: Owned<'_>, writes: &Writes) -> Result<(), Error> {
        let desired = own.desired;
        let name = copy_name(&desired.valid.name);
        let target = secret::target(&name);
        let live = match read_copy(own).await {
            Ok(live) => live,
            Err(error) => return writes.record(&target, Err(error)),
        };
        let stored = live.as_ref().and_then(file_in);
        let content = self
            .content
            .get_or_insert_with(|| stored.unwrap_or_default().to_vec());
        let is_current = stored == Some(content.as_slice());
        let expected = Secret {
            metadata: objects::meta(desired, &name),
            data: Some([(KEY.to_owned(), ByteString(content.clone()))].into()),
            ..Secret::default()
        };
        let Some(live) = live else {
            if desired.valid.pause {
                return Ok(());
            }
            return writes.create(desired, &target, json!(expected)).await;
        };
        let mut change = secret::metadata_change(desired, &expected.metadata, &live.metadata);
        if !is_current {
            tracing::info!(resource = %desired.key, secret = name, "applying changed users");
            change["data"] = json!(expected.data);
        }
        if change.is_null() {
            return writes.record(&target, Ok(()));
        }
        writes.merge(desired, &target, &live.metadata, change).await
    }
}

/// Fails if a new pod would get no valid file. A running pod of an earlier release may still have users from one.
pub(crate) async fn check_copy(own: Owned<'_>) -> Result<(), Error> {
    let Some(name) = &own.desired.valid.users_secret else {
        return Ok(());
    };
    let copy = read_copy(own).await?;
    match copy.as_ref().and_then(file_in) {
        None | Some([]) => Err(Error::NoUsers {
            secret: name.clone(),
        }),
        Some(_) => Ok(()),
    }
}

async fn read_copy(Owned { world, desired }: Owned<'_>) -> Result<Option<Secret>, Error> {
    let name = copy_name(&desired.valid.name);
    let found = secret::read(world, &desired.key.namespace, &name).await?;
    if let Some(copy) = &found {
        ownership::check("Secret", &copy.metadata, desired)?;
    }
    Ok(found)
}

fn file_in(secret: &Secret) -> Option<&[u8]> {
    Some(secret.data.as_ref()?.get(KEY)?.0.as_slice())
}
