//! Validates a `HubCluster` and converts it to a [`Fleet`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tandem_api::duplication::{Dial, DuplicationSpec, Keep, Remote, Source};
use tandem_api::hub_cluster::{HUB, Hub, Member, OnLostPlace};
use tandem_api::instances::{Scheduling, Service, SyncMode, bytes};
use tandem_api::{GroupName, HubCluster, HubClusterSpec, Object as _};
use tandem_proto::ServerId;
use tandem_proto::status::SERVER_ID_MAX;
use tandem_proto::status::quorum::ELECTORS_MIN;

use super::links::edges;
use crate::fleet::{
    Fleet, GroupKind, GroupSpec, InvalidSpec, LOG_AGE_KEY, LOG_LIMIT_KEY, ON_LOST_PLACE_KEY,
    Template, Topology, assign, check_count, check_size,
};
use crate::suffix::{SUFFIX_DUPLICATION, SUFFIX_RO, SUFFIX_RW, SUFFIX_SENTINEL};

const MEMBERS_MIN: usize = 2;
const MEMBERS_MAX: usize = 20;
const INSTANCES_MAX: usize = 5;
const ABSENCE_SECONDS_DEFAULT: u32 = 86_400;

/// Returns the fleet of a resource, or its first invalid field.
pub(super) fn validate(object: &HubCluster) -> Result<Fleet, InvalidSpec> {
    let spec = &object.spec;
    let shared = Template::from(object.shared_fields());
    check_count(
        "the number of spec.members",
        spec.members.len(),
        MEMBERS_MIN,
        MEMBERS_MAX,
    )?;
    let mut groups = Vec::new();
    for member in &spec.members {
        groups.push(group_of_member(spec, member, &shared)?);
    }
    check_different(spec, &groups)?;
    let mut members = spec.members.iter();
    groups.retain(|_| {
        members
            .next()
            .is_some_and(|member| member.external.is_none())
    });
    check_count(
        "the number of spec.members that are not external",
        groups.len(),
        1,
        MEMBERS_MAX,
    )?;
    groups.push(group_of_hub(&spec.hub, &shared)?);
    assign(
        object.metadata.uid.as_deref().unwrap_or_default(),
        &mut groups,
        &BTreeMap::new(),
    );
    let topology = Topology {
        edges: edges(&groups),
        groups,
        services: services(spec),
        rw_targets: spec.services.rw_targets.unwrap_or_default(),
        derived_config: config(&spec.hub)?,
        has_sentinel: false,
    };
    let mut fleet = topology.fleet(object, |group| {
        format!("the number of replicas of member {}", group.name)
    })?;
    let members = spec.members.iter();
    fleet.external = members
        .filter_map(|member| duplication(&fleet, &spec.hub, member))
        .collect();
    Ok(fleet)
}

/// Returns the duplication that connects an external member.
fn duplication(fleet: &Fleet, hub: &Hub, member: &Member) -> Option<DuplicationSpec> {
    let remote = Remote {
        name: member.name.clone(),
        secret_name: member.external.as_ref()?.secret_name.clone(),
        dial: Dial::In,
    };
    let source = Source {
        kind: HubCluster::KIND.into(),
        name: fleet.name.to_string(),
    };
    let bound = fleet.config.get("member-absence-bound");
    let bound = bound
        .and_then(|text| text.parse().ok())
        .unwrap_or(ABSENCE_SECONDS_DEFAULT);
    Some(DuplicationSpec {
        keep: Keep {
            max_bytes: hub.spool.max_bytes.clone(),
            max_age_seconds: hub.spool.max_age_seconds.or(Some(bound)),
        },
        ..DuplicationSpec::new(source, remote)
    })
}

fn group_of_member(
    spec: &HubClusterSpec,
    member: &Member,
    shared: &Template,
) -> Result<GroupSpec, InvalidSpec> {
    let name = GroupName::parse(&member.name).map_err(InvalidSpec::MemberName)?;
    let has_settings = member.replicas != 1
        || member.server_id.is_some()
        || member.scheduling.is_some()
        || member.service != Service::default();
    if member.external.is_some() && has_settings {
        return Err(InvalidSpec::ExternalSettings(member.name.clone()));
    }
    if let Some(found) = member
        .server_id
        .filter(|id| *id == 0 || *id > SERVER_ID_MAX)
    {
        let field = format!("the serverId of member {name}");
        return Err(InvalidSpec::ServerId { field, found });
    }
    Ok(GroupSpec {
        name,
        server_id: member.server_id.map_or(ServerId::NONE, ServerId),
        is_id_generated: member.server_id.is_none(),
        replicas: member.replicas,
        is_quorum: spec.sync.mode == Some(SyncMode::Quorum),
        kind: GroupKind::Member,
        template: template(shared, member.scheduling.as_ref(), None),
    })
}

fn group_of_hub(hub: &Hub, shared: &Template) -> Result<GroupSpec, InvalidSpec> {
    check_count("spec.hub.instances", hub.instances.into(), 1, INSTANCES_MAX)?;
    if let Some(storage) = &hub.storage {
        check_size("spec.hub.storage.size", &storage.size)?;
    }
    Ok(GroupSpec {
        name: GroupName::parse(HUB).map_err(InvalidSpec::MemberName)?,
        server_id: ServerId::NONE,
        is_id_generated: true,
        replicas: hub.instances.saturating_sub(1),
        is_quorum: usize::from(hub.instances) >= ELECTORS_MIN,
        kind: GroupKind::Hub,
        template: template(shared, hub.scheduling.as_ref(), Some(hub)),
    })
}

fn template(
    shared: &Template,
    scheduling: Option<&Scheduling>,
    hub: Option<&Hub>,
) -> Arc<Template> {
    let storage = hub.and_then(|hub| hub.storage.as_ref());
    let resources = hub.and_then(|hub| hub.resources.as_ref());
    Arc::new(Template {
        resources: resources.or(shared.resources.as_ref()).cloned(),
        storage: storage.unwrap_or(&shared.storage).clone(),
        scheduling: scheduling.unwrap_or(&shared.scheduling).clone(),
        ..shared.clone()
    })
}

/// Checks that names and configured server ids are unique, and that no name is reserved for the hub or a Service.
fn check_different(spec: &HubClusterSpec, groups: &[GroupSpec]) -> Result<(), InvalidSpec> {
    let mut names = BTreeSet::from([HUB, SUFFIX_DUPLICATION, SUFFIX_RO, SUFFIX_RW]);
    names.extend((spec.sentinel.enabled == Some(true)).then_some(SUFFIX_SENTINEL));
    let mut ids = BTreeMap::new();
    for group in groups {
        if !names.insert(group.name.as_str()) {
            let name = group.name.to_string();
            return Err(InvalidSpec::MemberNameTaken { name });
        }
        if !group.is_id_generated
            && let Some(one) = ids.insert(group.server_id, &group.name)
        {
            return Err(InvalidSpec::EqualServerIds {
                fields: "spec.members[].serverId",
                one: one.to_string(),
                other: group.name.to_string(),
                found: group.server_id.0,
            });
        }
    }
    Ok(())
}

/// Returns the server configuration from `spec.hub`. It applies to all instances: members keep log for the hub,
/// too.
fn config(hub: &Hub) -> Result<BTreeMap<&'static str, String>, InvalidSpec> {
    let on_lost_place = match hub.on_lost_place {
        OnLostPlace::Merge => "merge",
        OnLostPlace::Report => "report",
    };
    let mut config = BTreeMap::from([(ON_LOST_PLACE_KEY, on_lost_place.to_string())]);
    if let Some(size) = &hub.spool.max_bytes {
        check_size("spec.hub.spool.maxBytes", size)?;
        let limit = bytes(size).map(|bytes| (LOG_LIMIT_KEY, format!("{bytes:.0}")));
        config.extend(limit);
    }
    let age = hub.spool.max_age_seconds;
    config.extend(age.map(|seconds| (LOG_AGE_KEY, seconds.to_string())));
    Ok(config)
}

fn services(spec: &HubClusterSpec) -> BTreeMap<String, Service> {
    let members = spec.members.iter();
    let members = members.map(|member| (member.name.clone(), member.service.clone()));
    members.chain(spec.services.by_suffix()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validate(spec: &str) -> Result<Fleet, String> {
        let spec: HubClusterSpec = serde_json::from_str(spec).unwrap();
        let valid = super::validate(&HubCluster::new("shop", spec));
        valid.map_err(|error| error.to_string())
    }

    #[test]
    fn an_invalid_specification_is_refused_with_the_field_and_the_remedy() {
        let cases = [
            (
                r#""members": [{"name": "a"}]"#,
                "spec.members is 1; it must be between 2 and 20",
            ),
            (
                r#""members": [{"name": "a"}, {"name": "a"}]"#,
                "`a`, which is already in use",
            ),
            (
                r#""members": [{"name": "a"}, {"name": "hub"}]"#,
                "`hub`, which is already in use",
            ),
            (
                r#""members": [{"name": "a"}, {"name": "sentinel"}], "sentinel": {"enabled": true}"#,
                "`sentinel`, which is already in use",
            ),
            (
                r#""members": [{"name": "a"}, {"name": "a-b"}]"#,
                "an invalid name",
            ),
            (
                r#""members": [{"name": "a", "replicas": 6}, {"name": "b"}]"#,
                "replicas of member a is 6; it must be between 0 and 5",
            ),
            (
                r#""members": [{"name": "a", "serverId": 3}, {"name": "b", "serverId": 3}]"#,
                "is 3 for both a and b; use different ids",
            ),
            (
                r#""members": [{"name": "a"}, {"name": "b", "replicas": 0}], "sync": {"durableAcks": 1}"#,
                "replicas of member b is 0: every write would be refused",
            ),
            (
                r#""members": [{"name": "a"}, {"name": "b"}], "hub": {"instances": 0}"#,
                "spec.hub.instances is 0; it must be between 1 and 5",
            ),
            (
                r#""members": [{"name": "a"}, {"name": "b"}], "hub": {"spool": {"maxBytes": "much"}}"#,
                "spec.hub.spool.maxBytes is `much`",
            ),
            (
                r#""members": [{"name": "a"}, {"name": "b"}], "config": {"on-lost-place": "merge"}"#,
                "`on-lost-place`, which is set by the operator; remove it",
            ),
        ];
        for (spec, wanted) in cases {
            let error = validate(&format!("{{{spec}}}")).unwrap_err();
            assert!(error.contains(wanted), "{spec}: {error}");
        }
    }

    #[test]
    fn quorum_mode_applies_to_the_members_and_the_hub_goes_by_its_size() {
        let modes = |more: &str| -> Vec<bool> {
            let spec = format!(r#"{{"members": [{{"name": "a"}}, {{"name": "b"}}], {more}}}"#);
            let groups = validate(&spec).unwrap().groups;
            groups.iter().map(|group| group.is_quorum).collect()
        };
        let small_hub = r#""sync": {"mode": "Quorum"}, "hub": {"instances": 2}"#;
        assert_eq!(modes(small_hub), [true, true, false]);
        assert_eq!(modes(r#""sync": {}"#), [false, false, true]);
    }

    #[test]
    fn every_member_is_linked_with_the_hub_and_with_no_other_member() {
        let fleet = validate(
            r#"{"members": [{"name": "a"}, {"name": "b"}, {"name": "c"}],
                "hub": {"spool": {"maxBytes": "2Ki"}}}"#,
        );
        let fleet = fleet.unwrap();
        let hub = fleet.hub().unwrap();
        assert_eq!(fleet.edges.len(), 6);
        assert!(fleet.neighbours(hub).eq([0, 1, 2]));
        assert!((0..3).all(|member| fleet.neighbours(member).eq([hub])));
        assert_eq!(fleet.derived_config[LOG_LIMIT_KEY], "2048");
        let ids: BTreeSet<ServerId> = fleet.server_ids().into_iter().collect();
        assert_eq!(ids.len(), 4);
    }
}
