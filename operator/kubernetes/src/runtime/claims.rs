//! Claims as Leases: one per group, replaced by compare-and-swap on the resource version.
//!
//! ```text
//! holderIdentity = instance   leaseTransitions = epoch   renewTime = when   the rest: annotations
//! ```

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use tandem_api::labels;
use tandem_api::{GroupName, InstanceName};
use tandem_operator_core::runtime::Claimed;
use tandem_plan::Claim;
use tandem_plan::outcome::ClaimStep;
use tandem_proto::Epoch;

use crate::desired::Desired;
use crate::error::Error;
use crate::names::{self, BY_SILENCE, CLAIMED_AT, CLAIMED_FROM, PASSED_OVER, VOTERS, slot_labels};
use crate::ownership;
use crate::watch::world::World;

/// Returns the claim in a Lease, or `None` if it holds no valid one.
pub fn read(lease: &Lease) -> Option<Claim> {
    let spec = lease.spec.as_ref()?;
    let annotations = lease.metadata.annotations.as_ref();
    let annotation = |key: &str| annotations.and_then(|all| all.get(key));
    let instance = InstanceName::parse(spec.holder_identity.as_deref()?).ok()?;
    let epoch = annotation(labels::EPOCH)
        .and_then(|text| text.parse().ok())
        .or_else(|| spec.lease_transitions.map(|epoch| Epoch(epoch as u64)))?;
    Some(Claim {
        epoch,
        instance,
        at_ms: annotation(CLAIMED_AT)
            .and_then(|text| text.parse().ok())
            .unwrap_or(0),
        by_silence: annotation(BY_SILENCE).is_some_and(|text| text == "true"),
        from: annotation(CLAIMED_FROM).and_then(|text| InstanceName::parse(text).ok()),
        passed: annotation(PASSED_OVER)
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default(),
        // A claim with unreadable voters counts as lost, not as one of Async mode.
        electorate: annotation(VOTERS)
            .map(|text| serde_json::from_str(text))
            .transpose()
            .ok()?,
    })
}

/// Stores a claim in `lease`, and keeps its other fields.
fn write(desired: &Desired, mut lease: Lease, step: &ClaimStep) -> Lease {
    let claim = &step.claim;
    let name = names::claim(&desired.valid.name, &step.group);
    if lease.metadata.resource_version.is_none() {
        // Only a new Lease gets the user's metadata here, so that a failover does not depend on it.
        lease.metadata = crate::objects::meta(desired, &name);
    }
    lease.metadata.name = Some(name);
    lease.metadata.namespace = Some(desired.key.namespace.clone());
    lease.metadata.managed_fields = None;
    lease.metadata.owner_references = Some(vec![desired.owner.clone()]);
    let all_labels = lease.metadata.labels.get_or_insert_default();
    all_labels.extend(slot_labels(&desired.valid.name, &step.group));
    let annotations = lease.metadata.annotations.get_or_insert_default();
    annotations.insert(labels::OWNER.into(), desired.owner.uid.clone());
    annotations.insert(labels::EPOCH.into(), claim.epoch.to_string());
    annotations.insert(CLAIMED_AT.into(), claim.at_ms.to_string());
    annotations.insert(BY_SILENCE.into(), claim.by_silence.to_string());
    let passed = serde_json::to_string(&claim.passed).ok();
    let rest = [
        (CLAIMED_FROM, claim.from.as_ref().map(ToString::to_string)),
        (PASSED_OVER, passed.filter(|_| !claim.passed.is_empty())),
        (
            VOTERS,
            claim
                .electorate
                .as_ref()
                .and_then(|it| serde_json::to_string(it).ok()),
        ),
    ];
    for (key, value) in rest {
        match value {
            Some(value) => annotations.insert(key.into(), value),
            None => annotations.remove(key),
        };
    }
    let spec = lease.spec.get_or_insert_with(LeaseSpec::default);
    spec.holder_identity = Some(claim.instance.to_string());
    spec.lease_transitions = Some(i32::try_from(claim.epoch.0).unwrap_or(i32::MAX));
    let at = Timestamp::from_millisecond(claim.at_ms as i64).unwrap_or_default();
    spec.renew_time = Some(MicroTime(at));
    lease
}

/// The claims of one resource.
#[derive(Debug)]
pub struct Claims<'a> {
    pub world: &'a World,
    pub desired: &'a Desired,
}

impl Claims<'_> {
    fn api(&self) -> Api<Lease> {
        self.world.api(Some(&self.desired.key.namespace))
    }

    /// Groups that have a claim or should have one. A group that was removed keeps its claim.
    fn groups(&self) -> BTreeSet<GroupName> {
        let desired = self.desired.valid.groups.iter();
        let desired = desired.map(|group| group.name.clone());
        let prefix = names::claim_prefix(&self.desired.valid.name);
        let leases = self.world.leases.of(&self.desired.key).into_iter();
        let own = leases
            .filter(|(_, lease)| ownership::check("Lease", &lease.metadata, self.desired).is_ok());
        let own = own.filter_map(|(name, _)| GroupName::parse(name.strip_prefix(&prefix)?).ok());
        desired.chain(own).collect()
    }

    /// Returns the claims in the cache.
    pub fn cached(&self) -> BTreeMap<GroupName, Claim> {
        let claim = |group: &GroupName| {
            let name = names::claim(&self.desired.valid.name, group);
            let lease = self.world.leases.get(&self.desired.key, &name)?;
            ownership::check("Lease", &lease.metadata, self.desired).ok()?;
            read(&lease)
        };
        self.groups()
            .into_iter()
            .filter_map(|group| {
                let claim = claim(&group)?;
                Some((group, claim))
            })
            .collect()
    }

    /// Reads the Lease of a group. Fails if it has another owner.
    async fn lease(&self, group: &GroupName) -> Result<Option<Lease>, Error> {
        let name = names::claim(&self.desired.valid.name, group);
        let found = self.api().get_opt(&name).await;
        let found = found.map_err(Error::api("get", &name))?;
        if let Some(lease) = &found {
            ownership::check("Lease", &lease.metadata, self.desired)?;
        }
        Ok(found)
    }

    /// Reads the claims from the API server.
    pub async fn uncached(&self) -> Result<BTreeMap<GroupName, Claim>, Error> {
        let mut claims = BTreeMap::new();
        for group in self.groups() {
            let lease = self.lease(&group).await?;
            if let Some(claim) = lease.as_ref().and_then(read) {
                claims.insert(group, claim);
            }
        }
        Ok(claims)
    }

    /// Replaces a claim if the stored one equals `step.expected`.
    pub async fn compare_and_swap(&self, step: &ClaimStep) -> Result<Claimed, Error> {
        let name = names::claim(&self.desired.valid.name, &step.group);
        let params = names::create_params();
        let written = match self.lease(&step.group).await? {
            Some(lease) => {
                self.keep(&lease);
                if read(&lease) != step.expected {
                    return Ok(Claimed::Conflict);
                }
                let lease = write(self.desired, lease, step);
                self.api().replace(&name, &params, &lease).await
            }
            None if step.expected.is_some() => return Ok(Claimed::Conflict),
            None => {
                let lease = write(self.desired, Lease::default(), step);
                self.api().create(&params, &lease).await
            }
        };
        match written {
            Ok(lease) => {
                self.keep(&lease);
                Ok(Claimed::Yes)
            }
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists() => {
                Ok(Claimed::Conflict)
            }
            Err(error) => Err(Error::api("write", &name)(error)),
        }
    }

    fn keep(&self, lease: &Lease) {
        self.world.leases.put(&self.desired.key, lease.clone());
    }
}

#[cfg(test)]
mod tests {
    use tandem_api::DoubleMaster;
    use tandem_plan::claim::FailedPromotion;

    use super::*;

    #[test]
    fn a_claim_is_read_as_it_was_written() {
        let mut object = DoubleMaster::new("dm", serde_json::from_str("{}").unwrap());
        object.metadata.namespace = Some("ns".into());
        object.metadata.uid = Some("u".into());
        let desired = Desired::read(&object, "image").unwrap();
        let claim = Claim {
            epoch: Epoch(1 << 40),
            instance: InstanceName::parse("dm-a-1").unwrap(),
            at_ms: 1_795_261_439_123,
            by_silence: true,
            from: Some(InstanceName::parse("dm-a-0").unwrap()),
            passed: vec![FailedPromotion {
                instance: InstanceName::parse("dm-a-2").unwrap(),
                epoch: Epoch(7),
                at_ms: 1_795_261_439_000,
                times: 2,
            }],
            electorate: None,
        };
        let step = ClaimStep {
            group: GroupName::a(),
            expected: None,
            claim: claim.clone(),
        };
        let lease = write(&desired, Lease::default(), &step);
        assert_eq!(read(&lease), Some(claim.clone()));
        assert_eq!(lease.metadata.name.as_deref(), Some("dm-a"));
        let plain = Claim {
            from: None,
            passed: Vec::new(),
            ..claim
        };
        let step = ClaimStep {
            claim: plain.clone(),
            ..step
        };
        assert_eq!(read(&write(&desired, lease, &step)), Some(plain));
    }

    #[test]
    fn a_lease_without_a_holder_is_not_a_claim() {
        assert_eq!(read(&Lease::default()), None);
    }
}
