//! The secrets of the instances: made when there are none, except for certificates. The clients' password is changed on running
//! instances when its Secret changes.
//!
//! First every instance takes the new password as well as the old one, then it gives the new one to the
//! others, and only later it takes the new one alone: no link is refused at any moment, and clients have
//! some time to follow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{ObjectMeta, PostParams};
use serde_json::json;
use tandem_api::instances::ReclaimPolicy;
use tandem_plan::Process;
use tandem_plan::events::{Event, Reason};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::cache::Key;
use super::certificate::Certificate;
use super::difference::is_merged;
use super::failures::{Part, Target};
use super::machine::KubernetesRuntime;
use super::names::{self, FIELD_OWNER, resource_labels};
use super::objects::{self, LINK_SECRET_KEY, PASSWORD_KEY};
use super::wanted::Wanted;
use crate::error::{Error, chain};
use crate::instance_client::InstanceClient;
use crate::runtime::Runtime as _;
use crate::runtime::process::random_password;
use crate::view::Announcer;

/// Looked at again after this long when nothing woke it.
const IDLE: Duration = Duration::from_mins(5);
/// After a failure, or while an instance still has an old password.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// Older passwords that are still tried.
const KEPT_MAX: usize = 3;

/// Time for which the old password stays valid after all instances have the new one.
const BOTH: Duration = Duration::from_mins(1);

/// Progress of a password rotation.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// All instances have the present one.
    #[default]
    None,
    /// The instances are receiving the new password.
    Distributing,
    /// All have it, and still take the old one.
    Both { since: Instant },
}

/// The passwords of one resource.
#[derive(Debug, Default)]
pub struct Passwords {
    certificate: Certificate,
    version: Option<String>,
    /// The present one first, older ones behind it.
    known: Vec<String>,
    change: Change,
    /// Whether all instances give the present one to each other. Those that were started without a
    /// password do not, and would be refused by the first one that is replaced.
    is_given: bool,
    /// The Secret of the links that is known to be there.
    link_secret: Option<String>,
    /// Version and data of the connection Secret when it was last found correct.
    published: Option<(String, String)>,
}

impl Passwords {
    /// Keeps the instances at what the Secret says until the future is dropped.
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
                Ok(true) => IDLE,
                Ok(false) => RETRY_DELAY,
                Err(error) => {
                    let resource = &runtime.wanted().key;
                    tracing::warn!(%resource, error = %chain(&error), "failed to update the secrets, retrying");
                    RETRY_DELAY
                }
            };
            if timeout(pause, changed.notified()).await.is_err() {
                tracing::trace!("periodic check of the password");
            }
        }
    }

    /// Brings the instances to what the Secret says. Returns whether all of them are there.
    pub async fn keep(
        &mut self,
        runtime: &KubernetesRuntime,
        announcer: &Announcer,
    ) -> Result<bool, Error> {
        // First: instances with a certificate take no password without one.
        self.certificate.keep(runtime).await?;
        let wanted = &*runtime.wanted();
        if let Some(name) = &wanted.valid.link_secret
            && self.link_secret.as_ref() != Some(name)
            && !wanted.valid.pause
        {
            read_or_create(runtime, wanted, name, LINK_SECRET_KEY).await?;
            self.link_secret = Some(name.clone());
        }
        let Some(name) = &wanted.valid.secret_name else {
            return Ok(true);
        };
        let version = runtime
            .world()
            .secret_version(&Key::new(wanted.key.namespace.clone(), name.clone()));
        // Neither is a Secret made meanwhile nor a password changed.
        if wanted.valid.pause && (version.is_none() || !self.known.is_empty()) {
            return Ok(true);
        }
        if version.is_none() || version != self.version || self.known.is_empty() {
            let (password, read) = read_or_create(runtime, wanted, name, PASSWORD_KEY).await?;
            self.version = Some(read);
            if self.known.first() != Some(&password) {
                let is_first = self.known.is_empty();
                self.known.retain(|known| *known != password);
                self.known.insert(0, password);
                self.known.truncate(KEPT_MAX);
                runtime.take_passwords(self.known.clone());
                if is_first {
                    // An operator before this one may have ended while both were good.
                    self.change = Change::Both {
                        since: Instant::now(),
                    };
                } else {
                    self.change = Change::Distributing;
                    let line = format!(
                        "The password of {name} changed and is being applied to the instances."
                    );
                    announcer.event(&Event::new(Reason::PasswordChanging, line));
                }
            }
        }
        self.advance(runtime, announcer).await;
        Ok(self.change == Change::None && self.is_given)
    }

    /// Creates or corrects the connection Secret.
    async fn publish(&mut self, runtime: &KubernetesRuntime) -> Result<(), Error> {
        let (wanted, writes) = (&*runtime.wanted(), runtime.writes());
        let password = self.known.first().map(String::as_str);
        let secret = json!(objects::connection(
            wanted,
            password,
            self.certificate.authorities.as_ref()
        ));
        let (name, data) = (names::connection(&wanted.valid.name), &secret["data"]);
        let version = runtime
            .world()
            .secret_version(&Key::new(wanted.key.namespace.clone(), name.clone()));
        let current = version.map(|version| (version, data.to_string()));
        if wanted.valid.pause || (current.is_some() && current == self.published) {
            return Ok(());
        }
        let _permit = runtime.world().quiet_writes.acquire().await.ok();
        let target = Target {
            kind: "Secret",
            name,
            part: Part::Whole,
        };
        match writes.noted(&target, writes.read(wanted, &target).await)? {
            None => writes.create(wanted, &target, secret).await,
            Some(live) if is_merged(data, live.data.get("data")) => {
                self.published = live
                    .metadata
                    .resource_version
                    .map(|version| (version, data.to_string()));
                Ok(())
            }
            Some(live) => {
                writes
                    .merge(wanted, &target, &live.metadata, json!({"data": data}))
                    .await
            }
        }
    }

    async fn advance(&mut self, runtime: &KubernetesRuntime, announcer: &Announcer) {
        let Some(present) = self.known.first() else {
            return;
        };
        let setting = |key: &str, value: &str| (key.to_string(), value.to_string());
        if !self.is_given {
            let give = [setting("masterauth", present)];
            self.is_given = configure_all(runtime, &give).await;
        }
        match self.change {
            Change::Distributing => {
                let old = self.known.get(1).map_or("", String::as_str);
                let take = [
                    setting("requirepass", present),
                    setting("requirepass-previous", old),
                ];
                let give = [setting("masterauth", present)];
                if configure_all(runtime, &take).await && configure_all(runtime, &give).await {
                    let line = "all instances use the new password";
                    announcer.event(&Event::new(Reason::PasswordChanged, line));
                    self.change = Change::Both {
                        since: Instant::now(),
                    };
                }
            }
            Change::Both { since } if since.elapsed() >= BOTH => {
                let forget = [setting("requirepass-previous", "")];
                if configure_all(runtime, &forget).await {
                    self.change = Change::None;
                }
            }
            Change::None | Change::Both { .. } => {}
        }
    }
}

/// The text under a key of a Secret, and the Secret's version.
async fn read_or_create(
    runtime: &KubernetesRuntime,
    wanted: &Wanted,
    name: &str,
    key: &'static str,
) -> Result<(String, String), Error> {
    let api: Api<Secret> = runtime.world().api(Some(&wanted.key.namespace));
    let secret = if let Some(secret) = api
        .get_opt(name)
        .await
        .map_err(Error::api("get secret", name))?
    {
        secret
    } else {
        let params = PostParams {
            field_manager: Some(FIELD_OWNER.into()),
            ..PostParams::default()
        };
        let secret = generated(wanted, name, key)?;
        api.create(&params, &secret)
            .await
            .map_err(Error::api("create secret", name))?
    };
    let version = secret.metadata.resource_version.clone().unwrap_or_default();
    secret
        .data
        .as_ref()
        .and_then(|data| data.get(key))
        .and_then(|bytes| String::from_utf8(bytes.0.clone()).ok())
        .map(|text| text.trim_end_matches(['\r', '\n']).to_string())
        .filter(|password| !password.is_empty())
        .map(|password| (password, version))
        .ok_or_else(|| Error::NoPassword {
            secret: name.into(),
            key,
        })
}

fn generated(wanted: &Wanted, name: &str, key: &str) -> Result<Secret, Error> {
    let password = random_password().map_err(|source| Error::Random { source })?;
    Ok(Secret {
        metadata: ObjectMeta {
            name: Some(name.into()),
            namespace: Some(wanted.key.namespace.clone()),
            labels: Some(resource_labels(&wanted.valid.name)),
            // Retained data keeps its password.
            owner_references: (wanted.valid.reclaim_policy == ReclaimPolicy::Delete)
                .then(|| vec![wanted.owner.clone()]),
            ..ObjectMeta::default()
        },
        data: Some([(key.to_string(), ByteString(password.into_bytes()))].into()),
        ..Secret::default()
    })
}

/// Sets something on every running instance. Returns whether all have it.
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
            tracing::warn!(error = %chain(&error), "failed to change the password, retrying");
            is_complete = false;
        }
    }
    is_complete
}
