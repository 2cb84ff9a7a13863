//! Makes sure that an import replaces nothing that its target has.
//!
//! The target may have a key of a file with the same value, which is then skipped. An interrupted import has also left
//! the first elements of one collection on each master, and nothing after them. That key is written again. A whole value
//! without its expiry time, or a stream without a group, is more likely the work of a client.

use std::collections::{HashMap, HashSet};

use anyhow::{Result, bail, ensure};
use sha2::{Digest as _, Sha256};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_execute::{KeyCommand, RdbKey, normalized_json};
use tandem_merge::Kind;
use tandem_node::import::file::{Snapshot, Step};
use tandem_operator_core::instance_client::Endpoint;
use tandem_proto::Code;
use tandem_proto::shards::slot_of;
use tokio::runtime::Handle;

use crate::exchange::{BATCH_KEYS, Bytes};
use crate::keyspace::databases::other_databases;
use crate::keyspace::pair::Place;
use crate::keyspace::part::{Digest, Part};
use crate::keyspace::reading::{Purpose, now_ms};
use crate::keyspace::remote::Remote;
use crate::keyspace::summary::{Summary, summaries};
use crate::libraries::{LIST, in_reply, name_of};

/// Number of keys and libraries that a refusal names.
const NAMED_MAX: usize = 5;
/// Allowance for a target whose expiry times are estimated.
const EXPIRY_TOLERANCE_MS: u64 = 2000;

/// The keys that the target already has as they are in the files.
#[derive(Default)]
pub(crate) struct Present(HashSet<[u8; 16]>);

impl Present {
    fn id(key: &RdbKey) -> [u8; 16] {
        let hash = Sha256::new_with_prefix(key.database.to_le_bytes()).chain_update(&key.name);
        let hash = hash.finalize();
        std::array::from_fn(|at| hash[at])
    }

    pub(crate) fn has(&self, key: &RdbKey) -> bool {
        !self.0.is_empty() && self.0.contains(&Self::id(key))
    }
}

/// A value of a file, as a [`Summary`] would describe it.
#[derive(Default)]
struct Value {
    kind: Option<Kind>,
    digest: Digest,
    /// The digest after each command that adds elements.
    stages: Vec<u128>,
}

impl Value {
    fn add(&mut self, command: KeyCommand) {
        let adds_elements = matches!(
            command.name,
            "RPUSH" | "SADD" | "HSET" | "ZADD" | "XADD" | "BF.LOADCHUNK"
        );
        if let Some((kind, parts)) = parts_of(command) {
            self.kind = Some(kind);
            for part in &parts {
                self.digest.add(part);
            }
            self.stages.extend(adds_elements.then(|| self.whole()));
        }
    }

    fn whole(&self) -> u128 {
        self.digest.clone().finish()
    }
}

/// Returns the type that a command writes, and the parts that reading the key would find.
fn parts_of(mut command: KeyCommand) -> Option<(Kind, Vec<Part>)> {
    let elements = |command, width| vec![Part::Elements { command, width }];
    let number = |word: &[u8]| str::from_utf8(word).ok()?.parse::<i64>().ok();
    Some(match command.name {
        "DEL" | "XCFGSET" | "XIDMPRECORD" => return None,
        "SET" => (Kind::String, vec![Part::Text(command.content.pop()?)]),
        "RPUSH" => (Kind::List, vec![Part::Items(command.content)]),
        "SADD" => (Kind::Set, elements(command, 1)),
        "HSET" => (Kind::Hash, elements(command, 2)),
        "ZADD" => {
            let scores = command.content.iter_mut().step_by(2);
            scores
                .filter(|it| *it == b"-0")
                .for_each(|it| *it = "0".into());
            (Kind::Zset, elements(command, 2))
        }
        "HSETEX" => {
            let [_, time, _, _, field, value] = <[Bytes; 6]>::try_from(command.content).ok()?;
            let time = number(&time).filter(|it| *it > now_ms())?;
            let expiry = Part::Command(KeyCommand::expire_field(&field, time.cast_unsigned()));
            let mut parts = elements(KeyCommand::new("HSET", vec![field, value]), 2);
            parts.push(expiry);
            (Kind::Hash, parts)
        }
        "JSON.SET" => {
            let text = command.content.pop()?;
            let normalized = normalized_json(&text)?;
            (Kind::Json, vec![Part::Document { text, normalized }])
        }
        "BF.LOADCHUNK" => {
            let (bytes, iterator) = (command.content.pop()?, number(&command.content.pop()?)?);
            (Kind::Bloom, vec![Part::Chunk { iterator, bytes }])
        }
        _ => (Kind::Stream, vec![Part::Command(command)]),
    })
}

/// The comparison of files with a target.
struct Check {
    place: Place,
    target: Remote,
    /// The keys that wait for a comparison. All are of one database.
    batch: Vec<(RdbKey, Value)>,
    present: Present,
    /// The keys that the target has in part.
    begun: Vec<Bytes>,
    /// The names of what would be replaced.
    taken: Vec<String>,
}

impl Check {
    async fn compare_batch(&mut self) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        if let Some((key, _)) = batch.first()
            && key.database != self.target.database
        {
            self.target = Remote::open(&self.place.with_database(key.database)).await?;
        }
        let names: Vec<Bytes> = batch.iter().map(|(key, _)| key.name.clone()).collect();
        let found = summaries(&mut self.target, &names, Purpose::Copy).await?;
        for ((key, value), summary) in batch.into_iter().zip(found) {
            match summary {
                Ok(summary) if summary.kind.is_none() => {}
                Ok(summary) if summary.kind == value.kind => self.compare(key, &value, &summary),
                _ => self.taken.push(key.name.escape_ascii().to_string()),
            }
        }
        Ok(())
    }

    fn compare(&mut self, key: RdbKey, value: &Value, summary: &Summary) {
        let expiry_ms = key.expiry_ms.unwrap_or(i64::MAX);
        let is_exact = self.target.dialect.keeps_exact_expiry();
        let tolerance_ms = if is_exact { 0 } else { EXPIRY_TOLERANCE_MS };
        if !self.target.is_sharded() {
            // An import had gone past them, so a client has changed them.
            let passed = self.begun.drain(..);
            self.taken
                .extend(passed.map(|it| it.escape_ascii().to_string()));
        }
        let is_whole = value.whole() == summary.digest;
        if is_whole && summary.expires_at_ms.abs_diff(expiry_ms) <= tolerance_ms {
            self.present.0.insert(Present::id(&key));
        } else if !is_whole
            && summary.expires_at_ms == i64::MAX
            && value.stages.contains(&summary.digest)
            && self.begun.len() < self.target.sample_slots().len()
        {
            self.begun.push(key.name);
        } else {
            self.taken.push(key.name.escape_ascii().to_string());
        }
    }

    /// Fails once enough is known for a refusal, or at the end.
    fn conclude(&self, count_min: usize, remedy: &str) -> Result<()> {
        if self.taken.len() < count_min {
            return Ok(());
        }
        let names = self.taken[..self.taken.len().min(NAMED_MAX)].join(", ");
        bail!(
            "{} has other values that would be replaced, such as those of {names}; {remedy}",
            self.target.address
        )
    }
}

/// Returns the keys that need not be sent. Fails, with a remedy, if the files would replace a library, or a key whose
/// slot is `wanted`.
pub(crate) async fn check(
    snapshots: &[Snapshot],
    endpoint: &Endpoint,
    wanted: impl Fn(u16) -> bool,
    remedy: &str,
) -> Result<Present> {
    let place = Place::at(endpoint, PASSWORD_VARIABLE);
    let mut target = Remote::open(&place).await?;
    let used = other_databases(&mut target, &[].into()).await?;
    let listed = target.call(&LIST).await?;
    let may_list = listed.to_refusal().is_none_or(|it| it.code != Code::NoPerm);
    let libraries = in_reply(&listed).unwrap_or_default();
    let is_empty = used.as_ref().is_some_and(|it| it.first().is_none());
    let are_several = snapshots.len() > 1;
    if may_list && libraries.is_empty() && is_empty && !are_several {
        return Ok(Present::default());
    }
    let mut check = Check {
        place,
        target,
        batch: Vec::new(),
        present: Present::default(),
        begun: Vec::new(),
        taken: Vec::new(),
    };
    let is_used = |key: &RdbKey| {
        used.as_ref().is_none_or(|it| it.contains(&key.database)) && wanted(slot_of(&key.name))
    };
    let (runtime, mut value) = (Handle::current(), Value::default());
    let mut in_files = HashMap::new();
    let mut visit = |step: Step<'_>| {
        let is_due = matches!(step, Step::Select(_)) || check.batch.len() >= BATCH_KEYS;
        if is_due {
            runtime.block_on(check.compare_batch())?;
        }
        match step {
            Step::Library(code) => {
                ensure!(
                    may_list,
                    "the user may not run FUNCTION LIST, so a library could be replaced unnoticed; allow it, or {remedy}"
                );
                let name =
                    name_of(code).filter(|it| libraries.get(it).is_some_and(|own| own != code));
                check
                    .taken
                    .extend(name.map(|it| format!("the library {}", it.escape_ascii())));
            }
            Step::Write(key, command) if are_several || is_used(key) => value.add(command),
            Step::End(key) if are_several || is_used(key) => {
                let value = std::mem::take(&mut value);
                if are_several {
                    let content = (value.whole(), key.expiry_ms);
                    ensure!(
                        *in_files.entry(Present::id(key)).or_insert(content) == content,
                        "the files have different values of {}; add --replace to keep the last",
                        key.name.escape_ascii()
                    );
                }
                if is_used(key) {
                    check.batch.push((key.clone(), value));
                }
            }
            Step::Select(_) | Step::Write(..) | Step::End(_) => {}
        }
        check.conclude(NAMED_MAX, remedy)
    };
    tokio::task::block_in_place(|| {
        snapshots
            .iter()
            .try_for_each(|it| it.steps(&mut visit).map(drop))
    })?;
    check.compare_batch().await?;
    check.conclude(1, remedy)?;
    Ok(check.present)
}
