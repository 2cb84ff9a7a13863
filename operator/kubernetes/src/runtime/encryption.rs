//! Judges the certificate of a resource, chooses the [`TlsStage`] of its new pods, and reports both.

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use tandem_api::condition::rfc3339;
use tandem_api::instances::{ClientCertificates, Tls};
use tandem_api::{Condition, ConditionStatus, FleetStatus, InstanceName, labels};
use tandem_operator_core::instance_client::{Identity, IdentityError, Usage};
use tandem_plan::{Obstacle, ObstacleKind};

use super::owned::Owned;
use super::secret;
use crate::desired::Desired;
use crate::error::Error;
use crate::tls_stage::TlsStage;

/// Longest notice of an expiry. The alert `TandemCertificateExpiring` has the same two limits.
const NOTICE_SECONDS_MAX: u64 = 14 * 24 * 60 * 60;
/// A short-lived certificate is reported in the last fifth of its life. cert-manager renews it when a third is left.
const NOTICE_DIVISOR: u64 = 5;

/// The result of the last look at the Secret of `spec.tls`.
#[derive(Debug, Clone, Default)]
pub(crate) struct CertificateState {
    /// The last certificate that could be read. The instances keep that one, too.
    pub(crate) identity: Option<Identity>,
    /// A sentence on why the Secret cannot be used.
    pub(crate) problem: Option<String>,
    /// The instances that still present an expired certificate after its renewal.
    pub(crate) outdated: Vec<InstanceName>,
}

impl CertificateState {
    /// Returns the stage of new pods. No further stage begins without a usable certificate.
    pub(crate) fn stage(&self, own: Owned<'_>) -> TlsStage {
        let wanted = TlsStage::wanted(own.desired.valid.tls.as_ref());
        if wanted == TlsStage::Off {
            return wanted;
        }
        let mut stages = own_stages(own);
        if stages.iter().any(|it| *it >= wanted) {
            return wanted;
        }
        stages.extend(cluster_stages(own));
        if self.identity.is_some() && self.problem.is_none() {
            wanted.reachable(&stages)
        } else {
            wanted.reached(&stages)
        }
    }

    /// Returns the most serious problem of the certificate.
    pub(crate) fn obstacle(&self, desired: &Desired, now_ms: u64) -> Option<Obstacle> {
        let secret = &desired.valid.tls.as_ref()?.secret_name;
        let validity = self.identity.as_ref().and_then(|it| it.validity);
        let now = now_ms / 1000;
        let is_in_use = desired.dialled_tls().is_some() && !desired.valid.maintenance.hibernate;
        let describe = |verb: &str, end: u64| {
            let time = rfc3339(end * 1000);
            format!(
                "The certificate in Secret `{secret}`, or its CA, {verb} at {time}. Renew it in that Secret."
            )
        };
        let (kind, message) = match (validity, &self.problem) {
            (Some(it), _) if now > it.not_after && is_in_use => {
                let message = format!(
                    "New connections fail. {}",
                    describe("expired", it.not_after)
                );
                (ObstacleKind::CertificateExpired, message)
            }
            (_, None) if !self.outdated.is_empty() => {
                let names: Vec<String> =
                    self.outdated.iter().map(InstanceName::to_string).collect();
                let message = format!(
                    "New connections to {} fail until the kubelet delivers the renewed certificate of Secret \
                     `{secret}`. Restart nothing.",
                    names.join(", ")
                );
                (ObstacleKind::CertificateExpired, message)
            }
            (_, Some(problem)) => {
                let message = format!("{problem} No pod is replaced until that is corrected.");
                (ObstacleKind::CertificateUnusable, message)
            }
            (Some(it), None) if now + notice_seconds(it.lifetime_seconds()) > it.not_after => (
                ObstacleKind::CertificateExpiring,
                describe("expires", it.not_after),
            ),
            _ => return None,
        };
        Some(Obstacle {
            kind,
            message,
            cuts_off: false,
        })
    }
}

fn notice_seconds(lifetime_seconds: u64) -> u64 {
    NOTICE_SECONDS_MAX.min(lifetime_seconds / NOTICE_DIVISOR)
}

fn own_stages(own: Owned<'_>) -> Vec<TlsStage> {
    own.pods().values().map(|pod| TlsStage::of(pod)).collect()
}

/// Returns the stages of the instances of all shards, which dial each other. A terminating pod does not count, because
/// it may belong to a deleted cluster of the same name.
fn cluster_stages(Owned { world, desired }: Owned<'_>) -> Vec<TlsStage> {
    let Some(cluster) = desired.cluster() else {
        return Vec::new();
    };
    let pods = world
        .pods
        .labelled(&desired.key.namespace, labels::CLUSTER, cluster);
    let staying = pods
        .iter()
        .filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let instances = staying.filter(|pod| InstanceName::parse(&pod.name_any()).is_ok());
    instances.map(|pod| TlsStage::of(pod)).collect()
}

/// Whether the shards of a cluster are dialled with TLS.
pub(crate) fn is_cluster_dialled(own: Owned<'_>) -> bool {
    let wanted = TlsStage::wanted(own.desired.valid.tls.as_ref());
    wanted != TlsStage::Off && wanted.reached(&cluster_stages(own)) >= TlsStage::Dialling
}

/// Reads the Secret of `spec.tls`, and the certificate in it.
pub(crate) async fn read(own: Owned<'_>, tls: &Tls) -> Result<(Secret, Identity), Error> {
    let found = secret::read(own.world, &own.desired.key.namespace, &tls.secret_name).await?;
    let mut found = found.ok_or_else(|| Error::NoCertificate {
        secret: tls.secret_name.clone(),
    })?;
    let identity = Identity::read(found.data.get_or_insert_default());
    Ok((found, identity.map_err(|source| unusable(tls, source))?))
}

/// Checks that the operator and the instances would accept the certificate from each other.
pub(crate) fn verify(desired: &Desired, tls: &Tls, identity: &Identity) -> Result<(), Error> {
    let is_alone = desired.cluster().is_none()
        && matches!(desired.valid.groups.as_slice(), [only] if only.replicas == 0);
    let check = |usage| {
        identity
            .verify(usage)
            .map_err(|source| unusable(tls, source))
    };
    check(Usage::Server)?;
    if is_alone && tls.client_certificates == ClientCertificates::NotRequested {
        return Ok(());
    }
    check(Usage::Client)
}

fn unusable(tls: &Tls, source: IdentityError) -> Error {
    let secret = tls.secret_name.clone();
    Error::Certificate { secret, source }
}

/// Checks that a new pod could start and join the others with the certificate.
pub(crate) async fn check_for_new_pod(own: Owned<'_>) -> Result<(), Error> {
    let Some(tls) = own.desired.served_tls() else {
        return Ok(());
    };
    let (_, identity) = read(own, tls).await?;
    verify(own.desired, tls, &identity)
}

/// Adds the condition `Encrypted` to the status of a resource with `spec.tls`.
pub(crate) fn report(own: Owned<'_>, previous: &FleetStatus, status: &mut FleetStatus) {
    let Some(tls) = &own.desired.valid.tls else {
        return;
    };
    let wanted = TlsStage::wanted(Some(tls));
    let is_complete =
        own.desired.tls_stage == wanted && own_stages(own).iter().all(|it| *it == wanted);
    let (reason, message) = if own.desired.dialled_tls().is_none() {
        (
            Tls::PREPARING,
            "Clients cannot use TLS yet. That needs a usable certificate, and new pods for all instances.",
        )
    } else if !is_complete {
        (
            Tls::ROLLING_OUT,
            "All instances offer TLS, and are being replaced to apply the rest of spec.tls.",
        )
    } else if tls.allow_plaintext {
        (
            "PlaintextAllowed",
            "Clients can connect with and without TLS. Remove tls.allowPlaintext once all of them use it.",
        )
    } else {
        ("Required", "All instances require TLS.")
    };
    let condition = Condition {
        kind: Tls::CONDITION.into(),
        status: ConditionStatus::of(is_complete && !tls.allow_plaintext),
        reason: reason.into(),
        message: message.into(),
        observed_generation: status.observed_generation,
        last_transition_time: status.observed_at.clone(),
    };
    status
        .conditions
        .push(condition.keep_transition(&previous.conditions));
}
