//! Draws commands, and keeps the data that the server must have after them. A new key of the same size replaces each one
//! that is deleted or expires, so the size of the live data stays constant.

use std::collections::HashSet;

use anyhow::{Result, ensure};
use fastrand::Rng;
use redis::{Connection, Pipeline};
use tandem_e2e::client::wait_for;

use super::collections::Collections;
use crate::stage::TIMEOUT;

/// Number of strings in one pipeline.
const BATCH: usize = 100;
/// Numbers of elements of the collections: large ones, and many that are just large enough for pages.
const LARGE_LEN: usize = 2_000;
const MEDIUM_LEN: usize = 200;
const MEDIUM_COUNT: usize = 40;
/// A TTL that outlasts the test.
const LONG_TTL_SECONDS: u64 = 86_400;

/// A live string.
struct Entry {
    key: String,
    value: Vec<u8>,
    has_ttl: bool,
}

impl Entry {
    fn bytes(&self) -> u64 {
        (self.key.len() + self.value.len()) as u64
    }
}

pub(super) struct Model {
    random: Rng,
    strings: Vec<Entry>,
    /// Indexes of the strings that were written since the last check.
    changed: Vec<usize>,
    collections: Vec<Collections>,
}

impl Model {
    /// Fills an empty server with this much incompressible data.
    pub(super) fn load(connection: &mut Connection, live_bytes: u64, random: Rng) -> Result<Self> {
        let mut model = Self {
            random,
            strings: Vec::new(),
            changed: Vec::new(),
            collections: Vec::new(),
        };
        let mut commands = redis::pipe();
        for number in 0..=MEDIUM_COUNT {
            let len = if number == 0 { LARGE_LEN } else { MEDIUM_LEN };
            let mut collections = Collections::new(number, len);
            collections.replace(&mut model.random, &mut commands);
            model.collections.push(collections);
        }
        let mut loaded = model.live_bytes();
        while loaded < live_bytes {
            for _ in 0..BATCH {
                loaded += model.add_string(&mut commands);
            }
            commands.cmd("SAVE").exec(connection)?;
            commands.clear();
        }
        model.changed.clear();
        Ok(model)
    }

    /// Returns the size of all keys and values.
    pub(super) fn live_bytes(&self) -> u64 {
        let collections = self.collections.iter().map(Collections::bytes);
        self.strings
            .iter()
            .map(Entry::bytes)
            .chain(collections)
            .sum()
    }

    /// Returns the next commands, which the server must run.
    pub(super) fn changes_around_a_checkpoint(&mut self) -> Pipeline {
        let mut commands = redis::pipe();
        // The checkpoint stores an expiry time that must not remove the next value.
        let renewed = self.random.usize(..self.strings.len());
        commands.pexpire(&self.strings[renewed].key, 200);
        commands.cmd("SAVE");
        self.overwrite(renewed, &mut commands);
        for _ in 0..3 {
            let index = self.random.usize(..self.strings.len());
            if self.random.bool() {
                self.remove(index, &mut commands);
                self.strings[index].key = self.new_key();
            }
            self.overwrite(index, &mut commands);
        }
        let medium = self.random.usize(1..=MEDIUM_COUNT);
        for (number, one_in) in [(0, 1_000), (medium, 50)] {
            let collections = &mut self.collections[number];
            if self.random.u32(..one_in) == 0 {
                collections.replace(&mut self.random, &mut commands);
            } else if self.random.bool() {
                collections.change(&mut self.random, &mut commands);
            }
        }
        commands
    }

    /// Deletes or expires two thirds of the strings.
    pub(super) fn remove_most(&mut self, connection: &mut Connection) -> Result<()> {
        let kept = self.strings.len() / 3;
        while self.strings.len() > kept {
            let mut commands = redis::pipe();
            for _ in 0..BATCH {
                self.remove(self.strings.len() - 1, &mut commands);
                self.strings.pop();
            }
            commands.exec(connection)?;
        }
        Ok(())
    }

    /// Compares the collections, and the strings that were written since the last check.
    pub(super) fn check_changed(&mut self, connection: &mut Connection) -> Result<()> {
        for batch in std::mem::take(&mut self.changed).chunks(BATCH) {
            let entries = batch.iter().map(|index| &self.strings[*index]);
            let mut reads = redis::pipe();
            for entry in entries.clone() {
                reads.get(&entry.key).ttl(&entry.key);
            }
            let found: Vec<(Option<Vec<u8>>, i64)> = reads.query(connection)?;
            for (entry, (value, ttl)) in entries.zip(found) {
                let key = &entry.key;
                ensure!(value.is_some(), "`{key}` is missing");
                ensure!(
                    value.as_ref() == Some(&entry.value),
                    "`{key}` has a wrong value"
                );
                ensure!((ttl >= 0) == entry.has_ttl, "`{key}` has the TTL {ttl}");
            }
        }
        self.collections
            .iter()
            .try_for_each(|it| it.check(connection))
    }

    /// Compares all data, and checks that no removed key is left.
    pub(super) fn check_all(&mut self, connection: &mut Connection) -> Result<()> {
        self.changed = (0..self.strings.len()).collect();
        self.check_changed(connection)?;
        let strings = self.strings.iter().map(|entry| entry.key.as_str());
        let collections = self.collections.iter().flat_map(|it| &it.keys);
        let live: HashSet<&str> = strings.chain(collections.map(String::as_str)).collect();
        wait_for("the expiry of the last keys", TIMEOUT, || {
            let count: usize = redis::cmd("DBSIZE").query(connection)?;
            ensure!(
                count == live.len(),
                "{count} keys instead of {}",
                live.len()
            );
            Ok(Some(()))
        })?;
        let keys: Vec<String> = redis::cmd("KEYS").arg("*").query(connection)?;
        for key in &keys {
            ensure!(
                live.contains(key.as_str()),
                "the removed key `{key}` is back"
            );
        }
        ensure!(
            keys.len() == live.len(),
            "KEYS lists {} of {}",
            keys.len(),
            live.len()
        );
        Ok(())
    }

    fn new_key(&mut self) -> String {
        format!("{:016x}", self.random.u64(..))
    }

    /// Adds a string, and returns its size.
    fn add_string(&mut self, commands: &mut Pipeline) -> u64 {
        let sizes = match self.random.u8(..100) {
            0 => 16_000..64_000,
            1..50 => 512..5_000,
            _ => 10..200,
        };
        let entry = Entry {
            key: self.new_key(),
            value: vec![0; self.random.usize(sizes)],
            has_ttl: false,
        };
        let bytes = entry.bytes();
        self.strings.push(entry);
        self.overwrite(self.strings.len() - 1, commands);
        bytes
    }

    fn overwrite(&mut self, index: usize, commands: &mut Pipeline) {
        let entry = &mut self.strings[index];
        self.random.fill(&mut entry.value);
        entry.has_ttl = self.random.u8(..3) == 0;
        if entry.has_ttl {
            commands.set_ex(&entry.key, &entry.value, LONG_TTL_SECONDS);
        } else {
            commands.set(&entry.key, &entry.value);
        }
        self.changed.push(index);
    }

    /// Deletes a string on the server, or lets it expire soon.
    fn remove(&mut self, index: usize, commands: &mut Pipeline) {
        let key = &self.strings[index].key;
        if self.random.bool() {
            commands.del(key);
        } else {
            commands.pexpire(key, self.random.i64(1..300));
        }
    }
}
