//! The secrets of the instances. The operator generates and restores its own, and waits for those of the user. A
//! changed Secret is applied to the running instances.
//!
//! A rotation has three phases. All instances first accept both passwords, then use the new one on their links, and
//! later reject the old one. No link is ever refused, and clients have time to follow. Only a shard does not
//! wait for an unreachable instance before the second phase, because it has to keep up with the other shards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use serde_json::json;
use tandem_config::deployment::password_in;
use tandem_operator_core::error::chain;
use tandem_operator_core::instance_client::InstanceClient;
use tandem_operator_core::runtime::Runtime as _;
use tandem_operator_core::system::random::random_password;
use tandem_operator_core::view::Announcer;
use tandem_plan::Process;
use tandem_plan::events::{Event, Reason};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::backend::KubernetesRuntime;
use super::certificate::Certificate;
use super::secret::{self, Replacement, SecretValue};
use super::users::Users;
use crate::cache::store::Key;
use crate::desired::Desired;
use crate::error::Error;
use crate::objects::{self, LINK_SECRET_KEY};
use crate::patch::is_merged;
use crate::{names, ownership};

/// Annotation of a link Secret whose value the running instances may not have yet.
const UNDISTRIBUTED: &str = "tandem.dev/undistributed";

/// Interval between checks without a notification.
const RECHECK_INTERVAL: Duration = Duration::from_mins(5);
/// Delay after a failure, or while an instance still has an old password.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of passwords that are tried, including the current one.
const KEPT_MAX: usize = 3;

/// Time for which the old password stays valid after all instances have the new one.
const OVERLAP: Duration = Duration::from_mins(1);

/// Progress of a password rotation.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// All instances accept only the current password.
    #[default]
    None,
    /// The instances are receiving the new password.
    Distributing,
    /// All instances have the new password, and still accept the old one.
    Both { since: Instant },
}

/// The passwords of one resource.
#[derive(Debug, Default)]
pub struct Passwords {
    certificate: Certificate,
    password: SecretValue,
    link: SecretValue,
    users: Users,
    /// The current password, followed by older ones.
    known: Vec<String>,
    change: Change,
    /// Whether all instances authenticate their links with the current password. Those that started without a password
    /// do not, and the first replaced instance would refuse them.
    is_used_on_links: bool,
    /// Whether the link secret has changed, and some instances may still have the old one.
    is_link_changed: bool,
    /// Version and desired contents of the connection Secret when it was last found correct.
    published: Option<(String, String)>,
}

impl Passwords {
    /// Keeps the instances in sync with the Secrets until the future is dropped.
    pub async fn run(
        mut self,
        runtime: Arc<KubernetesRuntime>,
        announcer: Announcer,
        changed: Arc<Notify>,
    ) {
        loop {
            let round = async {
                let is_settled = self.keep(&runtime, &announcer).await?;
                self.publish(&runtime).await.map(|()| is_settled)
            };
            let pause = match Box::pin(round).await {
                Ok(true) => RECHECK_INTERVAL,
                Ok(false) => RETRY_DELAY,
                Err(error) => {
                    let resource = &runtime.desired().key;
                    tracing::warn!(%resource, error = %chain(&error), "failed to update the secrets, retrying");
                    RETRY_DELAY
                }
            };
            if timeout(pause, changed.notified()).await.is_err() {
                tracing::trace!("periodic check of the password");
            }
        }
    }

    /// Applies the Secrets to the instances. Returns whether all instances are up to date.
    pub async fn keep(
        &mut self,
        runtime: &KubernetesRuntime,
        announcer: &Announcer,
    ) -> Result<bool, Error> {
        let desired = runtime.desired();
        let has_users = self
            .users
            .keep(runtime.own(&desired), runtime.writes())
            .await;
        runtime.report_users(self.users.obstacle.clone());
        let has_credentials = self.keep_credentials(runtime, announcer).await?;
        Ok(has_users && has_credentials)
    }

    /// Applies the certificate, the password and the link secret.
    async fn keep_credentials(
        &mut self,
        runtime: &KubernetesRuntime,
        announcer: &Announcer,
    ) -> Result<bool, Error> {
        // The certificate comes first, because a password cannot be set on a TLS instance without it.
        let has_certificate = self.certificate.keep(runtime).await?;
        let desired = &*runtime.desired();
        // A paused resource gets no new Secrets and no new password.
        if desired.valid.pause && !self.known.is_empty() {
            return Ok(true);
        }
        let link = self.read_link(runtime, desired).await;
        self.read_password(runtime, desired, announcer).await?;
        let problems = [&self.password.problem, &self.link.problem];
        let problems: Vec<String> = problems.into_iter().flatten().cloned().collect();
        let is_complete = has_certificate && problems.is_empty();
        runtime.report_secrets(problems);
        if desired.valid.pause {
            return Ok(true);
        }
        self.advance(runtime, announcer).await;
        link?;
        let is_linked = self.distribute_link(runtime, desired).await?;
        let is_used_on_links = self.is_used_on_links || self.known.is_empty();
        Ok(is_complete && is_linked && is_used_on_links && self.change == Change::None)
    }

    /// Returns why there is no password yet, if the instances need one.
    pub fn awaited(&self) -> Option<&str> {
        let problem = self.password.problem.as_deref();
        problem.filter(|_| self.known.is_empty())
    }

    async fn read_password(
        &mut self,
        runtime: &KubernetesRuntime,
        desired: &Desired,
        announcer: &Announcer,
    ) -> Result<(), Error> {
        let Some(name) = &desired.valid.secret_name else {
            self.password.problem = None;
            return Ok(());
        };
        // The Secret may have been deleted or changed while no operator was running.
        if self.known.is_empty()
            && let Some(password) = published_password(runtime, desired).await?
        {
            self.take(password);
        }
        let auth = &desired.valid.auth;
        let is_users = auth.secret_name.is_some() || self.password.is_foreign(name, desired);
        let replacement = if is_users || desired.valid.pause {
            None
        } else {
            Some(Replacement {
                value: self.known.first().cloned().map_or_else(random, Ok)?,
                annotations: BTreeMap::new(),
            })
        };
        let (own, writes) = (runtime.own(desired), runtime.writes());
        self.password
            .refresh(own, writes, name, auth.key(), replacement)
            .await?;
        let value = self.password.value.clone();
        if let Some(password) = value.as_deref().map(password_in)
            && self.known.first().is_none_or(|known| known != password)
        {
            self.take(password.into());
            if self.change == Change::Distributing {
                let line = format!(
                    "The password of {name} changed and is being applied to the instances."
                );
                announcer.event(&Event::new(Reason::PasswordChanging, line));
            }
        }
        runtime.set_passwords(self.known.clone());
        Ok(())
    }

    /// Makes a password the current one.
    fn take(&mut self, password: String) {
        self.change = if self.known.is_empty() {
            // The previous operator may have stopped while both passwords were valid.
            let since = Instant::now();
            Change::Both { since }
        } else {
            Change::Distributing
        };
        self.known.retain(|known| *known != password);
        self.known.insert(0, password);
        self.known.truncate(KEPT_MAX);
    }

    async fn read_link(
        &mut self,
        runtime: &KubernetesRuntime,
        desired: &Desired,
    ) -> Result<(), Error> {
        let Some(name) = desired
            .valid
            .link_secret
            .as_ref()
            .filter(|_| !desired.valid.pause)
        else {
            return Ok(());
        };
        let in_use = self.link.value.clone();
        // Instances do not reveal their secret. If it is lost, all of them get the new one, even after a crash.
        let is_new = in_use.is_none() && !runtime.instances().is_empty();
        let mark = (is_new || self.is_link_changed).then(|| (UNDISTRIBUTED.into(), "true".into()));
        let replacement = Replacement {
            value: in_use.clone().map_or_else(random, Ok)?,
            annotations: mark.into_iter().collect(),
        };
        let (own, writes) = (runtime.own(desired), runtime.writes());
        self.link
            .refresh(own, writes, name, LINK_SECRET_KEY, Some(replacement))
            .await?;
        let annotations = self.link.meta.annotations.as_ref();
        self.is_link_changed |= (in_use.is_some() && in_use != self.link.value)
            || annotations.is_some_and(|all| all.contains_key(UNDISTRIBUTED));
        Ok(())
    }

    /// Sends a changed link secret to the running instances. Returns whether all of them have it.
    async fn distribute_link(
        &mut self,
        runtime: &KubernetesRuntime,
        desired: &Desired,
    ) -> Result<bool, Error> {
        let Some(value) = self.link.value.clone().filter(|_| self.is_link_changed) else {
            return Ok(true);
        };
        if !configure_all(runtime, &[("link-secret".into(), value)]).await {
            return Ok(false);
        }
        tracing::info!(resource = %desired.key, "all instances use the new link secret");
        let meta = &mut self.link.meta;
        let annotations = meta.annotations.get_or_insert_default();
        if annotations.remove(UNDISTRIBUTED).is_some() {
            let target = secret::target(meta.name.as_deref().unwrap_or_default());
            let change = json!({"metadata": {"annotations": {UNDISTRIBUTED: null}}});
            // Without a version, the next check reads the Secret again, and repeats a write that has failed.
            meta.resource_version = None;
            runtime
                .writes()
                .merge(desired, &target, meta, change)
                .await?;
        }
        self.is_link_changed = false;
        Ok(true)
    }

    /// Creates or corrects the connection Secret.
    async fn publish(&mut self, runtime: &KubernetesRuntime) -> Result<(), Error> {
        let desired = &*runtime.desired();
        let writes = runtime.writes();
        let password = self.known.first().map(String::as_str);
        let authorities = self.certificate.authorities.as_ref();
        let identity = runtime.identity();
        let expected = objects::connection(desired, password, authorities, identity.as_ref());
        let name = names::connection(&desired.valid.name);
        let object = json!(expected);
        let version = runtime
            .world()
            .secret_version(&Key::new(desired.key.namespace.clone(), name.clone()));
        let current = version.map(|version| (version, object.to_string()));
        if desired.valid.pause || (current.is_some() && current == self.published) {
            return Ok(());
        }
        let _permit = runtime.world().background_writes.acquire().await.ok();
        let target = secret::target(&name);
        let Some(live) = writes.record(&target, writes.read(desired, &target).await)? else {
            return writes.create(desired, &target, object).await;
        };
        let mut change = secret::metadata_change(desired, &expected.metadata, &live.metadata);
        if !is_merged(&object["data"], live.data.get("data")) {
            change["data"] = object["data"].clone();
        }
        if !change.is_null() {
            return writes.merge(desired, &target, &live.metadata, change).await;
        }
        let version = live.metadata.resource_version;
        self.published = version.map(|version| (version, object.to_string()));
        Ok(())
    }

    async fn advance(&mut self, runtime: &KubernetesRuntime, announcer: &Announcer) {
        let Some(present) = self.known.first() else {
            return;
        };
        let setting = |key: &str, value: &str| (key.to_string(), value.to_string());
        if !self.is_used_on_links && self.change != Change::Distributing {
            let give = [setting("masterauth", present)];
            self.is_used_on_links = configure_all(runtime, &give).await;
        }
        match self.change {
            Change::Distributing => {
                let old = self.known.get(1).map_or("", String::as_str);
                let take = [
                    setting("requirepass", present),
                    setting("requirepass-previous", old),
                ];
                let give = [setting("masterauth", present)];
                let is_taken = configure_all(runtime, &take).await;
                // Other shards revoke the old password without waiting for an instance of this one.
                let is_due = is_taken || runtime.desired().cluster().is_some();
                if is_due && configure_all(runtime, &give).await && is_taken {
                    let line = "all instances use the new password";
                    announcer.event(&Event::new(Reason::PasswordChanged, line));
                    self.change = Change::Both {
                        since: Instant::now(),
                    };
                }
            }
            Change::Both { since } if since.elapsed() >= OVERLAP => {
                let forget = [setting("requirepass-previous", "")];
                if configure_all(runtime, &forget).await {
                    self.change = Change::None;
                }
            }
            Change::None | Change::Both { .. } => {}
        }
    }
}

pub(super) fn random() -> Result<String, Error> {
    random_password().map_err(|source| Error::Random { source })
}

/// Returns the password in the connection Secret, which the instances had when an operator last wrote it.
async fn published_password(
    runtime: &KubernetesRuntime,
    desired: &Desired,
) -> Result<Option<String>, Error> {
    let name = names::connection(&desired.valid.name);
    let found = secret::read(runtime.world(), &desired.key.namespace, &name).await?;
    let own = found.filter(|found| ownership::check("Secret", &found.metadata, desired).is_ok());
    Ok(own.and_then(|own| secret::text(&own, "password")))
}

/// Applies settings to every running instance. Returns whether all succeeded.
async fn configure_all(runtime: &KubernetesRuntime, settings: &[(String, String)]) -> bool {
    let access = runtime.access();
    let addresses = runtime
        .instances()
        .into_values()
        .filter(|seen| matches!(seen.process, Process::Running { .. } | Process::Unknown))
        .map(|seen| seen.address)
        .filter(|address| !address.host.is_empty());
    let settings: BTreeMap<String, String> = settings.iter().cloned().collect();
    let updates = addresses.map(|address| {
        let (settings, access) = (&settings, &access);
        async move {
            InstanceClient::connect_with_any(&address, access, COMMAND_TIMEOUT)
                .await?
                .configure(settings)
                .await
        }
    });
    let mut is_complete = true;
    for outcome in join_all(updates).await {
        if let Err(error) = outcome {
            tracing::warn!(error = %chain(&error), "failed to change a secret of the instance, retrying");
            is_complete = false;
        }
    }
    is_complete
}
