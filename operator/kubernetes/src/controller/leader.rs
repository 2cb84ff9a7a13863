//! Leader election by a Lease. Safety does not depend on it: every command to an instance carries an epoch, and
//! claims are updated by compare-and-swap.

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
use tandem_operator_core::system::random::random_password;
use tokio::time::{sleep, timeout};

use standby::ObservedLeader;
use timing::{DURATION, RENEW};

/// A leader that fails to renew for this long steps down, before its Lease expires.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a renewal. It allows for an API server that is short of CPU.
const RENEW_TIMEOUT: Duration = Duration::from_secs(4);
/// Annotation of the Lease with the address at which standbys probe the leader.
const PROBE_ADDRESS: &str = "tandem.dev/leader-address";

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
        }
    }

    /// Waits until this operator is the leader.
    pub(super) async fn acquire(&self) {
        let mut leader: Option<ObservedLeader> = None;
        loop {
            match timeout(CALL_TIMEOUT, self.attempt(leader.as_ref())).await {
                Ok(Ok(Attempt::Held)) => {
                    tracing::info!(identity = self.identity, "elected as leader");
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
    pub(super) async fn renew_until_lost(&self) -> String {
        let mut renewed = Instant::now();
        loop {
            sleep(RENEW).await;
            match timeout(RENEW_TIMEOUT, self.attempt(None)).await {
                Ok(Ok(Attempt::Held)) => renewed = Instant::now(),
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

    /// Acquires the Lease if it is free or its holder has timed out.
    async fn attempt(&self, leader: Option<&ObservedLeader>) -> Result<Attempt, kube::Error> {
        let params = PostParams::default();
        // After a conflict or a cancelled request, the Lease has to be read again.
        let own = self.written.lock().take();
        if let Some(mut lease) = own {
            self.hold(&mut lease);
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
                self.hold(&mut lease);
                self.api.create(&params, &lease).await
            }
            Some(mut lease) => {
                if let Some(holder) = holder(&lease).filter(|holder| *holder != self.identity) {
                    let version = lease.metadata.resource_version.clone().unwrap_or_default();
                    let is_silent =
                        leader.is_some_and(|leader| leader.is_silent(&version, Instant::now()));
                    if !is_silent {
                        let (holder, probe_address) = (holder.to_owned(), probe_address(&lease));
                        return Ok(Attempt::HeldBy {
                            holder,
                            version,
                            probe_address,
                        });
                    }
                    tracing::warn!(
                        leader = holder,
                        "the leader does not answer, taking the Lease"
                    );
                }
                self.hold(&mut lease);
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
    fn hold(&self, lease: &mut Lease) {
        let now = MicroTime(Timestamp::now());
        let is_new = holder(lease) != Some(&self.identity);
        let annotations = lease.metadata.annotations.get_or_insert_default();
        match self.probe_address {
            Some(probe_address) => {
                annotations.insert(PROBE_ADDRESS.into(), probe_address.to_string())
            }
            None => annotations.remove(PROBE_ADDRESS),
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
