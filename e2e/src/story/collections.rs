//! Hashes and sorted sets of each stored form, and the content that they must have.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::instance::Instance;
use crate::client::wait_for;

/// Numbers of elements: for one row, for pages since release 0.3.0, and for pages in every release.
const SIZES: [usize; 3] = [10, 200, 1000];
/// A round changes or removes one in this many elements.
const STRIDE: usize = 7;
const TIMEOUT: Duration = Duration::from_mins(2);

/// A hash and a sorted set of each size. Both map the same names to the round that has last written them.
#[derive(Debug)]
pub struct Collections {
    prefix: String,
    round: usize,
    contents: [BTreeMap<String, usize>; SIZES.len()],
}

impl Collections {
    /// Writes the collections, whose keys begin with `prefix`.
    pub fn write(prefix: &str, writer: Instance) -> Result<Self> {
        let mut collections = Self {
            prefix: prefix.to_owned(),
            round: 0,
            contents: Default::default(),
        };
        for (index, size) in SIZES.into_iter().enumerate() {
            let all: Vec<String> = (0..size).map(name).collect();
            collections.send(index, &all, &[], writer)?;
        }
        Ok(collections)
    }

    /// Writes some elements of each collection, and removes some. `writer` must have all earlier changes.
    pub fn change(&mut self, writer: Instance) -> Result<()> {
        self.round += 1;
        for (index, size) in SIZES.into_iter().enumerate() {
            let names = |first: usize| (first % STRIDE..size).step_by(STRIDE).map(name);
            let written: Vec<String> = names(self.round).collect();
            let removed: Vec<String> = names(self.round + 3).collect();
            self.send(index, &written, &removed, writer)?;
        }
        Ok(())
    }

    /// Waits until each instance has all collections in their latest form.
    pub fn check(&self, instances: &[Instance]) -> Result<()> {
        for instance in instances {
            wait_for("the collections as written", TIMEOUT, || {
                self.check_one(*instance).map(Some)
            })?;
        }
        Ok(())
    }

    fn check_one(&self, instance: Instance) -> Result<()> {
        let mut connection = instance.connect_for_reading()?;
        for (index, expected) in self.contents.iter().enumerate() {
            let [hash, sorted] = self.keys(index);
            let reads = [
                redis::Cmd::hgetall(&hash),
                redis::Cmd::zrange_withscores(&sorted, 0, -1),
            ];
            for (key, read) in [hash, sorted].iter().zip(reads) {
                let found: Vec<(String, usize)> = read.query(&mut connection)?;
                ensure!(
                    found.len() == expected.len() && BTreeMap::from_iter(found) == *expected,
                    "{key} on {instance} is not as after round {}",
                    self.round
                );
            }
        }
        Ok(())
    }

    /// Repeats the writes until they are acknowledged, which they allow because they are idempotent.
    fn send(
        &mut self,
        index: usize,
        written: &[String],
        removed: &[String],
        writer: Instance,
    ) -> Result<()> {
        let [hash, sorted] = self.keys(index);
        let mut writes = redis::pipe();
        for name in written {
            writes.hset(&hash, name, self.round);
            writes.zadd(&sorted, name, self.round);
            self.contents[index].insert(name.clone(), self.round);
        }
        for name in removed {
            writes.hdel(&hash, name);
            writes.zrem(&sorted, name);
            self.contents[index].remove(name);
        }
        wait_for("acknowledged writes to collections", TIMEOUT, || {
            Ok(Some(writes.exec(&mut writer.connect()?)?))
        })
    }

    fn keys(&self, index: usize) -> [String; 2] {
        ["hash", "sorted"].map(|kind| format!("{}:{kind}:{index}", self.prefix))
    }
}

/// Returns the name of an element, which has 100 bytes.
fn name(number: usize) -> String {
    format!("{number:.<100}")
}
