//! Leader election by a Lease. Safety does not depend on it: every command to an instance carries an epoch, and
//! claims are updated by compare-and-swap.
//!
//! A leader that reaches no instance *offers* the Lease in an annotation, and a standby takes it. Without a standby,
//! nothing changes. An operator whose offer was taken accepts none for a while, so two blind ones take turns slowly.

mod standby;
mod timing;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use parking_lot::Mutex;
use tandem_operator_core::error::chain;
use tandem_operator_core::leadership::Leadership;
use tandem_operator_core::system::random::random_password;
use tokio::time::{sleep, timeout};

use super::sight::Sight;
use standby::ObservedLeader;
use timing::{DURATION, RENEW};

/// A leader that fails to renew for this long steps down, before its Lease expires.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a renewal. It allows for an API server that is short of CPU.
const RENEW_TIMEOUT: Duration = Duration::from_secs(4);
/// Interval between renewals while the controllers wait for one.
const RENEW_IN_DOUBT: Duration = Duration::from_millis(200);
/// Annotation of the Lease with the address at which standbys probe the leader.
const PROBE_ADDRESS: &str = "tandem.dev/leader-address";
/// Annotation of the Lease with the identity of a holder that offers it.
const OFFERED_BY: &str = "tandem.dev/offered-by";
/// Time for which an operator accepts no offer after it has made one.
const OFFER_PAUSE: Duration = Duration::from_mins(1);

/// Whether a leader wants to keep the Lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tenure {
    Keep,
    Offer,
}

/// A participant in the leader election.
#[derive(Clone)]
pub struct Candidate {
    api: Api<Lease>,
    name: String,
    identity: String,
    /// Address of this operator's `/livez`.
    probe_address: Option<SocketAddr>,
    /// The Lease as this operator last wrote it, which saves a read before each renewal.
    written: Arc<Mutex<Option<Lease>>>,
    /// When this operator last offered the Lease.
    offered_at: Arc<Mutex<Option<Instant>>>,
}

impl std::fmt::Debug for Candidate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Candidate")
            .field("identity", &self.identity)
            .finish_non_exhaustive()
    }
}

enum Attempt {
    Held,
    /// Another candidate updated the Lease concurrently.
    Conflict,
    HeldBy {
        holder: String,
        version: String,
        probe_address: Option<SocketAddr>,
    },
}

impl Candidate {
    /// Creates a candidate for the Lease `name` in `namespace`. The identity is random unless given.
    pub fn new(
        client: Client,
        namespace: &str,
        name: String,
        identity: Option<String>,
        probe_address: Option<SocketAddr>,
    ) -> Self {
        Self {
            api: Api::namespaced(client, namespace),
            name,
            identity: identity.unwrap_or_else(own_name),
            probe_address,
            written: Arc::default(),
            offered_at: Arc::default(),
        }
    }

    /// Waits until this operator is the leader.
    pub(super) async fn acquire(&self, leadership: &Leadership) {
        let mut leader: Option<ObservedLeader> = None;
        loop {
            let sent_at = Instant::now();
            match timeout(CALL_TIMEOUT, self.attempt(leader.as_ref(), Tenure::Keep)).await {
                Ok(Ok(Attempt::Held)) => {
                    tracing::info!(identity = self.identity, "elected as leader");
                    leadership.begin(sent_at);
                    return;
                }
                Ok(Ok(Attempt::HeldBy {
                    holder,
                    version,
                    probe_address,
                })) => {
                    // Expiry is measured on the local clock, from the first observation of this version.
                    if let Some(known) = leader
                        .as_mut()
                        .filter(|leader| leader.is(&holder, probe_address))
                    {
                        known.observe_version(version, Instant::now());
                    } else {
                        tracing::info!(leader = holder, "another operator is the leader");
                        leader = Some(ObservedLeader::new(
                            holder,
                            version,
                            probe_address,
                            Instant::now(),
                        ));
                    }
                }
                // Another candidate was faster; the next attempt reads its name.
                Ok(Ok(Attempt::Conflict)) => {}
                Ok(Err(error)) => {
                    tracing::warn!(error = %chain(&error), "failed to read the leader Lease, retrying");
                }
                Err(_) => tracing::warn!("timed out reading the leader Lease, retrying"),
            }
            let asking = async {
                if let Some(leader) = &mut leader {
                    leader.probe().await;
                }
            };
            tokio::join!(sleep(RENEW / 2), asking);
        }
    }

    /// Renews the Lease until leadership is lost, and returns the reason.
    pub(super) async fn renew_until_lost(&self, sight: &Sight, leadership: &Leadership) -> String {
        let mut renewed = Instant::now();
        let mut tenure = Tenure::Keep;
        loop {
            let pause = if leadership.is_in_doubt() {
                RENEW_IN_DOUBT
            } else {
                RENEW
            };
            sleep(pause).await;
            tenure = self.next_tenure(tenure, sight);
            let sent_at = Instant::now();
            match timeout(RENEW_TIMEOUT, self.attempt(None, tenure)).await {
                Ok(Ok(Attempt::Held)) => {
                    renewed = Instant::now();
                    leadership.renew(sent_at);
                }
                Ok(Ok(Attempt::HeldBy { holder, .. })) => return format!("{holder} leads"),
                Ok(Ok(Attempt::Conflict)) => {}
                Ok(Err(error)) => {
                    tracing::warn!(error = %chain(&error), "failed to renew the leader Lease");
                }
                Err(_) => tracing::warn!("timed out renewing the leader Lease"),
            }
            if renewed.elapsed() > RENEW_DEADLINE {
                return format!("it could not be renewed for {RENEW_DEADLINE:?}");
            }
        }
    }

    /// Decides whether the next renewal offers the Lease.
    fn next_tenure(&self, before: Tenure, sight: &Sight) -> Tenure {
        if !sight.is_blind() {
            return Tenure::Keep;
        }
        if before == Tenure::Keep {
            tracing::error!("the operator reaches no instance, offering the Lease to a standby");
        }
        *self.offered_at.lock() = Some(Instant::now());
        Tenure::Offer
    }

    /// Releases the Lease, so that a standby can take over immediately.
    pub(super) async fn release(&self) {
        let release = async {
            let mut lease = self.api.get(&self.name).await?;
            let spec = lease.spec.get_or_insert_with(LeaseSpec::default);
            if spec.holder_identity.as_deref() != Some(self.identity.as_str()) {
                return Ok(());
            }
            spec.holder_identity = None;
            self.api
                .replace(&self.name, &PostParams::default(), &lease)
                .await
                .map(drop)
        };
        match timeout(CALL_TIMEOUT, release).await {
            Ok(Ok(())) => tracing::info!("leader Lease released"),
            Ok(Err(error)) => {
                tracing::warn!(error = %chain(&error), "failed to release the leader Lease");
            }
            Err(_) => tracing::warn!("timed out releasing the leader Lease"),
        }
    }

    /// Acquires the Lease if it is free or offered, or its holder has timed out.
    async fn attempt(
        &self,
        leader: Option<&ObservedLeader>,
        tenure: Tenure,
    ) -> Result<Attempt, kube::Error> {
        let params = PostParams::default();
        // After a conflict or a cancelled request, the Lease has to be read again.
        let own = self.written.lock().take();
        if let Some(mut lease) = own {
            self.hold(&mut lease, tenure);
            match self.api.replace(&self.name, &params, &lease).await {
                Ok(lease) => {
                    *self.written.lock() = Some(lease);
                    return Ok(Attempt::Held);
                }
                Err(kube::Error::Api(status)) if status.is_conflict() || status.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        let found = self.api.get_opt(&self.name).await?;
        let written = match found {
            None => {
                let mut lease = Lease {
                    metadata: ObjectMeta {
                        name: Some(self.name.clone()),
                        ..ObjectMeta::default()
                    },
                    spec: None,
                };
                self.hold(&mut lease, tenure);
                self.api.create(&params, &lease).await
            }
            Some(mut lease) => {
                if let Some(holder) = holder(&lease).filter(|holder| *holder != self.identity) {
                    let version = lease.metadata.resource_version.clone().unwrap_or_default();
                    let is_silent =
                        leader.is_some_and(|leader| leader.is_silent(&version, Instant::now()));
                    // Only a standby accepts an offer. A former leader first has to stop its controllers.
                    let since_own_offer = self.offered_at.lock().map(|at| at.elapsed());
                    let is_offered = leader.is_some() && accepts_offer(&lease, since_own_offer);
                    if !is_silent && !is_offered {
                        let (holder, probe_address) = (holder.to_owned(), probe_address(&lease));
                        return Ok(Attempt::HeldBy {
                            holder,
                            version,
                            probe_address,
                        });
                    }
                    let reason = if is_offered {
                        "it reaches no instance"
                    } else {
                        "it does not answer"
                    };
                    tracing::warn!(leader = holder, reason, "taking the Lease from the leader");
                }
                self.hold(&mut lease, tenure);
                self.api.replace(&self.name, &params, &lease).await
            }
        };
        match written {
            Ok(lease) => {
                *self.written.lock() = Some(lease);
                Ok(Attempt::Held)
            }
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists() => {
                Ok(Attempt::Conflict)
            }
            Err(error) => Err(error),
        }
    }

    /// Sets this operator as the holder, with the current time.
    fn hold(&self, lease: &mut Lease, tenure: Tenure) {
        let now = MicroTime(Timestamp::now());
        let is_new = holder(lease) != Some(&self.identity);
        let annotations = lease.metadata.annotations.get_or_insert_default();
        match self.probe_address {
            Some(probe_address) => {
                annotations.insert(PROBE_ADDRESS.into(), probe_address.to_string())
            }
            None => annotations.remove(PROBE_ADDRESS),
        };
        match tenure {
            Tenure::Offer => annotations.insert(OFFERED_BY.into(), self.identity.clone()),
            Tenure::Keep => annotations.remove(OFFERED_BY),
        };
        let spec = lease.spec.get_or_insert_default();
        if is_new {
            spec.acquire_time = Some(now.clone());
            spec.lease_transitions = Some(spec.lease_transitions.unwrap_or(0) + 1);
        }
        spec.holder_identity = Some(self.identity.clone());
        spec.lease_duration_seconds = Some(DURATION.as_secs() as i32);
        spec.renew_time = Some(now);
    }
}

fn holder(lease: &Lease) -> Option<&str> {
    let holder = lease.spec.as_ref()?.holder_identity.as_deref();
    holder.filter(|holder| !holder.is_empty())
}

/// Whether the holder offers the Lease, and this operator has not been blind itself lately.
fn accepts_offer(lease: &Lease, since_own_offer: Option<Duration>) -> bool {
    let annotations = lease.metadata.annotations.as_ref();
    // An earlier release leaves the annotation in place when it takes the Lease.
    let offered_by = annotations.and_then(|all| all.get(OFFERED_BY));
    offered_by.is_some_and(|it| Some(it.as_str()) == holder(lease))
        && since_own_offer.is_none_or(|time| time >= OFFER_PAUSE)
}

fn probe_address(lease: &Lease) -> Option<SocketAddr> {
    let annotations = lease.metadata.annotations.as_ref()?;
    annotations.get(PROBE_ADDRESS)?.parse().ok()
}

/// Generates a unique identity.
fn own_name() -> String {
    let random = random_password().unwrap_or_default();
    let part = random.get(..8).unwrap_or_default();
    format!("operator-{}-{part}", std::process::id())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::decode::from_json;

    #[test]
    fn a_standby_accepts_the_offer_of_the_holder_unless_it_was_just_blind_itself() {
        let offered_by = |identity: &str| -> Lease {
            let metadata = json!({"annotations": {OFFERED_BY: identity}});
            let lease = json!({"metadata": metadata, "spec": {"holderIdentity": "leader"}});
            from_json(&lease).unwrap()
        };
        assert!(accepts_offer(&offered_by("leader"), None));
        assert!(!accepts_offer(&offered_by("former"), None));
        assert!(!accepts_offer(&offered_by("leader"), Some(RENEW)));
        assert!(accepts_offer(&offered_by("leader"), Some(OFFER_PAUSE)));
    }
}
