//! A write to several databases takes effect in all of them at once, also on the replicas.

use crate::gate::Gate;
use crate::quorum::{cut_links, group};
use crate::support::{Client, Site, converged, until};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tandem_proto::StoredDatabase;
use tandem_store::Database;

const ACCOUNTS: usize = 3;

/// Returns a transaction that moves money from one database to another, and then a write to only one of them.
fn payment(round: usize) -> String {
    let (from, to) = (round % ACCOUNTS, (round + 1 + round / 7 % 2) % ACCOUNTS);
    format!(
        "MULTI\r\nSELECT {from}\r\nDECRBY money {round}\r\nSELECT {to}\r\nINCRBY money {round}\r\nEXEC\r\nINCR other\r\n"
    )
}

fn pay(client: &mut Client, rounds: usize) {
    for first in (1..=rounds).step_by(10) {
        let payments: String = (first..first + 10).map(payment).collect();
        client.send(payments.as_bytes());
        for _ in 0..70 {
            assert_eq!(client.reply().to_refusal(), None);
        }
    }
}

fn total(client: &mut Client) -> i64 {
    let reads = (0..ACCOUNTS).map(|it| format!("SELECT {it}\r\nGET money\r\n"));
    client.send(format!("MULTI\r\n{}EXEC\r\n", reads.collect::<Vec<_>>().concat()).as_bytes());
    let seen = (0..2 * ACCOUNTS + 2)
        .map(|_| client.next_line())
        .last()
        .expect("there are replies");
    assert!(seen.starts_with("[OK"), "{seen}");
    let words = seen.trim_matches(['[', ']']).split(' ');
    words.filter_map(|it| it.parse::<i64>().ok()).sum()
}

/// Checks the total on a replica for as long as `work` runs.
fn watch(replica: &Site, work: impl FnOnce() + Send) {
    let is_over = AtomicBool::new(false);
    let mut reader = replica.client();
    std::thread::scope(|scope| {
        let worker = scope.spawn(|| {
            work();
            is_over.store(true, Ordering::SeqCst);
        });
        while !is_over.load(Ordering::SeqCst) && !worker.is_finished() {
            assert_eq!(total(&mut reader), 0);
        }
    });
}

#[test]
fn no_voter_shows_half_of_a_transaction() {
    for policy in ["always", "everysec"] {
        let [primary, replica, _third] = group(&["--appendfsync", policy]);
        let clients = [primary.client(), primary.client()];
        watch(&replica, || {
            std::thread::scope(|scope| {
                for mut client in clients {
                    scope.spawn(move || pay(&mut client, 300));
                }
            });
        });
        converged(&primary, &replica);
    }
}

#[test]
fn a_replica_of_a_replica_shows_no_half_while_it_catches_up() {
    let primary = Site::start(&["--server-id", "1"]);
    let middle = primary.start_replica(&[]);
    let last = middle.start_replica(&[]);
    let mut client = primary.client();
    pay(&mut client, 10);
    converged(&primary, &last);
    cut_links(&last, "60000");
    pay(&mut client, 1_000);
    converged(&primary, &middle);
    let ends = |site: &Site| [0, 1, 2].map(|it| site.database(StoredDatabase(it)));
    let records = |all: &[Arc<Database>]| -> u64 {
        let of = |it: &Arc<Database>| {
            it.commit()
                .history
                .vv
                .rows()
                .map(|(_, row)| row.high)
                .sum::<u64>()
        };
        all.iter().map(of).sum()
    };
    let (wanted, held) = (records(&ends(&primary)), ends(&last));
    cut_links(&last, "0");
    watch(&last, || {
        until("it has caught up", || records(&held) >= wanted);
    });
    converged(&primary, &last);
}

#[test]
fn a_replica_does_not_acknowledge_a_transaction_that_a_crash_would_lose() {
    let gate = Gate::default();
    let primary = Site::start(&["--server-id", "1"]);
    let replica = Site::start_on(&["--appendfsync", "no"], gate.machine());
    replica.follow(&primary);
    let mut client = primary.client();
    pay(&mut client, 10);
    client.expect(&[("WAIT 1 0", "1")]);
    gate.hold_logs("/log/");
    pay(&mut client, 10);
    until("the replica writes its ring", || gate.is_reached());
    client.expect(&[("WAIT 1 200", "0")]);
    gate.open(None);
    client.expect(&[("WAIT 1 0", "1")]);
}

#[test]
fn a_flush_of_all_databases_leaves_a_transaction_whole() {
    let primary = Site::start(&["--io-threads", "2"]);
    let replica = primary.start_replica(&[]);
    let (mut payer, mut flusher) = (primary.client(), primary.client());
    pay(&mut payer, 10);
    converged(&primary, &replica);
    watch(&replica, || {
        std::thread::scope(|scope| {
            let paying = scope.spawn(|| pay(&mut payer, 500));
            while !paying.is_finished() {
                flusher.ok(&["FLUSHALL"]);
                assert_eq!(total(&mut flusher), 0);
            }
        });
    });
}
