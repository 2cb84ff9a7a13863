//! Compares a database of two servers while clients write to both.
//!
//! ```text
//! digests of slices ─ keep differing ─▶ digests of their keys ─ differ in every round, unchanged ─▶ reported
//! ```
//!
//! Between two rounds, each server catches up with the other. A key that neither side has changed in the meantime can
//! then differ only because of damage. Servers that do not catch up are compared as they are.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tandem_proto::StoredDatabase;
use tandem_proto::admin::{AdminCommand, BulkCommand};
use tandem_proto::status::duplication::Direction;
use tandem_proto::status::{DIGEST_SLICES, InstanceStatus, VvRow};
use tandem_proto::value::Value;
use tokio::time::{Instant, sleep};

use crate::instance_client::{BULK_TIMEOUT, Connection, Failure, full_status};
use crate::view;

/// Exit code of a comparison that has found differences.
pub const EXIT_DIFFERENT: u8 = 3;

const SLICE_ROUNDS: usize = 3;
/// A key that alternates between two values, such as a lock, may look unchanged in one round.
const KEY_ROUNDS: usize = 10;
const SLICES_PER_COMMAND: usize = 64;
/// Pause before keys are compared again.
pub const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// Number of suspect keys at which the search ends.
pub const KEYS_MAX: usize = 100_000;
/// Number of keys that are printed.
pub const SHOWN_MAX: usize = 100;

/// A server and the number under which clients select its database.
pub struct Side<'c>(pub &'c mut Connection, pub u32);

pub struct Comparison<'c> {
    pub here: Side<'c>,
    pub there: Side<'c>,
    /// Longest wait for a server that is behind.
    pub timeout: Duration,
}

/// The result of a comparison, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// No key differs.
    Equal,
    /// Keys differ, but a server has not received the writes of the other in time.
    Behind,
    /// Keys differ although each server has the writes of the other.
    Different,
}

/// A document or filter as clients read it.
#[derive(PartialEq)]
struct Content {
    /// The text of a document, or the dump of a filter.
    value: Value,
    expiry: Value,
}

/// Keys with their digest on each side, if they exist there.
type Differences = BTreeMap<Vec<u8>, [Option<Vec<u8>>; 2]>;

impl Comparison<'_> {
    /// Whether the databases have an instance or a write in common. If not, equal keys can have different digests: a
    /// stream's depends on the writers of its entries, and Redis changes the form of a document.
    pub async fn is_of_related(&mut self) -> Result<bool> {
        let (here, there) = tokio::try_join!(full_status(self.here.0), full_status(self.there.0))?;
        if here.instance_id == there.instance_id {
            return Ok(true);
        }
        let numbers = (stored(&here, self.here.1), stored(&there, self.there.1));
        let ours = Side(self.here.0, numbers.0).vector(here);
        let theirs = Side(self.there.0, numbers.1).vector(there);
        let is_shared = |row: &VvRow| theirs.iter().any(|it| it.incarnation == row.incarnation);
        Ok(ours.iter().any(is_shared))
    }

    /// Prints the keys that differ.
    pub async fn run(mut self) -> Result<Verdict> {
        let (here, there) = tokio::try_join!(full_status(self.here.0), full_status(self.there.0))?;
        ensure!(
            (&here.instance_id, self.here.1) != (&there.instance_id, self.there.1),
            "both addresses lead to the same database of the same instance; check them"
        );
        let numbers = (self.here.1, self.there.1);
        (self.here.1, self.there.1) = (stored(&here, numbers.0), stored(&there, numbers.1));
        let mut is_connected = true;
        let (mut suspects, mut count) = (Vec::new(), 0);
        for slice in self.unequal_slices(&mut is_connected).await? {
            let mut keys = self.unequal_keys(slice).await?;
            self.drop_equal_for_clients(&mut keys, numbers).await?;
            count += keys.len();
            ensure!(
                count < KEYS_MAX,
                "more than {KEYS_MAX} keys differ or are being replicated; check the lag"
            );
            suspects.push((slice, keys));
        }
        let mut changing = Vec::new();
        for _ in 1..KEY_ROUNDS {
            suspects.retain(|(_, keys)| !keys.is_empty());
            if suspects.is_empty() || !is_connected {
                break;
            }
            is_connected = self.catch_up().await?;
            for (slice, keys) in &mut suspects {
                let now = self.unequal_keys(*slice).await?;
                keys.retain(|key, before| {
                    changing.extend(
                        now.get(key)
                            .filter(|after| *after != before)
                            .map(|_| key.clone()),
                    );
                    now.get(key) == Some(before)
                });
            }
        }
        let (here, there) = tokio::try_join!(full_status(self.here.0), full_status(self.there.0))?;
        ensure!(
            (self.here.1, self.there.1) == (stored(&here, numbers.0), stored(&there, numbers.1)),
            "databases were swapped meanwhile; repeat the command"
        );
        let keys: Differences = suspects.into_iter().flat_map(|(_, keys)| keys).collect();
        for (key, digests) in keys.iter().take(SHOWN_MAX) {
            let how = match digests {
                [None, _] => "only there",
                [_, None] => "only here",
                _ => "different",
            };
            view::put(&format!("{how}: {}\n", key.escape_ascii()));
        }
        view::put(&format!(
            "database {}: {} keys differ, {} changed too often to be compared\n",
            numbers.0,
            keys.len(),
            changing.len()
        ));
        for key in changing.iter().take(SHOWN_MAX) {
            view::put(&format!("not compared: {}\n", key.escape_ascii()));
        }
        Ok(match (is_connected, keys.is_empty()) {
            (true, true) => Verdict::Equal,
            (true, false) => Verdict::Different,
            (false, true) if changing.is_empty() => Verdict::Equal,
            (false, _) => Verdict::Behind,
        })
    }

    async fn unequal_slices(&mut self, is_connected: &mut bool) -> Result<Vec<usize>> {
        let mut unequal: Vec<usize> = (0..DIGEST_SLICES).collect();
        for round in 0..SLICE_ROUNDS {
            if round > 0 && !unequal.is_empty() && *is_connected {
                *is_connected = self.catch_up().await?;
            }
            for slices in std::mem::take(&mut unequal).chunks(SLICES_PER_COMMAND) {
                let (here, there) = tokio::try_join!(
                    self.here.slice_digests(slices),
                    self.there.slice_digests(slices)
                )?;
                unequal.extend(
                    (0..slices.len())
                        .filter(|at| here.get(*at) != there.get(*at))
                        .map(|at| slices[at]),
                );
            }
        }
        Ok(unequal)
    }

    async fn unequal_keys(&mut self, slice: usize) -> Result<Differences> {
        let mut all = Differences::new();
        let (here, there) =
            tokio::try_join!(self.here.key_digests(slice), self.there.key_digests(slice))?;
        for (side, words) in [here, there].iter().enumerate() {
            for [key, digest] in words.as_chunks().0 {
                all.entry(key.clone()).or_default()[side] = Some(digest.clone());
            }
        }
        all.retain(|_, [here, there]| here != there);
        Ok(all)
    }

    /// Removes the documents and filters that are equal for clients. Their digests also depend on the order of writes.
    async fn drop_equal_for_clients(
        &mut self,
        keys: &mut Differences,
        numbers: (u32, u32),
    ) -> Result<()> {
        for (key, digests) in std::mem::take(keys) {
            if digests.iter().all(Option::is_some)
                && let Some(here) = self.here.content(numbers.0, &key).await?
                && let Some(there) = self.there.content(numbers.1, &key).await?
                && here == there
            {
                continue;
            }
            keys.insert(key, digests);
        }
        Ok(())
    }

    /// Waits until each side has the records that the other has now. Returns false if that does not happen.
    async fn catch_up(&mut self) -> Result<bool> {
        let (from_here, from_there) =
            tokio::try_join!(self.here.outgoing(), self.there.outgoing())?;
        let begun = Instant::now();
        while begun.elapsed() <= self.timeout {
            sleep(ROUND_PAUSE).await;
            if self.here.holds(&from_there).await? && self.there.holds(&from_here).await? {
                return Ok(true);
            }
        }
        view::complain(&format!(
            "warning: the servers have not exchanged their writes within {} s, and are compared as they are; if one \
             is only behind, raise --timeout\n",
            self.timeout.as_secs()
        ));
        Ok(false)
    }
}

/// Returns the stored number of the database that clients select as `number`.
fn stored(status: &InstanceStatus, number: u32) -> u32 {
    let mut all = status.databases.iter();
    let swapped = all.find(|one| one.selected_as == Some(number));
    swapped.map_or(number, |one| one.database.0)
}

impl Side<'_> {
    /// Returns its database. [`Comparison::run`] begins by replacing the selected number with the stored one.
    fn database(&self) -> StoredDatabase {
        StoredDatabase(self.1)
    }

    async fn slice_digests(&mut self, slices: &[usize]) -> Result<Vec<Vec<u8>>> {
        let (database, slices) = (self.database(), slices.to_vec());
        self.call(BulkCommand::SliceDigests { database, slices })
            .await
    }

    async fn key_digests(&mut self, slice: usize) -> Result<Vec<Vec<u8>>> {
        let database = self.database();
        self.call(BulkCommand::KeyDigests { database, slice }).await
    }

    async fn call(&mut self, command: BulkCommand) -> Result<Vec<Vec<u8>>> {
        let args = AdminCommand::Bulk(command).to_args();
        let reply = self.0.call(&args, BULK_TIMEOUT).await?;
        let all = reply.as_elements().context("the reply is not a list")?;
        Ok(all
            .iter()
            .filter_map(Value::as_bytes)
            .map(<[u8]>::to_vec)
            .collect())
    }

    /// Returns a document or filter in the database that clients select as `number`.
    async fn content(&mut self, number: u32, key: &[u8]) -> Result<Option<Content>> {
        let mut ask = async |name: &str, argument: &[u8]| match self
            .0
            .call(&[name.as_bytes().to_vec(), argument.to_vec()], BULK_TIMEOUT)
            .await
        {
            Err(Failure::Refused(_)) => Ok(None),
            reply => reply.map(Some),
        };
        if ask("SELECT", number.to_string().as_bytes())
            .await?
            .is_none()
        {
            return Ok(None);
        }
        let is_document = match ask("TYPE", key).await?.as_ref().and_then(Value::as_str) {
            Some("ReJSON-RL") => true,
            Some("MBbloom--") => false,
            _ => return Ok(None),
        };
        let value = ask(if is_document { "JSON.GET" } else { "DUMP" }, key).await?;
        let both = value.zip(ask("PEXPIRETIME", key).await?);
        Ok(both.map(|(value, expiry)| Content { value, expiry }))
    }

    /// Returns the records that the other side has to receive. A read-only copy sends none.
    async fn outgoing(&mut self) -> Result<Vec<VvRow>> {
        let status = full_status(self.0).await?;
        let mut duplications = status.cluster.iter().flat_map(|one| &one.duplications);
        let is_copy = duplications.any(|one| {
            (one.terms.database, one.terms.direction) == (self.database(), Direction::In)
        });
        Ok(if is_copy {
            Vec::new()
        } else {
            self.vector(status)
        })
    }

    async fn holds(&mut self, rows: &[VvRow]) -> Result<bool> {
        let status = full_status(self.0).await?;
        let held = self.vector(status);
        Ok(rows.iter().all(|row| row.is_reached_by(&held)))
    }

    fn vector(&self, status: InstanceStatus) -> Vec<VvRow> {
        let found = status
            .databases
            .into_iter()
            .find(|one| one.database == self.database());
        found.map_or_default(|one| one.version_vector)
    }
}
