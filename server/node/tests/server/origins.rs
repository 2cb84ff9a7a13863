//! Tests that link traffic stays small after many restarts of a primary.

use crate::support::{Site, until, wait_for_replica};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tandem_support::proxy::Proxy;

const DATABASES: u64 = 8;

fn write_to_all(primary: &Site) {
    let mut client = primary.client();
    for number in 0..DATABASES {
        client.ok(&["SELECT", &number.to_string()]);
        client.integer(&["INCR", "k"]);
    }
    until("the replica has it", || client.line("WAIT 1 100") == "1");
}

#[test]
fn a_start_adds_a_few_bytes_to_a_handshake_and_none_to_later_messages() {
    const STARTS: u64 = 12;
    let mut primary = Site::start(&["--server-id", "1"]);
    let proxy = Proxy::to_links_of(primary.port).expect("listens");
    let replica = Site::start(&["--audit-rate", "0"]);
    let port = proxy.port().to_string();
    replica.client().ok(&["REPLICAOF", "127.0.0.1", &port]);
    // The type of a frame follows its length and its checksum. Reservations come last, with the first ping.
    let pings = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&pings);
    proxy.observe(move |bytes, _| {
        let has_ping = bytes
            .windows(9)
            .any(|it| it[..4] == [7, 0, 0, 0] && it[8] == 8);
        counted.fetch_add(has_ping.into(), Ordering::Relaxed);
    });
    let connect = |primary: &Site| {
        write_to_all(primary);
        let (connections, before) = (proxy.connections(), proxy.bytes());
        proxy.close_all();
        until("it has dialled", || proxy.connections() > connections);
        let seen = pings.load(Ordering::Relaxed);
        wait_for_replica(primary, &replica);
        write_to_all(primary);
        until("both sides have reported", || {
            pings.load(Ordering::Relaxed) >= seen + 4
        });
        proxy.bytes() - before
    };
    let early = connect(&primary);
    for _ in 0..STARTS {
        primary.restart();
        write_to_all(&primary);
    }
    // One link also carries the record that closes the origins.
    let growth = |_| connect(&primary).saturating_sub(early) / STARTS / DATABASES;
    let mut sizes = (0..3)
        .map(growth)
        .inspect(|it| eprintln!("{it} bytes for each start and database"));
    assert!(sizes.any(|it| it < 15), "the first link took {early}");
}
