//! Validates a `DoubleMaster` and converts it to a [`Fleet`].

use std::collections::BTreeMap;
use std::sync::Arc;

use tandem_api::instances::SyncMode;
use tandem_api::{DoubleMaster, GroupName, Object as _};
use tandem_proto::ServerId;
use tandem_proto::status::SERVER_ID_MAX;

use super::links::edges;
use crate::fleet::{Fleet, GroupKind, GroupSpec, InvalidSpec, Template, Topology, assign};

/// Returns the fleet of a resource, or its first invalid field.
pub(super) fn validate(object: &DoubleMaster) -> Result<Fleet, InvalidSpec> {
    let groups = groups(object)?;
    let topology = Topology {
        edges: edges(&groups),
        groups,
        services: object.spec.services.by_suffix(),
        rw_targets: object.spec.services.rw_targets.unwrap_or_default(),
        ..Topology::default()
    };
    topology.fleet(object, |_| "spec.replicasPerMaster".into())
}

/// Returns the two groups with their configured or generated server ids.
fn groups(object: &DoubleMaster) -> Result<Vec<GroupSpec>, InvalidSpec> {
    let spec = &object.spec;
    let uid = object.metadata.uid.as_deref().unwrap_or_default();
    let configured = spec.server_ids;
    let template = Arc::new(Template::from(object.shared_fields()));
    let group = |name, server_id: Option<u32>| GroupSpec {
        name,
        server_id: server_id.map_or(ServerId::NONE, ServerId),
        is_id_generated: server_id.is_none(),
        replicas: spec.replicas_per_master,
        is_quorum: spec.sync.mode == Some(SyncMode::Quorum),
        kind: GroupKind::Member,
        template: Arc::clone(&template),
    };
    let mut groups = vec![
        group(GroupName::a(), configured.map(|ids| ids.a)),
        group(GroupName::b(), configured.map(|ids| ids.b)),
    ];
    let Some(ids) = configured else {
        assign(uid, &mut groups, &BTreeMap::new());
        return Ok(groups);
    };
    for (slot, found) in [("a", ids.a), ("b", ids.b)] {
        if found == 0 || found > SERVER_ID_MAX {
            let field = format!("spec.serverIds.{slot}");
            return Err(InvalidSpec::ServerId { field, found });
        }
    }
    if ids.a == ids.b {
        return Err(InvalidSpec::EqualServerIds {
            fields: "spec.serverIds",
            one: "a".into(),
            other: "b".into(),
            found: ids.a,
        });
    }
    Ok(groups)
}

#[cfg(test)]
mod tests {
    use tandem_api::{DoubleMasterSpec, InstanceName};
    use tandem_proto::Epoch;

    use super::*;
    use crate::claim::Claim;
    use crate::observed::VolumeIdentity;

    fn object(spec: &str) -> DoubleMaster {
        let spec: DoubleMasterSpec = serde_json::from_str(spec).unwrap();
        DoubleMaster::new("dm", spec)
    }

    #[test]
    fn an_invalid_specification_is_refused_with_the_field() {
        let cases = [
            (r#"{"replicasPerMaster": 6}"#, "spec.replicasPerMaster is 6"),
            (
                r#"{"serverIds": {"a": 3, "b": 3}}"#,
                "serverIds is 3 for both a and b",
            ),
            (
                r#"{"serverIds": {"a": 0, "b": 3}}"#,
                "spec.serverIds.a is 0",
            ),
            (
                r#"{"serverIds": {"a": 1, "b": 2147483648}}"#,
                "spec.serverIds.b is 2147483648; it must be between 1 and 2147483647",
            ),
            (
                r#"{"config": {"port": "1"}}"#,
                "`port`, which is set by the operator",
            ),
            (r#"{"config": {"Bad Key": "1"}}"#, "`Bad Key`"),
            (r#"{"config": {"maxmemory": "1\nport 2"}}"#, "`maxmemory`"),
            (
                r#"{"sync": {"durableAcks": 2}}"#,
                "every write would be refused",
            ),
            (
                r#"{"replicasPerMaster": 0, "sync": {"mode": "Quorum"}}"#,
                "Quorum, but spec.replicasPerMaster is 0",
            ),
            (
                r#"{"failover": {"linkTimeoutMs": 0}}"#,
                "linkTimeoutMs is 0; it must be between 100",
            ),
            (
                r#"{"failover": {"restartHungMs": 10}}"#,
                "restartHungMs is 10",
            ),
            (r#"{"storage": {"size": "10GB"}}"#, "for example 20Gi"),
            (r#"{"storage": {"size": "1.Gi"}}"#, "size is `1.Gi`"),
            (
                r#"{"auth": {"secretName": "../x"}}"#,
                "secretName is `../x`",
            ),
            (r#"{"auth": {"secretName": "a/b"}}"#, "secretName is `a/b`"),
            (
                r#"{"failover": {"hangTimeoutMs": 400}}"#,
                "hangTimeoutMs is 400",
            ),
            (
                r#"{"failover": {"promotionTimeoutMs": 999}}"#,
                "promotionTimeoutMs is 999; it must be between",
            ),
            (
                r#"{"failover": {"promotionTimeoutMs": 3000, "collectMs": 2500}}"#,
                "promotionTimeoutMs is 3000; it must be at least collectMs (2500)",
            ),
        ];
        for (spec, wanted) in cases {
            let error = validate(&object(spec)).unwrap_err().to_string();
            assert!(error.contains(wanted), "{spec}: {error}");
        }
    }

    #[test]
    fn the_default_promotion_timeout_is_derived_from_the_other_intervals() {
        let promotion_timeout_ms =
            |spec: &str| validate(&object(spec)).unwrap().timing.promotion_timeout_ms;
        assert_eq!(promotion_timeout_ms("{}"), 5200);
        assert_eq!(
            promotion_timeout_ms(r#"{"failover": {"collectMs": 9000}}"#),
            13_200
        );
        assert_eq!(
            promotion_timeout_ms(r#"{"failover": {"collectMs": 0, "startupGraceMs": 0}}"#),
            2000
        );
        assert_eq!(
            promotion_timeout_ms(r#"{"failover": {"promotionTimeoutMs": 7000}}"#),
            7000
        );
    }

    #[test]
    fn scaling_down_keeps_the_primary() {
        let valid = validate(&object(r#"{"replicasPerMaster": 0}"#)).unwrap();
        let group = &valid.groups[0];
        let holder = valid.name.instance(&group.name, 2);
        let claim = Claim::new(Epoch(4), holder.clone(), 0);
        let lowest = valid.name.instance(&group.name, 0);
        assert_eq!(
            valid.instances(group, Some(&claim)),
            [lowest.clone(), holder]
        );
        assert_eq!(valid.instances(group, None), [lowest]);
    }

    #[test]
    fn settings_that_differ_are_applied_and_removed_ones_return_to_their_default() {
        let spec = r#"{"config": {"maxmemory": "1gb", "slave-priority": "5", "databases": "4"},
            "sync": {"durableAcks": 1}}"#;
        let valid = validate(&object(spec)).unwrap();
        let map = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            pairs
                .iter()
                .map(|(key, value)| (key.to_string(), value.to_string()))
                .collect()
        };
        let all = map(&[
            ("maxmemory", "1gb"),
            ("min-replicas-to-write", "1"),
            ("replica-priority", "5"),
        ]);
        assert_eq!(valid.settings_to_apply(&BTreeMap::new()), all);
        assert_eq!(valid.settings_to_apply(&all), BTreeMap::new());
        let mut more = all;
        more.insert("hz".into(), "50".into());
        assert_eq!(valid.settings_to_apply(&more), map(&[("hz", "10")]));
    }

    fn ids(valid: &Fleet, volumes: &[(&str, u32)]) -> [u32; 2] {
        let retained = volumes
            .iter()
            .map(|(name, server_id)| {
                let volume = VolumeIdentity {
                    server_id: ServerId(*server_id),
                    epoch: Epoch::FIRST,
                };
                (InstanceName::parse(name).unwrap(), volume)
            })
            .collect();
        let valid = valid.with_volume_ids(&retained);
        [0, 1].map(|at: usize| valid.groups[at].server_id.0)
    }

    #[test]
    fn ids_on_volumes_override_generated_ids_but_not_configured_ones() {
        let generated = validate(&object("{}")).unwrap();
        let [a, b] = ids(&generated, &[]);
        assert_eq!(ids(&generated, &[("dm-a-0", 1), ("dm-b-0", 2)]), [1, 2]);
        assert_eq!(ids(&generated, &[("dm-a-1", 1)]), [1, b]);
        assert_eq!(ids(&generated, &[("dm-b-1", 2), ("other-a-0", 9)]), [a, 2]);
        let configured = validate(&object(r#"{"serverIds": {"a": 5, "b": 6}}"#)).unwrap();
        assert_eq!(ids(&configured, &[("dm-a-0", 1)]), [5, 6]);
    }

    #[test]
    fn two_slots_never_share_a_server_id() {
        let generated = validate(&object("{}")).unwrap();
        let [a, b] = ids(&generated, &[]);
        let [other, same] = ids(&generated, &[("dm-b-0", a)]);
        assert!(other != a && same == a, "generated again: {other}, {same}");
        let [same, other] = ids(&generated, &[("dm-a-0", b)]);
        assert!(other != b && same == b, "generated again: {other}, {same}");
        let [one, two] = ids(&generated, &[("dm-a-0", 7), ("dm-b-0", 7)]);
        assert!(one == 7 && two != 7, "the volume of b is not taken: {two}");
    }
}
