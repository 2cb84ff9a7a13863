//! `tandem hub`: commands without a majority, on a stale node, repeated, and interrupted. Each reply matches the
//! effect.

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Server, Story};
use tandem_proto::ServerId;
use tandem_proto::status::{Role, SERVER_ID_MAX};

use super::standalone::{Hub, lose_disk};
use crate::stage::{TIMEOUT, replica_of, replica_with_id, wait_for_role, wait_for_value};

/// Waits until an instance lists exactly these members, and the hub.
fn wait_for_list(instance: Instance, ids: &[u32]) -> Result<()> {
    wait_for("the list of members", TIMEOUT, || {
        let listed = instance.status()?.members;
        let expected = ids.iter().copied().chain([SERVER_ID_MAX]).map(ServerId);
        ensure!(listed.iter().copied().eq(expected), "{listed:?}");
        Ok(Some(()))
    })
}

#[test]
fn commands_without_a_majority_change_nothing() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(3, 1)?;
    let replica = replica_of(hub.member(0).port, &[])?;
    let port = replica.port().to_string();
    hub.nodes[2].kill();
    // The other running node would be left without a majority.
    hub.admin[0].refuses(&["REMOVE", &hub.addresses[1]], "nothing was changed")?;
    hub.admin[0].refuses(&["RECOVER"], "a majority of the hub nodes is reachable")?;
    hub.nodes[1].kill();
    hub.members[0].kill();
    for words in [
        &["COPY", "1", "2", "127.0.0.1", &port][..],
        &["TRANSFER", "1", "127.0.0.1", &port],
        &["ADD", "1", "127.0.0.1", &port],
        &["REMOVE", "1", "FORCE"],
        &["REMOVE", &hub.addresses[2]],
    ] {
        let text = "only 1 of 3 hub nodes is reachable; nothing was changed";
        hub.admin[0].refuses(words, text)?;
        let status = replica.instance().status()?;
        ensure!(
            (status.role, status.server_id) == (Role::Replica, ServerId(1)),
            "{words:?}"
        );
    }
    Ok(())
}

#[test]
fn a_stale_node_keeps_a_member_that_it_does_not_know() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(3, 2)?;
    hub.nodes[0].kill();
    hub.add(3)?;
    hub.exchange("three")?;
    hub.nodes[1].kill();
    hub.nodes[2].kill();
    hub.nodes[0].start_again()?;
    let third = hub.members.remove(2);
    hub.exchange("stale")?;
    ensure!(hub.member(0).status()?.members.contains(&ServerId(3)));
    hub.wait_for_info(0, "server_id:3, sync_status:2", 1)?;
    hub.nodes[1].start_again()?;
    hub.members.push(third);
    hub.exchange("again")
}

#[test]
fn a_lost_member_delays_no_other_removal_and_is_removed_by_force() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(3, 3)?;
    let relay = hub.relay()?;
    let at = (relay + 1) % 3;
    let admin = hub.admin[at];
    hub.members[1].kill();
    admin.ask::<String>(&["REMOVE", "2"])?;
    // The next relay continues the first removal, and fetches the last write of the second one.
    hub.nodes[relay].kill();
    hub.member(2).ask::<String>(&["SET", "last", "1"])?;
    admin.ask::<String>(&["REMOVE", "3"])?;
    wait_for_list(hub.member(0), &[1, 2])?;
    wait_for_value(hub.member(0), "last", "1")?;
    ensure!(!hub.member(2).status()?.writable);
    hub.wait_for_info(at, "server_id:2, sync_status:3", 1)?;
    admin.ask::<String>(&["REMOVE", "2", "FORCE"])?;
    wait_for_list(hub.member(0), &[1])?;
    hub.wait_for_info(at, "server_id:", 1)?;
    admin.refuses(&["REMOVE", "2"], "server_id 2 is not found")?;

    let port = hub.member(2).port.to_string();
    let add = ["ADD", "3", "127.0.0.1", &port];
    admin.refuses(&add, "start it with an empty data directory")?;
    lose_disk(&mut hub.members[2])?;
    admin.ask::<String>(&add)?;
    hub.members.remove(1);
    hub.exchange("back")
}

#[test]
fn a_member_that_returns_after_its_forced_removal_accepts_no_writes() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(1, 2)?;
    hub.members[1].kill();
    hub.admin[0].ask::<String>(&["REMOVE", "2", "FORCE"])?;
    wait_for_list(hub.member(0), &[1])?;
    hub.members[1].start_again()?;
    wait_for_role(hub.member(1), Role::Waiting)
}

#[test]
#[ignore = "long"]
fn the_replica_of_a_lost_member_hands_over_its_last_writes() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(1, 2)?;
    let replica = replica_with_id(hub.member(1).port, 2, &[])?;
    hub.nodes[0].kill();
    hub.member(1).ask::<String>(&["SET", "last", "1"])?;
    wait_for_value(replica.instance(), "last", "1")?;
    hub.members[1].kill();
    hub.nodes[0].start_again()?;
    hub.relay()?;
    let (admin, port) = (hub.admin[0], replica.port().to_string());
    admin.ask::<String>(&["REMOVE", "2"])?;
    admin.ask::<String>(&["TRANSFER", "2", "127.0.0.1", &port])?;
    admin.ask::<String>(&["REMOVE", "2"])?;
    wait_for_list(hub.member(0), &[1])?;
    wait_for_value(hub.member(0), "last", "1")
}

#[test]
fn a_stale_node_that_recovers_the_hub_stops_a_replaced_master() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(3, 2)?;
    let replica = replica_of(hub.member(0).port, &[])?;
    let transfer = ["TRANSFER", "1", "127.0.0.1", &replica.port().to_string()];
    hub.nodes[2].kill();
    hub.members[0].kill();
    hub.admin[0].ask::<String>(&transfer)?;
    replica.instance().ask::<String>(&["SET", "new", "1"])?;
    wait_for_value(hub.member(1), "new", "1")?;
    hub.nodes[..2].iter_mut().for_each(Server::kill);
    hub.members[0].start_again()?;
    hub.nodes[2].start_again()?;
    wait_for("a recovery", TIMEOUT, || {
        hub.admin[2].ask::<String>(&["RECOVER"]).map(Some)
    })?;
    wait_for_role(hub.member(0), Role::Waiting)?;
    hub.wait_for_info(2, "sync_status:2", 1)?;
    hub.admin[2].ask::<String>(&transfer)?;
    replica.instance().ask::<String>(&["SET", "new", "2"])?;
    wait_for_value(hub.member(0), "new", "2")
}

#[test]
fn a_copy_whose_configuration_names_the_new_id_gets_it() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(1, 2)?;
    let mut copy = replica_with_id(hub.member(1).port, 4, &[])?;
    let port = copy.port().to_string();
    for _ in 0..2 {
        hub.admin[0].ask::<String>(&["COPY", "2", "4", "127.0.0.1", &port])?;
        let status = copy.instance().status()?;
        ensure!(
            (status.server_id, status.writable) == (ServerId(4), true),
            "{status:?}"
        );
    }
    copy.kill();
    copy.drop_option("replicaof");
    copy.start_again()?;
    hub.members.push(copy);
    hub.exchange("copied")
}

#[test]
#[ignore = "long"]
fn every_replaced_master_becomes_a_replica_when_it_returns() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(1, 2)?;
    let mut replaced: Vec<Server> = Vec::new();
    for round in ["one", "two"] {
        let replica = replica_of(hub.member(0).port, &[])?;
        let port = replica.port().to_string();
        hub.members[0].kill();
        hub.admin[0].ask::<String>(&["TRANSFER", "1", "127.0.0.1", &port])?;
        replaced.push(std::mem::replace(&mut hub.members[0], replica));
        // This is how a password is changed.
        hub.admin[0].ask::<String>(&["ADD", "1", "127.0.0.1", &port])?;
        hub.exchange(round)?;
    }
    for old in &mut replaced {
        old.drop_option("replicaof");
        old.start_again()?;
        wait_for_value(
            old.instance(),
            &format!("from:{}", hub.member(0).port),
            "two",
        )?;
        ensure!(old.instance().status()?.role == Role::Replica);
    }
    Ok(())
}

#[test]
fn a_change_whose_node_has_crashed_takes_effect_without_another_command() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(3, 1)?;
    let replica = replica_of(hub.member(0).port, &[])?;
    hub.members[0].kill();
    // Simulate a node that has accepted a `TRANSFER` whose proposing node then crashed.
    hub.nodes[2].kill();
    hub.nodes[0].kill();
    let path = hub.nodes[0].data().join("registry.json");
    let mut file: serde_json::Value = serde_json::from_slice(&std::fs::read(&path)?)?;
    let mut version = file["chosen"].clone();
    version["ballot"]["round"] = 1_000.into();
    let member = &mut version["registry"]["members"]["1"];
    member["target"]["port"] = replica.port().into();
    member["promotes"] = 1.into();
    file["acceptor"]["promised"] = version["ballot"].clone();
    file["acceptor"]["accepted"] = version;
    std::fs::write(&path, file.to_string())?;
    hub.nodes[0].start_again()?;
    wait_for("the promotion", TIMEOUT, || {
        Ok(replica.instance().status()?.writable.then_some(()))
    })?;
    hub.wait_for_info(1, &format!("port:{}, sync_status:1", replica.port()), 1)
}
