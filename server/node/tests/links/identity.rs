//! Rejected handshakes and their reasons.

use crate::support::{Node, Setup, converged, until};
use tandem_config::Secret;
use tandem_instance::identity::{Meta, Peer, StoredRole, Target};
use tandem_proto::status::LinkState::{Refused, Streaming};
use tandem_proto::{Epoch, ServerId};

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_wrong_password_is_refused_until_it_is_right() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let closed = Setup::new(1).with(|config| config.requirepass = Secret::new("right"));
    let source = Node::start(dirs[0].path(), &closed).await;
    let receiver = Node::start(dirs[1].path(), &Setup::new(1)).await;
    source.promote();
    source.set(0, "k", "v");
    receiver.instance.config.write().masterauth = Secret::new("wrong");
    receiver.slaveof(&source);
    receiver.wait_for_reason(Refused, "masterauth").await;
    assert_eq!(receiver.get(0, "k"), None);
    receiver.instance.config.write().masterauth = Secret::new("right");
    converged(0, &[&source, &receiver]).await;
    assert_eq!(receiver.get(0, "k").as_deref(), Some("v"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn masters_with_wrong_ids_do_not_exchange() {
    let dirs = [0, 1, 2].map(|_| tempfile::tempdir().expect("a directory"));
    let a = Node::start(dirs[0].path(), &Setup::new(1)).await;
    let twin = Node::start(dirs[1].path(), &Setup::new(1)).await;
    let third = Node::start(dirs[2].path(), &Setup::new(3)).await;
    for node in [&a, &twin, &third] {
        node.promote();
        node.set(0, &format!("of {}", node.port), "v");
    }
    twin.pair_with(&a);
    twin.wait_for_reason(Refused, "both masters have server id 1")
        .await;
    third.pair_with(&a);
    third
        .wait_for_reason(Refused, "is no other master here")
        .await;
    assert_eq!(third.all(0).len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_second_master_with_the_id_of_the_other_one_is_refused() {
    let dirs = [0, 1, 2].map(|_| tempfile::tempdir().expect("a directory"));
    let a_setup = Setup::new(1);
    let b = Node::start(dirs[1].path(), &Setup::new(2)).await;
    let twin = Node::start(dirs[2].path(), &Setup::new(1)).await;
    for node in [&b, &twin] {
        node.promote();
    }
    let peer = Peer {
        target: Target {
            host: "127.0.0.1".to_owned(),
            port: a_setup.port,
        },
        server_id: ServerId(1),
        password: None,
    };
    b.links.set_peers(vec![peer]).expect("has a peer");
    // The intended peer is not running yet.
    twin.pair_with(&b);
    twin.wait_for(Streaming).await;
    let a = Node::start(dirs[0].path(), &a_setup).await;
    a.promote();
    a.pair_with(&b);
    twin.wait_for_reason(Refused, &format!("is that of 127.0.0.1:{}, too", a.port))
        .await;
    a.set(0, "k", "v");
    converged(0, &[&a, &b]).await;
    assert_eq!(twin.get(0, "k"), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn two_pairs_with_the_same_ids_do_not_become_one_data_set() {
    let dirs = [0, 1, 2, 3].map(|_| tempfile::tempdir().expect("a directory"));
    let mut nodes = Vec::new();
    for (dir, server_id) in dirs.iter().zip([1, 2, 1, 2]) {
        let node = Node::start(dir.path(), &Setup::new(server_id)).await;
        // All instances were given the same cluster id.
        let same = |meta: &mut Meta| {
            meta.cluster_id = "c".repeat(40);
            meta.cluster_agreed = true;
        };
        node.instance.update(same).expect("is stored");
        node.promote();
        nodes.push(node);
    }
    let [a1, a2, b1, b2] = &nodes[..] else {
        unreachable!("four were started");
    };
    for (one, two) in [(a1, a2), (b1, b2)] {
        one.pair_with(two);
        two.pair_with(one);
        one.set(0, "k", &format!("of {}", one.port));
        two.set(0, "l", &format!("of {}", two.port));
        converged(0, &[one, two]).await;
    }
    let before = a1.all(0);
    a1.pair_with(b2);
    b2.pair_with(a1);
    a1.wait_for_reason(Refused, "they were never linked").await;
    b2.wait_for_reason(Refused, "they were never linked").await;
    assert_eq!(a1.all(0), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn two_agreed_data_sets_stay_apart() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let a = Node::start(dirs[0].path(), &Setup::new(1)).await;
    let b = Node::start(dirs[1].path(), &Setup::new(2)).await;
    for node in [&a, &b] {
        node.promote();
        node.instance
            .update(|meta| meta.cluster_agreed = true)
            .expect("is stored");
    }
    b.pair_with(&a);
    a.pair_with(&b);
    b.wait_for_reason(Refused, "another data set").await;
    a.wait_for_reason(Refused, "another data set").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn following_foreign_data_needs_force() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let a = Node::start(dirs[0].path(), &Setup::new(1)).await;
    let b = Node::start(dirs[1].path(), &Setup::new(1)).await;
    a.promote();
    b.promote();
    a.set(0, "mine", "a");
    b.set(0, "other", "b");
    b.slaveof(&a);
    b.wait_for_reason(Refused, "force").await;
    assert_eq!(b.get(0, "other").as_deref(), Some("b"), "its data stay");
    assert_eq!(
        a.get(0, "other"),
        None,
        "foreign data is not adopted without force"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_instance_that_dials_itself_is_refused_with_the_reason() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Node::start(dir.path(), &Setup::new(1)).await;
    a.promote();
    let error = a
        .links
        .slaveof("localhost", a.port, false)
        .expect_err("is refused");
    assert_eq!(
        error.to_string(),
        "ERR The master ip:port and the slave ip:port are the same"
    );
    assert_eq!(a.instance.meta().role, StoredRole::Writer);
    // If the address is not recognisable as its own, the handshake detects it.
    a.instance.config.write().bind.clear();
    a.slaveof(&a);
    a.wait_for_reason(
        Refused,
        "The master ip:port and the slave ip:port are the same",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_pair_refuses_a_third_master() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let a = Node::start(dirs[0].path(), &Setup::new(1)).await;
    let b = Node::start(dirs[1].path(), &Setup::new(2)).await;
    a.promote();
    a.pair_with(&b);
    let error = a
        .links
        .slaveof("127.0.0.1", 1, false)
        .expect_err("is refused");
    assert_eq!(
        error.to_string(),
        "ERR In double master mode, can not set other server as the peer-master"
    );
    a.links.slaveof_no_one().expect("breaks the pair");
    assert_eq!(a.instance.meta().peers, []);
    assert!(a.instance.is_writable(), "the instance remains a master");
    assert!(a.links.status().0.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_cloned_volume_stops_writing() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let a = Node::start(dirs[0].path(), &Setup::new(1)).await;
    let b = Node::start(dirs[1].path(), &Setup::new(2)).await;
    let life = a.promote();
    b.promote();
    a.set(0, "k", "1");
    // Simulate a copy of the first volume that kept writing under the same origin, and whose records have reached the
    // other master.
    {
        let database = b.database(0);
        let mut commit = database.commit();
        let index = commit.history.origins.intern(life);
        commit.history.vv.raise(index, 5);
    }
    a.pair_with(&b);
    b.pair_with(&a);
    until("writing stops", || !a.instance.is_writable()).await;
    until("the role is stored", || {
        a.instance.meta().role == StoredRole::Waiting
    })
    .await;
    assert!(b.instance.is_writable(), "the other master stays writable");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_old_claim_is_refused_and_learns_of_the_newer_one() {
    let dirs = [0, 1].map(|_| tempfile::tempdir().expect("a directory"));
    let old = Node::start(dirs[0].path(), &Setup::new(1)).await;
    let replica = Node::start(dirs[1].path(), &Setup::new(1)).await;
    old.promote();
    replica
        .links
        .follow(Epoch(7), old.target())
        .expect("was told of epoch 7");
    replica.wait_for_reason(Refused, "older than epoch 7").await;
    assert_eq!(old.instance.meta().epoch, Epoch(7));
}
