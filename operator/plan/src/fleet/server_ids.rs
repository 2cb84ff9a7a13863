//! Generation of server ids. They are derived from the uid of the resource, so that they are unique and stable.

use std::borrow::Cow;
use std::collections::BTreeMap;

use tandem_api::{GroupName, InstanceName};
use tandem_proto::ServerId;
use tandem_proto::status::SERVER_ID_MAX;

use super::specification::{Fleet, GroupSpec};
use crate::observed::VolumeIdentity;

/// Smallest generated id. Smaller ones are reserved for users.
const GENERATED_MIN: u32 = 1 << 16;
/// Maximum number of attempts to generate an id that is not taken.
const ATTEMPTS_MAX: u32 = 64;

impl Fleet {
    /// Returns the fleet with the server ids that the existing volumes use. A generated id never replaces an id
    /// that is already part of the data.
    pub fn with_volume_ids(
        &self,
        retained: &BTreeMap<InstanceName, VolumeIdentity>,
    ) -> Cow<'_, Self> {
        let mut on_volumes = BTreeMap::new();
        for (name, volume) in retained {
            if let Some(group) = self.group_of(name).filter(|group| group.is_id_generated) {
                on_volumes.entry(&group.name).or_insert(volume.server_id);
            }
        }
        let is_other = |group: &GroupSpec| {
            on_volumes
                .get(&group.name)
                .is_some_and(|id| *id != group.server_id)
        };
        if !self.groups.iter().any(is_other) {
            return Cow::Borrowed(self);
        }
        let mut settled = self.clone();
        assign(&self.uid, &mut settled.groups, &on_volumes);
        Cow::Owned(settled)
    }
}

/// Assigns an id to each group without a configured one: the id on its volumes, or a generated one.
pub(crate) fn assign(
    uid: &str,
    groups: &mut [GroupSpec],
    on_volumes: &BTreeMap<&GroupName, ServerId>,
) {
    let configured = groups.iter().filter(|group| !group.is_id_generated);
    let mut taken: Vec<ServerId> = configured.map(|group| group.server_id).collect();
    for group in groups.iter_mut().filter(|group| group.is_id_generated) {
        let own = on_volumes.get(&group.name).copied();
        let own = own.filter(|id| !taken.contains(id));
        group.server_id = own.unwrap_or_else(|| {
            let others = taken.iter().chain(on_volumes.values());
            generate(uid, &group.name, &others.copied().collect::<Vec<_>>())
        });
        taken.push(group.server_id);
    }
}

/// Generates the id of one group, deterministically and avoiding `taken`.
fn generate(uid: &str, group: &GroupName, taken: &[ServerId]) -> ServerId {
    let range = u64::from(SERVER_ID_MAX - GENERATED_MIN) + 1;
    let nth = |attempt: u32| {
        let generated = hash(&format!("{uid}/{group}/{attempt}")) % range;
        ServerId(GENERATED_MIN + generated as u32)
    };
    (0..ATTEMPTS_MAX)
        .map(nth)
        .find(|id| !taken.contains(id))
        .unwrap_or(ServerId(GENERATED_MIN))
}

/// FNV-1a with a finalizer, so that every input bit affects every output bit.
fn hash(text: &str) -> u64 {
    let mixed = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let mixed = (mixed ^ (mixed >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    mixed ^ (mixed >> 33)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_object_has_its_own_ids_and_keeps_them() {
        let mut seen = BTreeSet::new();
        for number in 0..2000 {
            let uid = format!("uid-{number}");
            for group in [GroupName::a(), GroupName::b()] {
                let id = generate(&uid, &group, &[]);
                assert_eq!(id, generate(&uid, &group, &[]));
                assert!((GENERATED_MIN..=SERVER_ID_MAX).contains(&id.0), "{id}");
                seen.insert(id);
            }
        }
        assert_eq!(seen.len(), 4000);
    }

    #[test]
    fn a_generated_id_avoids_those_of_other_groups() {
        let first = generate("uid", &GroupName::a(), &[]);
        let again = generate("uid", &GroupName::a(), &[first]);
        assert_ne!(first, again);
        assert_eq!(again, generate("uid", &GroupName::a(), &[first]));
    }
}
