//! The nodes that clients see follow from the status of a shard.

use tandem_api::instances::{InstanceAddress, MemberStatus, ServiceStatus};
use tandem_plan::sharding::ShardInstances;
use tandem_proto::shards::Roster;

/// Returns a shard whose instances `0`, `1` and `2` have these roles.
fn shard(roles: [&str; 3], rw: &[&str], ro: &[&str]) -> ShardInstances {
    let member = |(number, role): (usize, &str)| {
        let address = InstanceAddress {
            host: format!("host{number}"),
            ..InstanceAddress::default()
        };
        let has_pod = role != "absent";
        MemberStatus {
            name: number.to_string(),
            role: role.into(),
            instance_id: has_pod.then(|| format!("id{number}")),
            internal_address: has_pod.then_some(address),
            ..MemberStatus::default()
        }
    };
    let service = |(name, targets): (&str, &[&str])| ServiceStatus {
        name: name.into(),
        targets: targets.iter().map(ToString::to_string).collect(),
        ..ServiceStatus::default()
    };
    ShardInstances {
        members: roles.into_iter().enumerate().map(member).collect(),
        services: [("sc-0-ro", ro), ("sc-0-rw", rw)].map(service).into(),
    }
}

fn shown(roster: &Roster) -> String {
    let nodes = roster.nodes.iter().map(|node| {
        let host = node.contacts.internal.as_ref().map_or("-", |it| &it.host);
        format!("{host} {:?}", node.health)
    });
    let state = if roster.is_down { "down" } else { "up" };
    format!("{state}: {}", nodes.collect::<Vec<_>>().join(", "))
}

#[test]
fn the_roster_follows_a_failover_and_keeps_the_failed_instance() {
    let mut previous = None;
    for (shard, expected) in [
        (shard(["waiting"; 3], &[], &[]), "down: "),
        (
            shard(["replica", "primary", "replica"], &["1"], &["0"]),
            "up: host1 Online, host0 Online, host2 Loading",
        ),
        (
            shard(["replica", "hung", "replica"], &[], &["0", "2"]),
            "down: host1 Failed, host0 Online, host2 Online",
        ),
        (
            shard(["replica", "absent", "primary"], &["2"], &["0"]),
            "up: host2 Online, host0 Online, host1 Failed",
        ),
    ] {
        let roster = shard.roster(previous.as_ref(), |_| true);
        assert_eq!(shown(&roster), expected);
        previous = Some(roster);
    }
}

#[test]
fn a_primary_without_a_majority_answers_but_its_shard_is_down() {
    let mut shard = shard(["primary", "hung", "hung"], &["0"], &["0"]);
    shard.members[0].reason = "NOREPLICAS no majority of the group answers".into();
    assert!(shown(&shard.roster(None, |_| true)).starts_with("down: host0 Online"));
}

#[test]
fn a_shard_that_only_the_operator_cannot_reach_stays_up() {
    let shard = shard(["unreachable"; 3], &["0"], &["1", "2"]);
    assert_eq!(
        shown(&shard.roster(None, |_| true)),
        "up: host0 Online, host1 Online, host2 Online"
    );
}

#[test]
fn a_name_that_the_certificate_lacks_is_not_given_to_clients() {
    let shard = shard(["primary", "replica", "replica"], &["0"], &["1", "2"]);
    assert_eq!(
        shown(&shard.roster(None, |host| host == "host1")),
        "up: - Online, host1 Online, - Online"
    );
}
