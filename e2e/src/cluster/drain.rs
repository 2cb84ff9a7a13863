//! Node maintenance: cordon, drain, uncordon. Only in a cluster that the tests have created.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DeleteParams, EvictParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;

use super::stage::Stage;
use crate::wait::wait_until;

/// A drain may have to wait for several disruption budgets in turn.
const LIMIT: Duration = Duration::from_mins(3);

impl Stage {
    /// Cordons or uncordons a node.
    pub fn cordon(&self, node: &str, is_cordoned: bool) -> Result<()> {
        self.change_node(node, &json!({"unschedulable": is_cordoned}))
    }

    /// Merges a change into the specification of a node.
    pub fn change_node(&self, node: &str, spec: &serde_json::Value) -> Result<()> {
        self.cluster().ensure_own()?;
        let nodes: Api<Node> = Api::all(self.cluster().client());
        let change = json!({"spec": spec});
        let (parameters, patch) = (PatchParams::default(), Patch::Merge(&change));
        self.cluster().run(nodes.patch(node, &parameters, &patch))?;
        Ok(())
    }

    /// Deletes the object of a node. Its kubelet creates it again at its next start.
    pub fn delete_node(&self, node: &str) -> Result<()> {
        self.cluster().ensure_own()?;
        let nodes: Api<Node> = Api::all(self.cluster().client());
        self.cluster()
            .run(nodes.delete(node, &DeleteParams::default()))?;
        Ok(())
    }

    /// Waits until a node exists and has no taint.
    pub fn wait_for_node(&self, node: &str) -> Result<()> {
        let nodes: Api<Node> = Api::all(self.cluster().client());
        wait_until(&format!("{node} accepts pods"), LIMIT, || {
            let found = self.cluster().run(nodes.get(node))?;
            let taints = found.spec.and_then(|it| it.taints).unwrap_or_default();
            ensure!(taints.is_empty(), "{taints:?}");
            Ok(())
        })
    }

    /// Uncordons every node.
    pub(super) fn uncordon_all(&self) -> Result<()> {
        if !self.cluster().is_own() {
            return Ok(());
        }
        let nodes: Api<Node> = Api::all(self.cluster().client());
        let listed = self.cluster().run(nodes.list(&ListParams::default()))?;
        for node in listed {
            if node.spec.as_ref().and_then(|spec| spec.unschedulable) == Some(true) {
                self.cordon(&node.name_any(), false)?;
            }
        }
        Ok(())
    }

    /// Cordons a node and evicts the story's pods from it. Like `kubectl drain`, it retries evictions that a disruption
    /// budget forbids.
    pub fn drain(&self, node: &str) -> Result<()> {
        self.cordon(node, true)?;
        let here: Vec<Pod> = self.pods_on(node)?;
        wait_until(&format!("{node} is drained"), LIMIT, || {
            let mut held = Vec::new();
            for pod in &here {
                if let Err(error) = self.evict(pod) {
                    held.push(format!("{}: {error:#}", pod.name_any()));
                }
            }
            ensure!(held.is_empty(), "{held:?}");
            Ok(())
        })?;
        wait_until(&format!("{node} has no pods"), LIMIT, || {
            let left = self.pods_on(node)?;
            let names: Vec<String> = left.iter().map(Pod::name_any).collect();
            ensure!(left.is_empty(), "{names:?} are left");
            Ok(())
        })
    }

    fn pods_on(&self, node: &str) -> Result<Vec<Pod>> {
        let parameters = ListParams::default().fields(&format!("spec.nodeName={node}"));
        let listed = self.cluster().run(self.api::<Pod>().list(&parameters))?;
        Ok(listed.items)
    }

    /// Also succeeds if the pod has already been replaced by one with the same name.
    fn evict(&self, pod: &Pod) -> Result<()> {
        let name = pod.name_any();
        let found: Option<Pod> = self.cluster().run(self.api::<Pod>().get_opt(&name))?;
        if found.is_none_or(|found| {
            found.uid() != pod.uid() || found.metadata.deletion_timestamp.is_some()
        }) {
            return Ok(());
        }
        let parameters = EvictParams::default();
        self.cluster()
            .run(self.api::<Pod>().evict(&name, &parameters))
            .context("not evicted")?;
        Ok(())
    }
}
