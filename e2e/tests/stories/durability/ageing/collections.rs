//! The model of a hash, a queue and a sorted set, each large enough to be stored in pages. Their sizes stay constant.

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Result, ensure};
use fastrand::Rng;
use redis::{Commands as _, Connection, Pipeline};

const ELEMENT_BYTES: usize = 48;

pub(super) struct Collections {
    /// The hash, the queue and the sorted set.
    pub(super) keys: [String; 3],
    /// Number of elements in each.
    len: usize,
    hash: BTreeMap<Vec<u8>, u32>,
    queue: VecDeque<Vec<u8>>,
    ranking: BTreeMap<Vec<u8>, u32>,
}

impl Collections {
    pub(super) fn new(number: usize, len: usize) -> Self {
        Self {
            keys: ["hash", "queue", "ranking"].map(|kind| format!("{kind}:{number}")),
            len,
            hash: BTreeMap::new(),
            queue: VecDeque::new(),
            ranking: BTreeMap::new(),
        }
    }

    /// Returns the size of the elements of all three. A sorted set stores its members twice.
    pub(super) fn bytes(&self) -> u64 {
        (4 * self.len * ELEMENT_BYTES) as u64
    }

    /// Replaces all three with new ones.
    pub(super) fn replace(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        self.hash.clear();
        self.queue.clear();
        self.ranking.clear();
        commands.del(&self.keys);
        for _ in 0..self.len {
            self.add_field(random, commands);
            self.push(random, commands);
            self.add_member(random, commands);
        }
    }

    /// Replaces an element of one of them.
    pub(super) fn change(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        match random.u8(..4) {
            3 => {
                let field = take_any(&mut self.hash.clone(), random);
                let value = self.hash.get_mut(&field).expect("it was just found");
                *value += 1;
                commands.hincr(&self.keys[0], field, 1);
            }
            0 => {
                commands.hdel(&self.keys[0], take_any(&mut self.hash, random));
                self.add_field(random, commands);
            }
            1 => {
                self.queue.pop_front();
                commands.lpop(&self.keys[1], None);
                self.push(random, commands);
            }
            _ => {
                commands.zrem(&self.keys[2], take_any(&mut self.ranking, random));
                self.add_member(random, commands);
            }
        }
    }

    pub(super) fn check(&self, connection: &mut Connection) -> Result<()> {
        let hash: BTreeMap<Vec<u8>, u32> = connection.hgetall(&self.keys[0])?;
        ensure!(hash == self.hash, "the hash differs");
        let queue: Vec<Vec<u8>> = connection.lrange(&self.keys[1], 0, -1)?;
        ensure!(self.queue == queue, "the queue differs");
        let ranking: BTreeMap<Vec<u8>, u32> = connection.zrange_withscores(&self.keys[2], 0, -1)?;
        ensure!(ranking == self.ranking, "the sorted set differs");
        Ok(())
    }

    fn add_field(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        let field = element(random);
        let value = random.u32(..1 << 31);
        commands.hset(&self.keys[0], &field, value);
        self.hash.insert(field, value);
    }

    fn push(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        let value = element(random);
        commands.rpush(&self.keys[1], &value);
        self.queue.push_back(value);
    }

    fn add_member(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        let member = element(random);
        let score = random.u32(..);
        commands.zadd(&self.keys[2], &member, score);
        self.ranking.insert(member, score);
    }
}

fn element(random: &mut Rng) -> Vec<u8> {
    let mut bytes = vec![0; ELEMENT_BYTES];
    random.fill(&mut bytes);
    bytes
}

/// Removes a random element, and returns its name.
fn take_any(elements: &mut BTreeMap<Vec<u8>, u32>, random: &mut Rng) -> Vec<u8> {
    let mut from_there = elements.range(element(random)..).chain(&*elements);
    let name = from_there.next().expect("it is never empty").0.clone();
    elements.remove(&name);
    name
}
