//! Log reservations. An absent receiver continues where it stopped, despite failovers and restarts, and no log is kept
//! for an instance that does not return.

use crate::support::{Node, Setup, converged, start_pair, until};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_link::{Now, ReservationTable, Reservations};
use tandem_node::maintenance::log_space::log_bytes_max;
use tandem_node::maintenance::upkeep::tend_logs;
use tandem_proto::Epoch;
use tandem_proto::status::LinkState::LostPlace;
use tandem_proto::status::ReservationStatus;
use tandem_store::Lsn;
use tandem_store::database::Retention;
use tandem_store::disk::{Disk, DiskFile, RealDisk, Space};

/// Restarts an instance on the same port.
async fn again(directory: &Path, port: u16, server_id: u32) -> Node {
    Node::start(directory, &Setup::small(server_id).on(port)).await
}

/// Writes some segments of log.
fn write(node: &Node, word: &str) {
    let value = "x".repeat(4_096);
    for n in 0..80 {
        node.set(0, &format!("{word}{n}"), &value);
    }
}

/// Runs the periodic purge of unneeded log segments.
fn purge(node: &Node) {
    let database = node.database(0);
    while !database.checkpoint().expect("checkpoints") {}
    node.links.tend_reservations().expect("are written");
    let keep = Retention {
        segments_min: 1,
        old_before: None,
        bytes_max: log_bytes_max(&node.instance),
    };
    let horizon = |database: &_| {
        let needed = node.links.horizon(database);
        needed.unwrap_or_else(|| node.database(0).log.durable())
    };
    tend_logs(&node.instance, &horizon, keep);
}

fn segments(node: &Node) -> usize {
    node.database(0).log.segments().len()
}

fn reservation(node: &Node, owner: &str) -> ReservationStatus {
    let all = node.links.reservations();
    let found = all.iter().find(|one| one.owner == owner);
    found
        .unwrap_or_else(|| panic!("{owner} in {all:?}"))
        .clone()
}

/// Waits until each of these nodes has purged all but its newest segments.
async fn release(nodes: &[&Node]) {
    until("the logs are purged", || {
        for node in nodes {
            purge(node);
        }
        nodes.iter().all(|node| segments(node) <= 2)
    })
    .await;
}

async fn pair(dirs: &[tempfile::TempDir]) -> [Node; 2] {
    let [a, b] = start_pair(dirs, [1, 2].map(Setup::small)).await;
    a.set(0, "of a", "1");
    b.set(0, "of b", "1");
    converged(0, &[&a, &b]).await;
    [a, b]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_master_that_was_away_continues_although_the_other_one_restarted() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let [a, b] = pair(&dirs).await;
    let ports = [a.port, b.port];
    b.stop();
    write(&a, "before");
    purge(&a);
    a.stop();
    let a = again(dirs[0].path(), ports[0], 1).await;
    write(&a, "after");
    purge(&a);
    assert!(segments(&a) > 8, "{} segments", segments(&a));
    let b = again(dirs[1].path(), ports[1], 2).await;
    converged(0, &[&a, &b]).await;
    assert_eq!(b.link().full_resyncs, 0);
    release(&[&a, &b]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_master_that_was_away_continues_although_the_other_one_failed_over() {
    let dirs = [0, 1, 2].map(|_| tempfile::tempdir().expect("a directory"));
    let [a0, b] = pair(&dirs).await;
    let a1 = Node::start(dirs[2].path(), &Setup::small(1)).await;
    a1.links.follow(Epoch(1), a0.target()).expect("follows");
    converged(0, &[&a0, &a1]).await;
    let port = b.port;
    b.stop();
    write(&a0, "before");
    converged(0, &[&a0, &a1]).await;
    until("the replica has learned of the reservation", || {
        purge(&a0);
        purge(&a1);
        let told = a1.links.reservations();
        told.iter()
            .any(|one| one.owner == "member:2" && one.away_ms.is_some())
    })
    .await;
    a0.stop();
    a1.promote();
    write(&a1, "after");
    purge(&a1);
    assert!(segments(&a1) > 8, "{} segments", segments(&a1));
    let b = again(dirs[1].path(), port, 2).await;
    b.pair_with(&a1);
    a1.pair_with(&b);
    converged(0, &[&a1, &b]).await;
    assert_eq!(b.link().full_resyncs, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_keeps_its_log_if_the_first_announcement_arrives_just_before_a_purge() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(dir.path(), &Setup::small(1)).await;
    node.promote();
    let table = ReservationTable::default();
    table.set_announced(0, Reservations::default(), Now::default());
    assert_eq!(table.horizon(&node.database(0), false), Some(Lsn::ZERO));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_log_is_kept_for_a_former_primary_of_the_other_master() {
    let dirs = [0, 1, 2].map(|_| tempfile::tempdir().expect("a directory"));
    let [a, b0] = pair(&dirs).await;
    let b1 = Node::start(dirs[2].path(), &Setup::small(2)).await;
    b1.links.follow(Epoch(1), b0.target()).expect("follows");
    converged(0, &[&a, &b0, &b1]).await;
    b1.promote();
    b0.links.follow(Epoch(2), b1.target()).expect("follows");
    a.pair_with(&b1);
    b1.pair_with(&a);
    write(&a, "after");
    converged(0, &[&a, &b0, &b1]).await;
    release(&[&a, &b0, &b1]).await;
    assert!(reservation(&a, "member:2").log_bytes < 128 << 10);
    // Once it is gone for good, the former primary reserves no log either.
    let id = format!("replica:{}", b0.instance.meta().instance_id);
    b0.stop();
    until("the former primary is missed", || {
        purge(&b1);
        reservation(&b1, &id).away_ms.is_some()
    })
    .await;
    write(&a, "alone");
    converged(0, &[&a, &b1]).await;
    purge(&b1);
    assert!(segments(&b1) > 4, "{} segments", segments(&b1));
    b1.links.set_siblings(&[]).expect("was told");
    release(&[&a, &b1]).await;
}

/// The real disk, reported as a volume of 4 MiB on which the logs use space.
struct SmallVolume {
    logs: PathBuf,
}

const VOLUME_BYTES: u64 = 4 << 20;

impl SmallVolume {
    fn free_bytes(&self) -> io::Result<u64> {
        let mut free = VOLUME_BYTES;
        for path in RealDisk.list(&self.logs)? {
            free = free.saturating_sub(std::fs::metadata(path)?.len());
        }
        Ok(free)
    }
}

impl Disk for SmallVolume {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.create(path)
    }
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path)
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        RealDisk.list(directory)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }
    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        RealDisk.sync_directory(directory)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir(path)
    }
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        RealDisk.read(path)
    }
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        RealDisk.replace(path, bytes)
    }
    fn space(&self, _directory: &Path) -> io::Result<Space> {
        Ok(Space {
            free_bytes: self.free_bytes()?,
            total_bytes: VOLUME_BYTES,
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_master_that_is_away_does_not_fill_the_volume_and_is_named() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let volume = Arc::new(SmallVolume {
        logs: dirs[0].path().join("db0/log"),
    });
    let setup = Setup {
        disk: Arc::clone(&volume) as Arc<dyn Disk>,
        change: |config| config.binlog_file_size = 64 << 10,
        ..Setup::small(1)
    };
    let [a, b] = start_pair(&dirs, [setup, Setup::small(2)]).await;
    a.set(0, "of a", "1");
    converged(0, &[&a, &b]).await;
    let port = b.port;
    b.stop();
    let (mut least_free, mut most_segments) = (VOLUME_BYTES, 0);
    for _ in 0..24 {
        write(&a, "k");
        purge(&a);
        least_free = least_free.min(volume.free_bytes().expect("its files"));
        most_segments = most_segments.max(segments(&a));
    }
    assert!(least_free > VOLUME_BYTES / 3, "{least_free} were free");
    assert!(most_segments > 20, "log is kept while there is room");
    assert!(reservation(&a, "member:2").needs_full_resync);
    assert!(
        segments(&a) < 12,
        "no more log is reserved for the absent master"
    );
    let b = again(dirs[1].path(), port, 2).await;
    b.wait_for(LostPlace).await;
}
