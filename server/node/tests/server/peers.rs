//! The table of peers, through which instances learn the status of each other.

use crate::quorum::{await_voters, cut_links, group, list_voters};
use crate::support::{Client, Site, free_port, until};
use tandem_replication::peers::Port;

/// Returns how many `TANDEM` commands a server has run.
fn admin_commands(site: &Site) -> u64 {
    let stats = site.client().info("commandstats", "cmdstat_tandem");
    stats.map_or(0, |it| {
        let calls = it.split(['=', ',']).nth(1).expect("a count");
        calls.parse().expect("a number")
    })
}

#[test]
fn a_voter_is_asked_at_its_link_port_unless_the_client_port_matters() {
    let [primary, voter, _third] = group(&[]);
    let id = voter.status().instance_id;
    let commands_for = |port| {
        let before = admin_commands(&voter);
        let status = primary.ask_peer(&voter, port).expect("an answer");
        assert_eq!(status.instance_id, id);
        admin_commands(&voter) - before
    };
    until("a question needs no command", || {
        commands_for(Port::Link) == 0
    });
    assert!(commands_for(Port::Client) > 0);
}

#[test]
fn sentinel_flags_a_voter_whose_client_port_refuses_it_although_its_links_work() {
    let port = free_port();
    let mut sites = [(); 3].map(|()| {
        Site::prepare(&[
            "--election-timeout",
            "60000",
            "--link-secret",
            "a long secret of the links",
        ])
    });
    list_voters(&mut sites);
    sites[0].configure(&["--sentinel-port", &port.to_string()]);
    sites.iter_mut().for_each(Site::begin);
    await_voters(&sites[0], 3);
    let mut sentinel = Client::connect(port);
    let mut replicas = || sentinel.line("SENTINEL replicas mymaster");
    until("both replicas are up", || {
        replicas().matches("flags slave ").count() == 2
    });
    let mut client = sites[2].client();
    client.ok(&["CONFIG", "SET", "requirepass", "other"]);
    client.call_line("AUTH other");
    client.integer(&["CLIENT", "KILL", "TYPE", "normal"]);
    until("the replica is flagged", || replicas().contains("s_down"));
}

#[test]
fn a_refused_promotion_says_why_each_voter_is_silent() {
    let mut sites = [(); 3].map(|()| Site::prepare(&[]));
    list_voters(&mut sites);
    sites[0].begin();
    until("the promotion is refused with the errors", || {
        let refusal = sites[0].client().line("REPLICAOF NO ONE");
        let is_named =
            |site: &Site| refusal.contains(&format!("127.0.0.1:{}: Connection refused", site.port));
        sites[1..].iter().all(is_named)
    });
}

#[test]
fn the_client_port_stands_in_for_a_silent_link_port() {
    let [primary, voter, _third] = group(&[]);
    cut_links(&voter, "60000");
    let before = admin_commands(&voter);
    until("the voter answers", || {
        primary.ask_peer(&voter, Port::Link).is_some()
    });
    assert!(admin_commands(&voter) > before);
}
