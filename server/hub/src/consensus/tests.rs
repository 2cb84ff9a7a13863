//! Proposals at random: several at a time, lost messages, nodes that come and go. No acknowledged change is lost.

use super::*;
use crate::registry::{Change, Member};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tandem_node::meta::Target;

struct World {
    acceptors: BTreeMap<u64, Mutex<Acceptor>>,
    random: Mutex<fastrand::Rng>,
    /// One in this many messages is lost; 0 loses none.
    loss: AtomicU64,
}

impl World {
    fn below(&self, bound: u64) -> u64 {
        self.random.lock().u64(..bound)
    }

    async fn pass(&self) -> Option<()> {
        for _ in 0..self.below(6) {
            tokio::task::yield_now().await;
        }
        let loss = self.loss.load(Ordering::Relaxed);
        (loss == 0 || self.below(loss) > 0).then_some(())
    }
}

/// A node's way to the others.
struct Line<'w>(&'w World, u64);

impl Voters for Line<'_> {
    fn reserve(&self, above: u64) -> std::io::Result<Ballot> {
        Ok(self.0.acceptors[&self.1].lock().reserve(self.1, above))
    }

    async fn ask(&self, id: u64, _: &HubNode, question: Question) -> Option<Answer> {
        self.0.pass().await?;
        let answer = self.0.acceptors[&id].lock().answer(question);
        self.0.pass().await?;
        Some(answer)
    }
}

fn node(id: u64) -> HubNode {
    let address = Target {
        host: "h".to_owned(),
        port: id as u16,
    };
    HubNode {
        address,
        server_port: 1,
    }
}

/// Changes of one node, which learns of others' only now and then.
async fn administer(
    world: Arc<World>,
    own: u64,
    first: Version,
    shared: Arc<Mutex<Version>>,
) -> Vec<u32> {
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
        let id = own as u32 * 100 + number;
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
                member: Member::new(node(1).address, None),
            },
        };
        let proposed = propose(&Line(&world, own), &known, above, |registry| {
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
            Err(NotChosen::Outpaced(round)) => above = round,
            Err(_) => number += 1,
        }
    }
    acknowledged
}

async fn run(seed: u64) -> usize {
    let world = Arc::new(World {
        acceptors: (1..=5).map(|id| (id, Mutex::default())).collect(),
        random: Mutex::new(fastrand::Rng::with_seed(seed)),
        loss: AtomicU64::new(0),
    });
    let first = Registry {
        nodes: (1..=3).map(|id| (id, node(id))).collect(),
        ..Registry::default()
    };
    let nothing = Version {
        ballot: Ballot::default(),
        registry: first,
    };
    let formed = propose(&Line(&world, 1), &nothing, 0, |_| Ok(())).await;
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
    // Whatever a node knew last, it finds all that was ever acknowledged.
    let latest = shared.lock().clone();
    for known in [formed, latest] {
        let mut above = 0;
        let last = loop {
            match propose(&Line(&world, 1), &known, above, |_| Ok(())).await {
                Ok((last, _)) => break last,
                Err(NotChosen::Outpaced(round)) => above = round,
                Err(error) => panic!("seed {seed}: {error}"),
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
    for seed in 1..=1_000 {
        acknowledged += run(seed).await;
    }
    assert!(
        acknowledged > 1_000,
        "only {acknowledged} changes were made"
    );
}

/// Only the own node answers.
struct Alone(Mutex<Acceptor>);
impl Voters for Alone {
    fn reserve(&self, above: u64) -> std::io::Result<Ballot> {
        Ok(self.0.lock().reserve(1, above))
    }
    async fn ask(&self, id: u64, _: &HubNode, question: Question) -> Option<Answer> {
        (id == 1).then(|| self.0.lock().answer(question))
    }
}

#[tokio::test]
async fn a_minority_changes_nothing_and_says_so() {
    let registry = Registry {
        nodes: (1..=3).map(|id| (id, node(id))).collect(),
        ..Registry::default()
    };
    let known = Version {
        ballot: Ballot::default(),
        registry,
    };
    let alone = Alone(Mutex::default());
    let refused = propose(&alone, &known, 0, |_| Ok(())).await;
    assert!(
        matches!(refused, Err(NotChosen::NoMajority(1))),
        "{refused:?}"
    );
    assert!(alone.0.lock().accepted.is_none());
}
