//! Both sessions of a full resync without a socket, so that a test can act between any two steps.

use std::io;
use std::sync::Arc;

use tandem_link::message::{FRAME_BYTES_MAX, FRAME_HEAD, HelloDatabase, Lead, frame_length};
use tandem_link::receiver::{has_objects_to_compare, held_databases};
use tandem_link::source::{BatchSizes, Receiver, SourceSettings, answer_databases};
use tandem_link::{
    Endpoint, FullMode, Hello, Host, Message, Now, ReceiverSession, ReservationTable,
    SourceSession, Version, Welcome,
};
use tandem_proto::status::LinkKind;
use tandem_proto::{Epoch, ServerId, StoredDatabase};
use tandem_sim::scan::scan_inline;
use tandem_store::database::Retention;
use tandem_store::{Lsn, Store};
use tempfile::TempDir;

use super::{fill, loaded};
use crate::support::{Node, Setup};

const NOW: Now = Now {
    uptime_ms: 1,
    wall_ms: 1,
};

/// A primary whose log is purged, and an empty replica.
struct Pair {
    endpoint: Arc<Endpoint>,
    primary: Node,
    replica: Node,
    _directories: [TempDir; 2],
}

impl Host for Pair {
    fn store(&self) -> &Store {
        &self.replica.instance.store
    }

    fn has_unfinished_resync(&self) -> bool {
        self.replica.instance.meta().unfinished_resync
    }

    fn set_unfinished_resync(&self, is_unfinished: bool) -> io::Result<()> {
        let instance = &self.replica.instance;
        instance.update(|meta| meta.unfinished_resync = is_unfinished)
    }

    fn stop_writing(&self) -> io::Result<()> {
        Ok(())
    }

    fn adopt_source(&self) -> Result<(), String> {
        Ok(())
    }
}

struct Connection {
    receiver: Arc<Receiver>,
    sending: SourceSession,
    receiving: ReceiverSession,
    /// The clock of the receiving side.
    now: Now,
}

fn messages(mut bytes: &[u8]) -> impl Iterator<Item = Message<'_>> {
    std::iter::from_fn(move || {
        let (head, rest) = bytes.split_first_chunk::<FRAME_HEAD>()?;
        let length = frame_length(*head, FRAME_BYTES_MAX).expect("a frame");
        bytes = &rest[length..];
        Some(Message::decode(&rest[..length]).expect("a message"))
    })
}

impl Pair {
    async fn start() -> Self {
        let directories = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
        Self {
            endpoint: Arc::new(Endpoint::new(1, ReservationTable::default(), 1)),
            primary: loaded(directories[0].path(), 1).await,
            replica: Node::start(directories[1].path(), &Setup::small(0)).await,
            _directories: directories,
        }
    }

    fn connect(&self) -> Connection {
        self.connect_with(Vec::new())
    }

    fn connect_with(&self, databases: Vec<HelloDatabase>) -> Connection {
        let store = &self.primary.instance.store;
        let endpoint = &self.endpoint;
        let hello = Arc::new(Hello {
            version: Version::CURRENT,
            compares: true,
            databases,
            ..crate::unauthenticated::hello()
        });
        let welcome = Welcome {
            cluster_id: hello.cluster_id.clone(),
            server_id: ServerId(1),
            instance_id: "source".into(),
            run: 1,
            epoch: Epoch(1),
            port: 1,
            databases: answer_databases(store, endpoint, &hello, true).expect("answers"),
            lead: Lead::Unknown,
        };
        let settings = SourceSettings {
            window_bytes: 1 << 20,
            sizes: BatchSizes::default(),
            begin_scan: scan_inline,
        };
        let receiver = Arc::new(Receiver::new(&hello, String::new(), None, NOW));
        let sending = SourceSession::begin(
            store,
            endpoint,
            &receiver,
            (&hello, &welcome),
            settings,
            NOW,
        );
        let receiving = ReceiverSession::begin(self, endpoint, (&hello, &welcome), NOW);
        Connection {
            receiver,
            sending: sending.expect("begins"),
            receiving: receiving.expect("begins"),
            now: NOW,
        }
    }

    /// Runs up to this many steps of the source, and delivers all messages. Returns whether the resync has ended.
    fn run(&self, connection: &mut Connection, steps: usize) -> bool {
        let Connection {
            receiver,
            sending,
            receiving,
            now,
        } = connection;
        for _ in 0..steps {
            let mut sent = Vec::new();
            sending
                .step(&self.primary.instance.store, NOW, &mut sent)
                .expect("sends");
            let mut answers = Vec::new();
            for message in messages(&sent) {
                receiving
                    .message(self, message, *now, &mut answers)
                    .expect("receives");
            }
            receiving
                .work_off_backlog(self, *now, &mut answers)
                .expect("applies");
            for answer in messages(&answers) {
                receiver
                    .message(&self.endpoint, answer, NOW)
                    .expect("is allowed");
            }
            if !receiving.is_resyncing() {
                return true;
            }
        }
        false
    }

    /// Purges the primary's log although it is needed, and returns the number of segments.
    fn purge(&self) -> usize {
        let database = self.primary.database(0);
        let keep = Retention {
            bytes_max: 1,
            ..Retention::default()
        };
        database.checkpoint().expect("checkpoints");
        database.purge(Lsn::ZERO, keep).expect("purges").0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resync_ends_although_neither_a_connection_nor_the_log_lasts_for_one_scan() {
    let pair = Pair::start().await;
    let mut purged = 0;
    let last_round = (0..30).find(|round| {
        fill(&pair.primary, 0, 150, &format!("r{round}"));
        let has_ended = pair.run(&mut pair.connect(), 10);
        purged += pair.purge();
        has_ended
    });
    assert!(last_round > Some(5), "{last_round:?}");
    assert!(purged > 5, "{purged}");
    assert_eq!(pair.replica.digest(0), pair.primary.digest(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resync_begins_again_if_the_log_was_purged_during_its_pause() {
    let pair = Pair::start().await;
    assert!(!pair.run(&mut pair.connect(), 40));
    for number in 0..100 {
        pair.primary.delete(0, &format!("k{number}"));
    }
    pair.primary.lose_log(0);
    assert!(pair.run(&mut pair.connect(), 1_000));
    assert_eq!(pair.replica.digest(0), pair.primary.digest(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_resync_becomes_a_remnant_after_some_minutes() {
    let pair = Pair::start().await;
    assert!(!pair.run(&mut pair.connect(), 40));
    let outdated_after = |minutes: u64| {
        let uptime_ms = minutes * 60_000;
        pair.endpoint
            .paused
            .take_outdated(1, Now { uptime_ms, ..NOW })
            .len()
    };
    assert_eq!(outdated_after(4), 0);
    assert_eq!(outdated_after(6), 1);
    let database = pair.replica.database(0);
    assert!(!database.is_resyncing());
    assert!(database.remnant_bytes() > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_has_waited_long_for_another_is_paused_with_it() {
    let pair = Pair::start().await;
    pair.primary.set(1, "other", "v");
    let held = held_databases(pair.store(), LinkKind::Replica, Some(FullMode::Overwrite));
    let mut connection = pair.connect_with(held);
    let has_begun = |number| pair.replica.database(number).is_resyncing();
    let have_both_begun = (0..1_000).any(|_| {
        assert!(!pair.run(&mut connection, 1));
        has_begun(0) && has_begun(1)
    });
    assert!(have_both_begun);
    assert!(!pair.run(&mut connection, 5));
    connection.now.uptime_ms += 3_600_000;
    assert!(!pair.run(&mut connection, 5));
    let now = connection.now;
    drop(connection);
    assert!(pair.endpoint.paused.take_outdated(1, now).is_empty());
    assert!(has_begun(0) && has_begun(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn records_count_as_acknowledged_only_on_the_link_after_an_overwrite() {
    let pair = Pair::start().await;
    let database = pair.primary.database(0);
    let held = held_databases(pair.store(), LinkKind::Replica, Some(FullMode::Overwrite));
    let mut overwriting = pair.connect_with(held);
    assert!(pair.run(&mut overwriting, 10_000));
    assert!(overwriting.receiver.acknowledged(&database).is_none());
    drop(overwriting);

    let next = pair.connect_with(held_databases(pair.store(), LinkKind::Replica, None));
    assert!(next.receiver.acknowledged(&database).is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_for_one_database_compares_only_if_that_one_has_data() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = loaded(directory.path(), 1).await;
    let store = &node.instance.store;
    assert!(has_objects_to_compare(store, Some(StoredDatabase(0))));
    let empty = node.database(1);
    assert!(!has_objects_to_compare(store, Some(empty.number)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_replica_is_not_eligible_from_the_handshake_until_the_switch() {
    let pair = Pair::start().await;
    let mut connection = pair.connect();
    assert!(pair.replica.instance.not_eligible().is_some());

    assert!(pair.run(&mut connection, 10_000));
    assert_eq!(pair.replica.instance.not_eligible(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_resync_is_given_up_once_its_records_have_arrived_otherwise() {
    let pair = Pair::start().await;
    assert!(!pair.run(&mut pair.connect(), 40));
    let paused = &pair.endpoint.paused;
    assert!(paused.take_outdated(1, NOW).is_empty());
    let history = pair.primary.database(0).commit().history.clone();
    let database = pair.replica.database(0);
    database.commit().history.join_state(&history);
    assert_eq!(paused.take_outdated(1, NOW).len(), 1);
}
