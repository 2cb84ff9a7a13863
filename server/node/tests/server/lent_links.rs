//! Links that are lent to the I/O threads of a quorum's primary, and the events that end a loan.

use crate::encrypted::Certificates;
use crate::quorum::{PATIENT, PAUSED, begin_voters, group, group_on, write_alone};
use crate::support::{Client, Site, TIMEOUT, converged, free_port, until, until_within};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use tandem_config::LINK_PORT_OFFSET;
use tandem_instance::base::machine::{Clocks, Machine, SystemClocks};
use tandem_merge::steady::Reading;
use tandem_proto::value::Value;
use tandem_support::proxy::{Direction, Proxy};

/// A link is lent only while writes follow each other closely, which a sync between them could prevent.
const UNSYNCED: &[&str] = &["--appendfsync", "everysec"];

/// Increments `count` until an I/O thread has sent several of these writes itself. Returns the last value.
fn write_directly(primary: &Site, client: &mut Client) -> i64 {
    let enough = primary.direct_batches() + 3;
    let mut count = 0;
    // On a busy machine, writes seldom follow each other closely enough.
    until_within(3 * TIMEOUT, "an I/O thread sends records", || {
        (0..50).any(|_| {
            count = client.integer(&["INCR", "count"]);
            primary.direct_batches() >= enough
        })
    });
    count
}

/// Returns the number of handshakes that the primary has answered.
fn handshakes(primary: &Site) -> u64 {
    primary.number("stats", "sync_partial_ok") + primary.number("stats", "sync_full")
}

/// Runs each kind of work that ends a loan, and checks that the links last and lose nothing.
fn alternate_with_other_work(words: &[&str]) {
    let [primary, second, third] =
        group(&[&["--binlog-file-size", "4mb"], UNSYNCED, words].concat());
    let before = handshakes(&primary);
    let mut client = primary.client();
    let mut subscriber = third.client();
    subscriber.call(&["SUBSCRIBE", "news"]);
    for (round, bytes) in [100, 300 << 10, 900 << 10, 5 << 20].into_iter().enumerate() {
        let value = "x".repeat(bytes);
        write_directly(&primary, &mut client);
        client.ok(&["SET", &format!("value{round}"), &value]);
        write_directly(&primary, &mut client);
        client.integer(&["PUBLISH", "news", &value]);
        assert_eq!(subscriber.next_line(), format!("[message news {value}]"));
        write_directly(&primary, &mut client);
        client.ok(&["SELECT", &(round + 1).to_string()]);
    }
    let count = write_directly(&primary, &mut client);
    assert_eq!(client.call(&["WAIT", "2", "0"]), Value::Integer(2));
    assert!(write_directly(&primary, &mut client) > count);
    converged(&primary, &second);
    converged(&primary, &third);
    assert_eq!(handshakes(&primary), before);
}

#[test]
fn a_link_is_lent_again_after_large_records_messages_new_databases_and_wait() {
    alternate_with_other_work(&[]);
}

#[test]
fn a_link_with_tls_is_lent_too() {
    let certificates = Certificates::new();
    certificates.sign("server");
    let files = certificates.configuration("server");
    let mut words: Vec<&str> = files.iter().map(String::as_str).collect();
    words.extend(["--tls-replication", "yes"]);
    alternate_with_other_work(&words);
}

#[test]
fn a_lent_link_continues_when_an_ack_opens_its_window() {
    let [primary, second, third] = group(&[&["--sync-window-size", "1"], UNSYNCED].concat());
    let mut client = primary.client();
    let value = "x".repeat(20_000);
    std::thread::scope(|scope| {
        for key in ["a", "b", "c", "d"] {
            let mut client = primary.client();
            let value = &value;
            scope.spawn(move || (0..100).for_each(|_| client.ok(&["SET", key, value])));
        }
        write_directly(&primary, &mut client);
    });
    converged(&primary, &second);
    converged(&primary, &third);
}

#[test]
fn both_replicas_can_show_the_last_write_although_no_other_follows() {
    let [primary, second, third] = group(UNSYNCED);
    let count = write_directly(&primary, &mut primary.client());
    for replica in [second, third] {
        replica.client().wait_for_value("count", &count.to_string());
    }
}

#[test]
fn a_write_after_a_cut_does_not_pass_a_lent_link() {
    let [primary, second, third] = group(UNSYNCED);
    write_directly(&primary, &mut primary.client());
    write_alone(&primary, "SET alone 1");
    for replica in [second, third] {
        assert!(!replica.status().has_writes_of(&primary.status()));
    }
}

#[test]
fn a_voter_that_stops_reading_holds_up_no_write_and_catches_up() {
    let mut sites = [(); 3].map(|()| Site::prepare(&[PAUSED, PATIENT, UNSYNCED].concat()));
    let proxy = free_port();
    let trap = Arc::<Trap>::default();
    let on_link = Arc::clone(&trap);
    let observe = move |chunk: &[u8], direction| {
        if direction == Direction::Reply && chunk.len() > 10_000 {
            on_link.pass();
        }
    };
    let port = sites[0].port;
    let _clients = Proxy::between(proxy, port).expect("listens");
    let links = Proxy::between(proxy + LINK_PORT_OFFSET, port + LINK_PORT_OFFSET).expect("listens");
    links.observe(observe);
    // Voters return to the address that their primary announces, so it must have no other.
    sites[0].configure(&["--replica-announce-port", &proxy.to_string()]);
    let voters = [proxy, sites[1].port, sites[2].port].map(|it| format!("127.0.0.1:{it}"));
    for site in &mut sites {
        site.configure(&["--sync-voters", &voters.join(" ")]);
    }
    let [primary, mut slow, mut other] = begin_voters(sites, &voters[0], &Default::default());
    let mut client = primary.client();
    write_directly(&primary, &mut client);

    let stopped = trap.gate.lock();
    trap.is_armed.store(true, SeqCst);
    // More than the buffers of the sockets and the records in memory.
    let value = "x".repeat(50_000);
    for key in 0..300 {
        client.ok(&["SET", &key.to_string(), &value]);
    }
    let written = primary.status();
    write_directly(&primary, &mut client);
    if slow.status().has_writes_of(&written) {
        std::mem::swap(&mut slow, &mut other);
    }
    assert!(!slow.status().has_writes_of(&written));
    drop(stopped);
    other.end();
    write_directly(&primary, &mut client);
    assert!(slow.status().has_writes_of(&written));
}

/// Blocks the first thread that passes after it is armed, for as long as the gate is locked.
#[derive(Default)]
struct Trap {
    gate: Mutex<()>,
    is_armed: AtomicBool,
}

impl Trap {
    fn pass(&self) {
        if self.is_armed.swap(false, SeqCst) {
            drop(self.gate.lock());
        }
    }
}

impl Clocks for Trap {
    fn read(&self) -> Reading {
        if std::thread::current().name() == Some("tandem-io") {
            self.pass();
        }
        SystemClocks.read()
    }

    fn boot_id(&self) -> String {
        SystemClocks.boot_id()
    }
}

#[test]
fn a_stalled_io_thread_holds_up_no_write_of_another() {
    let trap = Arc::<Trap>::default();
    let mut machines: [Machine; 3] = Default::default();
    machines[0].clocks = trap.clone();
    let [primary, _second, _third] = group_on(UNSYNCED, &machines);
    let written = Arc::<AtomicU64>::default();
    let is_over = Arc::<AtomicBool>::default();
    // Connections go to the two threads in turn.
    let writers = ["a", "b", "c", "d"].map(|key| {
        let mut client = primary.client();
        let written = Arc::clone(&written);
        let is_over = Arc::clone(&is_over);
        std::thread::spawn(move || {
            while !is_over.load(SeqCst) {
                client.integer(&["INCR", key]);
                written.fetch_add(1, SeqCst);
            }
        })
    });
    until("the links are lent", || primary.direct_batches() > 10);

    let stalled = trap.gate.lock();
    trap.is_armed.store(true, SeqCst);
    until("a thread is stalled", || !trap.is_armed.load(SeqCst));
    let since = std::time::Instant::now();
    until("writes continue beyond the lease", || {
        let before = written.load(SeqCst);
        until("a write is committed", || {
            written.load(SeqCst) > before + 10
        });
        since.elapsed().as_millis() > 2 * u128::from(tandem_link::quorum::LEASE_MS)
    });
    drop(stalled);
    is_over.store(true, SeqCst);
    for writer in writers {
        writer.join().unwrap();
    }
}
