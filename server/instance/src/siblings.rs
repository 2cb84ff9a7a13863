//! The other instances of the local group, which may have records of an earlier primary.

use crate::identity::{Meta, Sibling, Target};
use crate::state::Instance;
use std::io;
use tandem_link::message::InstanceIds;
use tandem_proto::InstanceId;

impl Instance {
    /// Sets the other instances of the local group. Instances that are not listed no longer exist.
    pub fn set_siblings(&self, ids: &[InstanceId]) -> io::Result<()> {
        self.update(|meta| {
            let own = meta.instance_id.clone();
            let known = std::mem::take(&mut meta.siblings);
            let others = ids.iter().filter(|id| **id != own);
            meta.siblings = others
                .map(|id| Sibling {
                    instance_id: id.clone(),
                    target: known
                        .iter()
                        .find(|sibling| sibling.instance_id == *id)
                        .and_then(|sibling| sibling.target.clone()),
                })
                .collect();
        })
    }

    /// Sets whether a removed instance may still return with writes of an earlier primary.
    pub fn expect_late_writes(&self, is_on: bool) -> io::Result<()> {
        self.update(|meta| meta.expects_late_writes = is_on)?;
        tracing::info!(is_on, "set whether late writes are expected");
        Ok(())
    }

    /// Adds or updates the address of another instance of the local group.
    pub fn record_sibling(&self, instance_id: &InstanceId, target: Target) -> io::Result<()> {
        let sibling = Sibling {
            instance_id: instance_id.clone(),
            target: Some(target),
        };
        let known = self.meta.read().siblings.contains(&sibling);
        if known {
            return Ok(());
        }
        self.update(|meta| {
            meta.siblings
                .retain(|known| known.instance_id != sibling.instance_id);
            meta.siblings.push(sibling);
        })
    }

    /// Adds other instances of the local group, whose addresses are unknown.
    pub fn expect_siblings(&self, mut ids: InstanceIds) -> io::Result<()> {
        let is_known = |meta: &Meta, id: &InstanceId| {
            *id == meta.instance_id || meta.siblings.iter().any(|it| it.instance_id == *id)
        };
        ids.retain(|id| !is_known(&self.meta.read(), id));
        if ids.is_empty() {
            return Ok(());
        }
        self.update(|meta| {
            ids.retain(|id| !is_known(meta, id));
            meta.siblings
                .extend(ids.into_iter().map(|instance_id| Sibling {
                    instance_id,
                    target: None,
                }));
        })
    }
}
