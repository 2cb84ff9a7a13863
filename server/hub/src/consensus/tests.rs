//! Random concurrent proposals, with lost messages and changing nodes. No acknowledged change may be lost.

use super::voter::Voter;
use super::*;
use crate::registry::{Change, Member};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tandem_lock::Mutex;
use tandem_proto::{Address, ServerId};

struct World {
    acceptors: BTreeMap<u64, Mutex<Voter>>,
    random: Mutex<fastrand::Rng>,
    /// One in this many messages is lost; 0 loses none.
    loss: AtomicU64,
}

impl World {
    fn new(ids: impl IntoIterator<Item = u64>, seed: u64) -> Self {
        let voter = |id| (id, Mutex::new(Voter::new(id)));
        Self {
            acceptors: ids.into_iter().map(voter).collect(),
            random: Mutex::new(fastrand::Rng::with_seed(seed)),
            loss: AtomicU64::new(0),
        }
    }

    fn begin(&self, own: u64, known: &Version, above: u64) -> Proposal {
        Proposal::new(self.acceptors[&own].lock().reserve(above), known)
    }

    fn below(&self, bound: u64) -> u64 {
        self.random.lock().u64(..bound)
    }

    async fn transmit(&self) -> Option<()> {
        for _ in 0..self.below(6) {
            tokio::task::yield_now().await;
        }
        let loss = self.loss.load(Ordering::Relaxed);
        (loss == 0 || self.below(loss) > 0).then_some(())
    }
}

impl Voters for World {
    async fn ask(&self, id: u64, _: &HubNode, question: Question) -> Option<Answer> {
        self.transmit().await?;
        let answer = self.acceptors.get(&id)?.lock().answer(id, question);
        self.transmit().await?;
        answer
    }
}

fn node(id: u64) -> HubNode {
    let address = Address {
        host: "h".to_owned(),
        port: id as u16,
    };
    HubNode {
        address,
        server_port: 1,
    }
}

fn three_nodes() -> Version {
    Version {
        ballot: Ballot::default(),
        registry: Registry {
            nodes: (1..=3).map(|id| (id, node(id))).collect(),
            ..Registry::default()
        },
    }
}

/// Proposes random changes from one node, which learns the changes of the others only occasionally.
async fn administer(
    world: Arc<World>,
    own: u64,
    first: Version,
    shared: Arc<Mutex<Version>>,
) -> Vec<ServerId> {
    let mut known = first;
    let mut acknowledged = Vec::new();
    let mut above = 0;
    let mut number = 0;
    for _ in 0..30 {
        if world.below(3) == 0 {
            let latest = shared.lock().clone();
            if latest.ballot > known.ballot {
                known = latest;
            }
        }
        let id = ServerId(own as u32 * 100 + number);
        let other = 1 + world.below(5);
        let change = match world.below(4) {
            0 => Change::AddNode {
                id: other,
                node: node(other),
            },
            1 => Change::RemoveNode {
                address: node(other).address,
            },
            _ => Change::Add {
                id,
                source: None,
                member: Member::new(node(id.0.into()).address, None),
            },
        };
        let proposed = propose(&*world, world.begin(own, &known, above), |registry| {
            registry.apply(&change)
        })
        .await;
        match proposed {
            Ok((version, outcome)) => {
                number += 1;
                if matches!(change, Change::Add { .. }) && outcome.is_ok() {
                    acknowledged.push(id);
                }
                known = version.clone();
                let mut shared = shared.lock();
                if version.ballot > shared.ballot {
                    *shared = version;
                }
            }
            // Nothing was changed: the same change can be proposed again.
            Err(NotChosen::Preempted(round)) => above = round,
            Err(_) => number += 1,
        }
    }
    acknowledged
}

async fn run(seed: u64) -> usize {
    let world = Arc::new(World::new(1..=5, seed));
    let nothing = three_nodes();
    let formed = propose(&*world, world.begin(1, &nothing, 0), |_| Ok(())).await;
    let (formed, _) = formed.expect("nothing is lost yet");
    world.loss.store(4 + world.below(20), Ordering::Relaxed);
    let shared = Arc::new(Mutex::new(formed.clone()));
    let running: Vec<_> = (1..=5)
        .map(|own| {
            tokio::spawn(administer(
                Arc::clone(&world),
                own,
                formed.clone(),
                Arc::clone(&shared),
            ))
        })
        .collect();
    let mut acknowledged = Vec::new();
    for one in running {
        acknowledged.extend(one.await.expect("does not panic"));
    }
    world.loss.store(0, Ordering::Relaxed);
    // Even from a stale version, a proposal finds every acknowledged change.
    let latest = shared.lock().clone();
    for known in [formed, latest] {
        let mut above = 0;
        let last = loop {
            match propose(&*world, world.begin(1, &known, above), |_| Ok(())).await {
                Ok((last, _)) => break last,
                Err(NotChosen::Preempted(round)) => above = round,
                Err(error) => panic!("seed {seed}: {error:?}"),
            }
        };
        let lost: Vec<_> = acknowledged
            .iter()
            .filter(|id| !last.registry.members.contains_key(id))
            .collect();
        assert!(
            lost.is_empty(),
            "seed {seed}: {lost:?} of {acknowledged:?} are lost"
        );
    }
    acknowledged.len()
}

#[tokio::test]
async fn no_acknowledged_change_is_lost() {
    let mut acknowledged = 0;
    let seeds = tandem_support::tier::seeds(1_000);
    for seed in 1..=seeds {
        acknowledged += run(seed).await;
    }
    assert!(
        acknowledged > seeds.try_into().unwrap(),
        "only {acknowledged} changes were made"
    );
}

#[tokio::test]
async fn a_minority_fails_without_changing_anything() {
    let world = World::new([1], 0);
    let refused = propose(&world, world.begin(1, &three_nodes(), 0), |_| Ok(())).await;
    let (reachable, count) = (1, 3);
    assert_eq!(refused, Err(NotChosen::NoMajority { reachable, count }));
    assert_eq!(world.acceptors[&1].lock().acceptor.accepted, None);
}

#[tokio::test]
async fn a_change_of_the_nodes_that_would_leave_no_majority_is_refused() {
    let world = World::new([1, 2], 0);
    let address = node(2).address;
    let remove = Change::RemoveNode { address };
    let proposal = world.begin(1, &three_nodes(), 0);
    let refused = propose(&world, proposal, |registry| registry.apply(&remove)).await;
    let (reachable, count) = (1, 2);
    assert_eq!(refused, Err(NotChosen::NoMajority { reachable, count }));
    assert_eq!(world.acceptors[&1].lock().acceptor.accepted, None);
}

#[tokio::test]
async fn a_forced_proposal_keeps_the_nodes_that_answer() {
    let world = World::new([3], 0);
    let proposal = world.begin(3, &three_nodes(), 0).forced(true);
    let (version, _) = propose(&world, proposal, |_| Ok(())).await.unwrap();
    assert_eq!(version.registry.voters(), BTreeMap::from([(3, node(3))]));
}

#[test]
fn the_file_of_the_previous_release_is_read() {
    let version = r#"{"ballot": {"round": 2, "node": 7}, "registry": {
        "nodes": {"7": {"address": {"host": "h", "port": 7}, "server_port": 1}},
        "members": {"1": {"target": {"host": "h", "port": 1}, "former": {"host": "h", "port": 2}}}}}"#;
    let file = format!(
        r#"{{"node": 7, "acceptor": {{"promised": {{"round": 2, "node": 7}}, "accepted": {version}}},
            "chosen": {version}}}"#
    );
    let voter: Voter = serde_json::from_str(&file).unwrap();
    let member = Member {
        former: Some(node(2).address),
        ..Member::new(node(1).address, None)
    };
    let registry = Registry {
        nodes: BTreeMap::from([(7, node(7))]),
        members: BTreeMap::from([(ServerId(1), member)]),
        ..Registry::default()
    };
    assert_eq!(voter.chosen.unwrap().registry, registry);
}
