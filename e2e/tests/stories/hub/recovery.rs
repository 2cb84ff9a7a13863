//! `tandem hub` after lost disks, and with members that its log cannot serve.

use std::process::Command;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::process::output_of;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Server, Story, ports};
use tandem_proto::ServerId;

use super::standalone::{Hub, lose_disk};
use crate::stage::{TIMEOUT, shrink_log, wait_for_value};

#[test]
fn the_last_node_with_a_disk_recovers_the_hub() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(3, 2)?;
    for at in [0, 1] {
        lose_disk(&mut hub.nodes[at])?;
    }
    let admin = hub.admin[2];
    admin.refuses(&["ADD", &hub.addresses[0]], "run RECOVER")?;
    admin.ask::<String>(&["RECOVER"])?;
    for at in [0, 1, 1] {
        admin.ask::<String>(&["ADD", &hub.addresses[at]])?;
    }
    hub.exchange("recovered")?;
    hub.wait_until_equal()?;
    // The two new nodes are a majority.
    hub.nodes[2].kill();
    let third = Server::start(&[("server-id", "3")])?;
    hub.admin[0].ask::<String>(&["ADD", "3", "127.0.0.1", &third.port().to_string()])?;
    hub.members.push(third);
    hub.exchange("without it")
}

#[test]
fn a_hub_that_lost_all_disks_is_built_again() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(3, 2)?;
    hub.nodes.iter_mut().for_each(Server::kill);
    hub.member(1).ask::<String>(&["SET", "meanwhile", "1"])?;
    hub.nodes.iter_mut().try_for_each(lose_disk)?;
    hub.relay()?;
    let ports = [0, 1].map(|at| hub.member(at).port.to_string());
    hub.admin[0].ask::<String>(&["ADD", "1", "127.0.0.1", &ports[0]])?;
    hub.wait_for_info(0, "sync_status:1", 1)?;
    // The member that was not added yet still belongs to the data set.
    hub.wait_for_info(0, "server_id:2, sync_status:2", 1)?;
    ensure!(hub.member(0).status()?.members.contains(&ServerId(2)));
    hub.admin[1].ask::<String>(&["ADD", "2", "127.0.0.1", &ports[1]])?;
    wait_for_value(hub.member(0), "meanwhile", "1")?;
    hub.exchange("rebuilt")?;
    hub.wait_until_equal().map(drop)
}

#[test]
fn a_node_that_lost_its_disk_forms_no_second_hub() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(3, 2)?;
    // The configuration of the first node of a hub that has grown.
    hub.nodes[0].set_option("floyd-servers", &hub.addresses[0]);
    lose_disk(&mut hub.nodes[0])?;
    hub.admin[0].wait_until_it_answers(TIMEOUT)?;
    hub.admin[0].refuses(&["REMOVE", "1"], "does not belong to a hub yet")?;
    hub.admin[1].ask::<String>(&["ADD", &hub.addresses[0]])?;
    hub.wait_for_info(0, "sync_status:1", 2)?;
    // Removing the relay closes its links.
    let relay = hub.relay()?;
    hub.admin[relay].ask::<String>(&["REMOVE", &hub.addresses[relay]])?;
    wait_for("the end of its links", TIMEOUT, || {
        let links = hub.nodes[relay].instance().status()?.links;
        Ok(links.is_empty().then_some(()))
    })?;
    hub.exchange("two nodes")
}

#[test]
fn a_member_that_lost_its_disk_is_rebuilt() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::with_members(1, 2)?;
    let before = hub.member(1).status()?.epoch;
    lose_disk(&mut hub.members[1])?;
    hub.wait_until_streaming()?;
    hub.exchange("filled")?;
    ensure!(hub.member(1).status()?.epoch > before);
    hub.wait_until_equal().map(drop)
}

/// A healthy member, and a second one that has purged log which the hub lacks.
fn hub_with_a_member_beyond_its_log(consistency: &str) -> Result<Hub> {
    let mut hub = Hub::start_with(
        1,
        None,
        &[("binlog-offset-absolute-consistency", consistency)],
    )?;
    hub.add(1)?;
    hub.member(0)
        .ask::<String>(&["CONFIG", "SET", "on-lost-place", "report"])?;
    hub.exchange("first")?;
    hub.wait_until_equal()?;
    let short_log = [
        ("server-id", "2"),
        ("binlog-file-size", "1mb"),
        ("expire-logs-nums", "1"),
    ];
    let member = Server::start(&short_log)?;
    Load::new("k", 0..4_000)
        .with_value_bytes(1_000)
        .write(member.instance(), 1)?;
    shrink_log(&member, 2)?;
    hub.admin[0].ask::<String>(&["ADD", "2", "127.0.0.1", &member.port().to_string()])?;
    hub.members.push(member);
    Ok(hub)
}

#[test]
#[ignore = "long"]
fn merging_one_member_does_not_stop_another() -> Result<()> {
    let _story = Story::begin();
    let hub = hub_with_a_member_beyond_its_log("no")?;
    hub.exchange("merged")?;
    hub.wait_until_equal()?;
    hub.wait_for_info(0, "sync_status:1", 2)
}

#[test]
#[ignore = "long"]
fn info_shows_a_member_that_waits_for_a_resync() -> Result<()> {
    let _story = Story::begin();
    let hub = hub_with_a_member_beyond_its_log("yes")?;
    hub.wait_for_info(0, "error:lost place", 1)?;
    hub.nodes[0]
        .instance()
        .ask::<String>(&["TANDEM", "RESYNC"])?;
    hub.wait_for_info(0, "on the member: lost place", 1)?;
    hub.wait_for_info(0, &format!("port:{}, sync_status:2", hub.member(0).port), 1)?;
    hub.member(0).ask::<String>(&["TANDEM", "RESYNC"])?;
    hub.exchange("merged")
}

#[test]
fn the_log_directory_is_created_and_the_log_is_rolled() -> Result<()> {
    let _story = Story::begin();
    let (own, admin) = (ports::free()?.to_string(), ports::free()?.to_string());
    let options = [
        ("floyd-local-port", own.as_str()),
        ("sdk-port", &admin),
        ("log-path", "./log"),
        ("max-log-file-size", "200"),
    ];
    let mut node = Server::prepare_hub_node(ports::free()?, &options)?;
    node.start_again()?;
    let rolled = node.directory().join("log/tandem-hub.log.1");
    wait_for("a rolled log", TIMEOUT, || {
        Ok(rolled.exists().then_some(()))
    })
}

#[test]
fn the_copy_of_a_node_does_not_join_the_hub_of_its_original() -> Result<()> {
    let _story = Story::begin();
    let mut hub = Hub::start(3, None)?;
    hub.nodes[0].stop()?;
    let own_port = ports::free()?.to_string();
    let sdk_port = ports::free()?.to_string();
    let options = [("floyd-local-port", &*own_port), ("sdk-port", &sdk_port)];
    let mut copy = Server::prepare_hub_node(ports::free()?, &options)?;
    output_of(
        Command::new("cp")
            .arg("-aT")
            .args([hub.nodes[0].data(), copy.data()]),
    )?;
    let output = copy.run_to_its_end()?;
    assert!(
        output.contains(&hub.addresses[0]) && output.contains("copy"),
        "{output}"
    );
    Ok(())
}
