//! The definition of *settled*, for which all harnesses wait before they inject a fault or compare data.
//!
//! Instances have settled if, according to their own fresh statuses:
//!
//! - each one is eligible;
//! - each link between two of them is streaming, on both of its sides;
//! - those of one data set have each other's records, in all databases;
//! - masters that exchange records know the same members;
//! - no leader has a change of its voters pending.
//!
//! Each condition can come true after the others. For example, a replica shows the data of a full resync before it is
//! eligible, and its primary is the last to learn that the resync has ended.

use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use tandem_proto::InstanceId;
use tandem_proto::status::{InstanceStatus, LinkKind, LinkState};

/// A wait for instances to settle.
///
/// While clients write, positions are never equal. Each look therefore asks for the records that the previous one saw.
#[derive(Debug, Default)]
pub struct Settling {
    previous: Option<Vec<InstanceStatus>>,
}

impl Settling {
    /// Fails with the reason unless these instances have settled. Links to any other instance do not count.
    pub fn check(&mut self, statuses: &[InstanceStatus]) -> Result<()> {
        let previous = self.previous.replace(statuses.to_vec());
        let sources = previous.as_deref().unwrap_or(statuses);
        for status in statuses {
            ensure!(
                status.eligible,
                "{} is not eligible: {:?}",
                status.instance_id,
                status.not_eligible_reason
            );
            check_links(status, statuses)?;
            check_records(status, sources)?;
            check_voters(status, statuses)?;
        }
        Ok(())
    }

    /// Like [`Self::check`], for all instances of a resource. None of their links may be down.
    pub fn check_whole(&mut self, statuses: &[InstanceStatus]) -> Result<()> {
        for status in statuses {
            for link in &status.links {
                let id = &status.instance_id;
                ensure!(link.state == LinkState::Streaming, "{id} has {link:?}");
            }
        }
        self.check(statuses)
    }
}

fn check_links(status: &InstanceStatus, all: &[InstanceStatus]) -> Result<()> {
    let id = &status.instance_id;
    for link in &status.links {
        let Some(source) = all.iter().find(|it| it.instance_id == link.instance_id) else {
            continue;
        };
        ensure!(link.state == LinkState::Streaming, "{id} has {link:?}");
        let mut receivers = source.receivers.iter();
        ensure!(
            receivers.any(|it| it.instance_id == *id && it.state == LinkState::Streaming),
            "the source of {id} has {:?}",
            source.receivers
        );
        if link.kind == LinkKind::Peer {
            let own = BTreeSet::from_iter(&status.members);
            let theirs = BTreeSet::from_iter(&source.members);
            ensure!(
                own == theirs,
                "{id} knows the members {own:?}, and its peer {theirs:?}"
            );
        }
    }
    Ok(())
}

fn check_records(status: &InstanceStatus, sources: &[InstanceStatus]) -> Result<()> {
    let shares_data = |it: &&InstanceStatus| it.cluster_id == status.cluster_id;
    for source in sources.iter().filter(shares_data) {
        for (row, own) in source.rows_to_compare(status) {
            ensure!(
                own.map_or(0, |it| it.high) >= row.high,
                "{} has {own:?}, and {} has {row:?}",
                status.instance_id,
                source.instance_id
            );
        }
    }
    Ok(())
}

/// A change of the voters may wait for an absent one, so it counts only if all of them are among the instances.
fn check_voters(status: &InstanceStatus, all: &[InstanceStatus]) -> Result<()> {
    let (Some(leader), Some(charter)) = (status.leader(), status.charter()) else {
        return Ok(());
    };
    let is_present = |id: &InstanceId| all.iter().any(|it| it.instance_id == *id);
    if charter.is_in_force() && charter.voters.ids().iter().all(is_present) {
        ensure!(
            leader.is_settled,
            "{} is changing its voters: {:?}",
            status.instance_id,
            status.quorum
        );
    }
    Ok(())
}
