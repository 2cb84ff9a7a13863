//! A pair keeps replicating when one group gets a new primary, and the other master restarts with its old configuration.

use crate::support::{Site, converged, pair, until, wait_for_link};

/// Lets a primary hand over to its replica.
fn fail_over(old: &Site, new: &Site) {
    // The links of replicas reconnect briefly when the pair agrees on its data set.
    until("the failover begins", || {
        old.client().call(&["FAILOVER"]).as_error().is_none()
    });
    until("the new primary has a peer", || {
        let status = new.status();
        status.writable && !status.links.is_empty()
    });
    old.client()
        .wait_for_info("replication", "master_link_status", "up");
}

fn exchange_writes(one: &Site, two: &Site) {
    for (from, to) in [(one, two), (two, one)] {
        until("it serves", || from.client().line("PING") == "PONG");
        let key = from.port_text();
        let count = from.client().integer(&["INCR", &key]);
        to.client().wait_for_value(&key, &count.to_string());
    }
    converged(one, two);
}

fn peer_port(site: &Site) -> u16 {
    site.status().links[0].port
}

#[test]
fn the_other_master_keeps_the_new_primary() {
    let (old, mut other) = pair(&[]);
    let new = old.start_replica(&[]);
    fail_over(&old, &new);
    until("the other master is told", || peer_port(&other) == new.port);
    drop(old);
    let shown = format!("[double-master-port {}]", new.port);
    for _ in 0..2 {
        other
            .client()
            .expect(&[("CONFIG GET double-master-port", &shown)]);
        other.restart();
        exchange_writes(&new, &other);
    }
}

#[test]
fn a_master_that_has_missed_the_failover_replicates_in_both_directions() {
    let (old, mut other) = pair(&[]);
    let new = old.start_replica(&[]);
    other.end();
    fail_over(&old, &new);
    // The link to the former primary comes first.
    let hold = new.hold("dial");
    other.begin();
    other.wait_for_peer();
    drop(hold);
    exchange_writes(&new, &other);
}

#[test]
fn a_master_that_has_missed_the_way_back_returns_to_the_configured_primary() {
    let (old, mut other) = pair(&[]);
    let new = old.start_replica(&[]);
    fail_over(&old, &new);
    until("the other master is told", || peer_port(&other) == new.port);
    other.end();
    fail_over(&new, &old);
    drop(new);
    other.begin();
    exchange_writes(&old, &other);
}

#[test]
fn a_link_to_a_replica_admits_one_primary_of_its_group() {
    let (old, mut other) = pair(&[]);
    let [new, rival] = [(); 2].map(|()| old.start_replica(&[]));
    other.end();
    for site in [&new, &rival] {
        site.client().ok(&["REPLICAOF", "NO", "ONE"]);
    }
    let follow = format!(
        "TANDEM FOLLOW {} 127.0.0.1 {}",
        new.status().epoch,
        new.port
    );
    old.client().expect(&[(&follow, "OK")]);
    wait_for_link(&old);
    other.begin();
    other.wait_for_peer();
    let join = ["TANDEM", "PEERS", "127.0.0.1", &other.port_text(), "2"];
    new.client().ok(&join);
    exchange_writes(&new, &other);
    rival.client().ok(&join);
    until("the second primary is refused", || {
        let links = rival.status().links;
        links.iter().any(|it| it.reason.contains("server id 1"))
    });
}

#[test]
fn the_later_of_command_and_configuration_names_the_other_master() {
    let mut site = Site::prepare(&["--server-id", "1"]);
    let file = site.directory().with_file_name("tandem.conf");
    let ports = [(); 3].map(|()| Site::prepare(&[]));
    let [first, second, third] = ports.each_ref().map(|it| it.port);
    let configure = |port: u16| {
        let text = format!(
            "double-master-ip 127.0.0.1\ndouble-master-port {port}\ndouble-master-server-id 2\n"
        );
        std::fs::write(&file, text).expect("a file");
    };
    let point_at = |port: u16| format!("TANDEM PEERS 127.0.0.1 {port} 2");
    configure(first);
    site.configure(&["--config", &file.display().to_string()]);
    site.begin();
    site.client().expect(&[
        (&point_at(second), "OK"),
        ("CONFIG REWRITE", "OK"),
        (&point_at(third), "OK"),
    ]);
    let text = std::fs::read_to_string(&file).expect("a file");
    assert!(text.contains(&format!("master-port {second}\n")), "{text}");
    site.restart();
    until("it dials", || !site.status().links.is_empty());
    assert_eq!(peer_port(&site), third);

    configure(first);
    site.restart();
    until("it dials", || !site.status().links.is_empty());
    assert_eq!(peer_port(&site), first);
}

#[test]
fn a_master_that_is_not_current_hands_over_only_by_force() {
    let (mut old, mut other) = pair(&["--return-timeout", "600"]);
    other.client().ok(&["SET", "key", "1"]);
    converged(&old, &other);
    let new = old.start_replica(&[]);
    // A replica that serves would end the wait.
    let _hold = new.hold("dial");
    other.end();
    old.restart();
    old.client().fails_with(&["FAILOVER"], "LOADING");
    let port = new.port_text();
    let forced = [
        "FAILOVER",
        "TO",
        "127.0.0.1",
        &port,
        "FORCE",
        "TIMEOUT",
        "9",
    ];
    old.client()
        .fails_saying(&forced, "requires connected replicas");
}
