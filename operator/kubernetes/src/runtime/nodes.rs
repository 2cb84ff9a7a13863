//! Finds the instances that have lost their nodes.
//!
//! A volume that is *pinned* to a node is gone with it. Any other can follow its pod, so the pod waits for a node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, ResourceExt as _};
use parking_lot::Mutex;
use tandem_plan::placement::{Placement, Trouble};

use crate::cache::nodes::NodeView;
use crate::names::ZONE;
use crate::observe::diagnosis::{SELECTED_NODE, stranded_since};
use crate::observe::volumes::annotation;
use crate::watch::world::World;

/// Time after which a volume is read again that could not be read.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

pub(super) fn zone_of(node: &Node) -> Option<String> {
    node.metadata.labels.as_ref()?.get(ZONE).cloned()
}

fn node(world: &World, name: &str) -> Option<Arc<Node>> {
    world.nodes()?.get(&ObjectRef::new(name))
}

/// Reads the node to which the volume of a claim is pinned, if it is.
pub(crate) async fn read_pin(
    world: &World,
    claim: &PersistentVolumeClaim,
) -> Result<Option<String>, kube::Error> {
    let Some(name) = claim.spec.as_ref().and_then(|it| it.volume_name.as_ref()) else {
        return Ok(None);
    };
    let volume = Api::<PersistentVolume>::all(world.client.clone())
        .get(name)
        .await?;
    // The label's value can differ from the name of the node.
    Ok(pin_of(&volume).map(|(key, value)| {
        let nodes = world.nodes().map_or_default(Store::state);
        let found = nodes
            .iter()
            .find(|it| it.labels().get(key).is_some_and(|label| label == value));
        let name = found.and_then(|it| it.metadata.name.as_deref());
        name.or(annotation(claim, SELECTED_NODE))
            .unwrap_or(value)
            .to_owned()
    }))
}

/// Returns the label that names the only node of a volume, with its value.
fn pin_of(volume: &PersistentVolume) -> Option<(&str, &str)> {
    let required = volume
        .spec
        .as_ref()?
        .node_affinity
        .as_ref()?
        .required
        .as_ref()?;
    let [term] = required.node_selector_terms.as_slice() else {
        return None;
    };
    let mut rules = term
        .match_expressions
        .iter()
        .chain(&term.match_fields)
        .flatten();
    rules.find_map(|rule| {
        let label = rule.key.rsplit('/').next()?;
        let names_a_node =
            ["hostname", "node", "nodename", "nodeid", "metadata.name"].contains(&label);
        match rule.values.as_deref()? {
            [value] if names_a_node && rule.operator == "In" => {
                Some((rule.key.as_str(), value.as_str()))
            }
            _ => None,
        }
    })
}

/// The pins of the volumes whose pods are in trouble, by the uid of the claim. They are read in the background.
#[derive(Debug, Default)]
pub(crate) struct Pins(Arc<Mutex<BTreeMap<String, Option<String>>>>);

impl Pins {
    /// Returns the node of a pinned volume, once that is known.
    fn get(&self, world: &Arc<World>, claim: &Arc<PersistentVolumeClaim>) -> Option<String> {
        let uid = claim.metadata.uid.clone()?;
        let mut all = self.0.lock();
        let read = |uid: &String| {
            let (pins, world, claim, uid) = (
                Arc::clone(&self.0),
                Arc::clone(world),
                Arc::clone(claim),
                uid.clone(),
            );
            tokio::spawn(async move {
                let pin = read_pin(&world, &claim).await;
                if pin.is_err() {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                let mut all = pins.lock();
                match pin {
                    Ok(pin) => all.insert(uid, pin),
                    Err(_) => all.remove(&uid),
                }
            });
            None
        };
        all.entry(uid).or_insert_with_key(read).clone()
    }

    /// Adds the zone of a pod to its placement, and the loss of the node that it or its volume is on.
    pub(crate) fn locate(
        &self,
        world: &Arc<World>,
        pod: &Pod,
        claim: Option<&Arc<PersistentVolumeClaim>>,
        placement: &mut Placement,
    ) -> Option<()> {
        world.nodes()?;
        let pin = || self.get(world, claim?);
        let since = stranded_since(pod);
        let selected = || Some(annotation(claim?, SELECTED_NODE)?.to_owned());
        let name = placement
            .node
            .clone()
            .or_else(|| since.and_then(|_| pin().or_else(selected)))?;
        let node = node(world, &name);
        placement.zone = node
            .as_deref()
            .filter(|_| since.is_none())
            .and_then(zone_of);
        let view = node.as_deref().map(NodeView::of);
        let is_gone = view.is_none_or(|it| it.out_of_service);
        if !is_gone && view.is_some_and(|it| it.reports) {
            return None;
        }
        let silent_since = || {
            let ready = node
                .as_ref()?
                .status
                .as_ref()?
                .conditions
                .as_ref()?
                .first()?;
            Some(ready.last_transition_time.as_ref().filter(|_| !is_gone)?.0)
        };
        let age_ms = |at: Timestamp| {
            (Timestamp::now().as_millisecond() - at.as_millisecond())
                .max(0)
                .cast_unsigned()
        };
        placement.away_ms = if is_gone && pin().is_some() {
            u64::MAX
        } else {
            silent_since().or(since).map_or(0, age_ms)
        };
        placement.trouble = Some(Trouble::NodeLost {
            node: name,
            is_gone,
        });
        Some(())
    }
}
