//! The model of a hash, a queue and a sorted set, each large enough to be stored in pages. Their sizes stay constant.

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Result, ensure};
use fastrand::Rng;
use redis::{Commands as _, Connection, Pipeline};

pub(super) const KEYS: [&str; 3] = ["hash", "queue", "ranking"];
/// Size of the elements of all three.
pub(super) const BYTES: usize = KEYS.len() * ELEMENTS * ELEMENT_BYTES;
const ELEMENTS: usize = 2_000;
const ELEMENT_BYTES: usize = 48;

#[derive(Default)]
pub(super) struct Collections {
    hash: BTreeMap<Vec<u8>, u32>,
    queue: VecDeque<Vec<u8>>,
    ranking: BTreeMap<Vec<u8>, u32>,
}

impl Collections {
    /// Replaces all three with new ones.
    pub(super) fn replace(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        *self = Self::default();
        commands.del(&KEYS);
        for _ in 0..ELEMENTS {
            self.add_field(random, commands);
            self.push(random, commands);
            self.add_member(random, commands);
        }
    }

    /// Replaces an element of one of them.
    pub(super) fn change(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        match random.u8(..3) {
            0 => {
                commands.hdel("hash", take_any(&mut self.hash, random));
                self.add_field(random, commands);
            }
            1 => {
                self.queue.pop_front();
                commands.lpop("queue", None);
                self.push(random, commands);
            }
            _ => {
                commands.zrem("ranking", take_any(&mut self.ranking, random));
                self.add_member(random, commands);
            }
        }
    }

    pub(super) fn check(&self, connection: &mut Connection) -> Result<()> {
        let hash: BTreeMap<Vec<u8>, u32> = connection.hgetall("hash")?;
        ensure!(hash == self.hash, "the hash differs");
        let queue: Vec<Vec<u8>> = connection.lrange("queue", 0, -1)?;
        ensure!(self.queue == queue, "the queue differs");
        let ranking: BTreeMap<Vec<u8>, u32> = connection.zrange_withscores("ranking", 0, -1)?;
        ensure!(ranking == self.ranking, "the sorted set differs");
        Ok(())
    }

    fn add_field(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        let field = element(random);
        let value = random.u32(..);
        commands.hset("hash", &field, value);
        self.hash.insert(field, value);
    }

    fn push(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        let value = element(random);
        commands.rpush("queue", &value);
        self.queue.push_back(value);
    }

    fn add_member(&mut self, random: &mut Rng, commands: &mut Pipeline) {
        let member = element(random);
        let score = random.u32(..);
        commands.zadd("ranking", &member, score);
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
