//! The Secrets with the invitations of one resource. They are read in the background, so that a
//! failover never waits for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use parking_lot::Mutex;
use tandem_operator_core::error::chain;
use tandem_operator_core::resource::invitation::from_secret;
use tandem_plan::duplication::{Declared, Invitation};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use crate::cache::store::Key;
use crate::desired::Desired;
use crate::error::Error;
use crate::watch::world::World;

const RETRY_DELAY: Duration = Duration::from_secs(2);

type Contents = Result<Invitation, String>;

#[derive(Debug, Default)]
struct CachedInvitation {
    version: String,
    /// `None` until the first answer.
    contents: watch::Sender<Option<Contents>>,
    reading: JoinSet<()>,
}

#[derive(Debug, Default)]
pub(crate) struct Invitations(Mutex<BTreeMap<String, CachedInvitation>>);

impl Invitations {
    /// Returns the duplications of a resource with their invitations.
    pub(crate) fn declared(
        &self,
        world: &World,
        desired: &Desired,
        changed: &Arc<Notify>,
    ) -> Declared {
        let declared = world.duplications.of(desired);
        let specs = declared.objects.iter().map(|object| &object.spec);
        let specs = specs.chain(&desired.valid.external);
        let names: Vec<&String> = specs.map(|spec| &spec.remote.secret_name).collect();
        let invitations = self.get(world, &desired.key.namespace, &names, changed);
        let is_read = invitations.values().all(Option::is_some);
        let pending = || Err("it is being read".to_string());
        let invitations = invitations.into_iter();
        Declared {
            invitations: invitations
                .map(|(name, found)| (name, found.unwrap_or_else(pending)))
                .collect(),
            // Until all invitations are read, the objects keep their status, so that a new operator raises no false
            // alarm.
            ..if is_read {
                declared
            } else {
                Declared::default()
            }
        }
    }

    /// Returns the latest contents of those Secrets that exist, `None` for one that is being read
    /// for the first time. `changed` is notified after each read.
    fn get(
        &self,
        world: &World,
        namespace: &str,
        names: &[&String],
        changed: &Arc<Notify>,
    ) -> BTreeMap<String, Option<Contents>> {
        let mut all = self.0.lock();
        all.retain(|name, _| names.contains(&name));
        for &name in names {
            let Some(version) = world.secret_version(&Key::new(namespace.to_owned(), name.clone()))
            else {
                all.remove(name);
                continue;
            };
            let cached = all.entry(name.clone()).or_default();
            if cached.version != version {
                (cached.version, cached.reading) = (version, JoinSet::new());
                let (api, contents) = (world.api(Some(namespace)), cached.contents.clone());
                cached
                    .reading
                    .spawn(read(api, name.clone(), contents, Arc::clone(changed)));
            }
        }
        all.iter()
            .map(|(name, cached)| (name.clone(), cached.contents.borrow().clone()))
            .collect()
    }
}

async fn read(
    api: Api<Secret>,
    name: String,
    contents: watch::Sender<Option<Contents>>,
    changed: Arc<Notify>,
) {
    loop {
        let secret = api.get(&name).await.map_err(Error::api("read", &name));
        let is_read = secret.is_ok();
        contents.send_replace(Some(
            secret.map_err(|error| chain(&error)).and_then(from_secret),
        ));
        changed.notify_one();
        if is_read {
            return;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
