//! The certificate for connections to the instances, read from the Secret that is mounted into their pods.

use k8s_openapi::ByteString;
use tandem_operator_core::instance_client::{AUTHORITIES_KEY, Identity};

use super::backend::KubernetesRuntime;
use super::owned::Owned;
use super::secret;
use crate::cache::store::Key;
use crate::error::Error;

/// The certificate of one resource, as last read.
#[derive(Debug, Default)]
pub(crate) struct Certificate {
    version: Option<String>,
    /// The certificates that clients trust.
    pub(crate) authorities: Option<ByteString>,
}

impl Certificate {
    /// Reads the Secret if it has changed. A renewed certificate is used for new connections.
    pub(crate) async fn keep(&mut self, runtime: &KubernetesRuntime) -> Result<(), Error> {
        if let Some(identity) = self.read(runtime.own(&runtime.desired())).await? {
            runtime.set_identity(identity);
        }
        Ok(())
    }

    /// Returns the certificate if it has changed since the last call.
    pub(crate) async fn read(
        &mut self,
        Owned { world, desired }: Owned<'_>,
    ) -> Result<Option<Identity>, Error> {
        let Some(tls) = &desired.valid.tls else {
            return Ok(None);
        };
        let (name, namespace) = (&tls.secret_name, &desired.key.namespace);
        let key = Key::new(namespace.clone(), name.clone());
        let version = world.secret_version(&key);
        if version.is_some() && version == self.version {
            return Ok(None);
        }
        let secret = secret::read(world, namespace, name).await?;
        let secret = secret.ok_or_else(|| Error::NoCertificate {
            secret: name.clone(),
        })?;
        let mut files = secret.data.unwrap_or_default();
        let identity = Identity::read(&files);
        let identity = identity.map_err(|source| Error::Certificate {
            secret: name.clone(),
            source,
        })?;
        self.authorities = files.remove(AUTHORITIES_KEY);
        self.version = secret.metadata.resource_version;
        Ok(Some(identity))
    }
}
