//! `tandem hub`: nodes that elect which of them relays, and members that are added by command.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::local::send;
use tandem_e2e::story::{Server, Story, Writers, binary, ports, wait_until_equal};
use tandem_proto::status::{LinkKind, LinkState, Role};
use tandem_support::tier::assert_within;

use super::standalone::Hub;
use crate::stage::{TIMEOUT, replica_of, wait_for_role, wait_for_value};

const PACE: Pace = Pace {
    pause: Duration::from_millis(1),
    timeout: Duration::from_secs(5),
};

/// Starts a hub of this many nodes, and waits until the members 1 and 2 stream.
fn two_empty_members(nodes: usize) -> Result<Hub> {
    let mut hub = Hub::start(nodes, None)?;
    hub.add(1)?;
    hub.add(2)?;
    hub.wait_until_registered()?;
    hub.wait_until_streaming()?;
    Ok(hub)
}

#[test]
fn another_node_relays_after_the_relay_was_killed() -> Result<()> {
    let story = Story::begin();
    let mut hub = two_empty_members(3)?;
    let members = [hub.member(0), hub.member(1)];
    let writers = Writers::start("w", &members, 1, PACE);
    writers.wait_for_more(200)?;
    let relay = hub.relay()?;
    hub.nodes[relay].kill();
    let killed = Instant::now();
    members[0].ask::<String>(&["SET", "after", "1"])?;
    wait_for_value(members[1], "after", "1")?;
    let pause = killed.elapsed();
    writers.wait_for_more(200)?;
    hub.nodes[relay].start_again()?;
    let ledger = writers.finish()?;
    let equal = hub.wait_until_equal()?;
    ledger.check_all(&members)?;
    let full: u64 = members
        .iter()
        .map(|one| Ok(one.resyncs()?.0))
        .sum::<Result<_>>()?;
    story.says(format_args!(
        "relayed again after {} ms; equal {} ms after the last write",
        pause.as_millis(),
        equal.as_millis()
    ));
    ensure!(full == 0, "{full} full resyncs");
    assert_within(pause, Duration::from_secs(15), "the failover");
    Ok(())
}

#[test]
#[ignore = "needs TANDEM_PREVIOUS_BINARY"]
fn a_hub_and_its_members_are_upgraded_under_load() -> Result<()> {
    let story = Story::begin();
    let previous = binary::previous()?;
    let mut hub = Hub::start_binary(Some(&previous), 3, Some("hub-word"), &[])?;
    for (id, password) in [("1", "one-word"), ("2", "two-word")] {
        let mut member = Server::prepare(ports::free()?, &[("server-id", id)])?;
        member.set_binary(Some(previous.clone()));
        member.set_password(password);
        member.start_again()?;
        let port = member.port().to_string();
        hub.admin[0].ask::<String>(&["ADD", id, "127.0.0.1", &port, password])?;
        hub.members.push(member);
    }
    hub.exchange("before")?;
    let members = [hub.member(0), hub.member(1)];
    let writers = Writers::start("w", &members, 1, PACE);
    // Each release relays between members of both, and votes with the other one.
    for step in 0..5 {
        writers.wait_for_more(200)?;
        let server = match step {
            0 | 4 => &mut hub.members[step / 4],
            _ => &mut hub.nodes[step - 1],
        };
        server.stop()?;
        server.set_binary(None);
        server.spawn()?;
        wait_for("an exchange", TIMEOUT, || {
            hub.exchange(&step.to_string()).map(Some)
        })?;
    }
    let ledger = writers.finish()?;
    wait_until_equal(&members, TIMEOUT)?;
    ledger.check_all(&members)?;
    story.says(format_args!("{} writes, none lost", ledger.acknowledged()));
    Ok(())
}

#[test]
fn the_last_node_relays_and_changes_nothing() -> Result<()> {
    let story = Story::begin();
    let mut hub = two_empty_members(3)?;
    let relay = hub.relay()?;
    let lost = [relay, (relay + 1) % 3];
    for at in lost {
        hub.nodes[at].kill();
    }
    let killed = Instant::now();
    hub.member(0).ask::<String>(&["SET", "alone", "1"])?;
    wait_for_value(hub.member(1), "alone", "1")?;
    let pause = killed.elapsed();
    let last = hub.admin[(relay + 2) % 3];
    last.refuses(
        &["REMOVE", "2"],
        "only 1 of 3 hub nodes is reachable; nothing was changed",
    )?;
    hub.nodes[lost[0]].start_again()?;
    hub.nodes[lost[1]].start_again()?;
    wait_for("a majority", TIMEOUT, || {
        last.ask::<String>(&["REMOVE", "2"]).map(Some)
    })?;
    story.says(format_args!(
        "relayed by the last node after {} ms",
        pause.as_millis()
    ));
    Ok(())
}

#[test]
#[ignore = "long"]
fn the_identity_of_a_lost_master_goes_to_its_replica() -> Result<()> {
    let story = Story::begin();
    let mut hub = two_empty_members(3)?;
    let replica = replica_of(hub.member(0).port, &[])?;
    let port = replica.port().to_string();
    let admin = hub.admin[0];
    let transfer = ["TRANSFER", "1", "127.0.0.1", port.as_str()];
    // A primary that hangs briefly does not count as lost.
    hub.members[0].pause()?;
    let pid = hub.members[0].id();
    let waking = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_millis(1_200));
        send(pid, Signal::CONT)
    });
    admin.refuses(&transfer, "server_id 1 is online, could not transfer")?;
    waking.join().expect("does not panic")?;
    let other = hub.member(1).port.to_string();
    hub.member(0).ask::<String>(&["SET", "before", "1"])?;
    wait_for_value(replica.instance(), "before", "1")?;
    hub.members[0].kill();
    admin.refuses(
        &["TRANSFER", "1", "127.0.0.1", &other],
        "belongs to server_id 2; give an instance of server_id 1",
    )?;
    admin.ask::<String>(&transfer)?;
    let mut old = std::mem::replace(&mut hub.members[0], replica);
    hub.wait_until_streaming()?;
    for (key, at, to) in [("there", 0, 1), ("back", 1, 0)] {
        hub.member(at).ask::<String>(&["SET", key, "1"])?;
        wait_for_value(hub.member(to), key, "1")?;
    }
    old.start_again()?;
    wait_for_role(old.instance(), Role::Replica)?;
    // The nodes persist the change, so no configuration file has to be edited.
    for node in &mut hub.nodes {
        node.kill();
    }
    for node in &mut hub.nodes {
        node.start_again()?;
    }
    hub.relay()?;
    hub.member(0).ask::<String>(&["SET", "after", "1"])?;
    wait_for_value(hub.member(1), "after", "1")?;
    story.says("the replica goes on as member 1, also after a restart of all hub nodes");
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_replica_becomes_a_member_of_its_own() -> Result<()> {
    let story = Story::begin();
    let mut hub = two_empty_members(1)?;
    Load::new("k", 0..5_000).write(hub.member(0), 1)?;
    hub.wait_until_equal()?;
    let copy = replica_of(hub.member(0).port, &[])?;
    let port = copy.port().to_string();
    let words = |source, id| ["COPY", source, id, "127.0.0.1", port.as_str()];
    for (source, id, wanted) in [
        ("9", "3", "src_server_id 9 is not found in pika_servers"),
        ("1", "2", "new_server_id 2 is already exist in pika_servers"),
    ] {
        hub.admin[0].refuses(&words(source, id), wanted)?;
    }
    let master = hub.member(1).port.to_string();
    hub.admin[0].refuses(
        &["COPY", "1", "3", "127.0.0.1", &master],
        "is not a replica of server_id 1",
    )?;
    hub.admin[0].ask::<String>(&words("1", "3"))?;
    hub.members.push(copy);
    hub.wait_until_streaming()?;
    hub.member(1).ask::<String>(&["SET", "late", "1"])?;
    wait_for_value(hub.member(2), "late", "1")?;
    hub.member(2).ask::<String>(&["SET", "own", "1"])?;
    wait_for_value(hub.member(0), "own", "1")?;
    hub.wait_until_equal()?;
    for member in &hub.members {
        let (full, _) = member.instance().resyncs()?;
        ensure!(full == 0, "{full} full resyncs");
    }
    story.says("no member needed a full resync");
    Ok(())
}

#[test]
fn every_member_has_its_own_password_and_none_is_shown() -> Result<()> {
    let story = Story::begin();
    let mut hub = Hub::start(1, Some("hub-word"))?;
    let admin = hub.admin[0];
    let open = admin.with_password(None);
    for (words, wanted) in [
        (&["PING"][..], "NOAUTH"),
        (
            &["TRANSFER", "1"],
            "wrong number of arguments for 'transfer' command",
        ),
        (&["GET", "x"], "unknown or unsupported command 'get'"),
        (&["AUTH", "wrong"], "invalid password"),
    ] {
        open.refuses(words, wanted)?;
    }
    for (id, password) in [("1", "one-word"), ("2", "two-word")] {
        let mut member = Server::prepare(ports::free()?, &[("server-id", id)])?;
        member.set_password(password);
        member.start_again()?;
        let port = member.port().to_string();
        admin.ask::<String>(&["ADD", id, "127.0.0.1", &port, password])?;
        hub.members.push(member);
    }
    let (first, second) = (hub.member(0), hub.member(1));
    for member in [first, second] {
        member.wait_for_links(LinkKind::Peer, LinkState::Streaming, 1)?;
    }
    first.ask::<String>(&["SET", "key", "1"])?;
    wait_for_value(second, "key", "1")?;
    let mut told = wait_for("two connected members", TIMEOUT, || {
        let info: String = admin.ask(&["INFO"])?;
        Ok((info.matches("sync_status:1").count() == 2).then_some(info))
    })?;
    for one in hub.nodes.iter().chain(&hub.members) {
        told += &one.output();
    }
    ensure!(!told.contains("-word"), "a password is shown: {told}");
    // The same command gives the hub a changed password.
    let port = first.port.to_string();
    first.ask::<String>(&["CONFIG", "SET", "requirepass", "next-word"])?;
    admin.ask::<String>(&["ADD", "1", "127.0.0.1", &port, "next-word"])?;
    hub.members[0].stop()?;
    hub.members[0].set_password("next-word");
    hub.members[0].start_again()?;
    let first = hub.member(0);
    first.ask::<String>(&["SET", "after", "1"])?;
    wait_for_value(second, "after", "1")?;
    story.says("members exchange writes, and no log or INFO shows a password");
    Ok(())
}

#[test]
fn writes_that_only_a_lost_hub_node_has_return_with_it() -> Result<()> {
    let story = Story::begin();
    let mut hub = two_empty_members(3)?;
    let (first, second) = (hub.member(0), hub.member(1));
    first.ask::<u64>(&["INCRBY", "count", "10"])?;
    hub.wait_until_equal()?;
    let relay = hub.relay()?;
    let others = [(relay + 1) % 3, (relay + 2) % 3];
    for at in others {
        hub.nodes[at].kill();
    }
    hub.members[1].kill();
    first.ask::<u64>(&["INCRBY", "count", "5"])?;
    wait_for_value(hub.nodes[relay].instance(), "count", "15")?;
    hub.members[0].kill();
    hub.nodes[relay].kill();
    for at in others {
        hub.nodes[at].start_again()?;
    }
    hub.members[1].start_again()?;
    hub.relay()?;
    second.wait_for_links(LinkKind::Peer, LinkState::Streaming, 1)?;
    second.ask::<u64>(&["DEL", "count"])?;
    for at in others {
        wait_for("the removal", TIMEOUT, || {
            let found: Option<String> = hub.nodes[at].instance().ask(&["GET", "count"])?;
            Ok(found.is_none().then_some(()))
        })?;
    }
    hub.nodes[relay].start_again()?;
    // The removal has observed 10. The remainder was written concurrently.
    wait_for_value(second, "count", "5")?;
    hub.members.remove(0);
    hub.wait_until_equal()?;
    story.says("equal; what was removed does not return");
    Ok(())
}

#[test]
fn a_node_of_another_hub_is_not_added() -> Result<()> {
    let story = Story::begin();
    let (mut hub, other) = (Hub::start(1, None)?, Hub::start(1, None)?);
    let info: String = other.admin[0].ask(&["INFO"])?;
    let address = info.lines().find_map(|line| line.strip_prefix("primary:"));
    let address = address.context("no primary")?.trim();
    hub.admin[0].refuses(&["ADD", address], "belongs to another hub")?;
    hub.add(1)?;
    hub.wait_until_streaming()?;
    story.says("refused, and the hub goes on");
    Ok(())
}

#[test]
fn unauthenticated_connections_do_not_lock_the_administrator_out() -> Result<()> {
    let story = Story::begin();
    let hub = Hub::start(1, Some("hub-word"))?;
    let admin = hub.admin[0];
    let strangers = (0..300).map(|_| TcpStream::connect(admin.address()));
    let strangers: Vec<TcpStream> = strangers.collect::<Result<_, _>>()?;
    wait_for("an answer", TIMEOUT, || {
        admin.ask::<String>(&["PING"]).map(Some)
    })?;
    drop(strangers);
    story.says("answered while 300 others were connected");
    Ok(())
}
