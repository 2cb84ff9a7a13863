//! Requests that were buffered while the I/O thread of a primary was stalled, for example by a disk. The links keep
//! running.

use super::support::{Client, Site, pair_on, until};
use parking_lot::Mutex;
use socket2::SockRef;
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tandem_instance::base::machine::{Clocks, Machine, SystemClocks};
use tandem_link::tenure::HANG_TIMEOUT_MS;
use tandem_merge::steady::Reading;
use tandem_proto::StoredDatabase;

/// Clocks that block an I/O thread when it reads them, for as long as the gate is locked.
#[derive(Default)]
struct Brake {
    gate: Mutex<()>,
    has_stopped: AtomicBool,
}

impl Clocks for Brake {
    fn read(&self) -> Reading {
        if std::thread::current().name() == Some("tandem-io") && self.gate.is_locked() {
            self.has_stopped.store(true, Ordering::Release);
            drop(self.gate.lock());
        }
        SystemClocks.read()
    }

    fn boot_id(&self) -> String {
        SystemClocks.boot_id()
    }
}

impl Brake {
    fn with_machine() -> (Arc<Self>, Machine) {
        let brake = Arc::<Self>::default();
        let machine = Machine {
            clocks: brake.clone(),
            ..Machine::default()
        };
        (brake, machine)
    }

    /// Stalls the thread for longer than the hang timeout, and runs `meanwhile` before releasing it.
    fn stall(&self, meanwhile: impl FnOnce()) {
        self.stall_beyond(HANG_TIMEOUT_MS, meanwhile);
    }

    fn stall_beyond(&self, timeout_ms: u64, meanwhile: impl FnOnce()) {
        let _locked = self.gate.lock();
        until("the thread is stalled", || {
            self.has_stopped.load(Ordering::Acquire)
        });
        std::thread::sleep(Duration::from_millis(timeout_ms + 50));
        meanwhile();
    }
}

fn primary() -> (Arc<Brake>, Site) {
    let (brake, machine) = Brake::with_machine();
    let site = Site::start_on(&["--server-id", "1", "--io-threads", "1"], machine);
    (brake, site)
}

fn replica_of(primary: &Site) -> Site {
    let replica = primary.start_replica(&[]);
    until("the primary has stored its replica", || {
        !primary.status().siblings.is_empty()
    });
    replica
}

/// Returns a connection that has been used.
fn used(site: &Site) -> Client {
    let mut client = site.client();
    client.expect(&[("PING", "PONG")]);
    client
}

#[test]
fn after_a_stall_only_writes_of_clients_that_still_wait_are_run() {
    let (brake, primary) = primary();
    let _replica = replica_of(&primary);
    let (mut waiting, mut gone) = (used(&primary), used(&primary));
    brake.stall(|| {
        waiting.ask(&["SET", "waiting", "1"]);
        gone.send(b"MULTI\r\nSET gone 1\r\nEXEC\r\n");
        gone.socket().shutdown(Shutdown::Write).expect("closes");
    });
    assert_eq!(waiting.next_line(), "OK");
    let replies = [(); 3].map(|()| gone.next_line());
    assert!(replies[2].starts_with("TRYAGAIN"), "{replies:?}");
    waiting.expect(&[("MGET waiting gone", "[1 nil]")]);
}

#[test]
fn a_primary_that_was_replaced_during_a_stall_runs_no_buffered_write() {
    let (brake, primary) = primary();
    let replica = replica_of(&primary);
    // Time enough for a slow replica to answer the check.
    primary
        .client()
        .text(&["TANDEM", "STATUS", "PROBE", "3000"]);
    let mut waiting = used(&primary);
    brake.stall_beyond(3000, || {
        waiting.ask(&["EVAL", "return redis.call('SET', 'k', 1)", "0"]);
        replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
    });
    assert!(waiting.next_line().starts_with("TRYAGAIN"));
    primary.client().expect(&[("GET k", "nil")]);
}

#[test]
fn without_an_operator_a_replaced_primary_discards_the_write_of_a_client_that_has_left() {
    let primary = Site::start(&["--server-id", "1"]);
    let replica = replica_of(&primary);
    // Time enough for a slow replica to answer the check.
    primary
        .client()
        .text(&["TANDEM", "STATUS", "PROBE", "3000"]);
    let mut gone = used(&primary);
    let mut unused = primary.client();
    let address = unused.socket().local_addr().expect("is connected");
    until("the connection is accepted", || {
        gone.text(&["CLIENT", "LIST"])
            .contains(&format!("addr={address} "))
    });
    replica.client().ok(&["REPLICAOF", "NO", "ONE"]);
    assert_a_last_write_is_discarded(&mut unused, &primary);
    assert_a_last_write_is_discarded(&mut gone, &primary);
}

#[test]
fn a_write_that_tcp_repeats_just_after_an_isolation_is_discarded_if_its_client_has_left() {
    let primary = Site::start(&["--server-id", "1", "--rw-port", "auto", "--io-threads", "1"]);
    let mut gone = used(&primary);
    let mut operator = primary.client();
    let replica = replica_of(&primary);
    // Otherwise the late result of a check could end the isolation before `gone` has been silent for long.
    until("the primary is confirmed", || {
        operator.text(&["TANDEM", "STATUS", "PROBE", "2500"]);
        !primary.has_lapsed()
    });
    drop(replica);
    operator.text(&["TANDEM", "STATUS", "PROBE", "2500"]);
    until("the primary is isolated", || primary.has_lapsed());
    until("probes have ended the isolation", || {
        operator.text(&["TANDEM", "STATUS", "PROBE", "2500"]);
        !primary.has_lapsed()
    });
    assert_a_last_write_is_discarded(&mut gone, &primary);
}

/// Sends a write that arrives together with the end of its connection, as after a partition.
fn assert_a_last_write_is_discarded(gone: &mut Client, primary: &Site) {
    SockRef::from(gone.socket())
        .set_tcp_cork(true)
        .expect("corks");
    gone.ask(&["SET", "k", "1"]);
    gone.socket().shutdown(Shutdown::Write).expect("closes");
    let reply = gone.next_line();
    assert!(reply.starts_with("TRYAGAIN"), "{reply}");
    primary.client().expect(&[("GET k", "nil")]);
}

#[test]
fn a_healthy_primary_runs_the_writes_of_clients_that_send_and_close() {
    let primary = Site::start(&["--server-id", "1", "--rw-port", "auto"]);
    let replica = replica_of(&primary);
    let mut reader = primary.client();
    // The first write waits until the replica has confirmed the primary.
    reader.text(&["TANDEM", "STATUS", "PROBE", "2500"]);
    primary.client().ok(&["SET", "n", "0"]);
    let mut send_and_close = |count: usize| {
        reader.text(&["TANDEM", "STATUS", "PROBE", "2500"]);
        let mut gone = used(&primary);
        // The request and the end of the connection arrive together.
        SockRef::from(gone.socket())
            .set_tcp_cork(true)
            .expect("corks");
        gone.send(b"SELECT 0\r\nINCR n\r\n");
        drop(gone);
        until("the write has run", || {
            reader.line("GET n") == count.to_string()
        });
    };
    (1..=20).for_each(&mut send_and_close);
    // Without the replica, the check takes longer than closed connections are normally kept.
    drop(replica);
    send_and_close(21);
}

#[test]
fn a_server_without_replicas_or_peers_runs_everything_after_a_stall() {
    let (brake, site) = primary();
    let mut gone = used(&site);
    brake.stall(|| {
        gone.ask(&["SET", "k", "1"]);
        gone.socket().shutdown(Shutdown::Write).expect("closes");
    });
    assert_eq!(gone.next_line(), "OK");
}

#[test]
fn a_job_that_arrives_during_a_stall_goes_to_a_client_that_is_still_there() {
    let (brake, machine) = Brake::with_machine();
    let (one, two) = pair_on(&["--io-threads", "1"], [machine, Machine::default()]);
    let (mut gone, mut waiting) = (used(&one), used(&one));
    for (count, client) in [(1, &mut gone), (2, &mut waiting)] {
        client.ask(&["BLPOP", "jobs", "0"]);
        one.wait_for_blocked(count);
    }
    brake.stall(|| {
        drop(gone);
        two.client().expect(&[("RPUSH jobs first", "1")]);
        until("the job has arrived", || {
            one.database(StoredDatabase(0)).cells.reported_counts().keys > 0
        });
    });
    assert_eq!(waiting.next_line(), "[jobs first]");
}
