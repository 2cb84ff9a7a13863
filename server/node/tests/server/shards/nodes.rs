//! The instances that the operator lists are the nodes that clients see.

use super::commands::{replica_of, two_shards};
use super::{Cluster, address, key_of, words};
use crate::rw::{open, route, rw_port};
use crate::support::{Client, Site, until};
use std::net::TcpListener;
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::shards::{Announcement, Assignment, Directory, Health, Node, Roster, slot_of};
use tandem_proto::{Contact, Contacts, ShardId};
use tandem_support::ports;

/// Returns a node with the hosts `NAME.internal` and `NAME.external`.
fn node(name: &str, site: Option<&Site>, health: Health) -> Node {
    let contact = |side: &str| Contact {
        host: format!("{name}.{side}"),
        port: 1,
        rw_port: 2,
        sentinel_port: 0,
    };
    Node {
        name: name.into(),
        instance_id: site.map_or_default(|it| it.status().instance_id),
        contacts: Contacts {
            internal: Some(contact("internal")),
            external: Some(contact("external")),
        },
        health,
        ..Node::default()
    }
}

fn list(client: &mut Client, version: u64, rosters: [Vec<Node>; 2]) {
    let roster = |nodes: Vec<Node>| Roster {
        is_down: nodes.first().is_some_and(|it| it.health == Health::Failed),
        nodes,
    };
    let directory = Directory {
        cluster: "test".into(),
        version,
        shards: (0..).map(ShardId).zip(rosters.map(roster)).collect(),
    };
    client.ok(&AdminCommand::Shards(ShardsCommand::Directory(directory)).to_args());
}

/// Returns the address and the flags of each node.
fn nodes(client: &mut Client) -> Vec<String> {
    let text = client.text(&["CLUSTER", "NODES"]);
    let words = text.lines().map(|line| line.split(' ').collect::<Vec<_>>());
    words.map(|words| words[1..3].join(" ")).collect()
}

fn moved(partition: u32, to: &str) -> (String, String) {
    let key = key_of(partition);
    (
        format!("SET {key} 1"),
        format!("MOVED {} {to}", slot_of(key.as_bytes())),
    )
}

#[test]
fn a_failover_changes_the_nodes_and_the_redirections() {
    let (_cluster, [one, _two]) = two_shards();
    let replica = replica_of(&one);
    let own = || {
        vec![
            node("a", Some(&one), Health::Online),
            node("b", Some(&replica), Health::Online),
        ]
    };
    let mut client = one.client();
    let failed = vec![
        node("c", None, Health::Failed),
        node("d", None, Health::Loading),
    ];
    list(&mut client, 1, [own(), failed]);
    let expected = [
        "a.internal:2@0 myself,master",
        "b.internal:1@0 slave",
        "c.internal:2@0 master,fail",
        "d.internal:1@0 slave",
    ];
    assert_eq!(nodes(&mut client), expected);
    let info = client.text(&["CLUSTER", "INFO"]);
    assert!(
        info.contains("cluster_state:fail") && info.contains("slots_fail:8192"),
        "{info}"
    );
    assert!(!client.line("CLUSTER SLOTS").contains("d.internal"));
    assert!(client.line("CLUSTER SHARDS").contains("health loading"));

    let promoted = vec![
        node("d", None, Health::Online),
        node("c", None, Health::Failed),
    ];
    list(&mut client, 3, [own(), promoted]);
    list(&mut client, 2, [own(), Vec::new()]);
    assert_eq!(
        nodes(&mut client)[2..],
        ["d.internal:2@0 master", "c.internal:1@0 slave,fail"]
    );
    assert!(
        client
            .text(&["CLUSTER", "INFO"])
            .contains("cluster_state:ok")
    );
    let mut reader = replica.client();
    until("the replica has the directory", || {
        nodes(&mut reader)[2].starts_with("d.internal")
    });
    assert_eq!(nodes(&mut reader)[1], "b.internal:1@0 myself,slave");
    for (command, reply) in [
        moved(1, "d.internal:2"),
        moved(0, "a.internal:2"),
        moved(0, "a.internal:2"),
    ] {
        reader.expect(&[(&command, &reply)]);
    }

    drop(one);
    until("the replica knows that its shard is down", || {
        reader
            .text(&["CLUSTER", "INFO"])
            .contains("cluster_state:fail")
    });
}

#[test]
fn a_shard_without_nodes_keeps_the_addresses_of_the_map() {
    let (_cluster, [one, two]) = two_shards();
    let mut client = one.client();
    list(
        &mut client,
        1,
        [vec![node("a", Some(&one), Health::Online)], Vec::new()],
    );
    let (command, reply) = moved(1, &format!("127.0.0.1:{}", two.port));
    client.expect(&[(&command, &reply)]);
    assert_eq!(
        nodes(&mut client)[1],
        format!("127.0.0.1:{}@0 master", two.port)
    );
}

#[test]
fn a_master_knows_of_a_switch_before_the_directory() {
    let [own, other] =
        ["1", "2"].map(|id| Site::start(&[&words(id)[..], &["--rw-port", "auto"]].concat()));
    Cluster::new(&[&own]);
    let mut client = own.client();
    let (a, b) = (
        node("a", Some(&own), Health::Online),
        node("b", Some(&other), Health::Online),
    );
    list(&mut client, 1, [vec![b.clone(), a.clone()], Vec::new()]);
    open(&own, 1);
    assert_eq!(nodes(&mut client)[0], "a.internal:2@0 myself,master");
    list(&mut client, 2, [vec![a, b], Vec::new()]);
    client.expect(&[(&route("SET", 2, &other), "OK")]);
    assert_eq!(nodes(&mut client)[0], "b.internal:2@0 master");
}

#[test]
#[ignore = "long"]
fn a_former_master_forwards_at_first_and_then_redirects() {
    let [own, other] =
        ["1", "2"].map(|id| Site::start(&[&words(id)[..], &["--rw-port", "auto"]].concat()));
    Cluster::new(&[&own]);
    let nodes = vec![
        node("b", Some(&other), Health::Online),
        node("a", Some(&own), Health::Online),
    ];
    list(&mut own.client(), 1, [nodes, Vec::new()]);
    open(&other, 1);
    own.client().expect(&[(&route("SET", 1, &other), "OK")]);
    let (command, redirection) = moved(0, "b.internal:2");
    let mut stray = Client::connect(rw_port(&own));
    until("a client is redirected", || {
        stray = Client::connect(rw_port(&own));
        stray.ask_line(&command);
        stray
            .next_reply()
            .is_some_and(|it| it.as_error() == Some(&redirection))
    });
    open(&own, 2);
    stray.expect(&[(&command, &moved(0, "a.internal:2").1)]);
    assert_eq!(stray.next_reply(), None, "it has to connect again");
}

#[test]
fn external_clients_get_external_addresses_also_through_another_instance() {
    let (_cluster, [mut one, _two]) = two_shards();
    let mut other = Site::prepare(&words("3"));
    one.end();
    for site in [&mut one, &mut other] {
        site.port = ports::free_base().unwrap();
        site.configure(&["--rw-port", &(site.port + 2).to_string()]);
        site.configure(&["--external-port-offset", "1", "--requirepass", "secret"]);
        site.begin();
    }
    let login = |port| Client::log_in(port, "secret");
    let mut inside = login(one.port);
    let id = crate::support::status(&mut inside).instance_id;
    let set = format!("TANDEM RW SET 1 {id} 127.0.0.1 {}", one.port + 2);
    inside.expect(&[(&set, "OK"), ("TANDEM RW OPEN 1", "OK")]);
    login(other.port).expect(&[(&set, "OK")]);
    list(
        &mut inside,
        1,
        ["a", "c"].map(|name| vec![node(name, None, Health::Online)]),
    );
    for (port, side) in [
        (one.port, "internal"),
        (one.port + 1, "external"),
        (one.port + 3, "external"),
        (other.port + 2, "internal"),
        (other.port + 3, "external"),
    ] {
        let (command, reply) = moved(1, &format!("c.{side}:2"));
        let mut client = login(port);
        client.expect(&[(&command, &reply)]);
        assert_eq!(nodes(&mut client)[0], format!("a.{side}:2@0 master"));
    }

    list(
        &mut inside,
        2,
        [vec![node("a", None, Health::Online)], Vec::new()],
    );
    let mut outside = login(one.port + 1);
    assert!(outside.line(&moved(1, "").0).starts_with("CLUSTERDOWN"));
    assert_eq!(nodes(&mut outside).len(), 1);
    assert!(
        outside
            .text(&["CLUSTER", "INFO"])
            .contains("cluster_state:fail")
    );
}

/// Returns a node with the addresses of a site.
fn reachable(name: &str, site: &Site) -> Node {
    let internal = Contact {
        host: address(site.port).host,
        port: site.port,
        rw_port: rw_port(site),
        sentinel_port: 0,
    };
    Node {
        contacts: Contacts {
            internal: Some(internal),
            external: None,
        },
        address: Some(address(site.port)),
        ..node(name, Some(site), Health::Online)
    }
}

#[test]
fn redirections_and_moves_follow_an_announcement_instead_of_the_directory_and_the_map() {
    let sites =
        ["1", "2"].map(|id| Site::start(&[&words(id)[..], &["--rw-port", "auto"]].concat()));
    let [one, two] = &sites;
    let mut map = Cluster::new(&[one, two]).map;
    let outdated = || {
        let former = node("former", None, Health::Online);
        [vec![reachable("a", one)], vec![former, reachable("b", two)]]
    };
    for site in &sites {
        list(&mut site.client(), 1, outdated());
        open(site, 1);
    }
    let (command, redirection) = moved(1, &address(rw_port(two)).to_string());
    let mut client = one.client();
    until("the other shard has announced its master", || {
        client.line(&command) == redirection
    });
    list(&mut client, 2, outdated());
    client.expect(&[(&command, &redirection)]);

    two.client().expect(&[(&command, "OK")]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    for shard in map.shards.values_mut() {
        shard.primary.port = silent.local_addr().expect("an address").port();
    }
    map.epoch += 1;
    map.partitions[1].to = Some(ShardId(0));
    for (shard, site) in (0..).map(ShardId).zip(&sites) {
        let map = map.clone();
        let set = ShardsCommand::Set(Assignment { shard, map });
        site.client().ok(&AdminCommand::Shards(set).to_args());
    }
    until("the partition has moved", || {
        client.line(&format!("GET {}", key_of(1))) == "1"
    });

    let astray = ShardsCommand::Announce(two.status().instance_id, Box::<Announcement>::default());
    let reply = client.call(&AdminCommand::Shards(astray).to_args());
    assert!(
        reply.as_error().is_some(),
        "it is meant for another instance"
    );
}
