//! The table of peers, through which instances learn the status of each other.

use crate::quorum::{await_voters, list_voters};
use crate::support::{Client, Site, free_port, until};

/// Returns how many `TANDEM` commands a server has run.
fn admin_commands(site: &Site) -> u64 {
    let stats = site.client().info("commandstats", "cmdstat_tandem");
    stats.map_or(0, |it| {
        let calls = it.split(['=', ',']).nth(1).expect("a count");
        calls.parse().expect("a number")
    })
}

#[test]
fn a_sentinel_learns_the_status_of_a_voter_without_polling_its_client_port() {
    let port = free_port();
    let mut sites = [(); 3].map(|()| Site::prepare(&["--election-timeout", "60000"]));
    list_voters(&mut sites);
    sites[1].configure(&["--sentinel-port", &port.to_string()]);
    sites.iter_mut().for_each(Site::begin);
    await_voters(&sites[0], 3);
    // The primary still polls its own address in `sync-voters`, so another voter is observed.
    let observed = &sites[2];
    let mut sentinel = Client::connect(port);
    let mut priority = 7_000;
    until("a change arrives without a command", || {
        priority += 1;
        let before = admin_commands(observed);
        let mut client = observed.client();
        client.ok(&["CONFIG", "SET", "replica-priority", &priority.to_string()]);
        until("Sentinel shows the priority", || {
            let replicas = sentinel.line("SENTINEL replicas mymaster");
            replicas.contains(&format!("slave-priority {priority}"))
        });
        admin_commands(observed) == before
    });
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
