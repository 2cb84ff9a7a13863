//! Damaged files, slow replicas and stalled clients, none of which needs a person.

use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use tandem_support::proxy::Proxy;

use serde_json::json;
use tandem_proto::StoredDatabase;
use tandem_proto::value::Value;
use tandem_store::database::ScrubStage;
use tandem_store::{Lsn, checked_json};

use crate::quorum::{
    IMPATIENT, PAUSED, await_voters, begin_voters, group, promote, shorten_timeout,
};
use crate::support::{Site, converged, primary_with_replica, until};

const KEYS: usize = 2_000;

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten();
    entries.map(|it| it.expect("an entry").path()).collect()
}

/// Flips a bit in the middle of a file, and returns the old contents.
fn flip(path: &Path) -> Vec<u8> {
    let bytes = std::fs::read(path).expect("a file");
    let (file, at) = (
        std::fs::File::options().write(true).open(path),
        bytes.len() / 2,
    );
    file.and_then(|it| it.write_all_at(&[bytes[at] ^ 1], at as u64))
        .expect("a writable file");
    bytes
}

/// Writes a checkpoint, and returns its table.
pub(crate) fn saved_table(site: &Site) -> PathBuf {
    site.client().ok(&["SAVE"]);
    let trees = files_in(&site.directory().join("db0"));
    trees
        .iter()
        .flat_map(|it| files_in(&it.join("tables")))
        .next()
        .expect("a table")
}

fn on_all_keys(site: &Site, command: &str) {
    let mut client = site.client();
    for key in 0..KEYS {
        client.call(&[command, &format!("key:{key}"), &"value".repeat(40)]);
    }
}

#[test]
fn a_replica_that_meets_a_damaged_table_heals_whether_it_runs_or_starts() {
    for is_in_log in [false, true] {
        let (primary, mut replica) = primary_with_replica(&["--scrub-rate", "0"]);
        on_all_keys(&primary, "SET");
        converged(&primary, &replica);
        let table = saved_table(&replica);
        if is_in_log {
            on_all_keys(&primary, "APPEND");
            converged(&primary, &replica);
        }
        replica.end();
        flip(&table);
        replica.begin();
        on_all_keys(&primary, "APPEND");
        until("the table is replaced", || {
            replica.status().eligible && !table.exists()
        });
        converged(&primary, &replica);
    }
}

#[test]
fn damage_within_a_large_collection_is_left_to_a_refill() {
    let (primary, replica) = primary_with_replica(&["--scrub-rate", "0"]);
    let mut command = vec!["HSET".to_owned(), "hash".to_owned()];
    for field in 0..KEYS {
        command.extend([field.to_string(), "value".repeat(40)]);
    }
    primary.client().integer(&command);
    converged(&primary, &replica);
    let table = saved_table(&replica);
    flip(&table);
    let unpaced = &mut |_, _| ControlFlow::Continue(());
    assert!(
        replica
            .database(StoredDatabase(0))
            .scrub(ScrubStage::Tree, unpaced)
            .is_continue()
    );
    until("the tree is replaced", || {
        replica.status().eligible && !table.parent().unwrap().exists()
    });
    converged(&primary, &replica);
}

#[test]
#[ignore = "long"]
fn the_scrub_finds_what_no_client_reads_and_the_last_copy_stays() {
    let mut site = Site::start(&[]);
    on_all_keys(&site, "SET");
    let (table, directory) = (saved_table(&site), site.directory());
    let intact = flip(&table);
    let small = ["instance.json", "db0/MANIFEST"].map(|name| directory.join(name));
    let damaged = small
        .each_ref()
        .map(|path| (flip(path), std::fs::read(path).unwrap()).1);
    flip(&directory.join("db0/log/log.0000000001"));
    until("all damage is found", || {
        let is_mended = |at: usize| std::fs::read(&small[at]).unwrap() != damaged[at];
        !site.status().eligible
            && site.database(StoredDatabase(0)).serve_from() > Lsn::ZERO
            && (0..small.len()).all(is_mended)
    });

    site.restart();
    assert!(site.status().damage.is_some() && site.status().writable);
    assert_eq!(site.client().integer(&["DBSIZE"]), KEYS as i64);
    std::fs::write(&table, intact).unwrap();
    until("the restored file is noticed", || site.status().eligible);
}

#[test]
fn a_voter_keeps_its_seat_with_one_copy_of_its_promises_and_rejoins_without_any() {
    let [primary, mut voter, _third] = group(&[]);
    primary.client().ok(&["SET", "key", "1"]);
    let id = voter.status().instance_id;
    for names in [&["quorum.json"][..], &["quorum.json", "quorum-copy.json"]] {
        voter.end();
        for name in names {
            flip(&voter.directory().join(name));
        }
        voter.begin();
        let new_id = voter.status().instance_id;
        assert_eq!(new_id == id, names.len() == 1);
        until("it votes", || {
            primary
                .status()
                .leader()
                .is_some_and(|it| it.in_sync.contains(&new_id))
        });
        converged(&primary, &voter);
    }
}

#[test]
fn a_surviving_primary_can_be_promoted_over_voters_that_have_lost_their_disks() {
    let [primary, mut second, mut third] = group(&[]);
    primary.client().ok(&["SET", "key", "1"]);
    second.end();
    third.end();
    for site in [&mut second, &mut third] {
        std::fs::remove_dir_all(site.directory()).unwrap();
        site.begin();
    }
    shorten_timeout(&primary);
    until("the majority is lost", || {
        primary
            .status()
            .leader()
            .is_some_and(|it| it.has_lost_majority)
    });
    promote(&primary);
    await_voters(&primary, 3);
    assert_eq!(primary.client().text(&["GET", "key"]), "1");
}

#[test]
fn endless_scripts_on_the_replicas_do_not_stop_the_primary() {
    let [primary, second, third] =
        group(&["--quorum-timeout", "3000", "--busy-reply-threshold", "50"]);
    let mut readers = [&second, &third].map(Site::client);
    for (reader, site) in readers.iter_mut().zip([&second, &third]) {
        reader.ask(&[
            "EVAL_RO",
            "redis.call('GET', KEYS[1]) while true do end",
            "1",
            "key",
        ]);
        until("the script is busy", || {
            site.client().line("GET other").contains("BUSY")
        });
    }
    // A script counts as busy just before it locks its key, so one write may pass it.
    for site in [&second, &third] {
        until("the script is stopped", || {
            primary.client().ok(&["SET", "key", "1"]);
            !site.client().line("GET other").contains("BUSY")
        });
    }
    for reader in &mut readers {
        assert!(reader.next_line().contains("held up the replication"));
    }
}

#[test]
fn a_value_that_takes_longer_than_the_quorum_timeout_to_replicate_is_confirmed() {
    let words = [PAUSED, IMPATIENT].concat();
    let mut sites = [(); 3].map(|()| Site::prepare(&words));
    let port = crate::support::free_port();
    let _clients = Proxy::between(port, sites[0].port).expect("listens");
    let links = Proxy::between(port + 2000, sites[0].port + 2000).expect("listens");
    links.throttle(3 << 20);
    // Voters return to the address that their primary announces, so it must have no other.
    sites[0].configure(&["--replica-announce-port", &port.to_string()]);
    let voters = [port, sites[1].port, sites[2].port].map(|it| format!("127.0.0.1:{it}"));
    for site in &mut sites {
        site.configure(&["--sync-voters", &voters.join(" ")]);
    }
    let [primary, second, mut third] = begin_voters(sites, &voters[0], &Default::default());
    third.end();
    let value: String = std::iter::repeat_with(fastrand::alphanumeric)
        .take(8 << 20)
        .collect();
    primary.client().ok(&["SET", "large", &value]);
    assert_eq!(second.status().links[0].port, port);
}

#[test]
fn the_largest_clients_go_when_all_buffers_together_are_too_large() {
    let site = Site::start(&["--maxmemory-clients", "27mb"]);
    let mut stalled = [(); 6].map(|()| site.client());
    stalled[0].ok(&["CLIENT", "NO-EVICT", "ON"]);
    for client in &mut stalled {
        client.line("SUBSCRIBE news");
    }
    let (mut publisher, message) = (site.client(), "x".repeat(1 << 20));
    for _ in 0..24 {
        publisher.call(&["PUBLISH", "news", &message]);
    }
    publisher.wait_for_info("stats", "evicted_clients", "5");
    for _ in 0..24 {
        assert!(matches!(stalled[0].reply(), Value::Array(_)));
    }
}

#[test]
fn the_names_of_channels_count_towards_the_buffers() {
    let site = Site::start(&["--maxmemory-clients", "4mb"]);
    let mut subscriber = site.client();
    for channel in 0..20 {
        subscriber.call(&["SUBSCRIBE", &format!("{channel}{}", "x".repeat(100_000))]);
    }
    subscriber.send(
        format!(
            "*2\r\n$9\r\nSUBSCRIBE\r\n$500000\r\n{}\r\n",
            "x".repeat(500_000)
        )
        .as_bytes(),
    );
    site.client().wait_for_info("stats", "evicted_clients", "1");
}

#[test]
fn a_cache_counts_the_one_large_field_of_a_hash_on_disk() {
    let site = Site::start(&["--maxmemory-policy", "allkeys-lru", "--maxdata", "100mb"]);
    let mut client = site.client();
    for field in 0..2_000 {
        client.call(&[
            "HSET",
            "hash",
            &format!("field:{field}"),
            "a value of some length",
        ]);
    }
    client.call(&["HSET", "hash", "blob", &"x".repeat(1 << 20)]);
    client.ok(&["SAVE"]);
    assert!(client.integer(&["MEMORY", "USAGE", "hash"]) > 1 << 20);
}

#[test]
fn a_flush_frees_the_tables_of_a_quiet_database() {
    let site = Site::start(&[]);
    on_all_keys(&site, "SET");
    let table = saved_table(&site);
    site.client().ok(&["FLUSHALL"]);
    until("the table is removed", || !table.exists());
}

#[test]
fn the_scrub_continues_with_the_stored_database_and_stores_its_rest() {
    let mut site = Site::start(&["--scrub-rate", "0"]);
    on_all_keys(&site, "SET");
    site.client().integer(&["COPY", "key:1", "key", "DB", "1"]);
    saved_table(&site);
    site.end();
    site.configure(&["--scrub-rate", "1kb"]);
    // At this rate, database 0 would take minutes.
    let file = site.directory().join("scrub.json");
    let stage = json!({"log": {"lsn": 0, "end": 1}});
    let pass = json!({"database": 1, "stage": stage, "worked_ms": 3_600_000});
    checked_json::store_unsynced(&file, &json!({"progress": {"pass": pass}})).unwrap();
    site.begin();
    let rest = |field: &str| {
        let stored: serde_json::Value =
            serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        stored["progress"]["rest"][field].as_u64()
    };
    until("the pass ends", || rest("until_ms").is_some());
    let until_ms = rest("until_ms").unwrap();
    assert!(until_ms - rest("from_ms").unwrap() >= 3 * 3_600_000);
    site.restart();
    site.end();
    assert_eq!(rest("until_ms"), Some(until_ms));
}
