//! A group whose voters are far apart.

use crate::elections::{assert_continues, await_group, await_primary, start};
use crate::support::{Site, free_port};
use std::time::Duration;
use tandem_support::ports::LINK_OFFSET;
use tandem_support::proxy::Proxy;

/// Half of a round trip.
const DELAY: Duration = Duration::from_millis(200);

/// Returns the port under which the other voters reach a server, and the lines to its client port and its link port.
fn lines_to(site: &Site) -> (u16, [Proxy; 2]) {
    let port = free_port();
    let lines = [0, LINK_OFFSET].map(|offset| {
        let line = Proxy::between(port + offset, site.port + offset).expect("a proxy");
        line.delay(DELAY);
        line
    });
    (port, lines)
}

#[test]
fn a_group_forms_and_elects_although_a_new_connection_outlasts_a_call() {
    let mut sites = [(); 3].map(|()| Site::prepare(&[]));
    let mut lines = Vec::from(sites.each_ref().map(lines_to));
    let listed = lines.iter().map(|(port, _)| format!("127.0.0.1:{port}"));
    let listed = listed.collect::<Vec<_>>().join(" ");
    for site in &mut sites {
        site.configure(&["--sync-voters", &listed]);
    }
    let mut sites = start(sites);
    let primary = await_group(&sites);
    drop(lines.remove(primary));
    sites.swap(0, primary);
    sites[0].end();
    assert_continues(&sites[1 + await_primary(&sites[1..])]);
}
