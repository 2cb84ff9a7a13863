//! `/readyz` fails and reads are refused on every instance that lacks data of an import.

use super::scripted::{SNAPSHOT, accept, encode};
use super::wait_for_state;
use crate::monitor::{get, watched};
use crate::support::{Client, Site, until, wait_for_replica};
use std::net::TcpListener;
use tandem_merge::{EffectWriter, NEVER};
use tandem_store::SYSTEM;

/// The snapshot up to the end of its only key.
const CUT: usize = SNAPSHOT.len() - 9;

/// A primary that has begun an import, its replica, and the port of a source that has not answered yet.
struct Importing {
    primary: Site,
    replica: Site,
    /// The metrics ports of both.
    ports: [u16; 2],
    source: TcpListener,
}

impl Importing {
    fn start() -> Self {
        let (mut primary, primary_port) = watched(&[]);
        let (mut replica, replica_port) = watched(&[]);
        primary.begin();
        replica.begin();
        replica.follow(&primary);
        wait_for_replica(&primary, &replica);
        let source = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = source.local_addr().expect("an address").port().to_string();
        let command = ["TANDEM", "IMPORT", "127.0.0.1", &port];
        primary.client().ok(&command);
        Self {
            primary,
            replica,
            ports: [primary_port, replica_port],
            source,
        }
    }

    /// Accepts the importer, and sends it a snapshot or its beginning.
    fn send(&self, bytes: &[u8]) -> Client {
        let (mut link, _) = accept(&self.source);
        link.send(format!("+FULLRESYNC id 0\r\n${}\r\n", SNAPSHOT.len()).as_bytes());
        link.send(bytes);
        link
    }

    /// Waits until both instances answer with this status, and a body that has this text.
    fn wait_for(&self, status: u16, text: &str) {
        for port in self.ports {
            until(&format!("/readyz answers {status} {text}"), || {
                let answer = get(port, "/readyz");
                answer.0 == status && answer.1.contains(text)
            });
            assert_eq!(get(port, "/livez").0, 200);
        }
        for site in [&self.primary, &self.replica] {
            for read in [
                "EXISTS k",
                "DBSIZE",
                "SCAN 0",
                "FUNCTION LIST",
                "EVAL return(1) 0",
            ] {
                let reply = site.client().line(read);
                assert_eq!(reply.contains("LOADING"), status != 200, "{read}: {reply}");
            }
        }
    }
}

#[test]
fn no_instance_is_ready_until_the_snapshot_is_loaded() {
    let mut group = Importing::start();
    group.wait_for(503, "is incomplete");

    let link = group.send(&SNAPSHOT[..CUT]);
    let mut client = group.primary.client();
    client.wait_for_info("replication", "import_loaded_keys", "1");
    group.wait_for(503, "is incomplete");

    drop(link);
    wait_for_state(&group.primary, "connecting");
    group.wait_for(503, "is incomplete");

    group.primary.end();
    group.replica.restart();
    // Discards the connections of the ended process.
    group.source.set_nonblocking(true).unwrap();
    while group.source.accept().is_ok() {}
    group.primary.begin();
    group.wait_for(503, "is incomplete");

    let link = group.send(SNAPSHOT);
    group.wait_for(200, "");

    drop(link);
    wait_for_state(&group.primary, "connecting");
    group.wait_for(200, "");

    let mut queuing = group.primary.client();
    queuing.expect(&[("MULTI", "OK"), ("DBSIZE", "QUEUED")]);
    let _link = group.send(&SNAPSHOT[..CUT]);
    group.wait_for(503, "is incomplete");
    queuing.fails_saying(&["EXEC"], "is incomplete");
}

#[test]
fn a_failed_import_is_not_ready_until_its_data_is_accepted() {
    let group = Importing::start();
    let mut link = group.send(SNAPSHOT);
    wait_for_state(&group.primary, "streaming");
    link.send(&encode(&["TS.ADD k 1 1"]));
    group.wait_for(503, "is incomplete");
    let stop = ["TANDEM", "IMPORT", "STOP", "FORCE"];
    group.primary.client().ok(&stop);
    group.wait_for(200, "");
}

#[test]
fn a_marker_that_overtakes_the_data_does_not_make_an_instance_ready() {
    let group = Importing::start();
    let mut link = group.send(SNAPSHOT);
    wait_for_state(&group.primary, "streaming");

    // Makes the marker name further records of database 0, as if they were still on their way.
    let system = group.primary.database(SYSTEM);
    let mut locked = system.lock_one(b"import", 0).unwrap();
    let effects = locked.read(|view| {
        let mut draft = view.draft();
        let text = draft.string(b"import").expect("a marker");
        let mut marker: serde_json::Value = serde_json::from_slice(&text).unwrap();
        let sequence = marker.pointer_mut("/loaded/0/1/0/3").expect("a sequence");
        assert!(sequence.as_u64().is_some_and(|sequence| sequence > 0));
        *sequence = (sequence.as_u64().unwrap() + 1_000).into();
        draft.set(b"import", marker.to_string().as_bytes(), NEVER);
        let mut effects = EffectWriter::default();
        draft.finish(&mut effects);
        effects
    });
    locked.commit(&effects.unwrap()).unwrap();
    drop(locked);
    system.flush_all().unwrap();
    link.send(&encode(&["INCR n"]));
    group.wait_for(503, "has not received all data");

    link.send(&encode(&["INCR n"; 1_000]));
    group.wait_for(200, "");
}
