//! The certificate for connections to the instances, read from the Secret that is mounted into their pods.

use k8s_openapi::ByteString;
use tandem_operator_core::instance_client::{AUTHORITIES_KEY, Identity};

use super::backend::KubernetesRuntime;
use super::encryption::{self, CertificateState};
use super::owned::Owned;
use crate::cache::store::Key;
use crate::error::{Error, sentence};

/// The certificate of one resource, as last read.
#[derive(Debug, Default)]
pub(crate) struct Certificate {
    version: Option<String>,
    /// The certificates that clients trust.
    pub(crate) authorities: Option<ByteString>,
}

impl Certificate {
    /// Reads the Secret if it has changed, and returns whether it is usable. A renewed certificate is used for new
    /// connections. An unusable Secret is an error only if the operator cannot connect without it.
    pub(crate) async fn keep(&mut self, runtime: &KubernetesRuntime) -> Result<bool, Error> {
        let desired = &*runtime.desired();
        let Some(tls) = &desired.valid.tls else {
            return Ok(true);
        };
        let mut identity = runtime.identity();
        let outcome = match self.read(runtime.own(desired)).await {
            Ok(renewed) => {
                identity = renewed.or(identity);
                identity
                    .iter()
                    .try_for_each(|it| encryption::verify(desired, tls, it))
            }
            Err(error @ (Error::NoCertificate { .. } | Error::Certificate { .. })) => Err(error),
            Err(error) => return Err(error),
        };
        let is_unknown = identity.is_none();
        let problem = outcome.as_ref().err().map(sentence);
        runtime.set_certificate(CertificateState { identity, problem });
        match outcome {
            Err(error) if is_unknown && runtime.desired().dialled_tls().is_some() => Err(error),
            outcome => Ok(outcome.is_ok()),
        }
    }

    /// Returns the certificate if it has changed since the last call.
    pub(crate) async fn read(
        &mut self,
        Owned { world, desired }: Owned<'_>,
    ) -> Result<Option<Identity>, Error> {
        let Some(tls) = &desired.valid.tls else {
            return Ok(None);
        };
        let key = Key::new(&desired.key.namespace, &tls.secret_name);
        let version = world.secret_version(&key);
        if version.is_some() && version == self.version {
            return Ok(None);
        }
        let (secret, identity) = encryption::read(Owned { world, desired }, tls).await?;
        self.authorities = secret.data.unwrap_or_default().remove(AUTHORITIES_KEY);
        self.version = secret.metadata.resource_version;
        Ok(Some(identity))
    }
}
