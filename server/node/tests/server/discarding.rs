//! `REPLICAOF` with `FORCE`: an instance neither takes writes nor serves reads while its data is about to be discarded.

use super::support::{Site, converged, pair, until};

fn assert_refuses(site: &Site) {
    let mut client = site.client();
    for command in [
        &["GET", "unwanted"][..],
        &["DBSIZE"],
        &["EVAL", "return redis.call('GET', 'unwanted')", "0"],
    ] {
        client.fails_saying(command, "is being replaced");
    }
    for command in ["SET late 1", "ACL SETUSER late"] {
        assert!(client.call_line(command).as_error().is_some(), "{command}");
    }
}

/// Returns a master that is down, and its peer, which waits for its data.
fn waiting_for_copy() -> (Site, Site) {
    let (mut one, two) = pair(&["--return-timeout", "0"]);
    one.client().ok(&["SET", "shared", "1"]);
    converged(&one, &two);
    one.end();
    let mut client = two.client();
    client.ok(&["SET", "unwanted", "1"]);
    client.ok(&["REPLICAOF", "127.0.0.1", &one.port_text(), "FORCE"]);
    assert_refuses(&two);
    (one, two)
}

#[test]
fn a_master_refuses_clients_until_its_data_is_replaced_also_after_a_restart() {
    let (mut one, mut two) = waiting_for_copy();
    two.restart();
    assert_refuses(&two);
    one.begin();
    until("it accepts writes again", || {
        two.client().call_line("SET new 1").as_error().is_none()
    });
    converged(&one, &two);
    one.client().expect(&[("EXISTS shared new", "2")]);
    two.client().expect(&[("EXISTS late", "0")]);
}

#[test]
fn a_master_keeps_its_data_if_the_request_is_taken_back() {
    for is_merged in [false, true] {
        let (mut one, two) = waiting_for_copy();
        let port = one.port_text();
        let [first, second] = if is_merged {
            ["127.0.0.1", &port]
        } else {
            ["NO", "ONE"]
        };
        two.client().ok(&["REPLICAOF", first, second]);
        two.client().ok(&["SET", "later", "1"]);
        one.begin();
        if is_merged {
            converged(&one, &two);
        }
        two.client().expect(&[("EXISTS unwanted later", "2")]);
    }
}

#[test]
fn a_replica_serves_no_data_that_it_is_told_to_discard_also_after_a_restart() {
    let [mut primary, mut replica] = [(); 2].map(|()| Site::start(&[]));
    primary.client().ok(&["SET", "wanted", "1"]);
    primary.end();
    let mut client = replica.client();
    client.ok(&["SET", "unwanted", "1"]);
    client.ok(&["REPLICAOF", "127.0.0.1", &primary.port_text(), "FORCE"]);
    assert_refuses(&replica);
    replica.restart();
    assert_refuses(&replica);
    primary.begin();
    replica.client().wait_for_value("wanted", "1");
    replica.client().expect(&[("EXISTS unwanted", "0")]);
}
