//! The certificate for connections to the instances, read from the Secret that is mounted into their pods.

use futures::future::join_all;
use k8s_openapi::ByteString;
use kube::ResourceExt as _;
use serde_json::json;
use tandem_api::InstanceName;
use tandem_operator_core::error::chain;
use tandem_operator_core::instance_client::{AUTHORITIES_KEY, COMMAND_TIMEOUT, Identity};
use tandem_operator_core::runtime::Runtime as _;
use tandem_operator_core::system::clock::unix_ms;
use tandem_plan::Process;
use tokio::time::timeout;

use super::backend::KubernetesRuntime;
use super::encryption::{self, CertificateState};
use super::owned::Owned;
use crate::cache::store::Key;
use crate::error::{Error, sentence};
use crate::write::failures::{Part, Target};

/// Annotation of a pod: the version of the Secret at its last late renewal.
const RENEWAL: &str = "tandem.dev/certificate-version";
/// Time in which a kubelet updates a mounted Secret by itself. A renewal that leaves less time is late.
const DELIVERY_SECONDS: u64 = 180;

/// The certificate of one resource, as last read.
#[derive(Debug, Default)]
pub(crate) struct Certificate {
    version: Option<String>,
    /// After a late renewal, the expiry of the former certificate in Unix seconds, while an instance may still have it.
    former_expiry: Option<u64>,
    /// The certificates that clients trust.
    pub(crate) authorities: Option<ByteString>,
}

impl Certificate {
    /// Reads the Secret if it has changed, and returns whether it is usable and no late renewal is on its way. A
    /// renewed certificate is used for new connections.
    ///
    /// An unusable Secret is an error only if the operator cannot connect without it.
    pub(crate) async fn keep(&mut self, runtime: &KubernetesRuntime) -> Result<bool, Error> {
        let desired = &*runtime.desired();
        let Some(tls) = &desired.valid.tls else {
            return Ok(true);
        };
        let mut identity = runtime.identity();
        let outcome = match self.read(runtime.own(desired)).await {
            Ok(renewed) => {
                if renewed.is_some() {
                    self.note_renewal(identity.as_ref());
                }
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
        let outdated = match &identity {
            Some(identity) if problem.is_none() => Box::pin(self.deliver(runtime, identity)).await,
            _ => Vec::new(),
        };
        runtime.set_certificate(CertificateState {
            identity,
            problem,
            outdated,
        });
        match outcome {
            Err(error) if is_unknown && runtime.desired().dialled_tls().is_some() => Err(error),
            outcome => Ok(outcome.is_ok() && self.former_expiry.is_none()),
        }
    }

    fn note_renewal(&mut self, former: Option<&Identity>) {
        if let Some(validity) = former.and_then(|it| it.validity)
            && validity.not_after < unix_ms() / 1000 + DELIVERY_SECONDS
        {
            self.former_expiry = Some(validity.not_after);
        }
    }

    /// Hastens a late renewal, and returns the instances that still present an expired certificate.
    ///
    /// The probes do not notice those, because their connections stay open. A new operator has to connect, so it needs
    /// no record of the renewal.
    async fn deliver(
        &mut self,
        runtime: &KubernetesRuntime,
        identity: &Identity,
    ) -> Vec<InstanceName> {
        let Some(expiry) = self.former_expiry else {
            return Vec::new();
        };
        if runtime.desired().dialled_tls().is_none() {
            self.former_expiry = None;
            return Vec::new();
        }
        self.annotate_pods(runtime).await;
        let mut is_delivered = unix_ms() / 1000 > expiry;
        let mut instances = runtime.instances();
        instances.retain(|_, seen| matches!(seen.process, Process::Running { .. }));
        let mut checks = Vec::new();
        for seen in instances.values() {
            checks.push(timeout(
                COMMAND_TIMEOUT,
                identity.finds_expired(&seen.address),
            ));
        }
        let outcomes = join_all(checks).await;
        let mut outdated = Vec::new();
        for (name, outcome) in instances.keys().zip(outcomes) {
            is_delivered &= matches!(outcome, Ok(Ok(false)));
            if matches!(outcome, Ok(Ok(true))) {
                outdated.push(name.clone());
            }
        }
        if is_delivered {
            tracing::info!(resource = %runtime.desired().key, "all instances use the renewed certificate");
            self.former_expiry = None;
        }
        outdated
    }

    /// Makes the kubelets update the mounted Secret now, which they do whenever an annotation of the pod changes.
    async fn annotate_pods(&self, runtime: &KubernetesRuntime) {
        let desired = &*runtime.desired();
        if desired.valid.pause {
            return;
        }
        let pods = runtime.own(desired).pods();
        for pod in pods.values() {
            if pod.annotations().get(RENEWAL) == self.version.as_ref() {
                continue;
            }
            let target = Target::new("Pod", pod.name_any(), Part::Metadata);
            let change = json!({"metadata": {"annotations": {RENEWAL: self.version}}});
            let writes = runtime.writes();
            if let Err(error) = writes.merge(desired, &target, &pod.metadata, change).await {
                tracing::warn!(error = %chain(&error), "failed to hasten the renewal of a certificate, retrying");
                return;
            }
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
