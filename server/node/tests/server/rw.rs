//! The `rw-port`: only its holder serves it.

use super::quorum::start_voters;
use super::support::{Client, Site, pair, until};
use socket2::SockRef;
use std::net::TcpListener;
use std::time::Duration;

const WITH_PORT: [&str; 2] = ["--rw-port", "auto"];

pub(super) fn rw_port(site: &Site) -> u16 {
    site.status().rw.expect("an rw-port").port
}

/// Returns `TANDEM RW` with a route that names `holder`.
pub(super) fn route(verb: &str, revision: u64, holder: &Site) -> String {
    let (id, port) = (holder.status().instance_id, rw_port(holder));
    format!("TANDEM RW {verb} {revision} {id} 127.0.0.1 {port}")
}

pub(super) fn open(site: &Site, revision: u64) {
    let (set, open) = (
        route("SET", revision, site),
        format!("TANDEM RW OPEN {revision}"),
    );
    site.client().expect(&[(&set, "OK"), (&open, "OK")]);
}

/// Returns the port of the server that answers a new connection to the `rw-port` of `site`.
fn served_by(site: &Site) -> Option<String> {
    let mut client = Client::connect(rw_port(site));
    client.ask(&["CONFIG", "GET", "port"]);
    let reply = client.next_reply()?;
    Some(reply.as_elements()?.get(1)?.as_str()?.to_owned())
}

#[test]
fn a_former_holder_closes_its_clients_and_forwards_new_ones() {
    let (one, two) = pair(&WITH_PORT);
    open(&one, 1);
    let (mut idle, mut blocked) = (
        Client::connect(rw_port(&one)),
        Client::connect(rw_port(&one)),
    );
    let mut direct = one.client();
    idle.expect(&[("INCR n", "1")]);
    blocked.ask(&["BLPOP", "jobs", "0"]);
    one.wait_for_blocked(1);

    two.client().expect(&[(&route("SET", 2, &two), "OK")]);
    let mut early = Client::connect(rw_port(&two));
    early.ask(&["INCR", "n"]);
    one.client().expect(&[(&route("RELEASE", 2, &two), "OK")]);
    assert_eq!((idle.next_reply(), blocked.next_reply()), (None, None));
    until("the new holder has all writes", || {
        two.status().has_writes_of(&one.status())
    });
    two.client()
        .expect(&[("GET n", "1"), ("TANDEM RW OPEN 2", "OK")]);

    assert_eq!(early.next_line(), "2");
    until("a client is forwarded", || {
        served_by(&one) == Some(two.port_text())
    });
    direct.expect(&[("SET other 1", "OK")]);
}

#[test]
fn without_an_operator_a_former_holder_learns_the_route_from_its_peer() {
    let (one, two) = pair(&WITH_PORT);
    open(&one, 1);
    let mut client = Client::connect(rw_port(&one));
    client.expect(&[("INCR n", "1")]);
    open(&two, 2);
    assert_eq!(client.next_reply(), None);
    until("a client is forwarded", || {
        served_by(&one) == Some(two.port_text())
    });
}

#[test]
fn a_forwarded_client_learns_that_the_holder_has_reset_its_connection() {
    let site = Site::start(&WITH_PORT);
    let holder = TcpListener::bind("127.0.0.1:0").expect("listens");
    let port = holder.local_addr().expect("its address").port();
    let set = format!("TANDEM RW SET 1 other 127.0.0.1 {port}");
    site.client().expect(&[(&set, "OK")]);
    let mut client = Client::connect(rw_port(&site));
    let (accepted, _) = holder.accept().expect("accepts");
    let reset = SockRef::from(&accepted).set_linger(Some(Duration::ZERO));
    reset.expect("sets the option");
    drop(accepted);
    // The relay itself would give up after seven seconds.
    let patience = client
        .socket()
        .set_read_timeout(Some(Duration::from_secs(5)));
    patience.expect("sets the timeout");
    assert_eq!(client.next_reply(), None);
}

#[test]
fn an_instance_at_the_address_of_a_former_holder_does_not_forward_to_itself() {
    let site = Site::start(&WITH_PORT);
    let set = format!("TANDEM RW SET 1 former 127.0.0.1 {}", rw_port(&site));
    site.client().expect(&[(&set, "OK")]);
    let mut client = Client::connect(rw_port(&site));
    client.ask(&["INCR", "n"]);
    open(&site, 2);
    assert_eq!(client.next_line(), "1");
}

#[test]
fn the_holder_serves_again_after_a_restart_and_refuses_old_routes() {
    let mut site = Site::start(&WITH_PORT);
    open(&site, 7);
    site.wait_for_stored("\"term\"");
    site.restart();
    assert_eq!(served_by(&site), Some(site.port_text()));
    let stale = "STALE the route with revision 6 is not the latest, which has revision 7";
    let usage =
        "ERR use TANDEM RW SET|RELEASE revision instance-id host port, or TANDEM RW OPEN revision";
    site.client().expect(&[
        ("TANDEM RW SET 6 other 127.0.0.1 1", stale),
        ("TANDEM RW SET 8 other 127.0.0.1 65536", usage),
        ("TANDEM RW", usage),
    ]);
}

#[test]
fn every_voter_leads_to_the_elected_primary_and_forwards_until_it_is_released() {
    // A refused connection needs no timeout, and a long one outlasts the stalls of a busy machine.
    let words = ["--rw-port", "auto", "--election-timeout", "5000"];
    let mut sites = start_voters(&words, &Default::default());
    let all_lead_to = |sites: &[Site], primary: &Site| {
        until("every voter leads to the primary", || {
            sites
                .iter()
                .all(|site| served_by(site) == Some(primary.port_text()))
        });
    };
    all_lead_to(&sites, &sites[0]);
    until("the voters can elect", || {
        sites[0].status().leader().is_some_and(|it| it.is_settled)
    });

    sites[0].end();
    until("a voter is elected", || {
        sites[1..].iter().any(|site| site.status().writable)
    });
    sites[0].begin();
    let primary = sites.iter().find(|site| site.status().writable);
    let primary = primary.expect("a primary");
    all_lead_to(&sites, primary);

    let mut direct = Client::connect(rw_port(primary));
    let mut forwarded = Client::connect(rw_port(&sites[0]));
    direct.expect(&[("INCR n", "1")]);
    until("the connection outlasts the usual limit", || {
        sites[0].status().rw.is_some_and(|rw| rw.lingering == 1)
    });
    forwarded.expect(&[("INCR n", "2")]);
    sites[0]
        .client()
        .expect(&[(&route("RELEASE", 0, primary), "OK")]);
    assert_eq!(forwarded.next_reply(), None);

    open(primary, 1);
    direct.expect(&[("INCR n", "3")]);
}

#[test]
fn a_disconnect_closes_writers_of_the_rw_port_and_a_drain_closes_the_others() {
    let site = Site::start(&WITH_PORT);
    open(&site, 1);
    let mut routed = Client::connect(rw_port(&site));
    routed.ok(&["SET", "k", "v"]);
    assert_eq!(site.status().clients_gone_ms, 0);
    let mut direct = site.client();
    direct.ok(&["SET", "k", "v"]);
    assert_eq!(site.status().drained_ms, 0);

    site.client().ok(&["TANDEM", "DISCONNECT", "KEEPRW"]);
    assert_eq!(direct.next_reply(), None);
    routed.ok(&["SET", "k", "v"]);
    site.client().ok(&["TANDEM", "DISCONNECT"]);
    assert_eq!(routed.next_reply(), None);
}

#[test]
fn a_recall_closes_only_the_applications_of_its_period_on_the_client_port() {
    let site = Site::start(&WITH_PORT);
    open(&site, 1);
    let mut routed = Client::connect(rw_port(&site));
    routed.ok(&["SET", "k", "v"]);
    assert_ne!(site.status().drained_ms, 0);
    let mut reader = site.client();
    reader.expect(&[("GET k", "v")]);
    let mut operator = site.client();
    operator.ok(&["TANDEM", "DISCONNECT", "KEEPRW"]);
    operator.ok(&["TANDEM", "DISCONNECT", "AGE", "3600000", "7200000"]);
    for _ in 0..3 {
        reader.expect(&[("GET k", "v")]);
    }

    let mut subscriber = site.client();
    subscriber.call(&["SUBSCRIBE", "news"]);
    let mut blocked = site.client();
    blocked.ask(&["BLPOP", "jobs", "0"]);
    site.wait_for_blocked(1);
    operator.ok(&["TANDEM", "DISCONNECT", "AGE", "0", "3600000"]);
    for mut recalled in [reader, subscriber, blocked] {
        assert_eq!(recalled.next_reply(), None);
    }
    for _ in 0..3 {
        routed.ok(&["SET", "k", "v"]);
        operator.expect(&[("GET k", "v")]);
    }
}
