//! Groups with `sync-voters` on plain machines: their clients, their first start, copies, power cuts and distance.

mod clients;
mod copies;
mod distance;
mod founding;
mod power;
mod setup;
mod switchover;
mod takeover;
mod transfers;

use crate::support::{Site, until};

/// Waits until an instance explains its wait with this text, and returns the whole explanation.
fn await_obstacle(site: &Site, part: &str) -> String {
    let mut obstacle = String::new();
    until(&format!("the obstacle mentions `{part}`"), || {
        let quorum = site.status().quorum;
        obstacle = quorum.and_then(|it| it.obstacle).unwrap_or_default();
        obstacle.contains(part)
    });
    obstacle
}

/// Pairs the masters with the server ids 1 and 2.
fn pair_by_command(one: &Site, two: &Site) {
    for (site, peer, id) in [(one, two, "2"), (two, one, "1")] {
        let command = ["TANDEM", "PEERS", "127.0.0.1", &peer.port_text(), id];
        site.client().ok(&command);
    }
    one.client().ok(&["SET", "paired", "1"]);
    two.client().wait_for_value("paired", "1");
}
